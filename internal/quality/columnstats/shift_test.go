package columnstats

import (
	"strings"
	"testing"
	"time"
)

// An offset of whole hours between event and arrival is reported on either side of UTC, for live streams and for files
// that end at the present. Other delays, and times that include their zone, are not reported as offsets.
func TestShifted(t *testing.T) {
	for name, c := range map[string]struct {
		lag    func(i int) time.Duration
		zoned  bool
		want   string
		before bool
	}{
		"east, live":     {func(i int) time.Duration { return -2*time.Hour + time.Duration(i%9)*time.Second }, false, "2h after", false},
		"west, live":     {func(i int) time.Duration { return 5*time.Hour + time.Duration(i%9)*time.Second }, false, "5h before", true},
		"west, a file":   {func(i int) time.Duration { return 8*time.Hour + time.Duration(i)*10*time.Second }, false, "8h before", true},
		"India, live":    {func(i int) time.Duration { return -5*time.Hour - 30*time.Minute + time.Duration(i%9)*time.Second }, false, "5h30m after", false},
		"soon":           {func(i int) time.Duration { return time.Duration(i%90) * time.Second }, false, "", false},
		"late, live":     {func(i int) time.Duration { return 5*time.Hour + 20*time.Minute }, false, "", false},
		"half, a file":   {func(i int) time.Duration { return 5*time.Hour + 30*time.Minute + time.Duration(i)*10*time.Second }, false, "", false},
		"with its zone":  {func(i int) time.Duration { return 5 * time.Hour }, true, "", false},
		"one wrong each": {func(i int) time.Duration { return time.Duration(i%100/99) * -2 * time.Hour }, false, "are later than", false},
	} {
		n := New([]string{"ts"}, "ts")
		if !c.zoned {
			n.Near = func(ahead time.Duration) string { return "Near/" + ahead.String() }
		}
		for i := range 1000 {
			n.RecordArrivalDelay(c.lag(i))
		}
		found := n.Findings(New(nil, ""))
		if c.want == "" {
			if len(found) > 0 {
				t.Errorf("%s: %v", name, found)
			}
			continue
		}
		if len(found) != 1 || !strings.Contains(found[0].What, c.want) || c.want[0] < 'a' && !strings.Contains(found[0].What, "time: {column: ts, zone: ") {
			t.Errorf("%s: %v, want %s", name, found, c.want)
		}
	}
}
