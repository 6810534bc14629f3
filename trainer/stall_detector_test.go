package trainer

import (
	"testing"
	"time"

	"github.com/tidemill/tidemill/trainer/core"
)

func TestStall(t *testing.T) {
	var s stallDetector
	began := time.Unix(1000, 0)
	for i, look := range []struct{ wait, want string }{
		{"", ""}, {"", ""}, {"", ""},
		{"a", ""}, {"a", ""}, {"a", "a (for 10s)"}, {"a", "a (for 15s)"},
		{"b", ""}, {"b", ""}, {"", ""},
	} {
		if got := s.update(core.Wait{What: look.wait}, began.Add(time.Duration(i)*stallEvery)); got != look.want {
			t.Errorf("look %d: %q, want %q", i, got, look.want)
		}
	}
}
