package bench

import (
	"math"
	"math/rand/v2"

	"github.com/tidemill/tidemill"
)

// zipf draws from n values, of which the k-th most frequent has a probability roughly proportional to k^-s. It inverts
// the continuous distribution on [1, n+1), so the cost of a draw does not depend on n.
type zipf struct {
	n uint64
	s float64
}

// drawRank draws a value and returns its rank, where 0 is the most frequent. If s is 0, the draw is uniform.
func (z zipf) drawRank(r *rand.Rand) uint64 {
	u, n := r.Float64(), float64(z.n)
	var x float64
	switch z.s {
	case 0:
		return r.Uint64N(z.n)
	case 1:
		x = math.Exp(u * math.Log(n+1))
	default:
		x = math.Pow(1+u*(math.Pow(n+1, 1-z.s)-1), 1/(1-z.s))
	}
	return min(z.n-1, uint64(x)-1)
}

// hashRankToID maps a rank to an id. The ids are spread over all 64 bits, like hashed values.
func hashRankToID(rank uint64) uint64 { return tidemill.Mix(rank + 1) }

// drawDistinct fills dst with distinct ids, as in a pull request, and returns the number of draws needed. len(dst) must be
// at most a quarter of z.n.
func (z zipf) drawDistinct(r *rand.Rand, dst []uint64, seen map[uint64]struct{}) (draws int) {
	clear(seen)
	for i := 0; i < len(dst); draws++ {
		v := hashRankToID(z.drawRank(r))
		if _, ok := seen[v]; ok {
			continue
		}
		seen[v] = struct{}{}
		dst[i] = v
		i++
	}
	return draws
}
