package engine

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tidemill/tidemill/ps/optim"
)

// A reader sees the sums of all earlier epochs and none from its own epoch. This also holds when stamps wrap around,
// and for epoch numbers too large for a float32.
func TestDated(t *testing.T) {
	rule := EpochSumUpdateRule{Tally: optim.Tally{Size: 2, Memory: 1000}}
	for _, first := range []int64{0, stamps - 3, stamps - mostStale/2, 1<<24 - 2, 1<<40 - 1} {
		row := make([]float32, rule.RowLen(2))
		push := func(epoch int64) { rule.Apply(row, nil, []float32{1, 2, 0, 0, EpochStamp(first + epoch)}, 1) }
		sees := func(epoch int64, n float32) {
			t.Helper()
			if got := SumsBeforeEpoch(row, 2, EpochStamp(first+epoch)); !slices.Equal(got, []float32{n, 2 * n}) {
				t.Errorf("epoch %d + %d sees %v of row %v, want %v pushes", first, epoch, got, row, n)
			}
		}
		push(0)
		push(0)
		sees(0, 0)
		sees(1, 2)
		push(1)
		sees(1, 2)
		push(4)
		sees(4, 3)
		push(3) // this update comes from a batch of an earlier epoch
		sees(3, 3)
		sees(4, 3)
		sees(5, 5)
		sees(stamps/2+9, 5) // the row has not been updated for many epochs
		push(stamps/2 + 9)
		sees(stamps/2+9, 5)
	}
}

// The sums of a lagged row equal those of a list of all updates, before the current epoch and before the previous one.
func TestLaggedSums(t *testing.T) {
	rule := EpochSumUpdateRule{Tally: optim.Tally{Size: 2, Memory: 1000}, Lagged: true}
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		row := make([]float32, rule.RowLen(2))
		epoch := []int64{0, stamps - 5}[seed%2]
		var updates []int64
		for range 40 {
			epoch += int64(random.IntN(6) / 2)
			current, _ := slices.BinarySearch(updates, epoch)
			previous, _ := slices.BinarySearch(updates, epoch-1)
			if a, b := SumsBeforeEpoch(row, 2, EpochStamp(epoch)), SumsBeforePreviousEpoch(row, 2, EpochStamp(epoch)); a[0] != float32(current) || b[0] != float32(previous) {
				t.Fatalf("seed %d: epoch %d sees %v and %v after updates in %v", seed, epoch, a, b, updates)
			}
			if random.IntN(4) > 0 {
				rule.Apply(row, nil, []float32{1, 2, 0, 0, 0, 0, EpochStamp(epoch)}, 1)
				updates = append(updates, epoch)
			}
		}
	}
}
