package node

import (
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/system/diskspace"
)

// A stream that fills up again is logged as full one minute after the previous warning, without waiting for the longer
// warnEvery.
func TestLevelsAreSaid(t *testing.T) {
	var s diskMonitor
	begin := time.Now()
	for _, c := range []struct {
		after int // seconds since the start of the test
		level diskspace.Level
		said  bool
	}{
		{0, diskspace.Roomy, false}, {1, diskspace.Full, true}, {5, diskspace.Full, false}, {10, diskspace.Roomy, true}, {20, diskspace.Full, false}, {30, diskspace.Roomy, false},
		{40, diskspace.Full, false}, {61, diskspace.Full, true}, {300, diskspace.Full, false}, {661, diskspace.Full, true}, {662, diskspace.Roomy, true}, {2000, diskspace.Roomy, false},
	} {
		now := begin.Add(time.Duration(c.after) * time.Second)
		if got := s.isLogDue(c.level, now); got != c.said {
			t.Errorf("after %d s, %v is said: %v", c.after, c.level, got)
		}
		if s.isLogDue(c.level, now) {
			s.logged, s.warned[c.level] = c.level, now
		}
	}
}
