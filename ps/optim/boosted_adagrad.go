package optim

import "github.com/tidemill/tidemill/internal/compute/kernel"

// distanceDecay is the factor by which a weight's recent movement fades in each update, so that about 1,000 updates count.
const distanceDecay = 1 - 1.0/1000

// boostedAdagrad is Adagrad whose learning rate grows with the distance m that a weight has recently moved, as in Ivgi,
// Hinder and Carmon, DoG is SGD's Best Friend, ICML 2023. Steps that are noise cancel in m, so a weight near its optimum
// keeps the low rate LR. Steps in one direction add up, so a weight that is far from its optimum speeds up.
//
//	d = g + L2·w;  n ← n·(1 - 1/Memory) + d²;  s = (LR + boost·|m|)·d/(√n + Epsilon)
//	w ← w - s;  m ← distanceDecay·m - s
//
// The state is n for each weight, then m for each weight. Without a Memory, n does not decay.
type boostedAdagrad struct {
	plain Adagrad
	boost float32 // in (0, 1]
}

func (r boostedAdagrad) StateLen(dim int) int { return 2 * dim }

func (r boostedAdagrad) Init(state, w []float32) {
	for i := range w {
		state[i] = r.plain.Initial
	}
	clear(state[len(w):])
}

func (r boostedAdagrad) Apply(w, state, g []float32, scale float32) {
	r.apply(kernel.Best(), w, state, g, scale)
}

func (r boostedAdagrad) update(scale float32) (kernel.Update, kernel.Hyper) {
	p := &r.plain
	rho := float32(1)
	if p.Memory > 0 {
		rho -= 1 / p.Memory
	}
	return kernel.BoostedAdagradUpdate, kernel.Hyper{scale, p.L2, p.Epsilon, rho, p.LR, r.boost, distanceDecay}
}

func (r boostedAdagrad) apply(level kernel.Level, w, state, g []float32, scale float32) {
	checkLengths(r, w, state, g)
	u, h := r.update(scale)
	p, rho := &r.plain, h[3]
	sums, moved := state[:len(w)], state[len(w):]
	for i := level.Update(u, w, sums, moved, g, &h); i < len(w); i++ {
		x := w[i]
		d := clipToFinite(g[i] + float32(p.L2*x))
		n := clipAndFlushDenormal(float32(rho*sums[i]) + float32(d*d))
		sums[i] = n
		m := moved[i]
		eta := clipToFinite(scale * (p.LR + float32(r.boost*max(m, -m))))
		step := float32(eta * clipToFinite(d/(sqrt(n)+p.Epsilon)))
		w[i] = clipToFinite(x - step)
		moved[i] = clipAndFlushDenormal(float32(distanceDecay*m) - step)
	}
}
