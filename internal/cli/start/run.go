package start

import (
	"context"
	"errors"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/node"
)

// InvalidSettingError marks an error as caused by the command's input, such as a port, directory or key that cannot be used. The command
// then exits with code 2, whatever the kind of Err.
type InvalidSettingError struct{ Err error }

func (r InvalidSettingError) Error() string { return r.Err.Error() }

// WrapStartupError wraps the error of a node that did not start in a InvalidSettingError if the node's settings caused it.
func WrapStartupError(err error) error {
	if errors.Is(err, tidemill.ErrExists) || errors.Is(err, tidemill.ErrConflict) || errors.Is(err, tidemill.ErrDenied) {
		return InvalidSettingError{Err: err}
	}
	return err
}

func (r InvalidSettingError) Unwrap() error { return r.Err }

// Run runs a node until ctx ends, and calls ready with its addresses once it accepts requests.
func Run(ctx context.Context, o Options, ready func(node.Info)) error {
	cfg, err := o.Config()
	if err != nil {
		return err
	}
	n, err := node.New(cfg)
	if err != nil {
		return err
	}
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	select {
	case <-n.Ready():
		ready(n.Info())
		err = <-done
	case err = <-done:
		err = WrapStartupError(err)
	}
	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}
