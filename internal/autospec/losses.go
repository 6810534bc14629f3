package autospec

import (
	"context"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/windowed"
	"github.com/tidemill/tidemill/ps/optim"
)

const (
	// A trial training run repeatedly predicts a span of rows and then trains on that span in smaller batches. The span
	// grows by one row per spanGrowth rows learned, and the batch by one row per batchGrowth rows. Batches as long as
	// the spans would make a barely trained model erratic, and the trial's outcome a matter of chance.
	spanGrowth, batchGrowth = 32, 256
	maxSpan                 = 128
	maxPages                = 1 << 20
)

// Losses trains on the rows of one partition in order, and returns each row's loss from a prediction made before the
// row was learned. Bad rows get NaN. s must have its defaults filled in and use architecture auto.
func Losses(ctx context.Context, s *tidemill.Spec, schema *arrow.Schema, log []arrow.RecordBatch) ([]float64, error) {
	return lossesUntil(ctx, s, schema, log, math.MaxInt64)
}

// lossesUntil trains on the rows before row end, and returns the final model's loss on each remaining row; earlier rows
// get NaN. If end is math.MaxInt64, it trains on all rows and returns each row's loss from before the row was learned.
func lossesUntil(ctx context.Context, s *tidemill.Spec, schema *arrow.Schema, log []arrow.RecordBatch, end int64) ([]float64, error) {
	l, err := runTrial(ctx, s, schema, log, end)
	if err != nil {
		return nil, err
	}
	return l.losses, nil
}

// runTrial trains a model in this process on the rows before row end. It returns the learner, which holds the labels
// and the losses that lossesUntil reports.
func runTrial(ctx context.Context, s *tidemill.Spec, schema *arrow.Schema, log []arrow.RecordBatch, end int64) (*learner, error) {
	m, err := model.Compile(s, schema)
	if err != nil {
		return nil, err
	}
	defer m.Close()
	l, err := newLearner(m)
	if err != nil {
		return nil, err
	}
	l.end = end
	var pages *windowed.Pages
	if m.Memory != nil {
		pages = m.Memory.Pages(maxPages)
	}
	for _, rows := range log {
		first := int64(len(l.losses))
		for range rows.NumRows() {
			l.losses = append(l.losses, math.NaN())
		}
		rows.Retain()
		b := tidemill.Batch{Range: tidemill.Range{First: first, Next: int64(len(l.losses))}, Rows: rows}
		if m.Memory != nil {
			if b, err = m.Memory.Follow(m.Plan, pages, b); err != nil {
				return nil, err
			}
		}
		if err := l.learn(ctx, b); err != nil {
			return nil, err
		}
	}
	return l, nil
}

// learner trains a model in this process, without a cluster.
type learner struct {
	m       *model.Model
	learned engine.Learned
	step    engine.Deriver
	tables  []table
	dense   [][]float32
	states  [][]float32 // optimizer state of each dense tensor
	done    int         // number of rows processed so far
	end     int64       // offset of the first row that is predicted but not learned
	losses  []float64   // loss of each row, indexed by offset
	labels  []float32   // labels of the learned rows, in order

	work    *feature.Workspace
	in      engine.Inputs
	lookups []engine.Lookup
	scratch engine.Scratch
	params  engine.Params
	public  []byte
}

// table holds parameter rows by id. Each row has its weights, followed by their optimizer state.
type table struct {
	rule  optim.Rule
	dim   int
	width int
	at    map[uint64]int
	rows  []float32
}

func newLearner(m *model.Model) (*learner, error) {
	e, ok := m.Engine.(engine.Learner)
	if !ok {
		return nil, tidemill.Invalid("architecture %s does not support trial training on a sample", "use auto", m.Spec.Architecture.Kind)
	}
	l := &learner{m: m, learned: e.NewLearned(), step: e.NewStepper().(engine.Deriver), work: m.Plan.NewWorkspace()}
	for i, t := range e.Tables() {
		rule := e.TableRule(i)
		l.tables = append(l.tables, table{rule: rule, dim: t.Dim, width: t.Dim + rule.StateLen(t.Dim), at: map[uint64]int{}})
	}
	for i, t := range e.Tensors() {
		w := make([]float32, t.Len())
		t.Init.Fill(w, m.Spec.Seed, tidemill.Hash(t.Name), 0, 0)
		state := make([]float32, e.TensorRule(i).StateLen(len(w)))
		e.TensorRule(i).Init(state, w)
		l.dense, l.states = append(l.dense, w), append(l.states, state)
	}
	l.params.Rows, l.params.Dense = make([][]float32, len(l.tables)), l.dense
	return l, nil
}

// learn trains on the rows of b and releases them. It records their losses in l.losses.
func (l *learner) learn(ctx context.Context, b tidemill.Batch) error {
	defer b.Rows.Release()
	bad := map[int]bool{}
	out := l.m.Plan.Check(b.Rows, true)
	for _, r := range out {
		bad[r.Row] = true
	}
	var offsets []int64
	for i := range int(b.Rows.NumRows()) {
		if !bad[i] {
			offsets = append(offsets, b.Offset(i))
		}
	}
	rows := feature.Drop(b.Rows, out)
	defer rows.Release()
	for from := 0; from < len(offsets); {
		if err := ctx.Err(); err != nil {
			return err
		}
		n := min(maxSpan, 1+l.done/spanGrowth, len(offsets)-from)
		before, _ := slices.BinarySearch(offsets[from:], l.end)
		if before > 0 {
			n = min(n, before)
		}
		next := from + n
		if before == 0 || l.end == math.MaxInt64 {
			in, err := l.prepare(rows, from, next)
			if err != nil {
				return err
			}
			// Predict as a served version would. Progressive predictions also adapt to the most recent labels, which are
			// not available to requests.
			for i, x := range l.step.Evaluate(in, l.lookups, &l.params).Losses {
				l.losses[offsets[from+i]] = float64(x)
			}
		}
		last := n == before && (next < len(offsets) || b.Range.Next >= l.end)
		for size := 1 + l.done/batchGrowth; before > 0 && from < next; from += size {
			if err := l.train(rows, from, min(next, from+size), last && from+size >= next); err != nil {
				return err
			}
		}
		from, l.done = next, l.done+n
	}
	return nil
}

// prepare returns the model's inputs for the rows [from, to) of all, and fills in l.lookups and l.params for them.
func (l *learner) prepare(all arrow.RecordBatch, from, to int) (*engine.Inputs, error) {
	rows := all.NewSlice(int64(from), int64(to))
	defer rows.Release()
	var err error
	if trees, ok := l.learned.(engine.Freezer); ok {
		l.public, err = trees.AppendPublicSince(l.public[:0], l.step.Frozen())
	} else {
		l.public, err = l.learned.AppendPublic(l.public[:0])
	}
	if err != nil {
		return nil, err
	}
	if err := l.step.Use(l.public); err != nil {
		return nil, err
	}
	plan := l.m.Plan
	if err := plan.Sparse(l.work, &l.in, rows, nil); err != nil {
		return nil, err
	}
	if err := plan.Numeric(l.work, &l.in, rows, nil); err != nil {
		return nil, err
	}
	if err := plan.Labels(&l.in, rows); err != nil {
		return nil, err
	}
	in := l.step.Derive(&l.in)
	l.lookups = engine.Lookups(l.lookups, &l.scratch, in, l.m.Engine)
	for t := range l.tables {
		l.params.Rows[t] = l.tables[t].gather(l.params.Rows[t][:0], l.lookups[t].Unique)
	}
	return in, nil
}

// train learns the rows [from, to) of all as one batch. final marks the last batch of the job.
func (l *learner) train(all arrow.RecordBatch, from, to int, final bool) error {
	l.step.Final(final)
	in, err := l.prepare(all, from, to)
	if err != nil {
		return err
	}
	l.labels = append(l.labels, in.Labels[:in.N]...)
	res := l.step.Step(in, l.lookups, &l.params)
	if err := l.step.Err(); err != nil {
		return err
	}
	for t := range l.tables {
		l.tables[t].apply(l.lookups[t].Unique, res.RowGrads[t])
	}
	for k, w := range l.dense {
		l.m.Engine.(engine.Learner).TensorRule(k).Apply(w, l.states[k], res.DenseGrads[k], 1)
	}
	return l.learned.Merge(res.Delta)
}

// gather appends the weights of ids to dst. A new id starts with weights of 0.
func (t *table) gather(dst []float32, ids []uint64) []float32 {
	for _, id := range ids {
		at, ok := t.at[id]
		if !ok {
			at = len(t.rows)
			t.at[id] = at
			t.rows = append(t.rows, make([]float32, t.width)...)
			t.rule.Init(t.rows[at+t.dim:], t.rows[at:at+t.dim])
		}
		dst = append(dst, t.rows[at:at+t.dim]...)
	}
	return dst
}

// apply updates the rows of ids with their gradients. The ids must have been passed to gather before.
func (t *table) apply(ids []uint64, grads []float32) {
	for i, id := range ids {
		row := t.rows[t.at[id]:][:t.width]
		t.rule.Apply(row[:t.dim], row[t.dim:], grads[i*t.dim:][:t.dim], 1)
	}
}
