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
	"github.com/tidemill/tidemill/internal/jobrecord"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/source/merged"
	"github.com/tidemill/tidemill/internal/wire"
	"github.com/tidemill/tidemill/trainer/core"
)

// run carries out one job's Core. Everybody but the goroutine of main posts events. What touches the store or the records goes through one
// queue, in order.
type run struct {
	// Set before main begins, or by it before anybody else reads them.

	t         *Trainer
	log       *slog.Logger
	job       string
	spec      tidemill.Spec               // as when the run began; model has the classes that were added since
	line      string                      // lineage
	schema    *arrow.Schema               // of the topic when the job was submitted
	model     atomic.Pointer[model.Model] // the queue's goroutine replaces it before a rewind that adds classes
	chain     *snapshot.Chain
	left      leftover // of a job that is over
	dead      *deadLetters
	offer     *offerer
	keep      *keeper
	activity  activity
	infoCache *infoCache

	// How others reach main.

	// inbox and replies hold pointers: an event has over a kilobyte, and every job has room for a thousand.
	inbox chan *core.Event
	news  chan struct{} // capacity 1: members came, went or say something else
	// replies come from the queue's goroutine. There is room for all that the queue can hold,
	// so that it never waits for a main that waits for it.
	replies chan *core.Event
	// ordered brings the sequencer's results. main takes them only while the core has room.
	ordered chan *core.Event
	advice  chan string    // what to do about damage; capacity 1
	deltas  chan deltaTook // how the last one went
	rewound chan struct{}  // wakes replayClasses; capacity 1
	rested  chan struct{}  // closed once the core rests, or the job is over
	done    chan struct{}  // closed at the end of main

	// Of the goroutine of main; others read deposed and alien once done is closed.

	core    *core.Core
	told    told
	cause   string              // why the job went back to a cut last
	began   map[int64]time.Time // snapshot number → when it was asked for
	stall   map[int64]time.Duration
	written map[int64]map[string]wire.Written
	ailed   bool         // the model did not learn, by the last snapshot
	damaged []core.Event // reports of damage that wait for advice
	resting bool         // rested is closed
	deposed bool         // main has ended because somebody else leads the job
	alien   bool         // this program does not know the job, and leaves it alone

	stopSequencer context.CancelFunc
	sequenced     *merged.Cache // the rows that the sequencer has read; may be nil
	sequencers    sync.WaitGroup

	// Of the queue's goroutine. What it finds out about the lineage main reads after the event that says so.

	stores    chan func(ctx context.Context) // the queue
	wrote     atomic.Uint64                  // revision of the job's record as last written, or as it was taken up
	wholeKept bool                           // the job's record is kept whole
	program   int                            // Assignment.Program of the next record, which decides the format of snapshots
	parent    atomic.Int64                   // the newest snapshot
	from      int64                          // the snapshot that the job's record named when the run began; 0: none
	origin    *snapshot.Ancestor             // what the lineage began from

	parentCut     tidemill.Cut     // of the newest snapshot
	waitingLabels map[string]int64 // of the same

	// For those who ask; guarded by the trainer's mu.

	asg          tidemill.Assignment // as last written
	asgRevision  uint64              // of the record that asg was written as; 0: this run has written none
	load         *sample             // as last measured; nil: not yet
	behind       []wire.Lag
	offsets      func(tidemill.Cut) tidemill.Cut // core.Core.Offsets after the last grant, of generation offsetsOf; nil: no lanes
	offsetsOf    uint64
	summary      *wire.SnapshotSummary // of the last snapshot that this run committed or went back to; nil: none
	size         stateSize             // the size of that snapshot
	deltaTrouble string                // why no deltas are being made; "": they are
	notices      []wire.Notice         // of the newest rows
	links        []core.Link           // nodes of the job that do not reach each other
	waits        string                // which kind of node is missing; "": none
	overdue      string                // what the job has been waiting for; "": nothing
}

func newRun(t *Trainer, a tidemill.Assignment, rev uint64) *run {
	r := &run{
		t: t, log: t.log.With("job", a.Job), job: a.Job, spec: a.Spec, line: a.Lineage, from: a.Snapshot, program: a.Program, asg: a,
		inbox: make(chan *core.Event, 1024), news: make(chan struct{}, 1), replies: make(chan *core.Event, 4*queueLen), stores: make(chan func(context.Context), queueLen),
		done: make(chan struct{}), advice: make(chan string, 1), deltas: make(chan deltaTook, 1), rested: make(chan struct{}),
		ordered: make(chan *core.Event), stopSequencer: func() {}, rewound: make(chan struct{}, 1),
		began: map[int64]time.Time{}, stall: map[int64]time.Duration{}, written: map[int64]map[string]wire.Written{},
	}
	r.wrote.Store(rev)
	r.dead, r.infoCache = newDeadLetters(r), newInfoCache()
	return r
}

const queueLen = 64

// leftAlone is the reason of an event that ends a run whose job this program does not know.
const leftAlone = "left alone"

// reply hands the run an event from the queue's goroutine.
func (r *run) reply(ev core.Event) {
	select {
	case r.replies <- &ev:
	case <-r.done:
	}
}

// post hands the run an event. It waits while the run is behind, but not once until is closed; after
// the run has ended it does nothing.
func (r *run) post(until <-chan struct{}, ev core.Event) {
	select {
	case r.inbox <- &ev:
	case <-until:
	case <-r.done:
	}
}

// outlast waits until c is closed, after the core is over. What is posted meanwhile changes nothing
// any more, and whoever posts must not wait for it.
func (r *run) outlast(c <-chan struct{}) {
	for {
		select {
		case <-c:
			return
		case <-r.inbox:
		}
	}
}

// main leads the job until ctx ends or it is over: it prepares, leads, and waits for what is left to do.
func (r *run) main(ctx context.Context) {
	defer close(r.done)
	ctx, stop := context.WithCancel(ctx)
	var all sync.WaitGroup // of the run's other goroutines
	defer all.Wait()
	defer stop()
	if !r.prepare(ctx) {
		return
	}
	over := tidemill.JobOver(r.asg.State)
	offered, lettered, collected := make(chan struct{}), make(chan struct{}), make(chan struct{})
	all.Go(func() { r.queued(ctx) })
	all.Go(func() {
		defer close(collected)
		r.keep.run(ctx)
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
		for _, watch := range []func(context.Context){r.notice, r.watchTopic, r.measure, r.lag, r.followDeltas, r.replayClasses} {
			all.Go(func() { watch(ctx) })
		}
		if !r.lead(ctx) {
			return
		}
	}
	r.finish(ctx, over, offered, lettered, collected)
}

// prepare compiles the job. It reports whether there is something to run; the job has failed else, or is left alone.
func (r *run) prepare(ctx context.Context) bool {
	var err error
	r.schema, err = model.DecodeSchema(r.asg.Schema)
	if err == nil {
		err = r.use(ctx, &r.spec)
	}
	if err == nil {
		r.chain, err = snapshot.Snapshots(r.t.cfg.Bucket, r.job)
	}
	if err == nil {
		r.keep, err = newKeeper(r)
	}
	switch {
	case err != nil && ctx.Err() != nil: // the next leader takes the job up
	case errors.Is(err, tidemill.ErrInvalid): // whoever submitted it compiled the same
		r.alien = true
		r.t.leaveAlone(r.job, err)
		r.forget()
	case err != nil:
		r.log.Error("the job cannot be run", "err", err)
		r.fail(ctx, err)
	default:
		r.offer = newOfferer(r)
	}
	return err == nil
}

// queued does what is in the queue until ctx ends.
func (r *run) queued(ctx context.Context) {
	for {
		select {
		case f := <-r.stores:
			f(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// lead feeds the core until the job is over. It returns false where this trainer leads it no more.
func (r *run) lead(ctx context.Context) bool {
	t := &r.spec.Train
	r.core = core.New(core.Config{
		Job: r.job, Staleness: t.Staleness, Batch: int64(t.Batch), Window: wire.Window(t.Batch), Every: t.Snapshot.Rows, Proofs: proofs(&r.asg),
		Partitions: len(r.asg.Cut), Shards: r.spec.Shards, End: t.End, MaxBadRows: t.MaxBadRows,
		Rows:        t.End.Rows() - tidemill.Cut(r.spec.Stream.Offsets).Rows(),
		CutBacklogs: cutsBacklogs(&r.asg), Existing: slices.Max(append([]int64{0}, r.asg.Proofs...)),
		Dense: denseByShard(r.model.Load().Layout.Tensors, r.spec.Shards), OneNode: onOneNode(&r.spec),
	})
	defer r.sequencers.Wait()
	defer func() { r.stopSequencer() }()
	a := r.asg
	a.Leader = r.t.cfg.Member
	r.step(ctx, &core.Event{Kind: core.Lead, Assignment: a})
	r.tellMembers(ctx)
	var due <-chan time.Time
	if t.Snapshot.Rows == 0 {
		tick := time.NewTicker(t.Snapshot.Time)
		defer tick.Stop()
		due = tick.C
	}
	var stall stall
	looks := time.NewTicker(stallEvery)
	defer looks.Stop()
	defer r.stalled("")
	for {
		var ordered <-chan *core.Event
		if r.core.WantsOrder() {
			ordered = r.ordered
		}
		select {
		case <-ctx.Done():
			return false
		case ev := <-ordered:
			r.step(ctx, ev)
		case ev := <-r.inbox:
			if r.damage(ctx, ev) {
				continue
			}
			r.step(ctx, ev)
		case <-r.news:
			r.tellMembers(ctx)
		case advice := <-r.advice:
			r.advise(ctx, advice)
		case ev := <-r.replies:
			r.alien = r.alien || ev.Reason == leftAlone
			if ev.Kind == core.Recovered { // only now is the size of the state to restore known
				r.told.pool = nil
				r.tellMembers(ctx)
			}
			r.step(ctx, ev)
		case <-due:
			if !r.putsOffSnapshot() {
				r.step(ctx, &core.Event{Kind: core.Due})
			}
		case now := <-looks.C:
			if r.told.lacksRoom != "" { // memory may have become free
				r.tellMembers(ctx)
			}
			r.stalled(stall.look(r.core.Awaits(), now))
		}
		if r.core.Rested() {
			r.rest()
		}
		switch {
		case r.core.Deposed():
			if !r.alien {
				r.log.Warn("somebody else leads this job")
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

// rest tells those who wait for the last cut that nothing is granted after it.
func (r *run) rest() {
	if !r.resting {
		r.resting = true
		close(r.rested)
	}
}

// finish waits until the last versions of a job that is over have their decisions, the last dead letters are written, and the garbage is
// collected. was: the job was over when the run began.
func (r *run) finish(ctx context.Context, was bool, offered, lettered, collected <-chan struct{}) {
	if r.left.dead != nil {
		r.dead.committed(r.left.dead)
	}
	if r.left.judge != nil {
		r.offer.committed(r.left.judge)
	}
	r.rest()
	r.offer.finish()
	r.dead.finish()
	r.outlast(offered)
	r.keep.finish()
	if !was || r.left.judge != nil {
		judged := make(chan struct{})
		go func() {
			defer close(judged)
			r.judged(ctx)
		}()
		r.outlast(judged)
	}
	r.outlast(lettered)
	r.outlast(collected)
	if ctx.Err() == nil {
		r.release(ctx)
		r.forget()
	}
}

// fail ends a job that could not begin, and forgets it.
func (r *run) fail(ctx context.Context, cause error) {
	a := r.asg
	a.State, a.Reason, a.Program = tidemill.JobFailed, cause.Error(), jobrecord.Program
	a.Seq++
	if value, err := json.Marshal(&a); err == nil {
		_ = retry.Do(ctx, r.log, "write the job's record", func() error {
			rev, err := r.t.cfg.Records.Update(ctx, wire.JobPrefix+r.job, value, r.wrote.Load())
			if err == nil {
				r.wrote.Store(rev)
			}
			return err
		})
	}
	r.forget()
}

// judged waits until every version of the job has its decision, or ctx ends.
func (r *run) judged(ctx context.Context) {
	for wait := (retry.Backoff{First: 5 * time.Millisecond, Most: time.Second / 2}); ctx.Err() == nil; wait.Wait(ctx) {
		open, err := undecided(ctx, r.t.cfg.Bucket, r.spec.Model, r.line)
		if err == nil && open == 0 {
			return
		}
		if err != nil && ctx.Err() == nil {
			r.log.Warn("what was decided on the last versions cannot be read", "err", err)
		}
		r.t.offered(r.spec.Model)
	}
}

// forget takes the run off the list once nothing is left to do.
func (r *run) forget() {
	r.t.mu.Lock()
	if r.t.runs[r.job] == r {
		delete(r.t.runs, r.job)
		r.t.signal()
	}
	r.t.mu.Unlock()
}
