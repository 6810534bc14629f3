package learn

import (
	"testing"
	"time"
)

// The clocks of Los Angeles go back on 2 November 2025.
func TestTheExampleWritesItsTimeAsTheColumnDoes(t *testing.T) {
	var l learnRun
	l.Job.Zone, l.Job.Delay.Time = "America/Los_Angeles", 24*time.Hour
	watermark := time.Date(2025, 11, 2, 7, 0, 0, 0, time.UTC).UnixMilli()
	for sample, want := range map[string]string{"20251001": "INT64 20251103", "202510010000": "INT64 202511030000", "2025-10-01": "BYTES 2025-11-03"} {
		if datatype, text := l.spellTime(watermark, sample); datatype+" "+text != want {
			t.Errorf("%s: %s %s, want %s", sample, datatype, text, want)
		}
	}
}
