package natskv

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
)

const (
	// checkEvery is the interval at which a watch checks whether the bucket has been recreated.
	checkEvery = 5 * time.Second
	retryFirst = 50 * time.Millisecond
	retryMax   = 2 * time.Second
)

// Watch implements lease.Store.
func (s *Store) Watch(ctx context.Context, prefix string) (<-chan lease.Entry, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, s.wrapError("watch", prefix, errors.New("the store is closed"))
	}
	ctx, cancel := context.WithCancel(ctx)
	w := &watch{store: s, prefix: prefix, out: make(chan lease.Entry), known: map[string]uint64{}}
	s.watches[w] = cancel
	s.running.Add(1)
	go func() {
		defer s.running.Done()
		defer close(w.out)
		w.run(ctx)
		cancel()
		s.mu.Lock()
		delete(s.watches, w)
		s.mu.Unlock()
	}()
	return w.out, nil
}

// A watch combines successive subscriptions, each of which replays the bucket, into one consistent sequence of entries.
// It tracks the revisions that it has delivered, skips unchanged entries, and reports missing ones as deleted.
type watch struct {
	store  *Store
	prefix string
	out    chan lease.Entry
	known  map[string]uint64 // last delivered revision of each key that has not been deleted
	marked bool              // whether the caught-up mark has been delivered
}

func (w *watch) run(ctx context.Context) {
	nc := w.store.nc
	status := nc.StatusChanged(nats.CONNECTED, nats.CLOSED)
	defer nc.RemoveStatusListener(status)
	retry := retryFirst
	for ctx.Err() == nil && !nc.IsClosed() {
		if w.subscribeAndDeliver(ctx, status) {
			retry = retryFirst
		}
		t := time.NewTimer(retry)
		select {
		case <-ctx.Done():
		case <-t.C:
		case <-status: // the connection was restored, so retry at once
		}
		t.Stop()
		retry = min(2*retry, retryMax)
	}
}

// subscribeAndDeliver subscribes to the bucket, and delivers its current entries and then their changes. It returns when it may have
// missed changes: after a reconnection, if the bucket was recreated, or if the subscription ended. It reports whether
// all the current entries were delivered.
func (w *watch) subscribeAndDeliver(ctx context.Context, status <-chan nats.Status) bool {
	incarnation, err := w.store.Incarnation(ctx)
	if err != nil {
		return false
	}
	r, err := w.store.subscribe(ctx, w.prefix)
	if err != nil {
		return false
	}
	defer r.close()
	seen := map[string]bool{}
	caughtUp := false
	check := time.NewTicker(checkEvery)
	defer check.Stop()
	for {
		select {
		case <-ctx.Done():
			return caughtUp
		case <-status:
			return caughtUp
		case <-check.C:
			if now, err := w.store.Incarnation(ctx); err != nil || now != incarnation {
				return caughtUp
			}
		case e, ok := <-r.updates:
			switch {
			case !ok:
				return caughtUp
			case e != nil:
				ent, wanted := r.toLeaseEntry(e)
				if !wanted {
					continue
				}
				seen[ent.Key] = true
				if !w.deliverIfNew(ctx, ent) {
					return caughtUp
				}
			case !caughtUp:
				for key := range w.known {
					if seen[key] {
						continue
					}
					// The replay can miss an entry that is being rewritten (see Store.List), so confirm the deletion.
					if _, err := w.store.Get(ctx, key); err == nil {
						continue
					} else if !errors.Is(err, tidemill.ErrNotFound) {
						return false
					}
					if !w.deliverIfNew(ctx, lease.Entry{Key: key, Deleted: true}) {
						return false
					}
				}
				caughtUp, seen = true, map[string]bool{}
				if !w.marked {
					w.marked = true
					if !w.send(ctx, lease.Entry{}) {
						return true
					}
				}
			}
		}
	}
}

// deliverIfNew sends e unless the reader already has that state. It returns false if ctx ended.
func (w *watch) deliverIfNew(ctx context.Context, e lease.Entry) bool {
	rev, had := w.known[e.Key]
	switch {
	case e.Deleted && !had, !e.Deleted && had && rev == e.Revision:
		return true
	case e.Deleted:
		// Report the entry's last revision, not the marker's sequence number, which a caller could misuse for a
		// compare-and-set.
		e.Revision = rev
		delete(w.known, e.Key)
	default:
		w.known[e.Key] = e.Revision
	}
	return w.send(ctx, e)
}

func (w *watch) send(ctx context.Context, e lease.Entry) bool {
	select {
	case <-ctx.Done():
		return false
	case w.out <- e:
		return true
	}
}

// subscription is one subscription. It delivers the last message of each key with a given prefix, then nil, then new
// messages.
type subscription struct {
	prefix  string
	watcher jetstream.KeyWatcher
	updates <-chan jetstream.KeyValueEntry
	cancel  context.CancelFunc
}

func (s *Store) subscribe(ctx context.Context, prefix string) (*subscription, error) {
	ctx, cancel := context.WithCancel(ctx)
	// The subscription uses ctx for its whole life, so a separate timer limits the setup time.
	slow := time.AfterFunc(attemptTimeout, cancel)
	defer slow.Stop()
	kv, err := s.js.KeyValue(ctx, s.bucket)
	if err != nil {
		cancel()
		return nil, err
	}
	kw, err := kv.Watch(ctx, keyFilter(prefix))
	if err != nil {
		cancel()
		return nil, err
	}
	return &subscription{prefix: prefix, watcher: kw, updates: kw.Updates(), cancel: cancel}, nil
}

// keyFilter returns the server-side key filter for a prefix. The server matches only whole dot-separated tokens, so
// subscription.toLeaseEntry checks the rest of the prefix.
func keyFilter(prefix string) string {
	if i := strings.LastIndexByte(prefix, '.'); i > 0 {
		return prefix[:i+1] + jetstream.AllKeys
	}
	return jetstream.AllKeys
}

// close ends the subscription without waiting, because the server may be unreachable. The library's callback may be
// blocked on delivering an entry, so close drains the channel. It cannot wait for the library to close the channel, which never
// happens if the context ended during the subscription's setup.
func (r *subscription) close() {
	r.cancel()
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		_ = r.watcher.Stop() // fails only if the watcher has already stopped
	}()
	go func() {
		for open := true; open; {
			select {
			case _, open = <-r.updates:
			case <-stopped:
				open = len(r.updates) > 0 // a last callback then finds room
			}
		}
	}()
}

// next returns the next matching entry, or nil when the replay is complete. The second result is false if ctx or the
// subscription ended.
func (r *subscription) next(ctx context.Context) (*lease.Entry, bool) {
	for {
		select {
		case <-ctx.Done():
			return nil, false
		case e, ok := <-r.updates:
			if !ok {
				return nil, false
			}
			if e == nil {
				return nil, true
			}
			if ent, wanted := r.toLeaseEntry(e); wanted {
				return &ent, true
			}
		}
	}
}

func (r *subscription) toLeaseEntry(e jetstream.KeyValueEntry) (lease.Entry, bool) {
	key := e.Key()
	if key == incarnationKey || !strings.HasPrefix(key, r.prefix) {
		return lease.Entry{}, false
	}
	ent := lease.Entry{Key: key, Revision: e.Revision(), Deleted: e.Operation() != jetstream.KeyValuePut}
	if !ent.Deleted {
		ent.Value = e.Value()
	}
	return ent, true
}
