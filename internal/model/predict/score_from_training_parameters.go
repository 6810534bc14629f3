package predict

import (
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model"
)

// Parameters gives access to a model that is being trained in this process, in the form that a version would have.
// ps.Inline implements it.
type Parameters interface {
	// Learned returns the encoded state that the model has learned besides its parameters, such as feature statistics.
	// The argument identifies the parts that the caller already has, and the result omits them.
	Learned(known uint64) ([]byte, error)
	// Rows copies the weights of ids in a table to dst [len(ids) × dim].
	Rows(table int, dst []float32, ids []uint64)
	// Dense copies the values of each tensor to dst.
	Dense(dst [][]float32)
}

// Live is a Scorer that reads its parameters directly from training. It predicts as a replica with all live updates
// would, and copies only the parameter rows that it needs. The parameters must not change during a call.
type Live struct{ Scorer }

// NewLiveScorer returns a scorer of p. Call Refresh before the first use, and after each change of p.
func NewLiveScorer(compiled *model.Model, p Parameters) *Live {
	m := &Model{compiled: compiled}
	for _, t := range compiled.Engine.Tensors() {
		m.dense = append(m.dense, make([]float32, t.Len()))
	}
	l := &Live{Scorer{m: m, work: compiled.Plan.NewWorkspace(), step: compiled.Engine.NewStepper(), live: p}}
	l.params.Rows = make([][]float32, len(compiled.Engine.Tables()))
	l.offerTables()
	if l.deriver, _ = l.step.(engine.StatefulStepper); l.deriver == nil && compiled.Plan.Learns() {
		m.state = compiled.Plan.NewState()
	}
	return l
}

// Refresh reads the tensors and the learned state again.
func (l *Live) Refresh() error {
	m := l.m
	l.live.Dense(m.dense)
	l.params.Dense = m.dense
	switch {
	case l.deriver != nil:
		data, err := l.live.Learned(l.deriver.Frozen())
		if err != nil {
			return err
		}
		return l.deriver.Use(data)
	case m.state != nil:
		data, err := l.live.Learned(m.state.Frozen())
		if err == nil {
			err = m.compiled.Plan.ReadState(m.state, data)
		}
		if err != nil {
			return err
		}
	}
	if s, ok := m.compiled.Engine.(*engine.BaselineStartModel); ok {
		m.compiled.Plan.Start(&l.in, m.state)
		l.params.Dense = s.Add(m.dense, &l.in.Start)
	}
	return nil
}

// gatherLiveParameterRows reads the parameter rows for the current inputs from s.live.
func (s *Scorer) gatherLiveParameterRows() {
	for t := range s.params.Rows {
		ids := s.lookups[t].Unique
		s.params.Rows[t] = extendSlice(s.params.Rows[t][:0], len(ids)*s.m.compiled.Layout.Tables[t].Dim)
		s.live.Rows(t, s.params.Rows[t], ids)
	}
}
