package gatebench

import (
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// Slices stop a rival or a line that ruins one of them, and stop nothing else.
func TestSliceCases(t *testing.T) {
	for _, c := range sliceCases() {
		t.Run(c.name, func(t *testing.T) {
			if c.rate < rareRate {
				testrun.SkipUnlessSlow(t, "a run has over a million rows")
			}
			results, err := RunSliceCases(t.Context(), tidemill.GateSpec{}, 4, 7, c.name)
			if err != nil {
				t.Fatal(err)
			}
			r, want := results[0], 0.0
			if strings.HasPrefix(c.name, "good") || strings.HasPrefix(c.name, "line") {
				want = 1
			}
			if r.Switched != want || (c.ruined && r.Unsliced == want) {
				t.Errorf("%+v", r)
			}
		})
	}
}
