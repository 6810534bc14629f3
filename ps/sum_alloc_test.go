//go:build !race

package ps

import "testing"

// With one processor a summed round allocates nothing; with several, the function parallel allocates. The race detector
// would make the pools drop their contents.
func TestSumDoesNotAllocate(t *testing.T) {
	m := sumModel(t, "architecture: {kind: deepfm, dim: 8, hidden: [4]}\ntrain: {reduction: mean}")
	j := sumJob(m, 64)
	round := applyEffects(j, 0, randomRound(1, m, 64, 1000, 3, 7, 11))
	if n := testing.AllocsPerRun(20, func() { j.applyRound(round) }); n > 0 {
		t.Errorf("%v allocations per round", n)
	}
}
