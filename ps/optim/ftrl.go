package optim

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// FTRL is FTRL-Proximal with per-coordinate rates, L1 and L2 (McMahan et al., Ad Click Prediction: a View from the
// Trenches, KDD 2013, Algorithm 1). The state is z for each weight, then n for each weight. The weight is a function of
// the two:
//
//	σ = (√(n+g²) - √n)/Alpha;  z ← z + scale·g - σ·w;  n ← n + g²
//	w = 0 if |z| ≤ L1, else -(z - sign(z)·L1) / ((Beta + √n)/Alpha + L2)
//
// A schedule scales the gradient's contribution to z, not Alpha. Without penalties this gives exactly w ← w -
// scale·Alpha/(Beta+√n)·g, whereas changing Alpha would rescale every weight learned so far. A value whose gradient is
// 0 is left unchanged.
type FTRL struct {
	Alpha float32 // learning rate, > 0; a spec defaults to DefaultAlpha
	Beta  float32 // added to √n in the per-coordinate rate, > 0; a spec defaults to DefaultBeta
	L1    float32 // L1 penalty, ≥ 0; 0 by default
	L2    float32 // L2 penalty, ≥ 0; 0 by default
}

var ftrl = optimizerKind{name: tidemill.FTRL, keys: []string{"alpha", "lr", "beta", "l1", "l2"}, scales: true, rule: func(p *paramValidator) Rule {
	alpha := p.c.Alpha
	if alpha == 0 {
		alpha = p.c.LR
	} else if p.c.LR != 0 && p.c.LR != alpha {
		p.refuse("lr", "alpha and lr are the same thing; give one of them")
	}
	return FTRL{
		Alpha: p.valueInRange("alpha", alpha, DefaultAlpha, 1e-12, 1e6), Beta: p.valueInRange("beta", p.c.Beta, DefaultBeta, 1e-12, 1e6),
		L1: p.checkPenalty("l1", p.c.L1), L2: p.checkPenalty("l2", p.c.L2),
	}
}}

func (r FTRL) StateLen(dim int) int { return 2 * dim }

// Init chooses z so that the weight derived from it is w: z = -(w·(Beta/Alpha + L2) +
// sign(w)·L1), and 0 for a weight of 0; n is 0.
func (r FTRL) Init(state, w []float32) {
	z, n := state[:len(w)], state[len(w):]
	clear(n)
	d := r.Beta/r.Alpha + r.L2
	for i, x := range w {
		switch {
		case x > 0:
			z[i] = clipToFinite(-float32(x*d) - r.L1)
		case x < 0:
			z[i] = clipToFinite(-float32(x*d) + r.L1)
		default:
			z[i] = 0
		}
	}
}

func (r FTRL) Apply(w, state, g []float32, scale float32) { r.apply(kernel.Best(), w, state, g, scale) }

func (r FTRL) update(scale float32) (kernel.Update, kernel.Hyper) {
	return kernel.FTRLUpdate, kernel.Hyper{scale, r.Alpha, r.Beta, r.L1, r.L2, -r.L1}
}

func (r FTRL) apply(level kernel.Level, w, state, g []float32, scale float32) {
	checkLengths(r, w, state, g)
	z, n := state[:len(w)], state[len(w):]
	u, h := r.update(scale)
	for i := level.Update(u, w, z, n, g, &h); i < len(w); i++ {
		gi := g[i]
		if gi == 0 {
			continue
		}
		old := sqrt(n[i])
		ni := clipToFinite(n[i] + float32(gi*gi))
		root := sqrt(ni)
		sigma := clipToFinite((root - old) / r.Alpha)
		zi := clipToFinite(clipToFinite(z[i]+clipToFinite(scale*gi)) - clipToFinite(sigma*w[i]))
		z[i], n[i] = zi, ni
		d := clipToFinite((r.Beta+root)/r.Alpha + r.L2)
		switch {
		case zi > r.L1:
			w[i] = clipToFinite(-(zi - r.L1) / d)
		case zi < -r.L1:
			w[i] = clipToFinite(-(zi + r.L1) / d)
		case zi != zi:
			w[i] = zi
		default:
			w[i] = 0
		}
	}
}
