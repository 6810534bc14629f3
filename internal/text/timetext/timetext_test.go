package timetext

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
)

func TestPrintedTimesAreParsed(t *testing.T) {
	for _, offset := range []int{0, 5*3600 + 1800, -8 * 3600} {
		for _, ms := range []int64{1798301465000, 1798301465007, 1798301465990} {
			want := time.UnixMilli(ms).In(time.FixedZone("", offset))
			quoted, err := json.Marshal(want)
			if err != nil {
				t.Fatal(err)
			}
			for _, text := range []string{Format(want), strings.Trim(string(quoted), `"`), strings.Replace(Format(want), "T", " ", 1)} {
				if got, err := Parse(text); err != nil || !got.Equal(want) {
					t.Errorf("%s is parsed as %v, want %v: %v", text, got, want, err)
				}
			}
		}
	}
	for _, text := range []string{"2026-12-26 16:11:05", "2026-12-26", "16:11:05", "yesterday", ""} {
		if _, err := Parse(text); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestParseDuration(t *testing.T) {
	for text, hours := range map[string]time.Duration{"0": 0, "0d": 0, "-2h": -2, "8w": 1344, "1.5d": 36, "1w2d12h": 228, "99999d": 2399976} {
		if got, err := ParseDuration(text); err != nil || got != hours*time.Hour {
			t.Errorf("%s: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "8", "w", "1d2", "1y", "99999w"} {
		if got, err := ParseDuration(text); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
}
