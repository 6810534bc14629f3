package trainer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/trainer/core"
)

// # Read, confirm, write
//
// Compare-and-set alone does not protect a job's record. A deposed leader whose clock went back still trusts its lease. It can read the
// record that its successor wrote, and replace it at the correct revision. It then notices the lost lease and stops, while the successor
// believes that the record is its own. No process trains the job. internal/dev/sim/testdata/predecessor.txt reproduces this in the
// simulator.
//
// A leader therefore takes over a job in three steps:
//
//  1. Read the record.
//  2. Confirm the leader lease by a renewal that starts after the read (Session.Confirm).
//  3. Write by compare-and-set at the revision that was read.
//
// Any later leader acquires the lease after step 2, so its writes come after step 1 and make step 3 fail. Each further write builds on the
// revision of the one before, so one confirmation is enough.
//
// The opposite race is harmless. A predecessor's write or fence record that is still in flight can make the successor's first write fail. A
// leader that still holds the lease then takes over again from the newest record. A leader also watches the record, and ends its run of the
// job as soon as it sees a newer record by another writer.
//
// Rejected:
//
//   - Storing the lease's epoch in the record and refusing lower ones. After the lease store is lost, epochs restart from the time of day.
//     If that clock went back, no trainer could lead.
//   - Checking Valid before each write. This relies on a clock.

// leadershipTerm is one period of leadership. Its state belongs to the goroutine of lead.
type leadershipTerm struct {
	t      *Trainer
	ctx    context.Context
	lease  *lease.Session
	seen   map[string]lease.Entry // the newest record of each job
	runs   sync.WaitGroup
	ended  chan *jobRunner  // runs that have ended
	reread chan lease.Entry // job records to process again
}

// retake is the delay before a leader takes over a job again after another process wrote its record. By then the watch
// has most likely delivered the newest record.
const retake = 100 * time.Millisecond

// memberRefreshEvery is how often runs re-read the member list even if it has not changed.
const memberRefreshEvery = 15 * time.Second

// lead runs the jobs until ctx ends, the records can no longer be watched, or another trainer should take over.
func (t *Trainer) lead(ctx context.Context, s *lease.Session) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	l := &leadershipTerm{t: t, ctx: ctx, lease: s, seen: map[string]lease.Entry{}, ended: make(chan *jobRunner), reread: make(chan lease.Entry)}
	t.log.Info("this trainer is now the leader", "epoch", s.Epoch())
	// Discard the member list of an earlier term: the watch does not report members that have left since then.
	t.members.clear()
	t.mu.Lock()
	clear(t.coming)
	t.lease = s
	t.mu.Unlock()
	t.setLeading(true)
	defer func() {
		stop()
		t.setLeading(false)
		l.runs.Wait()
		t.mu.Lock()
		clear(t.runs)
		for _, links := range t.links {
			for _, link := range links {
				link.close()
			}
		}
		clear(t.links)
		t.lease = nil
		t.mu.Unlock()
		t.log.Info("this trainer is no longer the leader")
	}()
	members, err := t.cfg.Sessions.Watch(ctx, wire.MemberPrefix)
	if err != nil {
		t.log.Error("cannot watch members", "err", err)
		return
	}
	jobs, err := t.cfg.Records.Watch(ctx, wire.JobPrefix)
	if err != nil {
		t.log.Error("cannot watch jobs", "err", err)
		return
	}
	caughtUp, upgraded := false, t.cfg.Upgraded
	var notified time.Time // time at which the runs were last notified of the member list
	var backlog []lease.Entry
	for {
		if caughtUp && upgraded == nil { // jobs wait until the member list is complete, and all nodes run this release
			for _, e := range backlog {
				l.handleRecordChange(e)
			}
			backlog = nil
		}
		select {
		case <-ctx.Done():
			return
		case <-upgraded:
			upgraded = nil
		case e, ok := <-members:
			if !ok {
				return
			}
			changed := e.Key == ""
			if changed {
				caughtUp = true
			} else {
				changed = t.members.applyLeaseChange(e)
			}
			if caughtUp && changed && t.shouldYieldLeadership() {
				return
			}
			if caughtUp && (changed || time.Since(notified) > memberRefreshEvery) {
				t.notifyMembersChanged()
				notified = time.Now()
			}
		case e, ok := <-jobs:
			if !ok {
				return
			}
			backlog = slices.DeleteFunc(backlog, func(b lease.Entry) bool { return b.Key == e.Key })
			backlog = append(backlog, e)
		case r := <-l.ended:
			l.removeEndedJobRunner(r)
		case e := <-l.reread:
			if was := l.seen[e.Key]; was.Revision > e.Revision {
				e = was
			}
			l.handleRecordChange(e)
		}
	}
}

// shouldYieldLeadership reports whether another trainer should lead, and logs why.
func (t *Trainer) shouldYieldLeadership() bool {
	other, lacks := t.members.betterLeader(t.cfg.Member.ID)
	if other != "" {
		t.log.Warn("giving up leadership: this trainer is cut off from "+lacks+", and another one is not", "other", other)
	}
	return other != ""
}

// handleRecordChange handles a change of a job's record. It starts a run for the job, or informs the existing run that another
// process has written the record.
func (l *leadershipTerm) handleRecordChange(e lease.Entry) {
	t := l.t
	if e.Key == "" { // the watch has delivered all initial records
		t.mu.Lock()
		t.jobsLoaded = true
		t.wakeWaiters()
		t.mu.Unlock()
		return
	}
	if e.Deleted {
		t.mu.Lock()
		delete(t.states, strings.TrimPrefix(e.Key, wire.JobPrefix))
		t.mu.Unlock()
		return
	}
	a, err := jobrecord.Decode(e.Value)
	isTooNew := errors.Is(err, tidemill.ErrInvalid)
	if err != nil && !isTooNew {
		t.log.Error("a job record cannot be read", "key", e.Key, "err", err)
		return
	}
	l.seen[e.Key] = e
	unclear := false // a transient error has left the job's remaining work unknown
	defer func() {
		t.mu.Lock()
		t.known[a.Job] = max(t.known[a.Job], e.Revision)
		delete(t.leftoverUnknown, a.Job)
		if unclear {
			t.leftoverUnknown[a.Job] = true
		}
		t.wakeWaiters()
		t.mu.Unlock()
	}()
	t.mu.Lock()
	t.states[a.Job] = a.State
	r := t.runs[a.Job]
	t.mu.Unlock()
	if r != nil {
		if e.Revision > r.wrote.Load() && a.Leader.ID != t.cfg.Member.ID {
			r.postEvent(l.ctx.Done(), core.Event{Kind: core.NotAssigned})
		}
		return
	}
	t.mu.Lock()
	delete(t.unsupported, a.Job)
	t.mu.Unlock()
	defer func() {
		t.mu.Lock()
		delete(t.converting, a.Job)
		t.mu.Unlock()
	}()
	if isTooNew {
		t.markJobUnsupported(a.Job, err)
		return
	}
	left, err := unfinishedWorkOf(l.ctx, t.cfg.Bucket, &a)
	if unclear = err != nil && !retry.IsPermanent(err); unclear {
		l.retryUnfinishedWork(e, &a)
		return
	}
	if err != nil {
		t.log.Error("cannot determine all remaining work of an ended job", "job", a.Job, "err", err)
	}
	if tidemill.JobOver(a.State) && left == (unfinishedWork{}) {
		return
	}
	r = newJobRunner(t, a, e.Revision)
	r.left = left
	t.mu.Lock()
	t.runs[a.Job] = r
	t.wakeWaiters()
	t.mu.Unlock()
	l.runs.Go(func() {
		if r.confirmLeadership(l.ctx, l.lease) {
			r.main(l.ctx)
		}
		if r.endsForConversion {
			r.convert(l.ctx)
		}
		select {
		case l.ended <- r:
		case <-l.ctx.Done():
		}
	})
}

// retryUnfinishedWork processes the record of an ended job again once the job's remaining work can be read from the store.
func (l *leadershipTerm) retryUnfinishedWork(e lease.Entry, a *tidemill.Assignment) {
	l.runs.Go(func() {
		_ = retry.Do(l.ctx, l.t.log.With("job", a.Job), "determine the job's remaining work", func() error {
			_, err := unfinishedWorkOf(l.ctx, l.t.cfg.Bucket, a)
			return err
		})
		l.requeueJobRecord(e)
	})
}

// requeueJobRecord makes lead process a job's record again.
func (l *leadershipTerm) requeueJobRecord(e lease.Entry) {
	select {
	case l.reread <- e:
	case <-l.ctx.Done():
	}
}

// removeEndedJobRunner removes a run that has ended. If another process deposed the run, converted the job or has written the job's record since, this
// trainer takes the job over again, because it still holds the leader's lease.
func (l *leadershipTerm) removeEndedJobRunner(r *jobRunner) {
	r.unregister()
	key := wire.JobPrefix + r.job
	if r.unsupported {
		return // an unsupported job is retried only when its record changes
	}
	if !r.deposed && !r.endsForConversion && l.seen[key].Revision <= r.wrote.Load() {
		return
	}
	l.runs.Go(func() {
		retry.Sleep(l.ctx, retake)
		var e lease.Entry
		err := retry.Do(l.ctx, r.log, "read the job's record", func() (err error) {
			e, err = l.t.cfg.Records.Get(l.ctx, key)
			if errors.Is(err, tidemill.ErrNotFound) {
				return nil
			}
			return err
		})
		if err == nil {
			l.requeueJobRecord(e)
		}
	})
}

// confirmLeadership checks with the store that this trainer still held the leader's lease after the run had read its job's
// record.
func (r *jobRunner) confirmLeadership(ctx context.Context, s *lease.Session) bool {
	err := s.ConfirmHeld(ctx)
	if err == nil {
		return true
	}
	if ctx.Err() == nil {
		r.log.Warn("cannot confirm leadership, so the job is not started here", "err", err)
	}
	close(r.done)
	return false
}

// markJobUnsupported records that this release does not support a job. The job itself is not changed.
func (t *Trainer) markJobUnsupported(job string, why error) {
	t.log.Error("this release does not support the job; it continues once a trainer of a newer release leads", "job", job, "err", why)
	t.mu.Lock()
	t.unsupported[job] = fmt.Sprintf("the leading trainer runs a release that does not support this job, and leaves it alone (%v): upgrade all nodes with role trainer, or stop the older ones", why)
	t.wakeWaiters()
	t.mu.Unlock()
}

// logEvent logs an event of a job, and adds it to the job's stored history.
func (t *Trainer) logEvent(ctx context.Context, job, kind, what string) {
	jobrecord.LogAndAppendEvent(ctx, t.log, t.cfg.Bucket, job, kind, what)
}
