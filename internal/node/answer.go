package node

import (
	"cmp"
	"context"
	"errors"
	"time"

	"gocloud.dev/gcerrors"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/retry"
)

// A question is answered, or it is said within seconds what is gone: whoever does work waits for stream and store until
// they are back, and a person who asks why nothing works would wait with them.
const (
	askFirst    = time.Second      // most questions are answered by then, and nobody else is asked
	streamWaits = leaseTTL         // when the stream is silent for longer, nobody holds a lease either
	storeWaits  = 10 * time.Second // a service may take some time, and ask to be tried again
)

// silence says what does not answer, and what to do.
type silence string

func (s silence) Error() string { return string(s) }

// Unwrap gives it its kind.
func (silence) Unwrap() error { return tidemill.ErrUnavailable }

const (
	errNoStream silence = "the stream does not answer; start the node with role stream again, or the servers that --stream names. What was acknowledged is on their disks, and what serves goes on answering"
	errNoStore  silence = "the object store does not answer; start the node that carries it again, or see whether this machine reaches the service that --store names. What serves goes on answering"
)

// attend is for rpc.ServerConfig.
func (n *Node) attend(ctx context.Context, method string, answer func(context.Context) (any, error)) (any, error) {
	if callTable[method].effect != readOnly {
		return answer(ctx)
	}
	return answered(ctx, n, answer)
}

// answered returns what f does, unless the stream or the store stops answering meanwhile: then which.
func answered[T any](ctx context.Context, n *Node, f func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go n.listen(ctx, cancel)
	v, err := f(ctx)
	switch gone := silence(""); {
	case err == nil:
	case errors.As(context.Cause(ctx), &gone):
		err = gone
	case errors.Is(err, tidemill.ErrUnavailable) && ctx.Err() == nil:
		err = cmp.Or(n.silent(ctx), err) // in words that say what to do
	}
	return v, err
}

// listen asks stream and store for signs of life until ctx ends, and gives a question up when there are none.
func (n *Node) listen(ctx context.Context, giveUp context.CancelCauseFunc) {
	for retry.Sleep(ctx, askFirst); ctx.Err() == nil; retry.Sleep(ctx, askFirst) {
		if err := n.silent(ctx); err != nil {
			giveUp(err)
			return
		}
	}
}

// silent says which of stream and store does not answer; nil: both do.
func (n *Node) silent(ctx context.Context) error {
	if !lives(ctx, streamWaits, func(ctx context.Context) error { _, err := n.records.Incarnation(ctx); return err }) {
		return errNoStream
	}
	if !lives(ctx, storeWaits, func(ctx context.Context) error { _, err := n.bucket.Exists(ctx, clusterBlob); return err }) {
		return errNoStore
	}
	return nil
}

// lives reports whether f gets an answer in time, whatever that is; true also when ctx ends before.
func lives(ctx context.Context, most time.Duration, f func(context.Context) error) bool {
	in, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	for in.Err() == nil {
		err := f(in)
		if err == nil || errors.Is(err, tidemill.ErrDenied) || errors.Is(err, tidemill.ErrInvalid) || gcerrors.Code(err) == gcerrors.PermissionDenied {
			return true
		}
		retry.Sleep(in, 200*time.Millisecond)
	}
	return ctx.Err() != nil
}
