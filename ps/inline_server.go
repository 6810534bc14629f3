package ps

import (
	"context"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// Inline is a Server for one job that a single goroutine trains, as a backtest does. Between two pushes that goroutine can read the
// parameters as a version would have them, without a snapshot or a delta.
type Inline struct {
	*Server
	j *job
}

// NewInline returns a server that holds the job of the assignment a. The job must have one shard, owned by cfg.Member.
// Run need not be called.
func NewInline(ctx context.Context, cfg Config, a tidemill.Assignment) (*Inline, error) {
	if len(a.Shards) != 1 || a.Shards[0].Member != cfg.Member {
		return nil, tidemill.Invalid("an inline server for a job with %d shards", "give it the only shard", len(a.Shards))
	}
	s := New(cfg)
	s.applyAssignment(ctx, a)
	s.background.Wait()
	j, err := s.job(a.Job)
	if err != nil {
		return nil, err
	}
	if j.fault != nil {
		return nil, j.fault
	}
	return &Inline{s, j}, ctx.Err()
}

// Learned returns the job's learned state other than parameters, such as feature statistics. It omits the frozen part
// of that state if the argument shows that the caller already has it; see wire.PullRequest.
func (s *Inline) Learned(known uint64) ([]byte, error) {
	return s.j.homeShard().encodeForWorkers(known)
}

// Rows copies the served weights of ids in a table to dst [len(ids) × dim].
func (s *Inline) Rows(table int, dst []float32, ids []uint64) {
	j, l := s.j, &s.j.model.Layout.Tables[table]
	j.readRows(table, dst, ids, nil)
	if !l.Average {
		return
	}
	t := j.owned[0].tables[table]
	for i, id := range ids {
		row := t.find(id)
		if row < 0 && t.isAtRowLimit() {
			row = t.find(t.fallback)
		}
		if row >= 0 {
			r, weights := t.row(row), dst[i*l.Dim:(i+1)*l.Dim]
			snapshot.AdvanceMovingAverage(weights, weights, l.AverageOf(r), t.decay, uint64(j.core.Examples())-l.At(r))
		}
	}
}

// Dense copies the served values of each tensor to dst.
func (s *Inline) Dense(dst [][]float32) {
	examples := uint64(s.j.core.Examples())
	for _, b := range s.j.owned[0].blocks {
		to := dst[b.Tensor][s.j.model.Layout.Tensors[b.Tensor].BlockStart(b.Block.Block):][:len(b.Weight)]
		switch {
		case b.Average == nil:
			copy(to, b.Weight)
		case b.At == examples:
			copy(to, b.Average)
		default:
			snapshot.AdvanceMovingAverage(to, b.Weight, b.Average, s.j.model.Decay(), examples-b.At)
		}
	}
}

// TableRows returns the number of rows in all tables.
func (s *Inline) TableRows() (n int64) {
	for _, t := range s.j.owned[0].tables {
		n += int64(t.rowCount())
	}
	return n
}

// Version returns a copy of the parts of the current state that serving needs. The caller adds the graph file, if the
// job has one.
func (s *Inline) Version() (f *snapshot.VersionFiles, err error) {
	j := s.j
	f = &snapshot.VersionFiles{Spec: j.assigned.Spec, SchemaIPC: j.assigned.Schema}
	for i, spec := range j.model.Layout.Tables[:len(j.model.Engine.Tables())] {
		t := j.owned[0].tables[i]
		frozen := snapshot.Frozen{TableSpec: spec.TableSpec, IDs: make([]uint64, 0, t.rowCount()), Weights: make([]float32, t.rowCount()*spec.Dim)}
		for row := range t.n {
			if !t.dead.has(row) {
				frozen.IDs = append(frozen.IDs, t.id(row))
			}
		}
		slices.Sort(frozen.IDs)
		s.Rows(i, frozen.Weights, frozen.IDs)
		f.Tables = append(f.Tables, frozen)
	}
	var dense [][]float32
	for _, t := range j.model.Layout.Tensors {
		dense = append(dense, make([]float32, t.Len()))
		f.Tensors = append(f.Tensors, snapshot.FrozenTensor{TensorSpec: t.TensorSpec, Values: dense[len(dense)-1]})
	}
	s.Dense(dense)
	f.Transforms, err = j.homeShard().stateForServing()
	return f, err
}
