package optim

import (
	"fmt"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// Rule updates rows. Rules are immutable values, safe for concurrent use.
type Rule interface {
	// StateLen returns the length of the state of a row of dim weights.
	StateLen(dim int) int
	// Init writes the state of an untrained row whose weights are w. state has length StateLen(len(w)). Init does not
	// change w.
	Init(state, w []float32)
	// Apply updates w and state by the gradient g, len(g) == len(w). scale, at least 0,
	// multiplies the learning rate. It keeps no slice and does not change g.
	Apply(w, state, g []float32, scale float32)
}

// multiRowRule is a rule whose hyper-parameters are the same for all rows, so that one kernel call can update many rows.
type multiRowRule interface {
	update(scale float32) (kernel.Update, kernel.Hyper)
}

// ApplyRows calls r.Apply on each row in order. rows[i] points to dim weights followed by their state, and grads[i]
// points to the dim values of the row's gradient.
func ApplyRows(r Rule, rows, grads []*float32, dim int, scale float32) {
	applyRows(kernel.Best(), r, rows, grads, dim, scale)
}

func applyRows(level kernel.Level, r Rule, rows, grads []*float32, dim int, scale float32) {
	if a, ok := r.(multiRowRule); ok {
		if u, h := a.update(scale); level.UpdateRows(u, rows, grads, dim, &h) {
			return
		}
	}
	if t, ok := r.(Tally); ok {
		t.applyRows(rows, grads, dim)
		return
	}
	end := dim + r.StateLen(dim)
	for i := range rows {
		row := kernel.SliceFromPointer(rows[i], end)
		r.Apply(row[:dim], row[dim:], kernel.SliceFromPointer(grads[i], dim), scale)
	}
}

// Default hyper-parameters. Each optimizer has its own learning rate; the other values are from the papers.
const (
	DefaultSGDRate      = 0.05
	DefaultMomentumRate = 0.01
	DefaultAdagradRate  = 0.05
	DefaultRMSPropRate  = 0.001
	DefaultAdamRate     = 0.001
	DefaultAlpha        = 0.1 // learning rate of FTRL
	DefaultBeta         = 1.0 // beta of FTRL
	DefaultMomentum     = 0.9
	DefaultRho          = 0.9
	DefaultBeta1        = 0.9
	DefaultBeta2        = 0.999
	DefaultInitial      = 0.1 // initial sum of squared gradients in Adagrad
)

// Default values of Epsilon, which keeps denominators above zero.
const (
	DefaultAdagradEpsilon = 1e-10
	DefaultEpsilon        = 1e-8 // used by RMSProp and Adam
)

// optimizerKind describes an optimizer that a spec can name.
type optimizerKind struct {
	name string
	keys []string // spec keys of the optimizer's hyper-parameters
	// The field scales is true if the optimizer's step size does not grow with the gradient. Such an optimizer is given
	// the sum of a batch's gradients, not their mean.
	scales bool
	// rule builds the Rule, with defaults filled in. It records the first invalid value in p.
	rule func(p *paramValidator) Rule
}

// optimizerKinds returns all optimizers. Each is defined next to its Rule type.
func optimizerKinds() []optimizerKind {
	return []optimizerKind{sgd, momentum, adagrad, rmsprop, adam, ftrl, frozen}
}

// Kinds returns the names of all optimizers.
func Kinds() []string {
	var names []string
	for _, k := range optimizerKinds() {
		names = append(names, k.name)
	}
	return names
}

func kindOf(name string) (optimizerKind, bool) {
	at := slices.IndexFunc(optimizerKinds(), func(k optimizerKind) bool { return k.name == name })
	if at < 0 {
		return optimizerKind{}, false
	}
	return optimizerKinds()[at], true
}

// Keys returns the spec keys that the named optimizer accepts. The boolean is false if there is no such optimizer.
func Keys(name string) ([]string, bool) {
	k, ok := kindOf(name)
	return append(slices.Clone(k.keys), "schedule"), ok
}

// Scales reports whether an optimizer's step size is roughly independent of the scale of the gradients. An unknown name
// is treated as the default optimizer, for which this is true.
func Scales(name string) bool {
	k, ok := kindOf(name)
	return k.scales || !ok
}

// Parameter is one hyper-parameter of an optimizer, as given in a spec.
type Parameter struct {
	Key    string
	Value  float64 // value in the spec; 0 selects the default
	Lo, Hi float64 // allowed range of a non-zero Value
	// Default describes the default value for documentation. It is "0" if an omitted value really is zero.
	Default string
}

// Parameters returns all hyper-parameters with their values in c, including those that c's kind does not use.
func Parameters(c *tidemill.OptimizerChoice) []Parameter {
	const tiny = 1e-12
	const below1 = 1 - 1e-7 // largest allowed value; it is still below 1 as a float32
	return []Parameter{
		{"lr", c.LR, tiny, 1e6, "the optimizer's own"},
		{"alpha", c.Alpha, tiny, 1e6, "0.1"},
		{"beta", c.Beta, tiny, 1e6, "1"},
		{"l1", c.L1, 0, 1e6, "0"},
		{"l2", c.L2, 0, 1e6, "0"},
		{"weight_decay", c.WeightDecay, 0, 1e6, "0"},
		{"momentum", c.Momentum, tiny, below1, "0.9"},
		{"rho", c.Rho, tiny, below1, "0.9"},
		{"beta1", c.Beta1, tiny, below1, "0.9"},
		{"beta2", c.Beta2, tiny, below1, "0.999"},
		{"epsilon", c.Epsilon, 1e-20, 1, "1e-8 or 1e-10"},
		{"initial", c.Initial, 1e-20, 1e20, "0.1"},
		{"memory", c.Memory, 2, 1e6, "off"},
		{"boost", c.Boost, 0, 1, "0"},
	}
}

// New returns the rule that c names. Zero fields select their defaults. It returns tidemill.ErrInvalid for values that
// are out of range or that the optimizer does not use.
func New(c tidemill.OptimizerChoice) (Rule, error) {
	k, ok := kindOf(c.Kind)
	if !ok {
		remedy := fmt.Sprintf("use one of %v", Kinds())
		if near := tidemill.Nearest(c.Kind, Kinds()); near != "" && c.Kind != "" {
			remedy = "did you mean " + near + "?"
		}
		return nil, tidemill.Invalid("unknown optimizer %q", remedy, c.Kind)
	}
	if err := CheckSchedule(c.Schedule); err != nil {
		return nil, err
	}
	p := paramValidator{kind: c.Kind, c: c}
	r := k.rule(&p)
	if decay := p.checkPenalty("weight_decay", c.WeightDecay); decay > 0 {
		r = Decaying{Rule: r, PerStep: p.rate * decay}
	}
	p.allowOnly(k.keys)
	if p.err != nil {
		return nil, p.err
	}
	return r, nil
}

// paramValidator is a validator for an optimizer's hyper-parameters. It keeps the first error that it finds.
type paramValidator struct {
	kind string
	c    tidemill.OptimizerChoice
	rate float32 // the result of checkLearningRate
	err  error
}

func (p *paramValidator) refuse(name, remedy string) {
	if p.err == nil {
		p.err = tidemill.Invalid("optimizer %s: %s is %v", remedy, p.kind, name, p.valueByName(name))
	}
}

// valueByName returns a hyper-parameter by its name in a spec.
func (p *paramValidator) valueByName(name string) float64 {
	for _, f := range Parameters(&p.c) {
		if f.Key == name {
			return f.Value
		}
	}
	return math.NaN()
}

// allowOnly restricts a spec to the named hyper-parameters: it records an error if the spec sets any other.
func (p *paramValidator) allowOnly(names []string) {
	for _, f := range Parameters(&p.c) {
		if f.Value != 0 && !slices.Contains(names, f.Key) {
			p.refuse(f.Key, fmt.Sprintf("%s has no %s; it has %v", p.kind, f.Key, names))
		}
	}
}

// valueInRange returns v, or def if v is 0. It records an error if the result is outside [lo, hi].
func (p *paramValidator) valueInRange(name string, v, def, lo, hi float64) float32 {
	if v == 0 {
		v = def
	}
	if !(v >= lo && v <= hi) {
		p.refuse(name, fmt.Sprintf("give %g to %g; the default is %g", lo, hi, def))
	}
	return float32(v)
}

func (p *paramValidator) checkLearningRate(def float64) float32 {
	p.rate = p.valueInRange("lr", p.c.LR, def, 1e-12, 1e6)
	return p.rate
}

func (p *paramValidator) checkEpsilon(def float64) float32 {
	return p.valueInRange("epsilon", p.c.Epsilon, def, 1e-20, 1)
}

// checkFraction returns v, or def if v is 0. It records an error unless the result, as a float32, is in (0, 1).
func (p *paramValidator) checkFraction(name string, v, def float64) float32 {
	if v == 0 {
		v = def
	}
	if f := float32(v); !(f > 0 && f < 1) {
		p.refuse(name, fmt.Sprintf("give a number between 0 and 1; the default is %g", def))
	}
	return float32(v)
}

// checkMemoryLength returns the hyper-parameter "memory": the number of recent updates that count, or 0 if all do.
func (p *paramValidator) checkMemoryLength() float32 {
	if p.c.Memory == 0 {
		return 0
	}
	return p.valueInRange("memory", p.c.Memory, 0, 2, 1e6)
}

func (p *paramValidator) checkPenalty(name string, v float64) float32 {
	if !(v >= 0 && v <= 1e6) {
		p.refuse(name, "give 0 to 1e+06; the default is 0")
	}
	return float32(v)
}

// clipToFinite returns x, with ±Inf replaced by the largest finite float32 of the same sign. NaN stays NaN.
func clipToFinite(x float32) float32 {
	if x > math.MaxFloat32 {
		return math.MaxFloat32
	}
	if x < -math.MaxFloat32 {
		return -math.MaxFloat32
	}
	return x
}

// clipAndFlushDenormal returns clip(x), or 0 if x is denormal. A decaying moment would otherwise stay at a denormal value forever,
// and arithmetic on denormals is slow.
func clipAndFlushDenormal(x float32) float32 {
	if x < 0x1p-126 && x > -0x1p-126 {
		return 0
	}
	return clipToFinite(x)
}

func sqrt(x float32) float32 { return float32(math.Sqrt(float64(x))) }

// checkLengths panics if the lengths of a row's weights, state and gradient do not match, which is a programming error.
func checkLengths(r Rule, w, state, g []float32) {
	if len(state) != r.StateLen(len(w)) || len(g) != len(w) {
		panic("optim: weights, state and gradient do not have the lengths of one row")
	}
}
