package connect

import (
	"context"
	"errors"
	"fmt"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/snapshot/remoteblob"
)

// OpenStore opens the object store at url for reading, or the node's store if url is empty. The caller calls the returned function
// to close it.
func (p *Target) OpenStore(ctx context.Context, url string) (*blob.Bucket, func(), error) {
	if url != "" {
		b, err := snapshot.OpenBucketWithAccess(ctx, url, snapshot.ReadAccess)
		return b, func() { _ = b.Close() }, err
	}
	addr, err := p.address()
	if err != nil {
		return nil, nil, err
	}
	conn, err := p.Dial(addr)
	if err != nil {
		return nil, nil, err
	}
	store := remoteblob.Open(conn)
	done := func() {
		_ = store.Close()
		_ = conn.Close()
	}
	if _, err := store.IsAccessible(ctx); err != nil {
		done()
		if errors.Is(err, tidemill.ErrInvalid) { // the node does not implement the store service
			return nil, nil, fmt.Errorf("the node at %s offers no object store; name one with role trainer or stream, or the store with --store: %w", addr, tidemill.ErrUnavailable)
		}
		return nil, nil, ExplainUnreachable(ctx, err, "node", addr, "--server")
	}
	return store, done, nil
}
