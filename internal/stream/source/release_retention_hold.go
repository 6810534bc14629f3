package source

import (
	"context"
	"errors"

	"github.com/tidemill/tidemill"
)

// Release records that a retention holder, such as a job, has read a topic up to the offsets in cut, and then removes
// the holder. Rows below these offsets then count as read, so they can be deleted when space is short. The offsets are
// ignored unless the topic has the given identity; "" matches any topic. The holder is removed even if the offsets
// cannot be recorded.
func Release(ctx context.Context, t Topic, holder, identity string, cut tidemill.Cut) error {
	info, err := t.Info(ctx)
	if err == nil && cut != nil && (identity == "" || info.Identity == identity) {
		if err = t.Retain(ctx, holder, cut); errors.Is(err, tidemill.ErrNotFound) {
			err = nil // retention has already deleted rows beyond these offsets
		}
	}
	return errors.Join(err, t.Retain(ctx, holder, nil))
}
