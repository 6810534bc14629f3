package sim

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
)

// leaseStore models lease.Store and its watches. It is a compare-and-set store that keeps leases in memory and records on disk.
type leaseStore struct {
	w      *World
	rev    uint64
	leases map[string]lease
	other  map[string]string // submitter of each other job's record, by job name
}

type lease struct {
	value string
	rev   uint64
	until int64 // expiry time, on the store's clock
}

func newLeaseStore(w *World) *leaseStore {
	return &leaseStore{w: w, leases: map[string]lease{}, other: map[string]string{}}
}

// discardAllLeases discards the leases, which are kept in memory. Revisions keep increasing, because the real store derives its
// first revision from the time.
func (k *leaseStore) discardAllLeases() { clear(k.leases) }

// expire removes the leases that were not renewed in time.
func (k *leaseStore) expire() {
	now := k.w.nodes["kv"].localTime(k.w)
	for key, l := range k.leases {
		if l.until <= now {
			delete(k.leases, key)
		}
	}
}

func (k *leaseStore) create(key, value string) (uint64, error) {
	k.expire()
	if _, ok := k.leases[key]; ok {
		return 0, fmt.Errorf("create %s: %w", key, tidemill.ErrExists)
	}
	return k.put(key, value), nil
}

func (k *leaseStore) update(key, value string, rev uint64) (uint64, error) {
	k.expire()
	if l, ok := k.leases[key]; !ok || l.rev != rev {
		return 0, fmt.Errorf("update %s: %w", key, tidemill.ErrConflict)
	}
	return k.put(key, value), nil
}

func (k *leaseStore) put(key, value string) uint64 {
	k.rev++
	k.leases[key] = lease{value, k.rev, k.w.nodes["kv"].localTime(k.w) + leaseTTL}
	return k.rev
}

func (k *leaseStore) remove(key string, rev uint64) {
	if l, ok := k.leases[key]; ok && l.rev == rev {
		delete(k.leases, key)
	}
}

// evictSession deletes a session's lease, as other nodes do when they consider its holder dead.
func (k *leaseStore) evictSession(s *session) {
	if l, ok := k.leases[s.key]; ok && l.value == s.value {
		delete(k.leases, s.key)
	}
}

// leavingMark is the suffix of a session's value while its process is shutting down.
const leavingMark = " leaves"

// liveMembers lists the members that hold a lease according to the store.
func (k *leaseStore) liveMembers() (workers map[string]int, pss []string, leaving map[string]bool) {
	k.expire()
	workers, leaving = map[string]int{}, map[string]bool{}
	for key, l := range k.leases {
		id, ok := strings.CutPrefix(key, "members.")
		if !ok {
			continue
		}
		if strings.HasSuffix(l.value, leavingMark) {
			leaving[id] = true
			continue
		}
		switch id[0] {
		case 'w':
			workers[id] = 1
		case 'p':
			pss = append(pss, id)
		}
	}
	slices.Sort(pss)
	return workers, pss, leaving
}

// session models lease.Session. It holds one lease until the lease expires on the holder's own clock or the store
// reports it lost.
type session struct {
	w          *World
	n          *node
	key, value string
	held, lost func()

	rev      uint64
	epoch    uint64 // revision at which the lease was acquired
	deadline int64  // expiry time on the node's clock; 0 if the lease is not held
	over     bool
	turn     int64    // number of the latest scheduled renewal, which cancels all earlier ones
	renewing bool     // true while a renewal is in flight
	confirms []func() // callbacks that wait for the next renewal to start and succeed
}

// isLeaseValid reports whether the lease is still held according to the holder's own clock.
func (s *session) isLeaseValid() bool {
	return s.deadline > 0 && s.n.localTime(s.w) < s.deadline && !s.over
}

func (s *session) runAfter(d int64, f func()) {
	s.w.runOnNode(s.n, s.n.incarnation, d, func() {
		if !s.over {
			f()
		}
	})
}

func (s *session) acquire() {
	start := s.n.localTime(s.w)
	s.w.sendRequest(s.n, "kv", "kv", func(_ *node, answer func(any, error)) {
		rev, err := s.w.kv.create(s.key, s.value)
		answer(rev, err)
	}, func(v any, err error) {
		switch {
		case s.over:
		case err == nil:
			s.rev, s.deadline = v.(uint64), start+leaseTTL-leaseMargin
			s.epoch = s.rev
			s.held()
			s.renew(leaseRenew)
		case errors.Is(err, tidemill.ErrExists):
			s.runAfter(leaseRenew/2, s.acquire)
		default:
			s.runAfter(leaseRenew/2, s.acquire)
		}
	})
}

// confirmLease calls f once a renewal that started after this call has confirmed the lease.
func (s *session) confirmLease(f func()) {
	s.confirms = append(s.confirms, f)
	if !s.renewing {
		s.renew(0)
	}
}

// renew renews the lease after d, or ends the session if the lease has expired by then.
func (s *session) renew(d int64) {
	left := s.deadline - s.n.localTime(s.w)
	s.turn++
	turn := s.turn
	s.runAfter(max(0, min(d, left)), func() {
		if turn != s.turn {
			return
		}
		if !s.isLeaseValid() {
			s.end()
			return
		}
		start := s.n.localTime(s.w)
		waiting := s.confirms
		s.confirms, s.renewing = nil, true
		at := s.rev
		s.w.sendRequest(s.n, "kv", "kv", func(_ *node, answer func(any, error)) {
			rev, err := s.w.kv.update(s.key, s.value, at)
			answer(rev, err)
		}, func(v any, err error) {
			s.renewing = false
			switch {
			case s.over:
			case err == nil:
				s.rev, s.deadline = v.(uint64), start+leaseTTL-leaseMargin
				if len(s.confirms) > 0 {
					s.renew(0)
				} else {
					s.renew(leaseRenew)
				}
				for _, f := range waiting {
					f()
				}
			case errors.Is(err, tidemill.ErrConflict):
				s.end()
			default:
				s.confirms = append(waiting, s.confirms...)
				s.renew(leaseRenew / 10)
			}
		})
	})
}

func (s *session) end() {
	if !s.over {
		s.over = true
		s.lost()
	}
}

// release gives up the lease immediately.
func (s *session) release() {
	s.over = true
	key, rev := s.key, s.rev
	s.w.send(s.n, "kv", "kv", func(*node) { s.w.kv.remove(key, rev) })
}

// notifyWatchers periodically sends the store's current state to all watchers. Like a real watch, it survives any fault and then
// delivers the latest state.
func (w *World) notifyWatchers() {
	kv := w.nodes["kv"]
	if kv.up && kv.pausedUntil <= w.now {
		workers, pss, leaving := w.kv.liveMembers()
		rec := w.records
		for _, n := range w.runningNodes("t") {
			w.send(kv, n.id(), "watch", func(n *node) {
				if n.trainer != nil {
					n.trainer.onWatchUpdate(workers, pss, leaving, rec)
				}
			})
		}
		for _, name := range w.names {
			if n := w.nodes[name]; n.up && len(n.role) == 1 {
				w.sendAssignment(n)
			}
		}
	}
	for _, n := range w.runningNodes("s") {
		w.runOnNode(n, n.incarnation, w.messageDelay(), func() { n.serving.pollChampion() })
	}
	for _, n := range w.runningNodes("w") {
		w.broker.sendEndOffsets(n)
	}
	w.scheduleAfter(watchEvery, w.notifyWatchers)
}

// sendAssignment sends the current assignment to a node. The message may be delayed or lost.
func (w *World) sendAssignment(n *node) {
	if w.records.rev == 0 || !w.nodes["kv"].up {
		return
	}
	asg := w.records.asg
	w.send(w.nodes["kv"], n.id(), "watch", func(n *node) {
		switch {
		case n.worker != nil:
			n.worker.onAssignment(asg)
		case n.ps != nil:
			n.ps.onAssignment(asg)
		}
	})
}

// storeAssignment stores the assignment record after a successful compare-and-set, and notifies the nodes.
func (w *World) storeAssignment(a tidemill.Assignment) {
	w.checks.checkAssignment(w, a)
	a.Shards, a.Partitions, a.Origins = slices.Clone(a.Shards), slices.Clone(a.Partitions), slices.Clone(a.Origins)
	w.records.asg = a
	w.records.rev++
	w.tracef("assignment %d: generation %d from snapshot %d, %s", a.Seq, a.Generation, a.Snapshot, a.State)
	for _, name := range w.names {
		if n := w.nodes[name]; n.up && len(n.role) == 1 {
			w.sendAssignment(n)
		}
	}
}
