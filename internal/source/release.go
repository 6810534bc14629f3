package source

import (
	"context"
	"errors"

	"github.com/tidemill/tidemill"
)

// Release notes that a holder has read a topic up to cut, and releases it. Rows below the cut then count as read, so they can be deleted
// when space is short. The cut is ignored if the topic's identity is another than the one given; "" accepts any. The holder is released
// even if the cut cannot be noted.
func Release(ctx context.Context, t Topic, holder, identity string, cut tidemill.Cut) error {
	info, err := t.Info(ctx)
	if err == nil && cut != nil && (identity == "" || info.Identity == identity) {
		if err = t.Retain(ctx, holder, cut); errors.Is(err, tidemill.ErrNotFound) {
			err = nil // rows beyond the cut are deleted already
		}
	}
	return errors.Join(err, t.Retain(ctx, holder, nil))
}
