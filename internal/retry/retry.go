// Package retry repeats a failed call to a store or stream for as long as a retry can succeed.
package retry

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/tidemill/tidemill"
)

// Do repeats f until it succeeds, fails for good, or ctx ends.
func Do(ctx context.Context, log *slog.Logger, what string, f func() error) error {
	wait := Backoff{First: 20 * time.Millisecond, Most: 2 * time.Second}
	for {
		err := f()
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case Lasts(err):
			return err
		}
		log.Warn("will try again", "what", what, "err", err)
		wait.Wait(ctx)
	}
}

// Read is Do for an f that reads: it also ends once it is known that what is read is gone.
func Read(ctx context.Context, log *slog.Logger, what string, f func() error) error {
	var gone error
	err := Do(ctx, log, what, func() error {
		err := f()
		if errors.Is(err, tidemill.ErrNotFound) {
			gone, err = err, nil
		}
		return err
	})
	return cmp.Or(err, gone)
}

// Lasts reports whether an error would be the same if what failed was tried again.
func Lasts(err error) bool {
	return errors.Is(err, tidemill.ErrExists) || errors.Is(err, tidemill.ErrConflict) ||
		errors.Is(err, tidemill.ErrInvalid) || errors.Is(err, tidemill.ErrCorrupt)
}

// Lost reports whether what was to be read is damaged or gone.
func Lost(err error) bool {
	return errors.Is(err, tidemill.ErrCorrupt) || errors.Is(err, tidemill.ErrNotFound)
}
