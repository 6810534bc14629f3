package bench

import (
	"maps"
	"reflect"
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// The gate publishes a candidate that is better by a fifth after about the number of rows stated in its design. The
// results are reproducible.
func TestGate(t *testing.T) {
	testrun.SkipUnlessSlow(t, "many streams are simulated")
	designed := map[string]int{"10%": 1008, "1%": 4224, "10% weighted": 1792, "revenue": 1008, "attacks": 0}
	cfg := GateConfig{Candidates: 15, Seed: 7, Gate: tidemill.GateSpec{Alpha: 0.01}, Streams: slices.Sorted(maps.Keys(designed))}
	results, err := Gate(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range results {
		want := designed[r.Stream]
		if want == 0 {
			if r.MedianRows != nil { // a few bursts are not enough evidence to publish
				t.Errorf("%+v", r)
			}
			continue
		}
		if r.MedianRows == nil || *r.MedianRows < want/2 || *r.MedianRows > 2*want {
			t.Errorf("%s: %v rows, designed for %d", r.Stream, r.MedianRows, want)
		}
		if r.FalsePer1000 > 140 { // allow up to two false publications among the 15 candidates
			t.Errorf("%s: %.0f of 1,000 published by mistake", r.Stream, r.FalsePer1000)
		}
	}
	again, err := Gate(t.Context(), cfg)
	if err != nil || !reflect.DeepEqual(again, results) {
		t.Errorf("another result the second time: %v", err)
	}
}
