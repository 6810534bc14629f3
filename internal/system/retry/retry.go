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

// Do repeats f with back-off until it succeeds, fails with a permanent error, or ctx ends.
func Do(ctx context.Context, log *slog.Logger, what string, f func() error) error {
	err := Backoff{First: 20 * time.Millisecond, Most: outageWait}.While(ctx, func(err error) bool {
		if !IsPermanent(err) {
			log.Warn("will try again", "what", what, "err", err)
		}
		return !IsPermanent(err)
	}, f)
	if err != nil {
		return cmp.Or(ctx.Err(), err)
	}
	return nil
}

// DoRead repeats f, a read operation, with back-off until it succeeds, fails permanently, or ctx ends. Unlike Do, it
// treats tidemill.ErrNotFound as permanent.
func DoRead(ctx context.Context, log *slog.Logger, what string, f func() error) error {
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

// IsPermanent reports whether an error is permanent, so that a retry would fail in the same way.
func IsPermanent(err error) bool {
	return errors.Is(err, tidemill.ErrExists) || errors.Is(err, tidemill.ErrConflict) ||
		errors.Is(err, tidemill.ErrInvalid) || errors.Is(err, tidemill.ErrCorrupt)
}

// IsDataLoss reports whether err means that the data to be read is corrupt or missing.
func IsDataLoss(err error) bool {
	return errors.Is(err, tidemill.ErrCorrupt) || errors.Is(err, tidemill.ErrNotFound)
}

// WhileNotReady repeats f with back-off while it returns tidemill.ErrNotReady, for at most the given time.
func WhileNotReady[T any](ctx context.Context, most time.Duration, f func() (T, error)) (v T, err error) {
	begin := time.Now()
	again := func(err error) bool { return errors.Is(err, tidemill.ErrNotReady) && time.Since(begin) <= most }
	err = Backoff{First: 20 * time.Millisecond, Most: time.Second}.While(ctx, again, func() (err error) {
		v, err = f()
		return err
	})
	return v, err
}
