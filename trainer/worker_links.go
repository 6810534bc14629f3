package trainer

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/trainer/core"
)

// localWorkerLink is a worker's in-process connection to the trainer. The gRPC server wraps it too.
type localWorkerLink struct {
	t      *Trainer
	member string
	job    string        // the job of the worker's last report, or "" before the first; guarded by t.mu
	wake   chan struct{} // signals new grants; capacity 1
	once   sync.Once
	done   chan struct{}

	mu     sync.Mutex
	grants []wire.Grant // grants that the worker has not received yet; guarded by mu
}

// linkBuffer is the maximum number of grants that may wait for a worker. It allows a few for each of very many
// partitions. A worker that is further behind has stopped reading, and its link is closed.
const linkBuffer = 1 << 18

// Connect implements wire.Coordinator.
func (t *Trainer) Connect(ctx context.Context, member string) (wire.Link, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.leading {
		return nil, fmt.Errorf("trainer: this trainer is not the leader: %w", tidemill.ErrNotReady)
	}
	l := &localWorkerLink{t: t, member: member, wake: make(chan struct{}, 1), done: make(chan struct{})}
	t.links[member] = append(t.links[member], l)
	context.AfterFunc(ctx, l.Close)
	return l, nil
}

func (l *localWorkerLink) Send(job string, r *wire.Report) error {
	select {
	case <-l.done:
		return errLink
	default:
	}
	run, err := l.t.runnerOfJob(job)
	if err != nil {
		return err
	}
	l.t.mu.Lock()
	l.job = job
	if run.spent == nil {
		run.spent = map[int]wire.WorkerTimeBreakdown{}
	}
	if r.Partition < len(run.asg.Partitions) {
		run.spent[r.Partition] = r.Spent
	}
	l.t.mu.Unlock()
	run.postEvent(l.done, core.Event{Kind: core.ReportIn, Report: *r})
	return nil
}

var errLink = fmt.Errorf("trainer: the link is closed: %w", tidemill.ErrUnavailable)

func (l *localWorkerLink) Recv() (wire.Grant, error) {
	for {
		l.mu.Lock()
		if len(l.grants) > 0 {
			g := l.grants[0]
			l.grants[0] = wire.Grant{}
			l.grants = l.grants[1:]
			l.mu.Unlock()
			return g, nil
		}
		l.mu.Unlock()
		select {
		case <-l.wake:
		case <-l.done:
			return wire.Grant{}, errLink
		}
	}
}

// tryEnqueueGrant queues a grant. It returns false if the queue is full.
func (l *localWorkerLink) tryEnqueueGrant(g wire.Grant) bool {
	l.mu.Lock()
	full := len(l.grants) >= linkBuffer
	if !full {
		l.grants = append(l.grants, g)
	}
	l.mu.Unlock()
	trySignal(l.wake)
	return !full
}

// Close ends the link.
func (l *localWorkerLink) Close() {
	l.t.mu.Lock()
	l.t.removeWorkerLinks(l.member, func(o *localWorkerLink) bool { return o == l })
	l.t.mu.Unlock()
	l.close()
}

func (l *localWorkerLink) close() { l.once.Do(func() { close(l.done) }) }

// sendGrant sends a grant over each link of a member, except links that are used for other jobs.
func (t *Trainer) sendGrant(member string, g wire.Grant) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.removeWorkerLinks(member, func(l *localWorkerLink) bool {
		full := (l.job == "" || l.job == g.Job) && !l.tryEnqueueGrant(g)
		if full {
			l.close()
		}
		return full
	})
}

// removeWorkerLinks removes those links of a member that match the given predicate. The caller holds mu.
func (t *Trainer) removeWorkerLinks(member string, gone func(*localWorkerLink) bool) {
	if t.links[member] = slices.DeleteFunc(t.links[member], gone); len(t.links[member]) == 0 {
		delete(t.links, member)
	}
}
