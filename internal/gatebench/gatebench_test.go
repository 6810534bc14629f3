package gatebench

import (
	"os"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/testrun"
)

func TestSteady(t *testing.T) {
	results, err := Steady(t.Context(), tidemill.GateSpec{}, testrun.Size(500_000, 10_000_000), 7)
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
	const ratings = "../../../shared/data/ml-100k-events.csv"
	if _, err := os.Stat(ratings); err != nil {
		t.Skip("the MovieLens ratings are not in ../shared/data")
	}
	testrun.Slow(t, "it replays 88 cases")
	cases, err := Replay(t.Context(), tidemill.GateSpec{}, ratings, "")
	if served, ungated, worst := Summary(cases); err != nil || len(cases) != 88 || served > 0.716 || served >= ungated || worst > 250 {
		t.Errorf("%d cases: served %.4f, without a gate %.4f, worst stretch %.0f nats: %v", len(cases), served, ungated, worst, err)
	}
}
