package judge

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/internal/text/errtext"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/judge/gate"
	"github.com/tidemill/tidemill/trainer/judge/internal/models"
	"github.com/tidemill/tidemill/trainer/judge/internal/record"
	"github.com/tidemill/tidemill/trainer/judge/internal/rows"
)

// A gateDriver feeds one kind of gate with versions and scored rows, and stores its decisions.
type gateDriver interface {
	// Rule returns the gate, for queries only. Events must go through Step.
	Rule() gate.Rule
	Step(ctx context.Context, e gate.Event) ([]gate.Outcome, error)
	// Offer checks a version and passes it to the gate. isNew is false for a version that was in the store when judging began, and for
	// a rival's copy.
	Offer(ctx context.Context, v *snapshot.VersionFiles, isNew bool) error
	// Rows takes ownership of a batch from the reader.
	Rows(ctx context.Context, b tidemill.Batch) error
	// Refresh checks the store for changes other than new versions. If thorough is true, it includes the costly checks.
	Refresh(ctx context.Context, thorough bool) error
	// Advance does the work that needs no new rows. It returns true if it has stored a version; the caller then offers
	// that version and calls Advance again.
	Advance(ctx context.Context) (stored bool, err error)
	// Demand returns the rows that the gate needs. moreRows is true if many rows have arrived since the model was last
	// judged.
	Demand(moreRows bool) rows.RowsNeededByGate
	Contenders() []wire.Contender
	// Awaited returns a notice for each column that requests lack, and that keeps a contender from taking over.
	Awaited() []jobs.Notice
	Close()
}

// modelJudge judges one model while this process holds the model's lease. Its state belongs to the goroutine of serve, unless noted.
type modelJudge struct {
	j        *Judge
	log      *slog.Logger
	model    string
	moreRows bool // the run was started because many rows have arrived since the model was last judged

	mu    sync.Mutex
	queue []modelJudgeTask // tasks that wait for the run; guarded by mu
	woken bool             // wake was called, so the run must poll for versions; guarded by mu
	kick  chan struct{}    // wakes the run's goroutine; capacity 1

	rows    *rows.Reader
	models  *models.Cache
	records *record.DecisionLog
	policy  gateDriver // the gate's policy; nil before recover and after close
	report  statusReporter

	job   jobSummary // the job that trains the model; versions of earlier jobs with the same name are not candidates
	seen  int64      // the newest version that was offered or skipped
	ended bool       // the gate has received End; only the quality of rivals, imports and labelled versions is still measured
	polls int        // number of times that the store was polled for versions

	offering bool // a version is being offered, and no task is running
	backlog  versionBacklog

	lastPoll   time.Time
	lastActive time.Time // when rows or versions last arrived
}

const (
	// After a failure, judging restarts with a back-off between these bounds, because each restart scores the
	// candidates' rows again.
	restartFirst = time.Second
	restartMost  = time.Minute
	// acquireWithin bounds the wait for a model's lease that another process has just taken.
	acquireWithin = 5 * time.Second
	// leaseTTL is long to keep renewals cheap, since every trained model has a lease. The leases of a dead process are
	// deleted sooner (Judge.deleteOrphanedLease).
	leaseTTL = 2 * time.Minute
	// A model that has had no rows or versions for idleAfter is polled only every idleEvery. The trainer announces new
	// versions anyway.
	idleAfter = 5 * time.Second
	idleEvery = 30 * time.Second
)

// Ordinary reasons to restart judging from the store.
var (
	errGrown = errors.New("the topic has gained partitions")
	errMore  = errors.New("the model is being trained again")
	errYield = errors.New("the leading trainer's process takes over the judging of this model")
	errGone  = errors.New("the model's versions are gone")
)

// errNone means that the model has no version.
var errNone = fmt.Errorf("the model has no version: %w", tidemill.ErrInvalid)

func newModelJudge(j *Judge, model string) *modelJudge {
	cfg, log := &j.cfg, j.log.With("model", model)
	r := &modelJudge{
		j: j, log: log, model: model, kick: make(chan struct{}, 1), woken: true,
		models: models.New(cfg.Bucket, cfg.Tables, model, cfg.Isolator, log),
		report: statusReporter{log: log, logged: map[int64]int64{}},
	}
	r.rows = rows.New(rows.Config{Source: cfg.Source, Bucket: cfg.Bucket, Logger: log, Batch: cfg.ScoreBatch, Alarmed: r.notifyLoop, Yield: r.yieldToOperatorOrders})
	r.records = &record.DecisionLog{Bucket: cfg.Bucket, Model: model, Member: cfg.Member.ID, Logger: log, Decided: cfg.Events.Decided, Crowned: r.announceChampion}
	return r
}

// announceChampion announces a new champion record to the relay of live updates and to the event callback. If this model's
// job is a rival, it also wakes the run of the model that the job competes with.
func (r *modelJudge) announceChampion(rec tidemill.Champion) {
	r.j.deltaRelayFor(r.model).ChampionChanged()
	if f := r.j.cfg.Events.Champion; f != nil {
		f(rec)
	}
	r.j.deliverToModelJudge(modelJudgeRequest{model: r.job.rivalOf})
}

// enqueueTask hands a task to the run. Any goroutine may call it.
func (r *modelJudge) enqueueTask(t modelJudgeTask) {
	r.mu.Lock()
	r.queue = append(r.queue, t)
	r.mu.Unlock()
	r.notifyLoop()
}

// requestVersionPoll makes the run poll for versions. Any goroutine may call it.
func (r *modelJudge) requestVersionPoll() {
	r.mu.Lock()
	r.woken = true
	r.mu.Unlock()
	r.notifyLoop()
}

// takeVersionPollRequest reports whether wake was called since the last call.
func (r *modelJudge) takeVersionPollRequest() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	news := r.woken
	r.woken = false
	return news
}

func (r *modelJudge) notifyLoop() {
	select {
	case r.kick <- struct{}{}:
	default:
	}
}

// hasPendingWork reports whether a task or a call of wake has yet to be handled. Any goroutine may call it.
func (r *modelJudge) hasPendingWork() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.queue) > 0 || r.woken
}

// holdLeaseAndJudge holds the model's lease for as long as there is something to judge.
func (r *modelJudge) holdLeaseAndJudge(ctx context.Context) {
	defer func() {
		r.j.mu.Lock()
		r.j.removeModelJudge(r)
		r.j.mu.Unlock()
		r.mu.Lock()
		defer r.mu.Unlock()
		for _, t := range r.queue {
			t.drop()
		}
	}()
	r.report.sent = wire.JudgeStatus{Judge: r.j.cfg.Member}
	value, err := json.Marshal(r.report.sent)
	if err == nil {
		r.report.lease, err = lease.NewSession(r.j.cfg.Sessions.Lasting(leaseTTL), wire.JudgePrefix+r.model, value, lease.SessionConfig{})
	}
	if err != nil {
		r.log.Error("the model cannot be judged", "err", err)
		return
	}
	err = r.report.lease.RunWhileHeld(ctx, acquireWithin, func(ctx context.Context) error {
		r.judgeUntilDone(ctx)
		return nil
	})
	if err != nil && !errors.Is(err, tidemill.ErrExists) { // ErrExists means that another process judges the model
		r.log.Warn("cannot acquire the lease to judge the model", "err", err)
	}
}

// judgeUntilDone calls main until no work is left or ctx ends. Each call restores its state from the store.
func (r *modelJudge) judgeUntilDone(ctx context.Context) {
	for wait := (retry.Backoff{First: restartFirst, Most: restartMost}); ; {
		began := time.Now()
		err := r.main(ctx)
		left := idleModel{rows: r.rows.End.Rows(), read: r.rows.Followed(), seen: r.seen}
		r.close()
		if ctx.Err() != nil {
			return
		}
		switch {
		case err == nil || errors.Is(err, errNone) || errors.Is(err, errYield):
			if r.j.unregisterModelJudgeIfIdle(r, left) {
				return
			}
			retry.Sleep(ctx, 20*time.Millisecond)
			wait.Reset()
			continue
		case errors.Is(err, errGrown), errors.Is(err, models.ErrOtherJob), errors.Is(err, errMore), errors.Is(err, errGone):
			r.log.Info("restarting the evaluation of the model", "why", err)
			continue
		case errors.Is(err, rows.ErrDropped), errors.Is(err, rows.ErrReleased):
			r.log.Info("restarting the evaluation of the model", "why", err)
		default:
			r.log.Error("restarting the evaluation of the model", "err", err)
			r.publishErrorInStatus(err)
		}
		if time.Since(began) > restartMost {
			wait.Reset()
		}
		wait.WaitAfter(ctx, err)
	}
}

// publishErrorInStatus publishes an error that keeps the run from judging. The next status replaces it. err may be nil.
func (r *modelJudge) publishErrorInStatus(err error) {
	if err != nil && !errors.Is(err, errNone) && !errors.Is(err, context.Canceled) {
		r.report.amendLastStatus(func(s *wire.JudgeStatus) { s.Trouble = errtext.StripErrorKinds(err.Error()) })
	}
}

// close stops reading, and frees the models and rows.
func (r *modelJudge) close() {
	r.rows.Stop()
	r.rows.End = nil
	if r.policy != nil {
		r.policy.Close()
		r.policy = nil
	}
	r.models.Clear()
	r.report.contenders.Store(nil)
}

// main judges until every version has its decision and no more will be made, ctx ends, or an error occurs.
func (r *modelJudge) main(ctx context.Context) error {
	r.takeVersionPollRequest() // clear earlier wake-ups, so that the run ends if the model has no version
	err := retry.Do(ctx, r.log, "read the model's versions", func() error {
		err := r.recover(ctx)
		r.publishErrorInStatus(err)
		return err
	})
	if err != nil {
		return err
	}
	r.requestVersionPoll()
	r.lastActive = time.Now()
	timer := time.NewTimer(pollEvery)
	defer timer.Stop()
	for ctx.Err() == nil {
		if err := r.processPendingWork(ctx); err != nil {
			return err
		}
		d := r.policy.Demand(r.moreRows)
		if d.Wanted && !r.rows.IsFollowingTopic() {
			if err := r.startReadingTopic(ctx, d); err != nil {
				return err
			}
			continue
		}
		ends := r.isDoneWithVersionsAndRows(d) && (!r.ended || d.Watched == 0)
		if ends { // a client that waits for the last decision must not find an older served loss
			r.report.sentAt = time.Time{}
		}
		r.rows.StoreDriftAlarms(ctx)
		r.report.publishWithGateState(r.status(d), r.policy.Rule())
		if ends {
			if r.hasPendingWork() {
				continue
			}
			if _, err := r.policy.Step(ctx, gate.End{}); err != nil || d.Watched == 0 {
				return err
			}
			r.ended = true
		}
		timer.Reset(r.waitInterval(d))
		batches, failed := r.rows.BatchAndErrorChannels()
		if d.Full {
			batches = nil
		}
		select {
		case <-ctx.Done():
		case <-r.kick:
			r.lastActive = time.Now()
		case <-timer.C:
		case err := <-failed:
			return err
		case b := <-batches:
			r.lastActive = time.Now()
			if err := r.policy.Rows(ctx, b); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

// runQueuedOperatorOrders carries out the queued tasks, which are operators' orders. They go before all other work.
func (r *modelJudge) runQueuedOperatorOrders(ctx context.Context) error {
	r.mu.Lock()
	queue := r.queue
	r.queue = nil
	r.mu.Unlock()
	for i, t := range queue {
		if err := t.do(ctx, r); err != nil {
			r.mu.Lock()
			r.queue = slices.Concat(queue[i+1:], r.queue)
			r.mu.Unlock()
			return err
		}
	}
	return nil
}

// yieldToOperatorOrders carries out the queued tasks while rows are read for a version, which can take long.
func (r *modelJudge) yieldToOperatorOrders(ctx context.Context) error {
	if !r.offering {
		return nil
	}
	r.offering = false
	defer func() { r.offering = true }()
	return r.runQueuedOperatorOrders(ctx)
}

// processPendingWork carries out the queued tasks, offers new versions, and lets the policy advance.
func (r *modelJudge) processPendingWork(ctx context.Context) error {
	if err := r.runQueuedOperatorOrders(ctx); err != nil {
		return err
	}
	if err := r.pollForNewVersions(ctx); err != nil {
		return err
	}
	for {
		if stored, err := r.policy.Advance(ctx); !stored || err != nil {
			return err
		}
		numbers, err := registry.ConsecutiveVersionsAfter(ctx, r.j.cfg.Bucket, r.model, r.seen)
		if err == nil {
			err = r.offerUnseenVersions(ctx, numbers)
		}
		if err != nil {
			return err
		}
	}
}

// startReadingTopic starts reading the topic. After an error that needs no restart it pauses and returns nil, so that main tries again.
func (r *modelJudge) startReadingTopic(ctx context.Context, d rows.RowsNeededByGate) error {
	err := r.rows.Follow(ctx, d)
	if err == nil || ctx.Err() != nil || errors.Is(err, rows.ErrDropped) {
		return err
	}
	r.publishErrorInStatus(err)
	r.log.Error("cannot read the topic to evaluate versions", "err", err)
	retry.Sleep(ctx, time.Second)
	r.requestVersionPoll()
	return nil
}

// waitInterval returns how long main waits for rows or versions.
func (r *modelJudge) waitInterval(d rows.RowsNeededByGate) time.Duration {
	switch {
	case r.report.unsent:
		return reportEvery
	case time.Since(r.lastActive) < idleAfter, d.Soon, r.report.sent.Behind != "":
		return pollEvery
	}
	return idleEvery
}

// isDoneWithVersionsAndRows reports whether no more versions will be made and the existing rows have been processed. Once reading has
// begun it continues to the end, because a provisional champion may be proven on the way.
func (r *modelJudge) isDoneWithVersionsAndRows(d rows.RowsNeededByGate) bool {
	if r.rows.IsFollowingTopic() {
		return r.rows.AtEnd()
	}
	return r.rows.End != nil && !d.Wanted
}

// status returns the judging status that is published in the model's lease. The caller adds the gate's state.
func (r *modelJudge) status(d rows.RowsNeededByGate) wire.JudgeStatus {
	trouble := ""
	if err := r.rows.Unreadable; err != nil {
		trouble = errtext.StripErrorKinds(err.Error())
	}
	return wire.JudgeStatus{
		Trouble: trouble, Behind: r.backlog.describe(time.Now()),
		Judge: r.j.cfg.Member, Seen: r.seen, Record: r.records.Last, From: d.Retain, Contenders: r.policy.Contenders(),
		Awaited: r.policy.Awaited(), Drift: r.rows.Notices(), Distributions: r.rows.DriftDistributions(), Sampling: r.rows.DescribeSampling(),
	}
}

// pollForNewVersions offers new versions to the gate, and checks whether more will be made.
func (r *modelJudge) pollForNewVersions(ctx context.Context) error {
	news := r.takeVersionPollRequest()
	if !news && time.Since(r.lastPoll) < pollEvery {
		return nil
	}
	r.lastPoll = time.Now()
	if r.j.isJudgedByOtherLeader(r.model) && !r.hasPendingWork() {
		return errYield
	}
	if job, _ := r.j.jobOf(r.model); job.lineage != r.job.lineage { // other versions are candidates now
		return errMore
	}
	// Check this before listing the versions, so that the list is complete if no more will be made.
	floor, more := r.j.mayGetMoreVersions(r.model)
	var numbers []int64
	r.polls++
	thorough := r.polls%thoroughEvery == 0
	err := retry.Do(ctx, r.log, "list the model's versions", func() (err error) {
		if thorough || !more {
			numbers, err = registry.ListVersions(ctx, r.j.cfg.Bucket, r.model)
		} else {
			numbers, err = registry.ConsecutiveVersionsAfter(ctx, r.j.cfg.Bucket, r.model, r.seen)
		}
		return err
	})
	if err != nil {
		return err
	}
	if r.ended && !more && !slices.Contains(numbers, r.policy.Demand(false).Watched) {
		return errGone
	}
	seen := r.seen
	if err := r.offerUnseenVersions(ctx, numbers); err != nil {
		return err
	}
	// Check for new partitions only after the job has ended. While it runs, the cuts of its versions reveal them.
	if thorough = thorough || news || r.seen != seen; thorough && r.ended && r.rows.HasNewPartitions(ctx) {
		return errGrown
	}
	if err := r.policy.Refresh(ctx, thorough); err != nil {
		return err
	}
	switch {
	case more && r.rows.End != nil && r.rows.IsFollowingTopic():
		return errMore
	case more:
		r.rows.End = nil
		if floor != nil {
			r.rows.Floor = r.rows.PadCutToPartitionCount(floor)
		}
	case r.rows.End == nil:
		r.rows.End, err = r.rows.TopicEnd(ctx)
	}
	return err
}

// offerUnseenVersions offers the given versions to the gate, except those that the run has already seen.
func (r *modelJudge) offerUnseenVersions(ctx context.Context, numbers []int64) error {
	for i, n := range numbers {
		if n <= r.seen {
			continue
		}
		if err := r.offerOrSkipVersion(ctx, n, len(numbers)-i, r.offerVersionToGate); err != nil {
			return err
		}
		// Imports and rivals' copies keep adding versions, and no job is running to delete the old ones, so delete them
		// here.
		r.seen = n
		if r.rows.End != nil && r.policy.Demand(false).Watched != 0 {
			r.records.RemoveOldVersions(ctx, r.rows.Spec.Serve.Keep)
		}
	}
	return nil
}

// offerVersionToGate reads a new version and offers it, unless it requires a restart.
func (r *modelJudge) offerVersionToGate(ctx context.Context, n int64) error {
	files, err := r.models.Read(ctx, n)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		m, merr := snapshot.ReadVersionManifest(ctx, r.j.cfg.Bucket, r.model, n)
		if merr != nil {
			r.log.Warn("a version cannot be read", "version", n, "err", err)
			return nil
		}
		_, err = r.policy.Step(ctx, gate.Offer{Version: n, Cut: r.rows.PaddedVersionCut(&m.Version, &m.Spec), Mechanics: gate.Mechanics{Integrity: gate.FindingOf(err)}})
		return err
	}
	if !r.job.isCandidateVersion(&files.Version) {
		return nil
	}
	if files.Version.CopyOf != 0 { // a copy of a rival's version has the rival's spec, so skip the comparison of specs
		return r.policy.Offer(ctx, files, false)
	}
	r.ended = false
	if is, was := &files.Spec, &r.rows.Spec; !reflect.DeepEqual(is.Stream, was.Stream) || !reflect.DeepEqual(is.Gate, was.Gate) || !reflect.DeepEqual(is.Label, was.Label) {
		return models.ErrOtherJob
	}
	if len(r.rows.CutInJudgedTopic(&files.Version, &files.Spec)) > r.rows.Parts {
		return errGrown
	}
	return r.policy.Offer(ctx, files, true)
}
