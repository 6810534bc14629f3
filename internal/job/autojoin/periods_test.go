package autojoin

import (
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/input/feature"
)

func TestPeriods(t *testing.T) {
	for _, c := range []struct {
		times   string
		want    period
		longest time.Duration
	}{
		{"2025-03-01T00:00 2025-01-01T00:00 2025-02-01T00:00", period{months: 1}, 31 * day},
		{"2024-10-01T00:00 2025-01-01T00:00 2025-07-01T00:00", period{months: 3}, 93 * day},
		{"2025-01-06T00:00 2025-01-20T00:00 2025-02-10T00:00", period{fixedDuration: 7 * day}, 7 * day},
		{"2025-01-01T00:00 2025-01-01T00:30 2025-01-01T00:45", period{fixedDuration: 15 * time.Minute}, 15 * time.Minute},
		{"2025-01-01T00:00 2025-01-01T00:07 2025-01-01T00:14", period{}, 0},
		{"2025-01-01T00:00 2025-01-01T00:00", period{}, 0},
	} {
		times := []int64{feature.NoTime}
		for text := range strings.FieldsSeq(c.times) {
			at, err := time.Parse("2006-01-02T15:04", text)
			check(t, err)
			times = append(times, at.UnixMilli())
		}
		if got := periodOf(times); got != c.want || got.longest() != c.longest {
			t.Errorf("%s have the period %+v of at most %v, want %+v and %v", c.times, got, got.longest(), c.want, c.longest)
		}
	}
}
