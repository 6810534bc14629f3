package trainer

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/core"
)

// jobRunner drives one job's Core and carries out its effects. Only the goroutine of main steps the core; other goroutines
// post events to it. All accesses to the store and the job's record go through one queue, in order.
type jobRunner struct {
	// These fields are set before jobRunner.main starts, or by jobRunner.main before any other goroutine reads them.

	t         *Trainer
	log       *slog.Logger
	job       string
	spec      tidemill.Spec               // the spec at the start of the run; classes that were added since are only in the field model
	line      string                      // ID of the job's lineage, the history of snapshots that it continues
	schema    *arrow.Schema               // the topic's schema when the job was submitted
	model     atomic.Pointer[model.Model] // the compiled spec; the queue's goroutine replaces it before a rewind that adds classes
	chain     *snapshot.Chain
	left      unfinishedWork // remaining work, if the job had ended before the run started
	dead      *deadLetterWriter
	offer     *versionMaker
	cleaner   *garbageCollector
	activity  jobPollTimer
	failures  failingJobSteps
	infoCache *topicInfoCache

	// Channels through which other goroutines reach the run's main goroutine.

	// inbox and replies hold pointers, because an event takes over a kilobyte and every job has a buffer for a
	// thousand.
	inbox          chan *core.Event
	membersChanged chan struct{} // signals a change of the member list; capacity 1
	// replies carries events from the queue's goroutine. Its buffer holds the replies of a full queue, so that this
	// goroutine and main never wait for each other.
	replies chan *core.Event
	// This channel carries the order in which the sequencer has merged the topic's rows. jobRunner.main receives from it only
	// while Core.WantsOrder is true.
	ordered chan *core.Event
	advice  chan string      // carries the recovery advice for a damaged snapshot; capacity 1
	deltas  chan deltaResult // carries the outcome of the last delta
	rewound chan struct{}    // wakes replayNewClassDeadLetters; capacity 1
	rested  chan struct{}    // closed once Core.Rested is true, or the job has ended
	done    chan struct{}    // closed when jobRunner.main returns

	// These fields belong to the run's main goroutine. Other goroutines may read the fields deposed and unsupported
	// once the channel done is closed.

	core        *core.Core
	lastView    membersEventInput
	cause       string              // the cause of the last rewind
	began       map[int64]time.Time // when each snapshot was requested, by snapshot number
	stall       map[int64]time.Duration
	written     map[int64]map[string]wire.Written
	notLearning bool         // the last snapshot showed that the model is not learning
	damaged     []core.Event // reports of damage that wait for recovery advice
	resting     bool         // the channel jobRunner.rested has been closed
	deposed     bool         // the run has ended because another trainer leads the job
	unsupported bool         // this release does not support the job, and does not change it

	converts          <-chan time.Time // delivers when the job is to be converted; nil until a grant has been withheld
	endsForConversion bool

	stopSequencer context.CancelFunc
	sequenced     *merged.Cache // the rows that the sequencer has read; may be nil
	// Grants carry these columns of a lane's own rows, and of the earlier rows of its rounds.
	ownColumns, earlierColumns rows.Columns
	sequencers                 sync.WaitGroup

	// These fields belong to the goroutine that runs the queued store operations. The main goroutine reads the fields
	// about the job's lineage only after the event that announces them.

	stores chan func(ctx context.Context) // the queue of operations on the store and the job's record
	wrote  atomic.Uint64                  // revision of the job's record that this run last wrote, or started from
	parent atomic.Int64                   // number of the newest snapshot
	from   int64                          // number of the snapshot that the job's record named when the run began; 0 if there was none
	origin *jobs.Ancestor                 // the snapshot from which the lineage was warm-started, if any

	parentCut     tidemill.Cut     // the cut of the newest snapshot
	waitingLabels map[string]int64 // the newest snapshot's label values that are not yet classes

	// These fields answer status queries, and are guarded by the trainer's mu.

	spent       map[int]wire.WorkerTimeBreakdown // from the last report of each partition or lane
	asg         tidemill.Assignment              // the job's record as last written
	asgRevision uint64                           // revision of the job's record as last written; 0 if this run has written no record
	load        *loadSample                      // the last sample of the shards' load; nil before the first
	behind      []jobs.Lag
	// converts a parameter server's cut to partition offsets, as of the last grant of generation offsetsOf (see
	// core.Core.Offsets); nil if the job reads its partitions directly instead of merging them
	offsets      func(tidemill.Cut) tidemill.Cut
	offsetsOf    uint64
	summary      *wire.SnapshotSummary // summary of the last snapshot that this run committed or rewound to; nil if there is none
	size         snapshotTableSizes    // size of the tables in the snapshot that the field summary describes
	deltaTrouble string                // the reason why deltas are failing; empty if they succeed
	notices      []jobs.Notice         // anomalies in the newest rows
	repeats      string                // warns of duplicate rows in the topic; empty if there are few
	links        []core.Link           // pairs of the job's nodes that cannot reach each other
	waits        string                // the kind of node that the job is waiting for; empty if it has all it needs
	overdue      string                // description of a wait that has stalled the job; empty if there is none
}

func newJobRunner(t *Trainer, a tidemill.Assignment, rev uint64) *jobRunner {
	r := &jobRunner{
		t: t, log: t.log.With("job", a.Job), job: a.Job, spec: a.Spec, line: a.Lineage, from: a.Snapshot, asg: a,
		inbox: make(chan *core.Event, 1024), membersChanged: make(chan struct{}, 1), replies: make(chan *core.Event, 4*queueLen), stores: make(chan func(context.Context), queueLen),
		done: make(chan struct{}), advice: make(chan string, 1), deltas: make(chan deltaResult, 1), rested: make(chan struct{}),
		ordered: make(chan *core.Event), stopSequencer: func() {}, rewound: make(chan struct{}, 1),
		began: map[int64]time.Time{}, stall: map[int64]time.Duration{}, written: map[int64]map[string]wire.Written{},
	}
	r.wrote.Store(rev)
	r.dead, r.infoCache = newDeadLetterWriter(r), newTopicInfoCache()
	return r
}

const queueLen = 64

// leftAlone is the Reason of the event that ends a run because this release does not support its job.
const leftAlone = "left alone"

// postEventFromStoreQueue sends the run an event from the queue's goroutine.
func (r *jobRunner) postEventFromStoreQueue(ev core.Event) {
	select {
	case r.replies <- &ev:
	case <-r.done:
	}
}

// postEvent sends the run an event. If the inbox is full, it blocks until there is space or the given channel is closed.
// After the run has ended it does nothing.
func (r *jobRunner) postEvent(until <-chan struct{}, ev core.Event) {
	select {
	case r.inbox <- &ev:
	case <-until:
	case <-r.done:
	}
}

// discardEventsUntil discards posted events until c is closed. It is used after the core has ended, so that senders do not
// block.
func (r *jobRunner) discardEventsUntil(c <-chan struct{}) {
	for {
		select {
		case <-c:
			return
		case <-r.inbox:
		}
	}
}

// main runs the job until ctx ends or the job is over. It prepares the job, leads it, and waits for the remaining work.
func (r *jobRunner) main(ctx context.Context) {
	defer close(r.done)
	ctx, stop := context.WithCancel(ctx)
	var all sync.WaitGroup // tracks the run's other goroutines
	defer all.Wait()
	defer stop()
	if !r.compileAndCheckRunnable(ctx) {
		return
	}
	over := tidemill.JobOver(r.asg.State)
	offered, lettered, collected := make(chan struct{}), make(chan struct{}), make(chan struct{})
	all.Go(func() { r.runStoreQueue(ctx) })
	all.Go(func() {
		defer close(collected)
		r.cleaner.run(ctx)
	})
	all.Go(func() {
		defer close(offered)
		if !over || r.left.judge != nil {
			r.offer.run(ctx)
		}
	})
	all.Go(func() {
		defer close(lettered)
		r.dead.run(ctx)
	})
	if !over {
		for _, watch := range []func(context.Context){r.monitorNewRows, r.monitorDuplicateRows, r.watchForNewPartitions, r.monitorShardLoad, r.monitorLag, r.requestDeltasPeriodically, r.replayNewClassDeadLetters} {
			all.Go(func() { watch(ctx) })
		}
		if !r.runEventLoop(ctx) {
			if r.endsForConversion {
				r.finishOldLineage(ctx, offered, lettered)
			}
			return
		}
	}
	r.waitForEndedJobCleanup(ctx, over, offered, lettered, collected)
}

// compileAndCheckRunnable compiles the job, and reports whether it can run. If not, the job has failed or is unsupported, or ctx has
// ended.
func (r *jobRunner) compileAndCheckRunnable(ctx context.Context) bool {
	var err error
	r.schema, err = model.DecodeSchema(r.asg.Schema)
	if err == nil {
		err = r.setNextSpec(ctx, &r.spec)
	}
	if err == nil {
		r.chain, err = snapshot.ManifestChain(r.t.cfg.Bucket, r.job)
	}
	if err == nil {
		r.cleaner, err = newGarbageCollector(r)
	}
	switch {
	case err != nil && ctx.Err() != nil: // this trainer is stopping, and the next leader takes the job over
	case errors.Is(err, tidemill.ErrInvalid): // the spec compiled when it was submitted, so a newer release must have accepted it
		r.unsupported = true
		r.t.markJobUnsupported(r.job, err)
		r.unregister()
	case err != nil:
		r.log.Error("the job cannot be run", "err", err)
		r.fail(ctx, err)
	default:
		r.offer = newVersionMaker(r)
	}
	return err == nil
}

// runStoreQueue runs the queued operations on the store and the job's record, in order, until ctx ends.
func (r *jobRunner) runStoreQueue(ctx context.Context) {
	for {
		select {
		case f := <-r.stores:
			f(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// runEventLoop feeds events to the core until the job is over. It returns false if this run no longer leads the job.
func (r *jobRunner) runEventLoop(ctx context.Context) bool {
	t := &r.spec.Train
	r.core = core.New(core.Config{
		Job: r.job, Staleness: t.Staleness, Batch: int64(t.BatchRows()), Window: wire.GrantWindowRows(t.BatchRows()), Every: t.Snapshot.Rows,
		Proofs: evaluationCutPositions(&r.asg, r.versionSpacing()), BacklogSpacing: r.versionSpacing(),
		Partitions: len(r.asg.Cut), Shards: r.spec.Shards, End: t.End, MaxBadRows: t.MaxBadRows,
		Rows:        t.End.Rows() - tidemill.Cut(r.spec.Stream.Offsets).Rows(),
		CutBacklogs: makesVersionsInBacklogs(&r.asg), Existing: slices.Max(append([]int64{0}, r.asg.Proofs...)),
		Dense: denseParamCountsByShard(r.model.Load().Layout.Tensors, r.spec.Shards), OneNode: jobUsesOneNode(&r.spec),
	})
	defer r.sequencers.Wait()
	defer func() { r.stopSequencer() }()
	a := r.asg
	a.Leader = r.t.cfg.Member
	r.step(ctx, &core.Event{Kind: core.Lead, Assignment: a})
	r.updateMembers(ctx)
	var due <-chan time.Time
	if t.Snapshot.Rows == 0 {
		tick := time.NewTicker(t.Snapshot.Time)
		defer tick.Stop()
		due = tick.C
	}
	var stall stallDetector
	stallChecks := time.NewTicker(stallEvery)
	defer stallChecks.Stop()
	defer r.reportStall("")
	for {
		var ordered <-chan *core.Event
		if r.core.WantsOrder() {
			ordered = r.ordered
		}
		select {
		case <-ctx.Done():
			return false
		case <-r.converts:
			r.beginConversion()
			return false
		case ev := <-ordered:
			r.step(ctx, ev)
		case ev := <-r.inbox:
			if r.deferDamageReport(ctx, ev) {
				continue
			}
			r.step(ctx, ev)
		case <-r.membersChanged:
			r.updateMembers(ctx)
		case advice := <-r.advice:
			r.sendDamageReports(ctx, advice)
		case ev := <-r.replies:
			r.unsupported = r.unsupported || ev.Reason == leftAlone
			if ev.Kind == core.Recovered { // the size of the state to restore is known only now
				r.lastView.pool = nil
				r.updateMembers(ctx)
			}
			r.step(ctx, ev)
		case <-due:
			if !r.shouldSkipDueSnapshot() {
				r.step(ctx, &core.Event{Kind: core.Due})
			}
		case now := <-stallChecks.C:
			if r.lastView.shortage != "" { // memory may have become free
				r.updateMembers(ctx)
			}
			r.reportStall(stall.update(r.core.Awaits(), now))
		}
		if r.core.Rested() {
			r.wakeShutdownWaiters()
		}
		switch {
		case r.core.Deposed():
			if !r.unsupported {
				r.log.Warn("another trainer has taken over this job")
			}
			r.deposed = true
			return false
		case r.core.Over():
			if f := r.t.cfg.Events.State; f != nil {
				f(r.job, r.core.Assignment().State, r.core.Assignment().Reason)
			}
			return true
		}
	}
}

// wakeShutdownWaiters wakes the callers of Trainer.Rest, which wait until the job has taken its last snapshot and grants no more work.
func (r *jobRunner) wakeShutdownWaiters() {
	if !r.resting {
		r.resting = true
		close(r.rested)
	}
}

// waitForEndedJobCleanup waits until an ended job's last versions have their decisions, its last dead letters are written, and its
// garbage is collected. The boolean argument is true if the job had already ended when the run began.
func (r *jobRunner) waitForEndedJobCleanup(ctx context.Context, was bool, offered, lettered, collected <-chan struct{}) {
	if r.left.dead != nil {
		r.dead.enqueueBadRows(r.left.dead)
	}
	if r.left.judge != nil {
		r.offer.enqueueSnapshot(r.left.judge)
	}
	r.wakeShutdownWaiters()
	r.offer.finish()
	r.dead.finish()
	r.discardEventsUntil(offered)
	r.cleaner.finish()
	if !was || r.left.judge != nil {
		judged := make(chan struct{})
		go func() {
			defer close(judged)
			r.awaitDecisions(ctx)
			<-collected
			r.cleaner.collectAfterDecisions(ctx)
		}()
		r.discardEventsUntil(judged)
	}
	r.discardEventsUntil(lettered)
	r.discardEventsUntil(collected)
	if ctx.Err() == nil {
		r.releaseAllTopicRetention(ctx)
		r.unregister()
	}
}

// fail marks a job that could not start as failed, and removes its run.
func (r *jobRunner) fail(ctx context.Context, cause error) {
	a := r.asg
	a.State, a.Reason = tidemill.JobFailed, cause.Error()
	a.Seq++
	if value, err := json.Marshal(&a); err == nil {
		_ = r.retry(ctx, "write the job's record", func() error {
			rev, err := r.t.cfg.Records.Update(ctx, wire.JobPrefix+r.job, value, r.wrote.Load())
			if err == nil {
				r.wrote.Store(rev)
			}
			return err
		})
	}
	r.unregister()
}

// awaitDecisions waits until every version of the job has its decision, or ctx ends.
func (r *jobRunner) awaitDecisions(ctx context.Context) {
	for began := time.Now(); ctx.Err() == nil; {
		open, err := findUndecidedVersion(ctx, r.t.cfg.Bucket, r.spec.Model, r.line)
		if err == nil && open == 0 {
			return
		}
		if err != nil && ctx.Err() == nil {
			r.log.Warn("cannot read the decisions on the job's last versions", "err", err)
		}
		r.t.notifyJudge(r.spec.Model)
		// Users wait for this, so the pauses add only a small share to the judge's time.
		retry.Sleep(ctx, min(max(5*time.Millisecond, time.Since(began)/8), time.Second/2))
	}
}

// unregister removes the run from the trainer once it has no work left.
func (r *jobRunner) unregister() {
	r.t.mu.Lock()
	if r.t.runs[r.job] == r {
		delete(r.t.runs, r.job)
		r.t.wakeWaiters()
	}
	r.t.mu.Unlock()
}
