package jobctl

import (
	"testing"

	"github.com/tidemill/tidemill"
)

func TestIsStillLoading(t *testing.T) {
	for _, c := range []struct {
		newest int64
		err    error
		want   bool
	}{
		{3, nil, true},
		{10, nil, false},
		{11, nil, false},
		{0, tidemill.ErrNotReady, true},
		{0, tidemill.ErrNotFound, false}, // the replica does not serve the model
		{0, tidemill.ErrUnavailable, false},
	} {
		if got := isStillLoading(10, c.newest, c.err); got != c.want {
			t.Errorf("version %d is loaded, error %v: %v", c.newest, c.err, got)
		}
	}
}
