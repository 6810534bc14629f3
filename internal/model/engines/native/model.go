package native

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// Compile plans the architecture of s for features of the given shape. level is the instruction level to compute with,
// one of kernel.SupportedLevels. Steppers borrow idle cores from cores, which may be nil. Compile returns tidemill.ErrInvalid
// for specs that engine.NewPlan rejects.
func Compile(s *tidemill.Spec, shape engine.Shape, level kernel.Level, cores *engine.Cores) (engine.Model, error) {
	p, err := engine.NewPlan(s, shape)
	if err != nil {
		return nil, err
	}
	return &model{plan: p, level: level, cores: cores}, nil
}

// model implements engine.Model.
type model struct {
	plan  *engine.Plan
	level kernel.Level
	cores *engine.Cores
}

func (m *model) Tables() []tidemill.TableSpec   { return m.plan.Tables }
func (m *model) Tensors() []tidemill.TensorSpec { return m.plan.Tensors }
func (m *model) UsesField(t, f int) bool        { return m.plan.Uses[t][f] }
func (m *model) Outputs() int                   { return m.plan.Outputs }

// Profile returns the numeric profile for m's instruction level.
func (m *model) Profile() string { return Profile(m.level) }

func (m *model) NewStepper() engine.Stepper {
	p := m.plan
	s := &stepper{plan: p, level: m.level, runner: newTaskRunner(m.level, m.cores)}
	s.res.RowGrads = make([][]float32, len(p.Tables))
	s.res.DenseGrads = make([][]float32, len(p.Tensors))
	for k, t := range p.Tensors {
		s.res.DenseGrads[k] = make([]float32, t.Len())
	}
	if p.Deep != nil {
		s.deep = newLayerStack(p.Deep.Layers, s.level, p.Precision)
	}
	if x := p.Interaction; x != nil && len(x.Bottom) > 0 {
		s.bottom = newLayerStack(x.Bottom, s.level, p.Precision)
	}
	if p.Cross != nil {
		s.cross = newCrossLayerActivations(p.Cross, s.level, p.Precision)
	}
	for w := range p.Shape.Width {
		s.counting = append(s.counting, int32(w))
	}
	s.planTasks()
	if p.Attention != nil {
		return newAttentionStepper(s)
	}
	return s
}
