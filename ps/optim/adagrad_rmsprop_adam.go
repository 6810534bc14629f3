package optim

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// Adagrad divides each step by the square root of the sum of all squared gradients (Duchi, Hazan, Singer, Adaptive
// Subgradient Methods for Online Learning and Stochastic Optimization, JMLR 2011). The state is one value n per weight,
// which starts at Initial.
//
//	d = g + L2·w;  n ← n + d²;  w ← w - η·d/(√n + Epsilon)
//
// If Memory is set, the sum decays: n ← n·(1 - 1/Memory) + d². The step size then levels off instead of shrinking to
// zero, so that a weight can follow a changing stream. The stored state is then n/Memory, and the update is computed as
// RMSProp.
type Adagrad struct {
	LR      float32 // learning rate, > 0; a spec defaults to DefaultAdagradRate
	Initial float32 // initial sum of squared gradients, > 0; a spec defaults to DefaultInitial
	Epsilon float32 // added to the denominator, > 0; a spec defaults to DefaultAdagradEpsilon
	L2      float32 // L2 penalty, ≥ 0; 0 by default
	Memory  float32 // number of a row's recent updates that count, ≥ 2; 0 means all updates
}

var adagrad = optimizerKind{name: tidemill.Adagrad, keys: []string{"lr", "initial", "epsilon", "memory", "boost", "l2", "weight_decay"}, scales: true, rule: func(p *paramValidator) Rule {
	r := Adagrad{
		LR: p.checkLearningRate(DefaultAdagradRate), Initial: p.valueInRange("initial", p.c.Initial, DefaultInitial, 1e-20, 1e20),
		Epsilon: p.checkEpsilon(DefaultAdagradEpsilon), L2: p.checkPenalty("l2", p.c.L2), Memory: p.checkMemoryLength(),
	}
	if boost := p.valueInRange("boost", p.c.Boost, 0, 0, 1); boost > 0 {
		return boostedAdagrad{plain: r, boost: boost}
	}
	return r
}}

func (r Adagrad) StateLen(dim int) int { return dim }

func (r Adagrad) Init(state, w []float32) {
	n := r.Initial
	if r.Memory > 0 {
		n /= r.Memory
	}
	for i := range state {
		state[i] = n
	}
}

// asRMSProp returns the RMSProp rule that is equivalent to r when Memory is set.
func (r Adagrad) asRMSProp() RMSProp {
	root := sqrt(r.Memory)
	return RMSProp{LR: r.LR / root, Rho: 1 - 1/r.Memory, Epsilon: r.Epsilon / root, L2: r.L2}
}

func (r Adagrad) Apply(w, state, g []float32, scale float32) {
	r.apply(kernel.Best(), w, state, g, scale)
}

func (r Adagrad) update(scale float32) (kernel.Update, kernel.Hyper) {
	if r.Memory > 0 {
		return r.asRMSProp().update(scale)
	}
	return kernel.AdagradUpdate, kernel.Hyper{clipToFinite(r.LR * scale), r.L2, r.Epsilon}
}

func (r Adagrad) apply(level kernel.Level, w, state, g []float32, scale float32) {
	if r.Memory > 0 {
		r.asRMSProp().apply(level, w, state, g, scale)
		return
	}
	checkLengths(r, w, state, g)
	u, h := r.update(scale)
	eta := h[0]
	for i := level.Update(u, w, state, nil, g, &h); i < len(w); i++ {
		x := w[i]
		d := clipToFinite(g[i] + float32(r.L2*x))
		n := clipToFinite(state[i] + float32(d*d))
		state[i] = n
		q := clipToFinite(d / (sqrt(n) + r.Epsilon))
		w[i] = clipToFinite(x - float32(eta*q))
	}
}

// RMSProp divides each step by the square root of a running mean of squared gradients (Tieleman and Hinton, Neural
// Networks for Machine Learning, lecture 6.5, 2012). The state is one value n per weight.
//
//	d = g + L2·w;  n ← Rho·n + (1-Rho)·d²;  w ← w - η·d/(√n + Epsilon)
type RMSProp struct {
	LR      float32 // learning rate, > 0; a spec defaults to DefaultRMSPropRate
	Rho     float32 // decay of the running mean, in (0, 1); a spec defaults to DefaultRho
	Epsilon float32 // added to the denominator, > 0; a spec defaults to DefaultEpsilon
	L2      float32 // L2 penalty, ≥ 0; 0 by default
}

var rmsprop = optimizerKind{name: tidemill.RMSProp, keys: []string{"lr", "rho", "epsilon", "l2", "weight_decay"}, scales: true, rule: func(p *paramValidator) Rule {
	return RMSProp{LR: p.checkLearningRate(DefaultRMSPropRate), Rho: p.checkFraction("rho", p.c.Rho, DefaultRho), Epsilon: p.checkEpsilon(DefaultEpsilon), L2: p.checkPenalty("l2", p.c.L2)}
}}

func (r RMSProp) StateLen(dim int) int    { return dim }
func (r RMSProp) Init(state, w []float32) { clear(state) }

func (r RMSProp) Apply(w, state, g []float32, scale float32) {
	r.apply(kernel.Best(), w, state, g, scale)
}

func (r RMSProp) update(scale float32) (kernel.Update, kernel.Hyper) {
	return kernel.RMSPropUpdate, kernel.Hyper{clipToFinite(r.LR * scale), r.L2, r.Epsilon, r.Rho, 1 - r.Rho}
}

func (r RMSProp) apply(level kernel.Level, w, state, g []float32, scale float32) {
	checkLengths(r, w, state, g)
	u, h := r.update(scale)
	eta, rest := h[0], h[4]
	for i := level.Update(u, w, state, nil, g, &h); i < len(w); i++ {
		x := w[i]
		d := clipToFinite(g[i] + float32(r.L2*x))
		n := clipAndFlushDenormal(float32(r.Rho*state[i]) + float32(rest*clipToFinite(float32(d*d))))
		state[i] = n
		q := clipToFinite(d / (sqrt(n) + r.Epsilon))
		w[i] = clipToFinite(x - float32(eta*q))
	}
}

// Adam uses bias-corrected running means of the gradients and of their squares (Kingma and Ba, Adam: A Method for
// Stochastic Optimization, ICLR 2015). The state is m for each weight, then v for each weight, then the number t of
// updates of the row. This is "lazy" Adam: the moments of a sparse row change only when the row is updated, and its
// bias corrections use its own t. t stops counting at 2²⁴, long after the corrections have reached 1.
//
//	t ← t+1;  d = g + L2·w;  m ← Beta1·m + (1-Beta1)·d;  v ← Beta2·v + (1-Beta2)·d²
//	w ← w - η·(m/(1-Beta1ᵗ)) / (√(v/(1-Beta2ᵗ)) + Epsilon)
type Adam struct {
	LR      float32 // learning rate, > 0; a spec defaults to DefaultAdamRate
	Beta1   float32 // decay of the first moment, in (0, 1); a spec defaults to DefaultBeta1
	Beta2   float32 // decay of the second moment, in (0, 1); a spec defaults to DefaultBeta2
	Epsilon float32 // added to the denominator, > 0; a spec defaults to DefaultEpsilon
	L2      float32 // L2 penalty, ≥ 0; 0 by default
}

var adam = optimizerKind{name: tidemill.Adam, keys: []string{"lr", "beta1", "beta2", "epsilon", "l2", "weight_decay"}, scales: true, rule: func(p *paramValidator) Rule {
	return Adam{
		LR: p.checkLearningRate(DefaultAdamRate), Beta1: p.checkFraction("beta1", p.c.Beta1, DefaultBeta1), Beta2: p.checkFraction("beta2", p.c.Beta2, DefaultBeta2),
		Epsilon: p.checkEpsilon(DefaultEpsilon), L2: p.checkPenalty("l2", p.c.L2),
	}
}}

const adamMaxCount = 1 << 24

func (r Adam) StateLen(dim int) int    { return 2*dim + 1 }
func (r Adam) Init(state, w []float32) { clear(state) }

func (r Adam) Apply(w, state, g []float32, scale float32) { r.apply(kernel.Best(), w, state, g, scale) }

func (r Adam) apply(level kernel.Level, w, state, g []float32, scale float32) {
	checkLengths(r, w, state, g)
	dim := len(w)
	t := min(state[2*dim]+1, adamMaxCount)
	state[2*dim] = t
	m, v := state[:dim], state[dim:2*dim]
	// The betas are converted from their float32 values, so that at t = 1 the correction 1-βᵗ equals the factor that
	// was used for the moments.
	c1 := float32(1 / oneMinusPower(float64(r.Beta1), uint32(t)))
	c2 := float32(1 / oneMinusPower(float64(r.Beta2), uint32(t)))
	eta := clipToFinite(r.LR * scale)
	rest1, rest2 := 1-r.Beta1, 1-r.Beta2
	for i := level.Update(kernel.AdamUpdate, w, m, v, g, &kernel.Hyper{eta, r.L2, r.Epsilon, r.Beta1, rest1, r.Beta2, rest2, c1, c2}); i < len(w); i++ {
		x := w[i]
		d := clipToFinite(g[i] + float32(r.L2*x))
		mi := clipAndFlushDenormal(float32(r.Beta1*m[i]) + float32(rest1*d))
		vi := clipAndFlushDenormal(float32(r.Beta2*v[i]) + float32(rest2*clipToFinite(float32(d*d))))
		m[i], v[i] = mi, vi
		q := clipToFinite(clipToFinite(mi*c1) / (sqrt(clipToFinite(vi*c2)) + r.Epsilon))
		w[i] = clipToFinite(x - float32(eta*q))
	}
}

// oneMinusPower returns 1-xⁿ for 0 < x < 1 and n > 0. It uses repeated squaring, which gives the same bits on every
// platform; math.Pow does not guarantee that. It returns 1 once xⁿ is negligible.
func oneMinusPower(x float64, n uint32) float64 {
	y := 1.0
	for ; n > 1; n >>= 1 {
		if n&1 == 1 {
			y *= x
		}
		x *= x
		if x < 0x1p-60 { // xⁿ is even smaller than x, so 1-xⁿ rounds to 1
			return 1
		}
	}
	return 1 - float64(y*x)
}
