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
	"github.com/tidemill/tidemill/internal/net/cluster"
	"github.com/tidemill/tidemill/internal/store/snapshot/remoteblob"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// storeConn is a connection to the node that currently hosts the object store. If that node is lost and another takes
// its place, calls go to the new one.
type storeConn struct {
	n *Node

	mu   sync.Mutex
	last cluster.Member // most recent host of the store; guarded by mu
	// members caches the cluster members that host an object store. The cache is valid until the channel c.changed is
	// closed. Guarded by mu.
	members []cluster.Member
	changed <-chan struct{} // closed when the cached members are out of date; guarded by mu
}

// hostsStore reports whether a member hosts the object store, and returns the role that its certificate must have.
func hostsStore(m cluster.Member) (role string, ok bool) {
	switch {
	case m.HasRole(RoleStore):
		return RoleStore, true
	case m.HasRole(RoleStream) && !m.NoStore:
		return RoleStream, true
	}
	return "", false
}

// openRemoteStore opens the object store that another node hosts: a node with role store, or else the node with role
// stream.
func (n *Node) openRemoteStore(ctx context.Context) (*blob.Bucket, error) {
	m, err := n.waitForMember(ctx, "the object store", func(m cluster.Member) bool {
		_, ok := hostsStore(m)
		return ok
	})
	if err != nil {
		return nil, err
	}
	for began := time.Now(); ; retry.Sleep(ctx, 500*time.Millisecond) {
		store, stream := n.storeHosts()
		if store == "" || stream == "" {
			break
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if time.Since(began) > forgetsWithin {
			return nil, tidemill.Invalid("both %s and %s host an object store", "start the one with role stream with --store -", store, stream)
		}
	}
	if at := n.upstream.currentHost(); at.Stream != "" && !at.NoStore && !m.HasRole(RoleStore) {
		m = at // Use the stream host that this node follows. The member found by gossip might run on a copy of that host's directory.
	}
	n.storeConn = &storeConn{n: n, last: m}
	return remoteblob.Open(n.storeConn), nil
}

// forgetsWithin is how long gossip may keep listing a member that has died.
const forgetsWithin = 10 * time.Second

// storeHosts returns the IDs of a member that hosts the store with role store, and of one that hosts it with role
// stream. Either is "" if there is no such member.
func (n *Node) storeHosts() (store, stream string) {
	for _, m := range n.cluster.Members() {
		switch role, _ := hostsStore(m); role {
		case RoleStore:
			store = m.ID
		case RoleStream:
			stream = m.ID
		}
	}
	return store, stream
}

// nextStoreHost returns the member through which the store is reached. It keeps the previous host, unless that member
// has left and another member hosts the store. stream is the address of the embedded stream that this node follows, or
// "". A node with a different embedded stream is never chosen: it runs on a copy of the directory, and writes to its
// store would be lost.
func nextStoreHost(members []cluster.Member, last cluster.Member, stream string) cluster.Member {
	next := last
	for _, m := range members {
		if role, ok := hostsStore(m); !ok || role == RoleStream && stream != "" && m.Stream != stream {
			continue
		}
		if m.ID == last.ID {
			return m // return the host's current entry, because its address may have changed
		}
		if next.ID == last.ID {
			next = m
		}
	}
	return next
}

// currentHost returns the member that hosts the store, or that hosted it last. The caller holds mu.
func (c *storeConn) currentHost() cluster.Member {
	if changed := c.n.cluster.Watch(); changed != c.changed {
		c.changed, c.members = changed, slices.DeleteFunc(c.n.cluster.Members(), func(m cluster.Member) bool {
			_, ok := hostsStore(m)
			return !ok
		})
	}
	next := nextStoreHost(c.members, c.last, c.n.upstream.currentHost().Stream)
	if next.ID != c.last.ID {
		c.n.log.Info("another node now hosts the object store", "member", next.ID, "before", c.last.ID)
	}
	c.last = next
	return next
}

// liveAddress returns the address of the member that hosts the store, or "" if gossip lists no live host.
func (c *storeConn) liveAddress() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.currentHost()
	if !slices.ContainsFunc(c.members, func(o cluster.Member) bool { return o.ID == m.ID }) {
		return ""
	}
	return m.RPC
}

// conn returns a connection to the member that hosts the store.
func (c *storeConn) conn() (*grpc.ClientConn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := c.currentHost()
	role, _ := hostsStore(next)
	conn, err := c.n.sharedPeerConn(next.RPC, role)
	if err != nil {
		return nil, fmt.Errorf("the object store: %w", err)
	}
	return conn, nil
}

// Invoke implements grpc.ClientConnInterface.
func (c *storeConn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	conn, err := c.conn()
	if err != nil {
		return err
	}
	return conn.Invoke(ctx, method, args, reply, opts...)
}

// NewStream implements grpc.ClientConnInterface.
func (c *storeConn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	conn, err := c.conn()
	if err != nil {
		return nil, err
	}
	return conn.NewStream(ctx, desc, method, opts...)
}
