package trainer

import (
	"slices"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/jobs"
)

func TestLagOf(t *testing.T) {
	at := func(s int) time.Time { return time.Unix(int64(s), 0) }
	marks := []endOffsetSample{{at(0), tidemill.Cut{10, 5}}, {at(5), tidemill.Cut{20, 5}}, {at(10), tidemill.Cut{30, 5}}}
	for _, c := range []struct {
		cut  tidemill.Cut
		want []jobs.Lag
	}{
		{tidemill.Cut{30, 5}, []jobs.Lag{{}, {}}},
		{tidemill.Cut{25, 5}, []jobs.Lag{{Rows: 5, Seconds: 5}, {}}},
		{tidemill.Cut{20, 5}, []jobs.Lag{{Rows: 10, Seconds: 5}, {}}},
		{tidemill.Cut{12, 4}, []jobs.Lag{{Rows: 18, Seconds: 10}, {Rows: 1, Seconds: 10}}},
		{tidemill.Cut{3, 5}, []jobs.Lag{{Rows: 27, Seconds: 10}, {}}}, // the rows predate the first sample, so the age is a lower bound
	} {
		if got := lagOf(marks, c.cut); !slices.Equal(got, c.want) {
			t.Errorf("at %v: %v, want %v", c.cut, got, c.want)
		}
	}
	if got := lagOf(nil, tidemill.Cut{1}); got != nil {
		t.Errorf("nothing measured: %v", got)
	}
}
