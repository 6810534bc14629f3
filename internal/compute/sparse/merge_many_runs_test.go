package sparse

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tidemill/tidemill/internal/compute/quant"
)

func TestMergeOfManyRunsKeepsTheLastRowOfEachID(t *testing.T) {
	for seed := range uint64(40) {
		r, dim := rand.New(rand.NewPCG(seed, 2)), 1+int(seed%2)
		want, runs := map[uint64]float32{}, make([]Run, manyRuns+r.IntN(60))
		for k := range runs {
			in := Rows{Dim: dim, Format: quant.Float32}
			for id, n := r.Uint64N(20_000), 1+r.IntN(600); n > 0; id, n = id+1+r.Uint64N(30), n-1 {
				if r.IntN(10) == 0 {
					in.Gone, want[id] = append(in.Gone, id), -1
					continue
				}
				in.IDs, in.Values, want[id] = append(in.IDs, id), append(in.Values, slices.Repeat([]float32{float32(k)}, dim)...), float32(k)
			}
			runs[k] = Run{rows: in}
		}
		out, err := MergeInHeap(dim, runs)
		if err != nil {
			t.Fatal(err)
		}
		got := map[uint64]float32{}
		for i, id := range out.IDs {
			got[id] = out.Values[i*dim]
		}
		for _, id := range out.Gone {
			got[id] = -1
		}
		if !maps.Equal(got, want) || len(out.IDs)+len(out.Gone) != len(want) || !slices.IsSorted(out.IDs) || !slices.IsSorted(out.Gone) {
			t.Fatalf("seed %d: %d rows and %d deleted ids, want %d in all", seed, len(out.IDs), len(out.Gone), len(want))
		}
	}
}
