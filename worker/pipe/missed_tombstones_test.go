package pipe

import (
	"testing"
	"time"

	"github.com/tidemill/tidemill"
)

func TestTombstoneWatch(t *testing.T) {
	type check struct{ seconds, cut, end int64 }
	for name, c := range map[string]struct {
		checks []check
		missed bool
	}{
		"short pause":         {[]check{{50, 1, 2}}, false},
		"long pause":          {[]check{{70, 1, 2}}, true},
		"idle topic":          {[]check{{500, 1, 1}, {1000, 1, 1}}, false},
		"just behind the end": {[]check{{0, 1, 2}, {40, 2, 3}, {80, 3, 4}, {120, 4, 5}}, false},
		"far behind":          {[]check{{0, 1, 9}, {50, 2, 9}, {100, 3, 9}}, true},
		"outage":              {[]check{{0, 1, 1}, {100, 2, 2}}, true},
	} {
		var w tombstoneExpiryCheck
		through, ever := time.Unix(0, 0), false
		for _, at := range c.checks {
			var missed bool
			through, missed = w.step(time.Unix(at.seconds, 0), through, tidemill.Cut{at.cut}, tidemill.Cut{at.end}, time.Minute)
			ever = ever || missed
		}
		if ever != c.missed {
			t.Errorf("%s: missed is %v", name, ever)
		}
	}
}
