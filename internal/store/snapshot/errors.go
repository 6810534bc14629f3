package snapshot

import (
	"context"
	"errors"
	"fmt"

	"gocloud.dev/gcerrors"

	"github.com/tidemill/tidemill"
)

// WrapStoreError wraps a bucket's error with the operation, the blob name and the matching tidemill error kind. Context
// errors get no kind.
func WrapStoreError(op, name string, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%s %s: %w", op, name, err)
	}
	for _, kind := range kinds {
		if errors.Is(err, kind) {
			return fmt.Errorf("%s %s: %w", op, name, err)
		}
	}
	switch gcerrors.Code(err) {
	case gcerrors.NotFound:
		return fmt.Errorf("%s: blob %s: %w", op, name, tidemill.ErrNotFound)
	case gcerrors.AlreadyExists:
		return fmt.Errorf("%s: blob %s: %w", op, name, tidemill.ErrExists)
	case gcerrors.InvalidArgument, gcerrors.Unimplemented:
		return fmt.Errorf("%s %s: %w: %w", op, name, tidemill.ErrInvalid, err)
	case gcerrors.PermissionDenied:
		return fmt.Errorf("%s %s: the store denied this node access; check the node's permissions in the store: %w: %w", op, name, tidemill.ErrDenied, err)
	case gcerrors.ResourceExhausted:
		return fmt.Errorf("%s %s: %w: %w", op, name, tidemill.ErrFull, err)
	default:
		return fmt.Errorf("%s %s: %w: %w", op, name, tidemill.ErrUnavailable, err)
	}
}

// wrapCreateError is WrapStoreError for a create-only write, where a failed precondition means that the blob already exists.
func wrapCreateError(name string, err error) error {
	if gcerrors.Code(err) == gcerrors.FailedPrecondition && !errors.Is(err, tidemill.ErrUnavailable) {
		return fmt.Errorf("create blob %s: %w", name, tidemill.ErrExists)
	}
	return WrapStoreError("create", name, err)
}

// kinds lists the error kinds that Tidemill's own store drivers may already have attached.
var kinds = []error{
	tidemill.ErrInvalid, tidemill.ErrNotFound, tidemill.ErrExists, tidemill.ErrFenced,
	tidemill.ErrNotReady, tidemill.ErrConflict, tidemill.ErrCorrupt, tidemill.ErrFull,
	tidemill.ErrUnavailable, tidemill.ErrDenied,
}

// CorruptError returns an error that names the blob, describes the damage and wraps tidemill.ErrCorrupt.
func CorruptError(name, format string, args ...any) error {
	return fmt.Errorf("blob %s is %w: %s", name, tidemill.ErrCorrupt, fmt.Sprintf(format, args...))
}
