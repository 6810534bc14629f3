package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/net/lease/natskv"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/process"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// progressTracker tracks a job's record and the number of examples that each parameter server has applied.
type progressTracker struct {
	f     *fleet
	job   string
	every time.Duration

	mu       sync.Mutex
	asg      tidemill.Assignment // newest record of the job
	applied  map[string]int64    // last example count read from each parameter server, by node name
	rows     int64               // highest example count seen so far
	waiters  map[*faultRecoveryWait]bool
	changed  chan struct{} // closed and replaced when the job's record or the example count changes
	follower sync.WaitGroup
}

// sampleInterval is the polling interval for measurements of time.
const sampleInterval = 20 * time.Millisecond

// faultRecoveryWait is a pending wait for training to resume without the processes that a fault has ended.
type faultRecoveryWait struct {
	since   time.Time
	gone    map[string]bool // cluster members that must no longer own any part of the job
	settled bool            // true once the job's record names none of the ended processes
	done    chan time.Duration
}

// trackProgress tracks a job's progress until ctx ends. It polls the parameter servers at the interval every, which sets the
// resolution of recovery times. Each poll costs about a millisecond of CPU time.
func trackProgress(ctx context.Context, f *fleet, job string, every time.Duration) (*progressTracker, error) {
	p := &progressTracker{f: f, job: job, every: every, applied: map[string]int64{}, waiters: map[*faultRecoveryWait]bool{}, changed: make(chan struct{})}
	nc, err := broker.Dial(ctx, f.streamURL(), broker.DialConfig{Name: "progress"})
	if err != nil {
		return nil, err
	}
	records, err := natskv.Open(ctx, nc, node.RecordsBucket, natskv.Options{})
	if err != nil {
		nc.Close()
		return nil, err
	}
	entries, err := records.Watch(ctx, wire.JobPrefix)
	if err != nil {
		records.Close()
		nc.Close()
		return nil, err
	}
	p.follower.Go(func() {
		defer nc.Close()
		defer records.Close()
		for e := range entries {
			var a tidemill.Assignment
			if e.Deleted || e.Key != wire.JobPrefix+p.job || json.Unmarshal(e.Value, &a) != nil {
				continue
			}
			p.setAssignment(a)
		}
	})
	for _, s := range f.nodesWithRole(node.RolePS) {
		p.follower.Go(func() { p.pollServer(ctx, s) })
	}
	return p, nil
}

// awaitGoroutinesExit blocks until all tracking goroutines have exited.
func (p *progressTracker) awaitGoroutinesExit() { p.follower.Wait() }

func (p *progressTracker) setAssignment(a tidemill.Assignment) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if a.Seq < p.asg.Seq {
		return
	}
	p.asg = a
	owners := map[string]bool{a.Leader.ID: true}
	for _, o := range a.Partitions {
		owners[o.Member] = true
	}
	for _, o := range a.Shards {
		owners[o.Member] = true
	}
	complete := !owners[""]
	for w := range p.waiters {
		rest := false
		for m := range w.gone {
			rest = rest || owners[m]
		}
		w.settled = complete && !rest
	}
	p.wakeWaiters()
}

// resetAfterRestore resets the tracked progress. A restore needs this, because it moves the job's record and example count
// backward.
func (p *progressTracker) resetAfterRestore() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.asg.Seq, p.rows = 0, 0
	clear(p.applied)
}

// pollServer polls the example count of one parameter server until ctx ends.
func (p *progressTracker) pollServer(ctx context.Context, s *fleetNode) {
	for retry.Sleep(ctx, p.every) {
		_, info, up := s.process()
		if !up || info.HTTP == "" {
			continue
		}
		sctx, cancel := context.WithTimeout(ctx, time.Second)
		m, err := process.Scrape(sctx, "http://"+info.HTTP+"/metrics")
		cancel()
		if err == nil {
			p.recordExamples(s.name, int64(m.Sum("tidemill_ps_examples", fmt.Sprintf("job=%q", p.job))), time.Now())
		}
	}
}

func (p *progressTracker) recordExamples(name string, examples int64, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	was, known := p.applied[name]
	p.applied[name] = examples
	if examples > p.rows {
		p.rows = examples
		p.wakeWaiters()
	}
	if !known || examples <= was || examples <= p.asg.Examples {
		return // no new examples, or the shards were only reloaded from a snapshot
	}
	for w := range p.waiters {
		if w.settled {
			w.done <- now.Sub(w.since)
			delete(p.waiters, w)
		}
	}
}

// wakeWaiters wakes all waiting goroutines. The caller must hold mu.
func (p *progressTracker) wakeWaiters() {
	close(p.changed)
	p.changed = make(chan struct{})
}

// membersWorkingOnJob returns the member ids of the named nodes that lead the job or own one of its lanes or shards.
func (p *progressTracker) membersWorkingOnJob(names ...string) map[string]bool {
	a := p.assignment()
	out := map[string]bool{}
	for _, n := range names {
		for _, id := range partitionAndShardOwnersOnNode(&a, n) {
			out[id] = true
		}
		if memberIDBelongsToNode(a.Leader.ID, n) {
			out[a.Leader.ID] = true
		}
	}
	return out
}

// memberIDBelongsToNode reports whether a member id belongs to a process of the named node. Member ids begin with the node's name.
func memberIDBelongsToNode(id, name string) bool { return strings.HasPrefix(id, name+"-") }

// partitionAndShardOwnersOnNode returns the member ids of the named node that own a partition or shard.
func partitionAndShardOwnersOnNode(a *tidemill.Assignment, name string) []string {
	var out []string
	for _, owners := range [][]tidemill.Owner{a.Partitions, a.Shards} {
		for _, o := range owners {
			if memberIDBelongsToNode(o.Member, name) && !slices.Contains(out, o.Member) {
				out = append(out, o.Member)
			}
		}
	}
	return out
}

// beginRecoveryWait begins a background wait for training to resume without the given members, whose processes have ended. When the
// job's record has replaced them and a further batch is applied, the channel done receives the time elapsed since the
// given start time. Calling stop cancels the wait.
func (p *progressTracker) beginRecoveryWait(since time.Time, gone map[string]bool) (done <-chan time.Duration, stop func()) {
	w := &faultRecoveryWait{since: since, gone: gone, settled: len(gone) == 0, done: make(chan time.Duration, 1)}
	p.mu.Lock()
	p.waiters[w] = true
	if w.settled {
		clear(p.applied) // count only the samples taken from now on
	}
	p.mu.Unlock()
	return w.done, func() {
		p.mu.Lock()
		delete(p.waiters, w)
		p.mu.Unlock()
	}
}

// waitUntil waits until the given condition is true. It passes the condition the job's newest record and the highest
// example count seen.
func (p *progressTracker) waitUntil(ctx context.Context, what string, holds func(a tidemill.Assignment, rows int64) bool) error {
	for {
		p.mu.Lock()
		ok, changed := holds(p.asg, p.rows), p.changed
		failed := p.asg.State == tidemill.JobFailed || p.asg.State == tidemill.JobCancelled
		p.mu.Unlock()
		if ok {
			return nil
		}
		if !failed {
			select {
			case <-changed:
				continue
			case <-ctx.Done():
			}
		}
		p.mu.Lock()
		a, rows := p.asg, p.rows
		p.mu.Unlock()
		err := fmt.Errorf("waited for %s; the job is %s (%s) in generation %d, %d examples: %w",
			what, a.State, a.Reason, a.Generation, rows, tidemill.ErrUnavailable)
		return errors.Join(err, ctx.Err())
	}
}

// awaitTrained waits until the job has trained the wanted number of rows. It gives up if any tenth of those rows exceeds the
// timeout patience: a job on a busy machine may be slow, but it must not stall.
func (p *progressTracker) awaitTrained(ctx context.Context, want int64, patience time.Duration) error {
	what := fmt.Sprintf("all %d rows to be trained", want)
	for tenths := int64(1); tenths <= 10; tenths++ {
		step, cancel := context.WithTimeout(ctx, patience)
		err := p.waitUntil(step, what, func(_ tidemill.Assignment, rows int64) bool { return rows >= want*tenths/10 })
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}

// assignment returns the newest known record of the job.
func (p *progressTracker) assignment() tidemill.Assignment {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.asg
}
