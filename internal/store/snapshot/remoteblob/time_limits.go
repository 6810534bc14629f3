package remoteblob

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// The connection's keepalive detects a host that is gone. These limits are for a host whose disk or bucket hangs.
const (
	callLimit  = 30 * time.Second // for a call without a blob's bytes, and for the start of a download
	chunkLimit = time.Minute      // for one chunk, which shares the link with the chunks of other blobs
	// slowestCommit is the rate, in bytes per second, at which the host must at least make a blob durable.
	slowestCommit = 1 << 20
	attempts      = 3
)

// withRetries repeats f, a call that has no effect if it is repeated, while the store is unavailable. The waits are short,
// because the roles have retry loops of their own, and commands should report an outage promptly.
func withRetries(ctx context.Context, f func() error) error {
	failures := 0
	return retry.Backoff{First: 50 * time.Millisecond, Most: time.Second}.While(ctx, func(err error) bool {
		failures++
		return failures < attempts && errors.Is(err, tidemill.ErrUnavailable)
	}, func() error { return rpc.FromStatus(f()) })
}

// call makes a unary call with a time limit and retries.
func call[Request, Reply any](ctx context.Context, method func(context.Context, Request, ...grpc.CallOption) (Reply, error), req Request) (reply Reply, err error) {
	err = withRetries(ctx, func() error {
		ctx, dog := retry.NewWatchdog(ctx)
		defer dog.Close()
		return dog.Guard(callLimit, func() (err error) {
			reply, err = method(ctx, req)
			return err
		})
	})
	return reply, err
}
