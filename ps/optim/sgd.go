package optim

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// In all formulas η = LR·scale, and every result is clipped to finite values.

// SGD is stochastic gradient descent (Robbins and Monro, A Stochastic Approximation Method, Ann. Math. Statist. 1951)
// with an L2 penalty ½·L2·w². A sparse row is penalized only when it is updated. SGD has no state.
//
//	w ← w - η·(g + L2·w)
type SGD struct {
	LR float32 // learning rate, > 0; a spec defaults to DefaultSGDRate
	L2 float32 // L2 penalty, ≥ 0; 0 by default
}

var sgd = optimizerKind{name: tidemill.SGD, keys: []string{"lr", "l2", "weight_decay"}, rule: func(p *paramValidator) Rule {
	return SGD{LR: p.checkLearningRate(DefaultSGDRate), L2: p.checkPenalty("l2", p.c.L2)}
}}

func (r SGD) StateLen(int) int        { return 0 }
func (r SGD) Init(state, w []float32) {}

func (r SGD) Apply(w, state, g []float32, scale float32) { r.apply(kernel.Best(), w, state, g, scale) }

func (r SGD) update(scale float32) (kernel.Update, kernel.Hyper) {
	return kernel.SGDUpdate, kernel.Hyper{clipToFinite(r.LR * scale), r.L2}
}

func (r SGD) apply(level kernel.Level, w, state, g []float32, scale float32) {
	checkLengths(r, w, state, g)
	u, h := r.update(scale)
	eta := h[0]
	for i := level.Update(u, w, nil, nil, g, &h); i < len(w); i++ {
		x := w[i]
		d := clipToFinite(g[i] + float32(r.L2*x))
		w[i] = clipToFinite(x - float32(eta*d))
	}
}

// Momentum is SGD with heavy-ball momentum (Polyak, Some methods of speeding up the convergence of iteration methods,
// 1964). The state is one velocity v per weight.
//
//	v ← Momentum·v + (g + L2·w);  w ← w - η·v
type Momentum struct {
	LR       float32 // learning rate, > 0; a spec defaults to DefaultMomentumRate
	Momentum float32 // decay of the velocity, in (0, 1); a spec defaults to DefaultMomentum
	L2       float32 // L2 penalty, ≥ 0; 0 by default
}

var momentum = optimizerKind{name: tidemill.Momentum, keys: []string{"lr", "momentum", "l2", "weight_decay"}, rule: func(p *paramValidator) Rule {
	return Momentum{LR: p.checkLearningRate(DefaultMomentumRate), Momentum: p.checkFraction("momentum", p.c.Momentum, DefaultMomentum), L2: p.checkPenalty("l2", p.c.L2)}
}}

func (r Momentum) StateLen(dim int) int    { return dim }
func (r Momentum) Init(state, w []float32) { clear(state) }

func (r Momentum) Apply(w, state, g []float32, scale float32) {
	r.apply(kernel.Best(), w, state, g, scale)
}

func (r Momentum) update(scale float32) (kernel.Update, kernel.Hyper) {
	return kernel.MomentumUpdate, kernel.Hyper{clipToFinite(r.LR * scale), r.L2, r.Momentum}
}

func (r Momentum) apply(level kernel.Level, w, state, g []float32, scale float32) {
	checkLengths(r, w, state, g)
	u, h := r.update(scale)
	eta := h[0]
	for i := level.Update(u, w, state, nil, g, &h); i < len(w); i++ {
		x := w[i]
		d := clipToFinite(g[i] + float32(r.L2*x))
		v := clipAndFlushDenormal(float32(r.Momentum*state[i]) + d)
		state[i] = v
		w[i] = clipToFinite(x - float32(eta*v))
	}
}
