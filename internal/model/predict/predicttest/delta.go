package predicttest

import (
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/delta"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// DeltaTo returns a model update (a delta) that overwrites a model's parameters with those stored in f. It can be applied to the version
// whose number is from, or to any later state of the model.
func DeltaTo(tb testing.TB, from int64, f *snapshot.VersionFiles) *delta.Delta {
	tb.Helper()
	d := &delta.Delta{
		Facts:      delta.Facts{Lineage: "1", Generation: 1, From: tidemill.Cut{100 * from}, Cut: f.Version.Cut, Made: time.Now().UnixMilli()},
		Transforms: f.Transforms, Expected: f.Probes.Expected,
	}
	for _, x := range f.Tables {
		sorted, err := x.Ascending()
		if err != nil {
			tb.Fatal(err)
		}
		d.Tables = append(d.Tables, delta.Table{Dim: x.Dim, IDs: sorted.IDs, Weights: sorted.Weights})
	}
	for i, x := range f.Tensors {
		d.Blocks = append(d.Blocks, delta.Block{Tensor: i, Values: x.Values})
	}
	return d
}
