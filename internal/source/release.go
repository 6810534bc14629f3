package source

import (
	"context"
	"errors"

	"github.com/tidemill/tidemill"
)

// Release records that a retention holder has read a topic up to cut, and then removes the holder. Rows below the cut
// then count as read, so they can be deleted when space is short. The cut is ignored if the topic's identity differs
// from identity; "" matches any topic. The holder is removed even if the cut cannot be recorded.
func Release(ctx context.Context, t Topic, holder, identity string, cut tidemill.Cut) error {
	info, err := t.Info(ctx)
	if err == nil && cut != nil && (identity == "" || info.Identity == identity) {
		if err = t.Retain(ctx, holder, cut); errors.Is(err, tidemill.ErrNotFound) {
			err = nil // retention has already deleted rows beyond the cut
		}
	}
	return errors.Join(err, t.Retain(ctx, holder, nil))
}
