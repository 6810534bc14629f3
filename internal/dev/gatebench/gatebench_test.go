package gatebench

import (
	"cmp"
	"os"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

func TestSteady(t *testing.T) {
	results, err := RunSteadyStreams(t.Context(), tidemill.GateSpec{}, testrun.Size(500_000, 10_000_000), 7)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range results {
		if r.Withdrawals > 1 || r.Newest < testrun.Size(0.95, 0.99) || r.WorstNats > 250 || r.InvertedRows == 0 || r.InvertedRows > 5000 {
			t.Errorf("%+v", r)
		}
	}
}

func TestReplay(t *testing.T) {
	const ratings = "../../../../shared/data/ml-100k-events.csv"
	if _, err := os.Stat(ratings); err != nil {
		t.Skip("the MovieLens ratings are not in ../shared/data")
	}
	testrun.SkipUnlessSlow(t, "it replays 88 cases")
	cases, err := RunBacktests(t.Context(), tidemill.GateSpec{}, ratings, "")
	if served, ungated, worst := SummarizeBacktests(cases); err != nil || len(cases) != 88 || served > 0.716 || served >= ungated || worst > 250 {
		t.Errorf("%d cases: served %.4f, without a gate %.4f, worst stretch %.0f nats: %v", len(cases), served, ungated, worst, err)
	}
}

// The gate helps where something goes wrong, and costs little elsewhere. Only outages are taken for stuck labels.
func TestSituations(t *testing.T) {
	all, err := RunScenarios(t.Context(), tidemill.GateSpec{}, "")
	if err != nil {
		t.Fatal(err)
	}
	most := map[string]float64{ // the highest served loss, as a multiple of that without a gate
		"live-levels": 1.2, "live-damage": 0.8, "nightly-damage": 0.6, "delay-bursts": 0.7, "small-table": 0.8, "outage": 0.8, "outage-rare": 0.9, "outage-office": 0.5,
	}
	for _, r := range all {
		if r.Served > cmp.Or(most[r.Name], 1.03)*r.Ungated {
			t.Errorf("the loss is too high: %+v", r)
		}
		if outage := strings.HasPrefix(r.Name, "outage"); (r.Stuck > 0) != outage && r.Name != "waves" || r.Stuck > 1 {
			t.Errorf("wrong alarms for stuck labels: %+v", r)
		}
	}
}
