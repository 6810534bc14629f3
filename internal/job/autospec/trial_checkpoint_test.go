package autospec

import (
	"math"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/bench/workload"
	"github.com/tidemill/tidemill/internal/job/spec"
)

// A trial that continues from the checkpoint of a shorter one has the losses of a trial from the start, bit for bit.
func TestCheckpointChangesNoLoss(t *testing.T) {
	clicks := &workload.Clicks{Seed: 1}
	var log []arrow.RecordBatch
	for first := int64(0); first < 5000; first += 500 {
		log = append(log, clicks.Batch(first, 500))
	}
	for _, more := range []string{"", ", delay: forever"} {
		doc, err := spec.Parse([]byte("model: m\nstream: {topic: t}\ntime: {column: ts}\nlabel: {column: clicked, positive: 1"+more+"}\n"+
			"columns: [{name: n, count: '*', by: [c1], within: 1m}]\narchitecture: {kind: auto}\n"+
			"features: [{column: i1}, {column: i2}, {column: n}, {column: c1, hash: {}}, {column: c9, hash: {}}]\n"), "job")
		if err != nil {
			t.Fatal(err)
		}
		for _, end := range []int64{2750, 3000} {
			losses := func(end int64, common *trialCheckpoint) []float64 {
				out, err := holdoutLosses(t.Context(), doc.Spec, clicks.Schema(), log, end, common)
				if err != nil {
					t.Fatal(err)
				}
				return out
			}
			var common trialCheckpoint
			losses(end, &common)
			same := func(a, b float64) bool { return math.Float64bits(a) == math.Float64bits(b) }
			if common.batches != 5 || !slices.EqualFunc(losses(4000, &common), losses(4000, nil), same) {
				t.Errorf("label%s, end %d: other losses after a checkpoint at batch %d", more, end, common.batches)
			}
		}
	}
}
