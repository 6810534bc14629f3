package node

import (
	"cmp"
	"context"
	"errors"
	"time"

	"gocloud.dev/gcerrors"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// # Commands during an outage
//
// Roles wait for an unavailable stream or store, but an operator needs a quick answer. Read-only commands fail when the stream has been
// silent for one lease period, or the store for ten seconds. The error names the missing service. Commands that change state, and job NAME
// wait, keep waiting.
//
// Rejected:
//   - A shorter timeout for all commands. Listing a thousand jobs can legitimately take longer.

// A read-only request fails within seconds if the stream or the store is down, and the error names the failed part.
// Internal calls wait until these are back, so without this limit a user who is investigating an outage would wait too.
const (
	probeEvery = time.Second // interval between probes; most requests finish before the first one
	// streamProbeTimeout equals the lease time: if the stream is silent for longer, all leases have expired too.
	streamProbeTimeout = leaseTTL
	storeProbeTimeout  = 10 * time.Second // storeProbeTimeout is longer, because a cloud store may be slow or ask for retries.
)

// storageOutageError names the component that does not respond, and gives a remedy.
type storageOutageError string

func (s storageOutageError) Error() string { return string(s) }

// Unwrap returns tidemill.ErrUnavailable.
func (storageOutageError) Unwrap() error { return tidemill.ErrUnavailable }

const (
	errNoStream storageOutageError = "the stream does not answer; start the node with role stream again, or the servers that --stream names. Acknowledged rows are safe on their disks, and replicas keep serving predictions"
	errNoStore  storageOutageError = "the object store does not answer; start the node that hosts it again, or check that this machine can reach the service that --store names. Replicas keep serving predictions"
)

// failReadsOnStorageOutage implements rpc.ServerConfig.Attend. It makes read-only calls fail early if the stream or the store is down.
func (n *Node) failReadsOnStorageOutage(ctx context.Context, method string, answer func(context.Context) (any, error)) (any, error) {
	if callTable[method].effect != readOnly {
		return answer(ctx)
	}
	return runUnlessStorageOutage(ctx, n, answer)
}

// runUnlessStorageOutage returns the result of f. If the stream or the store stops responding meanwhile, it cancels f and returns
// an storageOutageError.
func runUnlessStorageOutage[T any](ctx context.Context, n *Node, f func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go n.watchStreamAndStore(ctx, cancel)
	v, err := f(ctx)
	switch gone := storageOutageError(""); {
	case err == nil:
	case errors.As(context.Cause(ctx), &gone):
		err = gone
	case errors.Is(err, tidemill.ErrUnavailable) && ctx.Err() == nil:
		err = cmp.Or(n.probeStreamAndStore(ctx), err) // prefer the probe's outage error, which includes a remedy
	}
	return v, err
}

// watchStreamAndStore probes the stream and the store until ctx ends, and calls giveUp if one of them does not respond.
func (n *Node) watchStreamAndStore(ctx context.Context, giveUp context.CancelCauseFunc) {
	for retry.Sleep(ctx, probeEvery); ctx.Err() == nil; retry.Sleep(ctx, probeEvery) {
		if err := n.probeStreamAndStore(ctx); err != nil {
			giveUp(err)
			return
		}
	}
}

// probeStreamAndStore returns an storageOutageError if the stream or the store does not respond, and nil if both do.
func (n *Node) probeStreamAndStore(ctx context.Context) error {
	if !respondsInTime(ctx, streamProbeTimeout, func(ctx context.Context) error { _, err := n.records.Incarnation(ctx); return err }) {
		return errNoStream
	}
	if !respondsInTime(ctx, storeProbeTimeout, func(ctx context.Context) error { _, err := n.bucket.Exists(ctx, clusterBlob); return err }) {
		return errNoStore
	}
	return nil
}

// respondsInTime reports whether f gets a response within the time limit; a refusal counts as a response. It also returns
// true if ctx ends first.
func respondsInTime(ctx context.Context, most time.Duration, f func(context.Context) error) bool {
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
