package wire

import (
	"context"
	"errors"

	"github.com/tidemill/tidemill"
)

// IsTransient reports whether err can go away without a change to the job, its data or its permissions. That covers a
// lost lease or race, a peer that is not ready or not reachable, a full disk or queue, a timeout and a cancelled call.
// No role fails a job or a pipe for such an error. An error that wraps both a transient and another kind is transient,
// because a file that could not be read is not known to be damaged.
func IsTransient(err error) bool {
	for _, kind := range []error{tidemill.ErrFenced, tidemill.ErrConflict, tidemill.ErrNotReady, tidemill.ErrUnavailable, tidemill.ErrFull, context.Canceled, context.DeadlineExceeded} {
		if errors.Is(err, kind) {
			return true
		}
	}
	var t interface{ Timeout() bool } // implemented by errors of the packages net, os and syscall
	return errors.As(err, &t) && t.Timeout()
}
