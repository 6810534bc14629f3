package remoteblob

import (
	"context"
	"errors"
	"fmt"

	"gocloud.dev/gcerrors"

	"github.com/tidemill/tidemill"
)

// contentType is set on every write so that the store does not have to detect it.
const contentType = "application/octet-stream"

// kinds maps between gcerrors codes and tidemill error kinds.
var kinds = []struct {
	code gcerrors.ErrorCode
	kind error
}{
	{gcerrors.NotFound, tidemill.ErrNotFound},
	{gcerrors.FailedPrecondition, tidemill.ErrExists},
	{gcerrors.AlreadyExists, tidemill.ErrExists},
	{gcerrors.InvalidArgument, tidemill.ErrInvalid},
	{gcerrors.Unimplemented, tidemill.ErrInvalid},
	{gcerrors.PermissionDenied, tidemill.ErrDenied},
	{gcerrors.ResourceExhausted, tidemill.ErrFull},
}

// errorKind converts an error of the served bucket to a tidemill error kind, which is preserved over gRPC.
func errorKind(name string, err error) error {
	if err == nil || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	code := gcerrors.Code(err)
	for _, k := range kinds {
		if errors.Is(err, k.kind) || k.code == code {
			return fmt.Errorf("%w: blob %s", k.kind, name)
		}
	}
	return fmt.Errorf("%w: blob %s: the store failed: %w", tidemill.ErrUnavailable, name, err)
}

var errUnsupported = fmt.Errorf("%w: a remote store does not support this feature", tidemill.ErrInvalid)

// errorCode returns the gcerrors code of an error received from the server.
func errorCode(err error) gcerrors.ErrorCode {
	switch {
	case errors.Is(err, errUnsupported):
		return gcerrors.Unimplemented
	case errors.Is(err, context.Canceled):
		return gcerrors.Canceled
	case errors.Is(err, context.DeadlineExceeded):
		return gcerrors.DeadlineExceeded
	}
	for _, k := range kinds {
		if errors.Is(err, k.kind) {
			return k.code
		}
	}
	return gcerrors.Unknown
}
