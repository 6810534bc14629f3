package mapped

import (
	"testing"
	"time"
)

func TestFewPageFaultsAreSoonForgotten(t *testing.T) {
	const now = time.Minute
	for _, c := range []struct {
		left   time.Duration // time for which the process was still cold
		faults int64
		want   time.Duration
	}{
		{-time.Second, 0, 0},
		{-time.Second, 3, 60 * time.Millisecond},
		{time.Second, 0, time.Second},
		{time.Second, 10, 1200 * time.Millisecond},
		{time.Second, 3000, 2 * time.Second},
	} {
		if got := time.Duration(extendCold(int64(now+c.left), int64(now), c.faults)) - now; got != c.want {
			t.Errorf("%v left and %d faults: cold for %v, want %v", c.left, c.faults, got, c.want)
		}
	}
}
