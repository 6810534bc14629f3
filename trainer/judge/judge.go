package judge

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/quality/skew"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/ram"
	"github.com/tidemill/tidemill/trainer/judge/internal/relay"
)

// Config configures a Judge.
type Config struct {
	// RequestColumns returns the columns that a request to a model may have. Only Importance needs it.
	RequestColumns func(*predict.Model) []string
	Member         tidemill.Member
	Records        lease.Store // job records; the judge only reads them
	Sessions       lease.Store // leases, which expire after a TTL
	Bucket         *blob.Bucket
	Source         source.Stream
	// WithPipes is as in package serving. It completes the spec that Explain returns, and may be nil.
	WithPipes func(ctx context.Context, s *tidemill.Spec, schema *arrow.Schema) *tidemill.Spec
	// Peer returns a client of another process's judge. Orders for the models that it judges are forwarded to it.
	Peer   func(ctx context.Context, m tidemill.Member) (Hand, error)
	Logger *slog.Logger
	Events Events
	// Isolator runs engines that may crash in a child process. If it is nil, all engines run in this process.
	Isolator engine.Isolator
	// Tables shares large tables with the other roles of the process; nil shares them only within the judge.
	Tables *snapshot.Cache
	// ScoreBatch is how many rows are scored at a time; default 256.
	ScoreBatch int

	free func() (int64, bool) // returns the free memory in bytes; nil means ram.AvailableBytes
}

// Events holds callbacks for notable events. Any of them may be nil. They must not block.
type Events struct {
	Decided  func(d tidemill.Decision)
	Champion func(c tidemill.Champion)
	// Labelled is called after a label of the model was set or removed.
	Labelled func(model string)
	// Gap is called when a model's live updates cannot be applied to its serving version, because earlier updates are
	// missing.
	Gap func(model string)
}

// Judge judges the models whose leases it holds.
type Judge struct {
	cfg      Config
	log      *slog.Logger
	requests chan modelJudgeRequest // requests for models that have no run in this process
	stored   servedLossCache
	reports  *skew.ReportReader

	mu         sync.Mutex
	runs       map[string]*modelJudge
	jobs       map[string]jobSummary // the job that trains each model, by model name
	leader     wire.Leader           // the leading trainer; zero if there is none
	last       map[string]int64      // the number of the last champion record that this process wrote, by model name
	idle       map[string]idleModel  // models that this process has judged and that now have no run
	waiting    map[string]bool       // models that needed a judge and had none at the last scan
	allDecided map[string]int64      // the newest version of each model whose versions are all decided
	members    jobrecord.Roster
	released   map[string]chan struct{} // closed when the newest run of each model has ended and given up its lease
	relays     map[string]*relay.Relay  // relays of live updates, by model name

	// nextVersions and nextRows are scan's round-robin positions among the idle models, when it checks them for new
	// versions and for new rows.
	nextVersions, nextRows int
}

// modelJudgeRequest asks a model's run to poll for versions or, if do is set, to carry out a task.
type modelJudgeRequest struct {
	model string
	modelJudgeTask
}

// modelJudgeTask is work for the goroutine of a run.
type modelJudgeTask struct {
	do func(ctx context.Context, r *modelJudge) error
	// drop is called instead of do if the run ends first.
	drop func()
}

// jobSummary has the fields of a job's record that the judge needs.
type jobSummary struct {
	name, lineage string
	over          bool
	rivalOf       string  // the model that the job competes with; empty if it is no rival, was cancelled or has failed
	backlog       int64   // the sum of the topic's end offsets when the job was submitted
	proofs        []int64 // the positions of the versions that the job makes in its initial backlog
	proofRows     int64   // see Assignment.ProofRows
	fewVersions   bool    // see Assignment.FewVersions
}

// summarizeJob returns the summary of a job's record.
func summarizeJob(a *tidemill.Assignment) jobSummary {
	t := jobSummary{
		name: a.Job, lineage: a.Lineage, over: tidemill.JobOver(a.State),
		backlog: backlogRowsAtSubmit(a), proofs: a.Proofs, proofRows: a.ProofRows, fewVersions: a.FewVersions,
	}
	if a.Competes() {
		t.rivalOf = a.RivalOf
	}
	return t
}

// isCandidateVersion reports whether a version is a candidate. Versions of an earlier job with the same name are not.
func (t jobSummary) isCandidateVersion(v *tidemill.Version) bool {
	return v.Outside() || v.Job != t.name || v.Lineage == t.lineage
}

// idleModel describes the end of a model's last run.
type idleModel struct {
	rows int64 // number of rows in the model's topic
	read int64 // number of rows that the last version was judged on
	seen int64 // the last version that the run saw
}

// Intervals and limits of the search for work.
const (
	pollEvery = time.Second // interval at which a run polls the store for new versions
	scanEvery = 3 * time.Second
	// The pause between scans is at least scanShare times the duration of a scan, which grows with the number of
	// models. New versions and dead members are detected without a scan.
	scanShare = 300
	// Every thoroughEvery-th scan or poll includes the costly checks, such as for new rows of idle models.
	thoroughEvery = 4
	// maxIdleScanned is the number of idle models that one scan checks.
	maxIdleScanned = 50
	// An idle model is judged again after minNewRows new rows, or after a quarter of the rows that it was last judged
	// on if that is more.
	minNewRows = 256
)

// New returns a Judge. Call Run to start it.
func New(cfg Config) *Judge {
	if cfg.Tables == nil {
		cfg.Tables = new(snapshot.Cache)
	}
	if cfg.ScoreBatch <= 0 {
		cfg.ScoreBatch = 256
	}
	if cfg.free == nil {
		cfg.free = ram.AvailableBytes
	}
	return &Judge{
		cfg: cfg, log: cfg.Logger, reports: &skew.ReportReader{Sessions: cfg.Sessions}, requests: make(chan modelJudgeRequest, 1024), runs: map[string]*modelJudge{}, jobs: map[string]jobSummary{},
		last: map[string]int64{}, idle: map[string]idleModel{}, waiting: map[string]bool{}, allDecided: map[string]int64{}, members: jobrecord.Roster{}, relays: map[string]*relay.Relay{},
		released: map[string]chan struct{}{},
	}
}

// Run judges models until ctx ends. When it returns, this process holds no model's lease and makes no more decisions.
func (j *Judge) Run(ctx context.Context) error {
	var all sync.WaitGroup
	defer all.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	jobs, err := j.cfg.Records.Watch(ctx, wire.JobPrefix)
	if err != nil {
		return err
	}
	leader, err := j.cfg.Sessions.Watch(ctx, wire.LeaderKey)
	if err != nil {
		return err
	}
	members, err := j.cfg.Sessions.Watch(ctx, wire.MemberPrefix)
	if err != nil {
		return err
	}
	timer := time.NewTimer(scanEvery)
	defer timer.Stop()
	var judging context.Context // the context of all runs; when it ends, they release their leases
	var yield context.CancelFunc
	resume := func() { judging, yield = context.WithCancel(ctx) } //nolint:fatcontext // each is a child of ctx, not of the one before
	resume()
	scanned := make(chan time.Duration, 1) // carries the duration of the last scan
	scanned <- 0
	unknown := 3 // number of watches that have not delivered their initial entries yet
	n := 0
	scan := func() {
		select {
		case took := <-scanned:
			timer.Reset(max(scanEvery, scanShare*took))
			n++
			judging, thorough := judging, n%thoroughEvery == 0
			all.Go(func() {
				began := time.Now()
				j.startJudgingUnclaimedModels(judging, &all, thorough)
				scanned <- time.Since(began)
			})
		default: // the previous scan is still running
			timer.Reset(scanEvery)
		}
	}
	for {
		requests := j.requests
		if unknown > 0 {
			requests = nil
		}
		select {
		case <-ctx.Done():
			return nil
		case e, ok := <-jobs:
			if !ok {
				return nil
			}
			if e.Key == "" {
				unknown--
			} else {
				j.onJobRecordChange(e)
			}
		case e, ok := <-leader:
			if !ok {
				return nil
			}
			switch e.Key {
			case "":
				unknown--
			case wire.LeaderKey:
				j.onLeaderLeaseChange(e)
			}
		case e, ok := <-members:
			if !ok {
				return nil
			}
			if e.Key == "" {
				unknown--
				continue
			}
			switch yields := j.onMemberLeaseChange(e); {
			case yields && judging.Err() == nil:
				j.log.Warn("this node cannot reach the object store, so other trainers will judge its models")
				yield()
			case !yields && judging.Err() != nil:
				resume()
			}
			if e.Deleted && unknown == 0 { // the departed member may have been judging models
				scan()
			}
		case a := <-requests:
			j.deliverOrStartModelJudge(judging, &all, a, false)
		case <-timer.C:
			if unknown == 0 {
				scan()
			} else {
				timer.Reset(scanEvery)
			}
		}
	}
}

// onMemberLeaseChange applies a change of a member's lease, and reports whether this process should leave judging to other
// processes.
func (j *Judge) onMemberLeaseChange(e lease.Entry) (yields bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.members.Set(e)
	return j.members.ShouldYieldToOtherTrainer(j.cfg.Member.ID)
}

// onJobRecordChange applies a change of a job's record.
func (j *Judge) onJobRecordChange(e lease.Entry) {
	if e.Deleted {
		var rivalOf string
		j.mu.Lock()
		for model, was := range j.jobs {
			if wire.JobPrefix+was.name == e.Key {
				delete(j.jobs, model)
				rivalOf = was.rivalOf
			}
		}
		j.mu.Unlock()
		j.deliverToModelJudge(modelJudgeRequest{model: rivalOf})
		return
	}
	a, err := jobrecord.Decode(e.Value)
	if err != nil {
		return // ignore an invalid record; the trainer logs it
	}
	now := summarizeJob(&a)
	j.mu.Lock()
	was := j.jobs[a.Spec.Model]
	j.jobs[a.Spec.Model] = now
	r := j.runs[a.Spec.Model]
	j.mu.Unlock()
	if r != nil && (was.over != now.over || was.lineage != now.lineage) {
		r.requestVersionPoll()
	}
	if was.rivalOf != now.rivalOf {
		j.deliverToModelJudge(modelJudgeRequest{model: was.rivalOf})
		if now.rivalOf != "" {
			j.Offered(now.rivalOf)
		}
	}
}

// backlogRowsAtSubmit returns the sum of the offsets up to which the job's topic had rows when it was submitted.
func backlogRowsAtSubmit(a *tidemill.Assignment) int64 {
	if n := len(a.Proofs); n > 0 {
		return a.Proofs[n-1]
	}
	return a.Spec.Train.End.Rows()
}

// onLeaderLeaseChange applies a change of the leading trainer's lease. The lease's value lists the models that may get more
// versions.
func (j *Judge) onLeaderLeaseChange(e lease.Entry) {
	var l wire.Leader
	if !e.Deleted && json.Unmarshal(e.Value, &l) != nil {
		return
	}
	j.mu.Lock()
	was := j.leader
	j.leader = l
	var changed []*modelJudge
	for model, r := range j.runs {
		before, some := was.Offers[model]
		if now, more := l.Offers[model]; more != some || !slices.Equal(now, before) { // a new version exists, or no more will be made
			changed = append(changed, r)
		}
	}
	j.mu.Unlock()
	for _, r := range changed {
		r.requestVersionPoll()
	}
}

// readJobSummary returns the summary of a model's job, or the zero value if the job's record is gone.
func (j *Judge) readJobSummary(ctx context.Context, model, job string) (jobSummary, error) {
	if t, known := j.jobOf(model); known && t.name == job {
		return t, nil
	}
	a, err := j.readJobRecord(ctx, job) // the watch may not have delivered the job's record yet
	if errors.Is(err, tidemill.ErrNotFound) || errors.Is(err, tidemill.ErrInvalid) {
		return jobSummary{}, nil
	}
	return summarizeJob(&a), err
}

// rivalsOf returns the lineage of each rival of a model, by the rival's name.
func (j *Judge) rivalsOf(model string) map[string]string {
	j.mu.Lock()
	defer j.mu.Unlock()
	rivals := map[string]string{}
	for name, t := range j.jobs {
		if t.rivalOf == model {
			rivals[name] = t.lineage
		}
	}
	return rivals
}

// isJudgedByOtherLeader reports whether a model is left to the judge of another process, because that process leads the model's job. Only there
// can rows be scored with the job's live updates.
func (j *Judge) isJudgedByOtherLeader(model string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	_, trains := j.leader.Offers[model]
	return trains && j.leader.ID != j.cfg.Member.ID && j.members.Has(j.leader.ID) && !j.members.ShouldYieldToOtherTrainer(j.leader.ID)
}

// mayGetMoreVersions reports whether a model may still get versions. The result cut, if known, is a lower bound on the
// offsets up to which those versions will have been trained.
func (j *Judge) mayGetMoreVersions(model string) (cut tidemill.Cut, more bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	cut, more = j.leader.Offers[model]
	trains, known := j.jobs[model]
	return cut, more || known && !trains.over
}

// activeModelJudges returns the runs of the models that this process judges.
func (j *Judge) activeModelJudges() []*modelJudge {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Collect(maps.Values(j.runs))
}

// jobOf returns the job that trains a model, if there is one.
func (j *Judge) jobOf(model string) (jobSummary, bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	t, ok := j.jobs[model]
	return t, ok
}

// Offered notifies the judge that a model has new versions in the store. It does not block. If the notification is
// dropped, a scan finds the versions.
func (j *Judge) Offered(model string) {
	if j.deliverToModelJudge(modelJudgeRequest{model: model}) {
		return
	}
	select {
	case j.requests <- modelJudgeRequest{model: model}:
	default:
	}
}

// deliverToModelJudge gives a request to its model's run, and reports whether this process has one.
func (j *Judge) deliverToModelJudge(a modelJudgeRequest) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	r := j.runs[a.model]
	if r == nil {
		return false
	}
	if a.do != nil {
		r.enqueueTask(a.modelJudgeTask)
	} else {
		r.requestVersionPoll()
	}
	return true
}

// deliverOrStartModelJudge passes a request to the run that judges its model, and starts such a run if there is none. moreRows tells a new
// run that many rows have arrived since the model was last judged.
func (j *Judge) deliverOrStartModelJudge(ctx context.Context, all *sync.WaitGroup, a modelJudgeRequest, moreRows bool) {
	if snapshot.CheckName("model", a.model) != nil || j.deliverToModelJudge(a) {
		return
	}
	r := newModelJudge(j, a.model)
	r.moreRows = moreRows
	if a.do != nil {
		r.enqueueTask(a.modelJudgeTask)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.runs[a.model] != nil { // a scan has started a run for this model in the meantime
		go j.deliverToModelJudge(a)
		return
	}
	r.records.Last = j.last[a.model]
	j.runs[a.model] = r
	before, released := j.released[a.model], make(chan struct{})
	j.released[a.model] = released
	all.Go(func() {
		defer close(released)
		if before != nil { // the last run is unregistered before it gives up the lease
			<-before
		}
		r.holdLeaseAndJudge(ctx)
		j.deleteOwnUnusedLease(ctx, a.model)
	})
}

// Busy reports whether this judge has a run for a model. A run can outlast the model's job: the judge scores the
// remaining rows after the last version has its decision, and may change the champion meanwhile.
func (j *Judge) Busy(model string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.runs[model] != nil
}

// unregisterModelJudgeIfIdle unregisters a run that has finished judging its model, and returns true. If new work has arrived for the run,
// unregisterModelJudgeIfIdle keeps it and returns false.
func (j *Judge) unregisterModelJudgeIfIdle(r *modelJudge, left idleModel) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	if r.hasPendingWork() {
		return false
	}
	j.idle[r.model] = left
	j.removeModelJudge(r)
	return true
}

// removeModelJudge deletes a run from j.runs. The caller holds mu.
func (j *Judge) removeModelJudge(r *modelJudge) {
	if j.runs[r.model] == r {
		delete(j.runs, r.model)
	}
	j.last[r.model] = r.records.Last
	j.stored.invalidate(r.model)
}
