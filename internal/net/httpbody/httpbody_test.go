package httpbody

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/net/rpc"
)

// The read deadline depends on the bytes received so far, so a client that stalls early in a body times out sooner.
func TestSlowBodies(t *testing.T) {
	start := time.Now()
	var until time.Time
	b := &minRateBody{Reader: strings.NewReader(strings.Repeat(" ", 10*rpc.BodyRate)), setDeadline: func(d time.Time) error {
		if !d.IsZero() {
			until = d
		}
		return nil
	}, start: start}
	if _, err := io.ReadAll(b); err != nil || until.Sub(start) < rpc.BodyGrace+9*time.Second {
		t.Errorf("%v; the last read may take until %v", err, until.Sub(start))
	}
}
