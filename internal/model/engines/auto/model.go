package auto

import (
	"bytes"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/ps/optim"
)

// Model is a compiled plan. It implements engine.StatefulModel.
type Model struct {
	plan    *paramLayout
	level   kernel.Level
	profile string
}

// Compile builds the model for features of the given shape. level is the instruction level to compute with, and profile
// the name of its numeric profile. Compile returns tidemill.ErrInvalid if there are too many features.
func Compile(s *tidemill.Spec, shape engine.Shape, level kernel.Level, profile string) (*Model, error) {
	p, err := newParamLayout(s, shape)
	if err != nil {
		return nil, err
	}
	return &Model{p, level, profile}, nil
}

// Tables implements engine.Model.
func (m *Model) Tables() []tidemill.TableSpec { return m.plan.tables() }

// Tensors implements engine.Model.
func (m *Model) Tensors() []tidemill.TensorSpec { return m.plan.tensors() }

// UsesField implements engine.Model. f is a field of the inputs that Derive returns.
func (m *Model) UsesField(t, f int) bool { return m.plan.tableOfField(f) == t }

// Outputs implements engine.Model.
func (m *Model) Outputs() int { return m.plan.classes }

// Profile implements engine.Model.
func (m *Model) Profile() string { return m.profile }

// NewLearned implements engine.StatefulModel.
func (m *Model) NewLearned() engine.Learned { return newLearnedState(m.plan) }

// LoadLearned implements engine.StatefulModel.
func (m *Model) LoadLearned(data []byte) (engine.Learned, error) {
	return decodeLearnedState(m.plan, data)
}

// WithoutSamples implements engine.SamplingModel. The whole state begins with its public part.
func (m *Model) WithoutSamples(state []byte) ([]byte, error) {
	c, public := codec{data: state}, newStateForSteppers(m.plan)
	public.encodeOrDecodeErrorHistograms(&c)
	m.plan.encodeOrDecodeFormat(&c, formatState)
	public.encodeOrDecode(&c, 0)
	// Predictions need the labels of new series, but not their order, which would tell the series.
	inOrder, sorted := codec{writing: true}, codec{writing: true}
	public.newSeries.encodeOrDecode(&inOrder)
	slices.Sort(public.newSeries.labels)
	public.newSeries.encodeOrDecode(&sorted)
	return bytes.Replace(state[:len(state)-len(c.data)], inOrder.data, sorted.data, 1), c.err
}

// memory is the number of examples beyond which old ones fade from a table row (optim.Tally.Memory). For the averages
// of a class with frequency m, the limit is memory/(m·(1-m)).
const memory = 500

// TableRule implements engine.StatefulModel.
func (m *Model) TableRule(table int) optim.Rule {
	rule := optim.Tally{Size: m.plan.valueEntriesPerClass(), Memory: memory, Shares: !m.plan.regression}
	switch table {
	case pairs:
		rule = optim.Tally{Size: pairDim, Memory: memory}
	case words:
		rule = optim.Tally{Size: 1 + m.plan.classes, Memory: float32(math.Inf(1))}
	}
	if m.plan.hasLabelDelay() {
		return engine.EpochSumUpdateRule{Tally: rule, Lagged: m.plan.lagged}
	}
	return rule
}

// TensorRule implements engine.StatefulModel.
func (m *Model) TensorRule(int) optim.Rule {
	return optim.Paced{Adam: optim.Adam{LR: 0.01, Beta1: 0.9, Beta2: 0.999, Epsilon: 1e-8}, Soft: 300, Floor: 0.2}
}

// NewStepper implements engine.Model.
func (m *Model) NewStepper() engine.Stepper {
	s := &stepper{plan: m.plan, view: newStateForSteppers(m.plan), level: m.level, gemm: kernel.NewGemm(m.level)}
	s.res.RowGrads, s.res.DenseGrads = make([][]float32, len(m.plan.tables())), make([][]float32, 2)
	if len(m.plan.texts) > 0 {
		s.isText = make([]bool, m.plan.groups)
		for _, g := range m.plan.texts {
			s.isText[g] = true
		}
	}
	for i, t := range m.plan.tensors() {
		s.res.DenseGrads[i] = make([]float32, t.Len())
	}
	if m.plan.forecasts > 0 {
		return &forecastStepper{stepper: s, summaries: seriesReader{view: s.view}}
	}
	return s
}

var _ engine.StatefulModel = (*Model)(nil)
