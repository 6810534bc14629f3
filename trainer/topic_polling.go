package trainer

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// # Idle jobs and models
//
// A node may hold hundreds of idle jobs and models. Changes are announced, and polling only covers lost announcements:
//
//	Subject                                      Interval
//	an idle job                                  one minute, until a worker reports activity
//	the heartbeat of an idle partition's reader  one minute; ten seconds in a NATS cluster, where one server can fail without closing the
//	                                             connection
//	models without a job, polled by judges       50 models every three seconds
//	models, polled by replicas                   ten seconds, and at most three models a second
//	a model's lease                              renewed after 40 s, expires after two minutes
//
// A judge's model leases are deleted as soon as its session ends, so their length delays no takeover.
//
// Rejected:
//   - A subscription per partition. Each needs its own heartbeat.
//   - One lease for all models of a judge. A status query would read all models, and judges could not share the work.
//
// Limits. An idle job may take a minute to notice a new partition.

// jobPollTimer counts the events of a job, so that its pollers run often while it is busy and rarely otherwise. A node may
// have very many jobs that wait for rows.
type jobPollTimer struct {
	mu   sync.Mutex
	n    int64         // number of events so far; guarded by mu
	next chan struct{} // closed at the next event; nil if no goroutine waits; guarded by mu
}

// increment counts one event.
func (s *jobPollTimer) increment() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.n++
	if s.next != nil {
		close(s.next)
		s.next = nil
	}
}

// count returns the number of events so far.
func (s *jobPollTimer) count() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.n
}

// sleepUntilNextPoll sleeps for at least the busy interval. If the job's event count still equals the argument seen, it sleeps on
// until the next event, but no longer than the idle interval in total. It returns early if ctx ends.
func (s *jobPollTimer) sleepUntilNextPoll(ctx context.Context, seen int64, busy, idle time.Duration) {
	timer := time.NewTimer(busy)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return
	case <-timer.C:
	}
	if idle <= busy {
		return
	}
	s.mu.Lock()
	if s.n != seen {
		s.mu.Unlock()
		return
	}
	if s.next == nil {
		s.next = make(chan struct{})
	}
	next := s.next
	s.mu.Unlock()
	timer.Reset(idle - busy)
	select {
	case <-ctx.Done():
	case <-next:
	case <-timer.C:
	}
}

// idleEvery is the polling interval of a job without activity.
const idleEvery = time.Minute

// topicInfoCache holds the last description of the job's topic, shared by the goroutines that poll it.
type topicInfoCache struct {
	turn chan struct{} // holds one token, which a goroutine takes as a lock on the cache
	at   time.Time
	seen int64 // the job's activity count when the description was fetched
	info source.Info
	end  atomic.Pointer[tidemill.Cut] // copy of the topic's end offsets (info.Next), for readers that must not wait for the lock
}

func newTopicInfoCache() *topicInfoCache {
	g := &topicInfoCache{turn: make(chan struct{}, 1)}
	g.turn <- struct{}{}
	return g
}

// cachedTopicInfo returns the description of the job's topic, from the cache if that is recent.
//
// seen is the job's activity count when the description was fetched, or when the attempt failed. A poller must pause
// with that count and not with the current one. Otherwise it would sleep through events that the description predates.
func (r *jobRunner) cachedTopicInfo(ctx context.Context) (info source.Info, seen int64, err error) {
	g := r.infoCache
	select {
	case <-g.turn:
		defer func() { g.turn <- struct{}{} }()
	case <-ctx.Done():
		return source.Info{}, r.activity.count(), ctx.Err()
	}
	seen = r.activity.count()
	if age := time.Since(g.at); !g.at.IsZero() && (age < lagEvery/5 || seen == g.seen && age < idleEvery*9/10) {
		return g.info, g.seen, nil
	}
	topic, err := source.OpenSpecTopic(ctx, r.t.cfg.Source, &r.spec.Stream)
	if err != nil {
		return source.Info{}, seen, err
	}
	defer topic.Close()
	info, err = topic.Info(ctx)
	if err == nil {
		g.at, g.seen, g.info = time.Now(), seen, info
		g.end.Store(&info.Next)
	}
	return info, seen, err
}
