package bench

import (
	"errors"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// A node with models and a job becomes idle, and Idle measures its resource use.
func TestIdle(t *testing.T) {
	testrun.SkipUnlessLong(t, "it waits for a node to come to rest")
	r, err := Idle(t.Context(), IdleConfig{Dir: t.TempDir(), Models: 3, Jobs: 1, Lasts: 100 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	if r.Models != 3 || r.Jobs != 1 || r.Seconds <= 0 || r.CPUPercent < 0 || r.Goroutines == 0 {
		t.Errorf("%+v", r)
	}
	if _, err := Idle(t.Context(), IdleConfig{Models: 1, Jobs: 2}); !errors.Is(err, tidemill.ErrInvalid) {
		t.Errorf("more jobs than models: %v", err)
	}
}
