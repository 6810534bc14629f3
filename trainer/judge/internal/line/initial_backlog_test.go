package line

import (
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
)

func TestLossesAreReusedOnlyForTheSameVersionAndRows(t *testing.T) {
	tested := batchLossesOfVersion{
		version: 2, batch: tidemill.Batch{Partition: 1, Offsets: []int64{10, 11, 13, 14}}, losses: []float32{0.1, 0.2, 0.3, 0.4},
	}
	for name, c := range map[string]struct {
		version   int64
		partition int
		offsets   []int64
		want      []float32
	}{
		"all rows":          {2, 1, []int64{10, 11, 13, 14}, []float32{0.1, 0.2, 0.3, 0.4}},
		"a sample":          {2, 1, []int64{11, 14}, []float32{0.2, 0.4}},
		"an untested row":   {2, 1, []int64{11, 12}, nil},
		"a later row":       {2, 1, []int64{14, 15}, nil},
		"another version":   {1, 1, []int64{10}, nil},
		"another partition": {2, 0, []int64{10}, nil},
	} {
		rec := predicttest.Rows(len(c.offsets), 1)
		got := tested.lookUp(c.version, tidemill.Batch{Partition: c.partition, Offsets: c.offsets, Rows: rec})
		rec.Release()
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
