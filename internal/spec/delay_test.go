package spec

import (
	"errors"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
)

func TestParseDelay(t *testing.T) {
	for text, want := range map[string]tidemill.Delay{
		"0": {}, "0s": {}, "0 rows": {}, "forever": {Forever: true}, "50 rows": {Rows: 50}, "1 row": {Rows: 1},
		"7d": {Time: 7 * 24 * time.Hour}, "1d12h": {Time: 36 * time.Hour}, "90s": {Time: 90 * time.Second},
	} {
		got, err := ParseDelay(text)
		if err != nil || got != want {
			t.Errorf("%q: %+v, %v", text, got, err)
		}
		if again, err := ParseDelay(want.String()); err != nil || again != want {
			t.Errorf("%q is printed as %q, which is read as %+v, %v", text, want, again, err)
		}
	}
	for _, text := range []string{"", "50", "-1s", "-5 rows", "never", "7 days"} {
		if _, err := ParseDelay(text); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("%q: %v", text, err)
		}
	}
}
