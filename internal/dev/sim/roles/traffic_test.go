//go:build unix

package roles

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// traffic counts messages and their payload. A call with its reply is one message.
type traffic struct{ messages, bytes atomic.Int64 }

func (t *traffic) add(bytes int) {
	t.messages.Add(1)
	t.bytes.Add(int64(bytes))
}

// String returns two cells of a table: messages and megabytes.
func (t *traffic) String() string {
	return fmt.Sprintf("%d | %.1f", t.messages.Load(), float64(t.bytes.Load())/1e6)
}

// countedStore counts the keys and values that are written, read, and delivered to watches.
type countedStore struct {
	lease.Store
	traffic traffic
}

func newCountedStore(t *testing.T, ttl time.Duration) *countedStore {
	m, err := lease.NewMem(lease.Options{TTL: ttl})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close() })
	return &countedStore{Store: m}
}

func (s *countedStore) Create(ctx context.Context, key string, value []byte) (uint64, error) {
	s.traffic.add(len(key) + len(value))
	return s.Store.Create(ctx, key, value)
}

func (s *countedStore) Update(ctx context.Context, key string, value []byte, rev uint64) (uint64, error) {
	s.traffic.add(len(key) + len(value))
	return s.Store.Update(ctx, key, value, rev)
}

func (s *countedStore) Get(ctx context.Context, key string) (lease.Entry, error) {
	e, err := s.Store.Get(ctx, key)
	s.traffic.add(len(key) + len(e.Value))
	return e, err
}

func (s *countedStore) List(ctx context.Context, prefix string) ([]lease.Entry, error) {
	all, err := s.Store.List(ctx, prefix)
	for _, e := range all {
		s.traffic.add(len(e.Key) + len(e.Value))
	}
	return all, err
}

func (s *countedStore) Watch(ctx context.Context, prefix string) (<-chan lease.Entry, error) {
	in, err := s.Store.Watch(ctx, prefix)
	if err != nil {
		return nil, err
	}
	out := make(chan lease.Entry)
	go func() {
		defer close(out)
		for e := range in {
			s.traffic.add(len(e.Key) + len(e.Value))
			select {
			case out <- e:
			case <-ctx.Done():
			}
		}
	}()
	return out, nil
}

// countedPS counts pulls and pushes, with the bytes of their ids, parameter rows and gradients.
type countedPS struct {
	wire.PS
	*traffic
}

func size[T any](tables [][]T, each int) (bytes int) {
	for _, t := range tables {
		bytes += each * len(t)
	}
	return bytes
}

func (p countedPS) Pull(ctx context.Context, req *wire.PullRequest, into *wire.PullReply) error {
	err := p.PS.Pull(ctx, req, into)
	p.add(size(req.IDs, 8) + size(into.Rows, 4) + len(into.Home))
	return err
}

func (p countedPS) Push(ctx context.Context, req *wire.PushRequest) error {
	p.add(size(req.IDs, 8) + size(req.Grads, 4))
	return p.PS.Push(ctx, req)
}

// countedLink counts reports and grants, without their bytes.
type countedLink struct {
	wire.Link
	*traffic
}

func (l countedLink) Send(job string, r *wire.Report) error {
	l.add(0)
	return l.Link.Send(job, r)
}

func (l countedLink) Recv() (wire.Grant, error) {
	g, err := l.Link.Recv()
	if err == nil {
		l.add(0)
	}
	return g, err
}
