package roles

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/delta"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// errUnreachable is the error that a caller gets when no reply arrives.
var errUnreachable = fmt.Errorf("no answer: %w", tidemill.ErrUnavailable)

// callTimeout is how long a caller waits for a reply that was lost.
const callTimeout = 300 * time.Millisecond

// call delivers a request from one process to another, and the reply back. Either may be lost, and the caller cannot
// tell which.
func (c *cluster) call(ctx context.Context, from *process, to *life, f func(ctx context.Context) error) error {
	retry.Sleep(ctx, c.delay())
	if c.lost() || from.dead.Load() || to.ctx.Err() != nil {
		retry.Sleep(ctx, callTimeout)
		return errUnreachable
	}
	sctx, stop := context.WithCancel(ctx)
	defer context.AfterFunc(to.ctx, stop)()
	err := f(sctx)
	stop()
	retry.Sleep(ctx, c.delay())
	if c.lost() || from.dead.Load() || to.ctx.Err() != nil {
		retry.Sleep(ctx, callTimeout)
		return errUnreachable
	}
	return err
}

// psConn is a process's connection to a parameter server.
type psConn struct {
	c    *cluster
	from *process
	to   *life
}

var _ wire.PS = psConn{}

func (w psConn) Pull(ctx context.Context, req *wire.PullRequest, into *wire.PullReply) error {
	if err := w.c.inject.pull(req.Header); err != nil {
		return err
	}
	return w.c.call(ctx, w.from, w.to, func(ctx context.Context) error { return w.to.ps.Pull(ctx, req, into) })
}

func (w psConn) Push(ctx context.Context, req *wire.PushRequest) error {
	if err := w.c.inject.next("push"); err != nil {
		return err
	}
	return w.c.call(ctx, w.from, w.to, func(ctx context.Context) error { return w.to.ps.Push(ctx, req) })
}

func (w psConn) Fence(ctx context.Context, req *wire.FenceRequest) (held wire.Held, err error) {
	err = w.c.call(ctx, w.from, w.to, func(ctx context.Context) (err error) {
		held, err = w.to.ps.Fence(ctx, req)
		return err
	})
	return held, err
}

func (w psConn) Snapshot(ctx context.Context, req *wire.SnapshotRequest, marked func()) (out wire.Written, err error) {
	err = w.c.call(ctx, w.from, w.to, func(ctx context.Context) (err error) {
		out, err = w.to.ps.Snapshot(ctx, req, func() {
			if !w.from.dead.Load() && w.to.ctx.Err() == nil {
				marked()
			}
		})
		return err
	})
	return out, err
}

func (w psConn) Changes(ctx context.Context, req *wire.ChangesRequest, marked func()) (out *delta.Delta, err error) {
	err = w.c.call(ctx, w.from, w.to, func(ctx context.Context) (err error) {
		out, err = w.to.ps.Changes(ctx, req, func() {
			if !w.from.dead.Load() && w.to.ctx.Err() == nil {
				marked()
			}
		})
		return err
	})
	return out, err
}

func (w psConn) Status(ctx context.Context, job string) (st wire.Status, err error) {
	err = w.c.call(ctx, w.from, w.to, func(ctx context.Context) (err error) {
		st, err = w.to.ps.Status(ctx, job)
		return err
	})
	return st, err
}

func (w psConn) Counts(ctx context.Context, job string) (wire.Status, error) {
	return w.Status(ctx, job)
}

func (w psConn) Adopt(ctx context.Context, req *wire.AdoptRequest) error {
	return w.c.call(ctx, w.from, w.to, func(ctx context.Context) error { return w.to.ps.Adopt(ctx, req) })
}

func (w psConn) Copy(ctx context.Context, req *wire.CopyRequest, piece func(*wire.Piece) error) error {
	return w.c.call(ctx, w.from, w.to, func(ctx context.Context) error { return w.to.ps.Copy(ctx, req, piece) })
}

// trainerConn is a worker's connection to a trainer.
type trainerConn struct {
	c    *cluster
	from *process
	to   *life
}

func (w trainerConn) Connect(ctx context.Context, member string) (link wire.Link, err error) {
	err = w.c.call(ctx, w.from, w.to, func(context.Context) (err error) {
		link, err = w.to.trainer.Connect(ctx, member)
		return err
	})
	if err != nil {
		if link != nil {
			link.Close()
		}
		return nil, err
	}
	context.AfterFunc(w.to.ctx, link.Close)
	return linkConn{link, w}, nil
}

// linkConn is a link between a worker and a trainer that breaks when one of its messages is lost.
type linkConn struct {
	wire.Link
	conn trainerConn
}

func (l linkConn) Send(job string, r *wire.Report) error {
	if l.conn.from.dead.Load() || l.conn.to.ctx.Err() != nil || l.conn.c.lost() {
		l.Close()
		return errUnreachable
	}
	return l.Link.Send(job, r)
}

func (l linkConn) Recv() (wire.Grant, error) {
	g, err := l.Link.Recv()
	if err == nil && (l.conn.from.dead.Load() || l.conn.c.lost()) {
		l.Close()
		return wire.Grant{}, errUnreachable
	}
	return g, err
}

// storeConn is a process's connection to a lease store. While it is cut, it holds back all traffic.
type storeConn struct {
	lease.Store
	c      *cluster
	from   *process
	cut    atomic.Bool
	parent *storeConn // parent connection whose faults this one shares; nil if there is none
}

func (s *storeConn) Lasting(ttl time.Duration) lease.Store {
	return &storeConn{Store: s.Store.Lasting(ttl), c: s.c, from: s.from, parent: s}
}

func (s *storeConn) isCut() bool { return s.cut.Load() || s.parent != nil && s.parent.isCut() }

func (s *storeConn) through(ctx context.Context, f func() error) error {
	retry.Sleep(ctx, s.c.delay()/4)
	if s.isCut() || s.from.dead.Load() || s.c.lost() {
		retry.Sleep(ctx, callTimeout)
		return errUnreachable
	}
	err := f()
	if s.isCut() || s.from.dead.Load() {
		return errUnreachable
	}
	return err
}

func (s *storeConn) Create(ctx context.Context, key string, value []byte) (rev uint64, err error) {
	err = s.through(ctx, func() (err error) { rev, err = s.Store.Create(ctx, key, value); return err })
	return rev, err
}

func (s *storeConn) Update(ctx context.Context, key string, value []byte, at uint64) (rev uint64, err error) {
	err = s.through(ctx, func() (err error) { rev, err = s.Store.Update(ctx, key, value, at); return err })
	return rev, err
}

func (s *storeConn) Delete(ctx context.Context, key string, rev uint64) error {
	return s.through(ctx, func() error { return s.Store.Delete(ctx, key, rev) })
}

func (s *storeConn) Get(ctx context.Context, key string) (e lease.Entry, err error) {
	err = s.through(ctx, func() (err error) { e, err = s.Store.Get(ctx, key); return err })
	return e, err
}

func (s *storeConn) List(ctx context.Context, prefix string) (all []lease.Entry, err error) {
	err = s.through(ctx, func() (err error) { all, err = s.Store.List(ctx, prefix); return err })
	return all, err
}

// Watch delays its entries while the connection is cut.
func (s *storeConn) Watch(ctx context.Context, prefix string) (<-chan lease.Entry, error) {
	in, err := s.Store.Watch(ctx, prefix)
	if err != nil {
		return nil, err
	}
	out := make(chan lease.Entry)
	go func() {
		defer close(out)
		for e := range in {
			for (s.isCut() || s.from.dead.Load()) && ctx.Err() == nil {
				retry.Sleep(ctx, callTimeout/10)
			}
			select {
			case out <- e:
			case <-ctx.Done():
			}
		}
	}()
	return out, nil
}
