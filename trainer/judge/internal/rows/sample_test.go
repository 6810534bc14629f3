package rows

import (
	"math"
	"strings"
	"testing"
	"time"
)

// Below the stated rate all rows are scored. Above it the number of scored rows stays at that rate, and is reported.
func TestSamplerLimitsTheRate(t *testing.T) {
	const batch, seconds = 250, 100
	for _, rate := range []int{500, SampleAbove, 4 * SampleAbove, 40 * SampleAbove} {
		var s sampler
		now, scored := time.Now(), 0.0
		for range seconds * rate / batch {
			now = now.Add(time.Second * batch / time.Duration(rate))
			scored += batch * s.nextSampleRate(batch, now)
		}
		if rate <= SampleAbove {
			if scored != float64(seconds*rate) || s.describe(now) != "" {
				t.Errorf("at %d rows/s, %.0f rows are scored: %q", rate, scored, s.describe(now))
			}
			continue
		}
		if math.Abs(scored-seconds*SampleAbove-burstRows) > taperRows {
			t.Errorf("at %d rows/s, %.0f rows are scored in %d s", rate, scored, seconds)
		}
		if said := s.describe(now); said == "" || rate == 4*SampleAbove && !strings.Contains(said, "25 %") {
			t.Errorf("at %d rows/s: %q", rate, said)
		}
		if later := now.Add(2 * reportSampleFor); s.describe(later) != "" || s.nextSampleRate(batch, later) != 1 {
			t.Errorf("after a pause: %q", s.describe(later))
		}
	}
}
