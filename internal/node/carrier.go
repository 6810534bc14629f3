package node

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"gocloud.dev/blob"
	"google.golang.org/grpc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cluster"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/snapshot/remoteblob"
)

// carrier is a connection to whichever node carries the object store at the moment: when its machine is lost and another
// one takes its place, whoever runs goes on with that.
type carrier struct {
	n *Node

	mu      sync.Mutex
	last    cluster.Member   // guarded by mu
	members []cluster.Member // guarded by mu: those that carry a store, until changed is closed
	changed <-chan struct{}  // guarded by mu
}

// carries reports whether others reach the object store through a member, and as which role it then shows its certificate.
func carries(m cluster.Member) (role string, ok bool) {
	switch {
	case m.Has(RoleStore):
		return RoleStore, true
	case m.Has(RoleStream) && !m.NoStore:
		return RoleStream, true
	}
	return "", false
}

// carriedStore returns the object store that another node carries: one with role store, else the one with role stream.
func (n *Node) carriedStore(ctx context.Context) (*blob.Bucket, error) {
	m, err := n.find(ctx, "the object store", func(m cluster.Member) bool {
		_, ok := carries(m)
		return ok
	})
	if err != nil {
		return nil, err
	}
	for began := time.Now(); ; retry.Sleep(ctx, 500*time.Millisecond) {
		store, stream := n.carriers()
		if store == "" || stream == "" {
			break
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if time.Since(began) > forgetsWithin {
			return nil, tidemill.Invalid("both %s and %s carry an object store", "start the one with role stream with --store -", store, stream)
		}
	}
	if at := n.upstream.followed(); at.Stream != "" && !at.NoStore && !m.Has(RoleStore) {
		m = at // m may be a node on a copy of its directory
	}
	n.carried = &carrier{n: n, last: m}
	return remoteblob.Open(n.carried), nil
}

// forgetsWithin is how long gossip may go on naming a member that has died.
const forgetsWithin = 10 * time.Second

// carriers returns a member that carries the store by role store, and one that does by role stream; "": there is none.
func (n *Node) carriers() (store, stream string) {
	for _, m := range n.cluster.Members() {
		switch role, _ := carries(m); role {
		case RoleStore:
			store = m.ID
		case RoleStream:
			stream = m.ID
		}
	}
	return store, stream
}

// nextCarrier returns the member through which the store is reached: last, as long as it is a member or no other one carries the store.
// stream is the address of the embedded stream that the node follows, or "". A node with another embedded stream is never chosen: it runs on a
// copy of the directory, and what is written to its store would be lost.
func nextCarrier(members []cluster.Member, last cluster.Member, stream string) cluster.Member {
	next := last
	for _, m := range members {
		if role, ok := carries(m); !ok || role == RoleStream && stream != "" && m.Stream != stream {
			continue
		}
		if m.ID == last.ID {
			return m // it may have moved
		}
		if next.ID == last.ID {
			next = m
		}
	}
	return next
}

// follow returns the member that carries the store, or did so last. The caller holds mu.
func (c *carrier) follow() cluster.Member {
	if changed := c.n.cluster.Watch(); changed != c.changed {
		c.changed, c.members = changed, slices.DeleteFunc(c.n.cluster.Members(), func(m cluster.Member) bool {
			_, ok := carries(m)
			return !ok
		})
	}
	next := nextCarrier(c.members, c.last, c.n.upstream.followed().Stream)
	if next.ID != c.last.ID {
		c.n.log.Info("another node carries the object store", "member", next.ID, "before", c.last.ID)
	}
	c.last = next
	return next
}

// living returns the address of the member that carries the store; "": gossip knows of none that lives.
func (c *carrier) living() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.follow()
	if !slices.ContainsFunc(c.members, func(o cluster.Member) bool { return o.ID == m.ID }) {
		return ""
	}
	return m.RPC
}

// conn returns a connection to the member that carries the store.
func (c *carrier) conn() (*grpc.ClientConn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := c.follow()
	role, _ := carries(next)
	conn, err := c.n.dial(next.RPC, role)
	if err != nil {
		return nil, fmt.Errorf("the object store: %w", err)
	}
	return conn, nil
}

// Invoke implements grpc.ClientConnInterface.
func (c *carrier) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	conn, err := c.conn()
	if err != nil {
		return err
	}
	return conn.Invoke(ctx, method, args, reply, opts...)
}

// NewStream implements grpc.ClientConnInterface.
func (c *carrier) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	conn, err := c.conn()
	if err != nil {
		return nil, err
	}
	return conn.NewStream(ctx, desc, method, opts...)
}
