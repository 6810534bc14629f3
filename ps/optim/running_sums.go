package optim

import "github.com/tidemill/tidemill/internal/compute/kernel"

// Tally is a Rule for rows of running sums: each batch adds its values to the row. The values come in groups of Size.
// In a group, w₀ is a count and w₁ is a sum over the counted examples; any further values are plain sums. Tally has no
// state and no learning rate.
//
//	w ← w + g;  if w₀ > limit:  w₀ and w₁ are multiplied by limit/w₀
//
// The rescaling makes old examples fade. The limit on the count w₀ is Memory. If the field Shares is set, w₁ counts
// events, whose frequency is m = (w₁+½)/(w₀+1). The limit is then Memory/(m·(1-m)), because a rare event needs more
// examples for an equally good estimate. That limit is capped at 10⁶, beyond which a float32 would begin to lose
// increments.
type Tally struct {
	Size   int // number of values in a group, at least 2; a row's length is a multiple of it
	Memory float32
	Shares bool
}

const maxTally = 1e6

func (r Tally) StateLen(int) int        { return 0 }
func (r Tally) Init(state, w []float32) {}

func (r Tally) Apply(w, state, g []float32, _ float32) {
	checkLengths(r, w, state, g)
	for i, x := range g {
		w[i] = clipToFinite(w[i] + x)
	}
	r.rescaleGroupsOverLimit(w)
}

// applyRows implements ApplyRows.
func (r Tally) applyRows(rows, grads []*float32, dim int) {
	for k, row := range rows {
		w := kernel.SliceFromPointer(row, dim)
		for i, x := range kernel.SliceFromPointer(grads[k], dim) {
			w[i] = clipToFinite(w[i] + x)
		}
		if dim > r.Size || !(w[0] <= r.Memory) {
			r.rescaleGroupsOverLimit(w)
		}
	}
}

// rescaleGroupsOverLimit rescales the groups whose count exceeds its limit.
func (r Tally) rescaleGroupsOverLimit(w []float32) {
	for i := 0; i+r.Size <= len(w); i += r.Size {
		n, most := float64(w[i]), float64(r.Memory)
		if n <= most {
			continue
		}
		if r.Shares {
			m := (float64(w[i+1]) + 0.5) / (n + 1)
			most = maxTally
			if m > 0 && m < 1 {
				most = min(most, float64(r.Memory)/(m*(1-m)))
			}
		}
		if n > most {
			f := most / n
			w[i], w[i+1] = float32(n*f), float32(float64(w[i+1])*f)
		}
	}
}

// Paced is Adam with a learning rate that falls with the number t of a row's updates. The rate is LR·max(Floor,
// 1/√(1+t/Soft)). A gradient that is all zeros is ignored.
type Paced struct {
	Adam
	Soft, Floor float32
}

// Apply implements Rule.
func (r Paced) Apply(w, state, g []float32, scale float32) {
	for _, x := range g {
		if x != 0 {
			t := state[2*len(w)] + 1
			r.Adam.Apply(w, state, g, scale*max(r.Floor, 1/sqrt(1+t/r.Soft)))
			return
		}
	}
}
