package sparse

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// TestSortByID sorts several distributions of ids: uniform, small, clustered in their high bytes with a few outliers,
// and two values that differ only in the last bit.
func TestSortByID(t *testing.T) {
	seed := testrun.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	for name, draw := range map[string]func() uint64{
		"anywhere": rng.Uint64,
		"small":    func() uint64 { return rng.Uint64N(5000) },
		"skewed": func() uint64 {
			if rng.IntN(100) == 0 {
				return rng.Uint64()
			}
			return 7<<50 + rng.Uint64N(1<<30)
		},
		"two": func() uint64 { return 1<<63 | rng.Uint64N(2) },
	} {
		for _, n := range []int{0, 1, 2, 33, 5000, 100_000} {
			rows, want := make([]IDAndPosition, n), make([]uint64, n)
			for i := range rows {
				want[i] = draw()
				rows[i] = IDAndPosition{want[i], uint32(want[i] * 31)}
			}
			slices.Sort(want)
			sorted, _ := SortByID(rows, nil)
			if len(sorted) != n {
				t.Fatalf("%s: %d rows became %d", name, n, len(sorted))
			}
			for i, r := range sorted {
				if r.ID != want[i] || r.Row != uint32(r.ID*31) {
					t.Fatalf("%s: of %d rows, number %d is %v, want id %d", name, n, i, r, want[i])
				}
			}
		}
	}
}
