package trainer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/jobrecord"
	"github.com/tidemill/tidemill/internal/lease"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/wire"
	"github.com/tidemill/tidemill/trainer/core"
)

// term is one time of leading. All of it belongs to the goroutine of lead.
//
// A job's record is taken up in this order: read it, have the store confirm the lease, write it
// by compare-and-set at the revision that was read. Whatever a later leader writes comes after
// the confirmation, so this one's write then fails: a predecessor never replaces what its
// successor wrote, whatever its clock says (docs/design/fences.md#read-confirm-write).
type term struct {
	t      *Trainer
	ctx    context.Context
	lease  *lease.Session
	seen   map[string]lease.Entry // the newest record of each job
	runs   sync.WaitGroup
	ended  chan *run        // runs that have ended
	reread chan lease.Entry // records that are to be taken again
}

// retake is how long a leader waits before it takes a job up again that it was told is somebody
// else's: the watch has most likely brought the newest record by then.
const retake = 100 * time.Millisecond

// tellAnyway is how often runs look at who is there although nobody has come, gone or changed.
const tellAnyway = 15 * time.Second

// lead runs the jobs until ctx ends, the records cannot be followed, or another trainer should take over.
func (t *Trainer) lead(ctx context.Context, s *lease.Session) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	l := &term{t: t, ctx: ctx, lease: s, seen: map[string]lease.Entry{}, ended: make(chan *run), reread: make(chan lease.Entry)}
	t.log.Info("leads the jobs", "epoch", s.Epoch())
	// Nobody has told this trainer who went since it led before, and nobody will.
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
		t.log.Info("no longer leads")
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
	caughtUp := false
	var told time.Time // when runs last looked at who is there
	var backlog []lease.Entry
	for {
		select {
		case <-ctx.Done():
			return
		case e, ok := <-members:
			if !ok {
				return
			}
			news := e.Key == ""
			if news {
				caughtUp = true
				for _, e := range backlog {
					l.record(e)
				}
				backlog = nil
			} else {
				news = t.members.set(e)
			}
			if caughtUp && news && t.handsOver() {
				return
			}
			if caughtUp && (news || time.Since(told) > tellAnyway) {
				t.tellMembers()
				told = time.Now()
			}
		case e, ok := <-jobs:
			if !ok {
				return
			}
			// Jobs wait until it is known who is there.
			if caughtUp {
				l.record(e)
			} else {
				backlog = append(backlog, e)
			}
		case r := <-l.ended:
			l.over(r)
		case e := <-l.reread:
			if was := l.seen[e.Key]; was.Revision > e.Revision {
				e = was
			}
			l.record(e)
		}
	}
}

// handsOver reports whether another trainer should lead, and logs why.
func (t *Trainer) handsOver() bool {
	other, lacks := t.members.successor(t.cfg.Member.ID)
	if other != "" {
		t.log.Warn("gives up the lead: this trainer is cut off from "+lacks+", and another one is not", "other", other)
	}
	return other != ""
}

// record takes the news of a job's record: the job is taken up, or its run is told that somebody
// else has written it.
func (l *term) record(e lease.Entry) {
	t := l.t
	if e.Key == "" { // those that were there have come
		t.mu.Lock()
		t.looked = true
		t.signal()
		t.mu.Unlock()
		return
	}
	var a tidemill.Assignment
	if e.Deleted {
		t.mu.Lock()
		delete(t.states, strings.TrimPrefix(e.Key, wire.JobPrefix))
		t.mu.Unlock()
		return
	}
	if err := json.Unmarshal(e.Value, &a); err != nil {
		t.log.Error("a job record cannot be read", "key", e.Key, "err", err)
		return
	}
	l.seen[e.Key] = e
	unclear := false // what is left to do of it
	defer func() {
		t.mu.Lock()
		t.known[a.Job] = max(t.known[a.Job], e.Revision)
		if delete(t.unclear, a.Job); unclear {
			t.unclear[a.Job] = true
		}
		t.signal()
		t.mu.Unlock()
	}()
	t.mu.Lock()
	t.states[a.Job] = a.State
	r := t.runs[a.Job]
	t.mu.Unlock()
	if r != nil {
		if e.Revision > r.wrote.Load() && a.Leader.ID != t.cfg.Member.ID {
			r.post(l.ctx.Done(), core.Event{Kind: core.NotAssigned})
		}
		return
	}
	t.mu.Lock()
	delete(t.aliens, a.Job)
	t.mu.Unlock()
	if err := jobrecord.Unknown(e.Value); err != nil && !tidemill.JobOver(a.State) {
		t.leaveAlone(a.Job, err)
		return
	}
	reason := a.Reason
	revived, err := jobrecord.Complete(l.ctx, t.cfg.Records, t.cfg.Bucket, &a)
	if unclear = err != nil && !retry.Lasts(err); unclear {
		l.lookAgain(e, &a)
		return
	}
	if err != nil {
		t.log.Error("whether an older program failed the job for what it did not know cannot be found out", "job", a.Job, "err", err)
	}
	if revived {
		t.happened(l.ctx, a.Job, a.State, "goes on: an older program had failed it, as it does not know such jobs ("+reason+")")
	}
	left, err := unfinished(l.ctx, t.cfg.Bucket, &a)
	if unclear = err != nil && !retry.Lasts(err); unclear {
		l.lookAgain(e, &a)
		return
	}
	if err != nil {
		t.log.Error("not all that is left to do of a job can be found out", "job", a.Job, "err", err)
	}
	if tidemill.JobOver(a.State) && left == (leftover{}) {
		return
	}
	r = newRun(t, a, e.Revision)
	r.left = left
	t.mu.Lock()
	t.runs[a.Job] = r
	t.signal()
	t.mu.Unlock()
	l.runs.Go(func() {
		if r.confirm(l.ctx, l.lease) {
			r.main(l.ctx)
		}
		select {
		case l.ended <- r:
		case <-l.ctx.Done():
		}
	})
}

// lookAgain has the record of a job that is over taken again once the store says what is left to do.
func (l *term) lookAgain(e lease.Entry, a *tidemill.Assignment) {
	l.runs.Go(func() {
		_ = retry.Do(l.ctx, l.t.log.With("job", a.Job), "find out what is left to do", func() error {
			_, err := unfinished(l.ctx, l.t.cfg.Bucket, a)
			return err
		})
		l.requeue(e)
	})
}

// requeue has lead take a record once more.
func (l *term) requeue(e lease.Entry) {
	select {
	case l.reread <- e:
	case <-l.ctx.Done():
	}
}

// over forgets a run that has ended. If that was because somebody else leads the job, or has
// written its record since, the job is taken up again: the lease is still held.
func (l *term) over(r *run) {
	r.forget()
	key := wire.JobPrefix + r.job
	if r.alien {
		return // until its record changes
	}
	if !r.deposed && l.seen[key].Revision <= r.wrote.Load() {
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
			l.requeue(e)
		}
	})
}

// confirm reports whether the store says that this trainer led when the run had read its job's
// record, or later.
func (r *run) confirm(ctx context.Context, s *lease.Session) bool {
	err := s.Confirm(ctx)
	if err == nil {
		return true
	}
	if ctx.Err() == nil {
		r.log.Warn("the job is not taken up", "err", err)
	}
	close(r.done)
	return false
}

// leaveAlone notes that this program does not know a job, and changes nothing of it.
func (t *Trainer) leaveAlone(job string, why error) {
	t.log.Error("the job is left alone: this program does not know it; it goes on once a newer one leads", "job", job, "err", why)
	t.mu.Lock()
	t.aliens[job] = fmt.Sprintf("the program of the leading trainer does not know such a job, and leaves it alone (%v): upgrade all nodes with role trainer, or stop the older ones", why)
	t.signal()
	t.mu.Unlock()
}

// happened logs what happened to a job, and stores it.
func (t *Trainer) happened(ctx context.Context, job, kind, what string) {
	jobrecord.Log(ctx, t.log, t.cfg.Bucket, job, kind, what)
}
