package judge

import (
	"context"
	"encoding/json"
	"errors"
	"iter"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/jobrecord"
	"github.com/tidemill/tidemill/internal/lease"
	"github.com/tidemill/tidemill/internal/ram"
	"github.com/tidemill/tidemill/internal/registry"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/wire"
)

// Config of a Judge.
type Config struct {
	Member   tidemill.Member
	Records  lease.Store // of jobs; they are only read
	Sessions lease.Store // with a TTL
	Bucket   *blob.Bucket
	Source   source.Stream
	// Peer returns the judge of another process, to which orders about its models are passed on.
	Peer   func(ctx context.Context, m tidemill.Member) (Hand, error)
	Logger *slog.Logger
	Events Events
	// Isolator computes for engines that may end their process; nil computes all in this one.
	Isolator engine.Isolator
	// ScoreBatch is how many rows are scored at a time; default 256.
	ScoreBatch int

	free func() (int64, bool) // bytes of memory; nil: ram.Free
}

// Events are called when something notable happens; nil ones are not. They must not block.
type Events struct {
	Decided  func(d tidemill.Decision)
	Champion func(c tidemill.Champion)
	// Labelled: a name of one of the model's versions was given or taken.
	Labelled func(model string)
}

// Judge judges the models whose leases it holds.
type Judge struct {
	cfg   Config
	log   *slog.Logger
	asked chan ask // what came for models that nobody judges here

	mu      sync.Mutex
	runs    map[string]*run
	jobs    map[string]job   // by model
	leader  wire.Leader      // the trainer that leads, if one does
	last    map[string]int64 // the last champion record that a run here wrote
	rested  map[string]rest  // models that were judged here
	waiting map[string]bool  // models that nobody judged at the last look, and somebody should
	quiet   map[string]int64 // the newest version of models of which every one has its decision
	members jobrecord.Roster
	desks   map[string]*desk // by model

	// Of look: how far it has come with the models that rest, for their versions and for their rows.
	nextVersions, nextRows int
}

// ask is for a model to be looked at, and for something to be done by the goroutine that judges it.
type ask struct {
	model string
	task  // without do: nothing
}

// task is something to be done by the goroutine that judges a model.
type task struct {
	do func(ctx context.Context, r *run) error
	// drop is called instead, unless it is nil, when that goroutine ends before it comes to it.
	drop func()
}

// job is what counts of the job that trains a model.
type job struct {
	name, lineage string
	over          bool
	rivalOf       string // the model that it competes with; "": none, or it was cancelled or has failed
	backlog       int64  // sum of the offsets up to which rows were there before it
}

// may reports whether a version is a candidate: it is of this job, and not of an earlier one of its name, or comes from elsewhere.
func (t job) may(v *tidemill.Version) bool {
	return v.Outside() || v.Job != t.name || v.Lineage == t.lineage
}

// rest is where a model was left whose job is over.
type rest struct {
	rows int64 // that its topic had
	read int64 // that its last version was judged on
	seen int64 // that version
}

// Times and numbers of looking for work.
const (
	lookEvery = time.Second // for versions of a model that is judged here
	scanEvery = 3 * time.Second
	// scanShare is how many times as long as a scan takes the next one waits at least: it grows with the models in the store, and
	// whoever makes a version or leaves a model behind is heard of without it.
	scanShare = 300
	// Of the models that rest mostRested are looked at in a scan, however many there are; restEvery scans apart it is asked whether
	// rows have come for them. So many rows are worth another look, or a quarter of those that the versions were judged on: what is
	// read again grows with what is new.
	restEvery  = 4
	mostRested = 50
	freshRows  = 256
)

// New returns a judge that has not begun.
func New(cfg Config) *Judge {
	if cfg.ScoreBatch <= 0 {
		cfg.ScoreBatch = 256
	}
	if cfg.free == nil {
		cfg.free = ram.Free
	}
	return &Judge{
		cfg: cfg, log: cfg.Logger, asked: make(chan ask, 1024), runs: map[string]*run{}, jobs: map[string]job{},
		last: map[string]int64{}, rested: map[string]rest{}, waiting: map[string]bool{}, quiet: map[string]int64{}, members: jobrecord.Roster{}, desks: map[string]*desk{},
	}
}

// Run judges until ctx ends. When it returns this process neither holds a model's lease nor decides any more.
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
	look := time.NewTimer(scanEvery)
	defer look.Stop()
	var judging context.Context // of all runs, which release their leases when it ends
	var yield context.CancelFunc
	resume := func() { judging, yield = context.WithCancel(ctx) } //nolint:fatcontext // each is a child of ctx, not of the one before
	resume()
	looked := make(chan time.Duration, 1) // how long the last look took
	looked <- 0
	unknown := 3 // watches that have yet to say what there is
	n := 0
	scan := func() {
		select {
		case took := <-looked:
			look.Reset(max(scanEvery, scanShare*took))
			n++
			judging, resting := judging, n%restEvery == 0
			all.Go(func() {
				began := time.Now()
				j.look(judging, &all, resting)
				looked <- time.Since(began)
			})
		default: // the last look is not over
			look.Reset(scanEvery)
		}
	}
	for {
		asked := j.asked
		if unknown > 0 {
			asked = nil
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
				j.job(e)
			}
		case e, ok := <-leader:
			if !ok {
				return nil
			}
			switch e.Key {
			case "":
				unknown--
			case wire.LeaderKey:
				j.leads(e)
			}
		case e, ok := <-members:
			if !ok {
				return nil
			}
			if e.Key == "" {
				unknown--
				continue
			}
			switch yields := j.member(e); {
			case yields && judging.Err() == nil:
				j.log.Warn("leaves the judging of models to other trainers: this one cannot reach the object store")
				yield()
			case !yields && judging.Err() != nil:
				resume()
			}
			if e.Deleted && unknown == 0 { // it may have left models behind
				scan()
			}
		case a := <-asked:
			j.begin(judging, &all, a, false)
		case <-look.C:
			if unknown == 0 {
				scan()
			} else {
				look.Reset(scanEvery)
			}
		}
	}
}

// member takes the news of a member's lease, and reports whether this process should leave judging to others.
func (j *Judge) member(e lease.Entry) (yields bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.members.Set(e)
	return j.members.Yields(j.cfg.Member.ID)
}

// job takes the news of a job's record.
func (j *Judge) job(e lease.Entry) {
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
		j.pass(ask{model: rivalOf})
		return
	}
	var a tidemill.Assignment
	if err := json.Unmarshal(e.Value, &a); err != nil {
		return // the trainer says so
	}
	over := tidemill.JobOver(a.State)
	now := job{name: a.Job, lineage: a.Lineage, over: over, backlog: backlog(&a)}
	if a.Competes() {
		now.rivalOf = a.RivalOf
	}
	j.mu.Lock()
	was := j.jobs[a.Spec.Model]
	j.jobs[a.Spec.Model] = now
	r := j.runs[a.Spec.Model]
	j.mu.Unlock()
	if r != nil && was.over != over {
		r.wake()
	}
	if was.rivalOf != now.rivalOf {
		j.pass(ask{model: was.rivalOf})
		if now.rivalOf != "" {
			j.Offered(now.rivalOf)
		}
	}
}

// backlog returns the sum of the offsets up to which the job's topic had rows when it was submitted.
func backlog(a *tidemill.Assignment) int64 {
	if n := len(a.Proofs); n > 0 {
		return a.Proofs[n-1]
	}
	return a.Spec.Train.End.Rows()
}

// leads takes the news of who leads, and of which models versions may still come.
func (j *Judge) leads(e lease.Entry) {
	var l wire.Leader
	if !e.Deleted && json.Unmarshal(e.Value, &l) != nil {
		return
	}
	j.mu.Lock()
	was := j.leader
	j.leader = l
	var changed []*run
	for model, r := range j.runs {
		before, some := was.Offers[model]
		if now, more := l.Offers[model]; more != some || !slices.Equal(now, before) { // a version has come, or none will
			changed = append(changed, r)
		}
	}
	j.mu.Unlock()
	for _, r := range changed {
		r.wake()
	}
}

// coming reports whether versions of a model may still come, and the cut that none of them lies before, if that is known.
func (j *Judge) coming(model string) (cut tidemill.Cut, more bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	cut, more = j.leader.Offers[model]
	trains, known := j.jobs[model]
	return cut, more || known && !trains.over
}

// running returns the runs of the models that are judged here.
func (j *Judge) running() []*run {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Collect(maps.Values(j.runs))
}

// trains returns the job that trains a model, if there is one.
func (j *Judge) trains(model string) (job, bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	t, ok := j.jobs[model]
	return t, ok
}

// Offered tells that versions of a model are in the store. It waits for nothing; what it cannot take down is found by looking.
func (j *Judge) Offered(model string) {
	if j.pass(ask{model: model}) {
		return
	}
	select {
	case j.asked <- ask{model: model}:
	default:
	}
}

// pass gives an ask to the run that judges its model here, if there is one.
func (j *Judge) pass(a ask) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	r := j.runs[a.model]
	if r == nil {
		return false
	}
	if a.do != nil {
		r.do(a.task)
	} else {
		r.wake()
	}
	return true
}

// begin has a model judged here, unless it is. fresh: rows have come since it was left.
func (j *Judge) begin(ctx context.Context, all *sync.WaitGroup, a ask, fresh bool) {
	if snapshot.CheckName("model", a.model) != nil || j.pass(a) {
		return
	}
	r := newRun(j, a.model)
	r.fresh = fresh
	if a.do != nil {
		r.do(a.task)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.runs[a.model] != nil { // looking was quicker
		go j.pass(a)
		return
	}
	r.last = j.last[a.model]
	j.runs[a.model] = r
	all.Go(func() { r.serve(ctx) })
}

// Busy reports whether this judge is at work on a model. That can last longer than the model's job: the judge scores the remaining rows
// after the last version has its decision, and may change the champion meanwhile.
func (j *Judge) Busy(model string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.runs[model] != nil
}

// leave forgets a run that has nothing left to do, or says that it has.
func (j *Judge) leave(r *run, left rest) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	if r.pending() {
		return false
	}
	j.rested[r.model] = left
	j.forget(r)
	return true
}

// forget takes a run off the list. mu is held.
func (j *Judge) forget(r *run) {
	if j.runs[r.model] == r {
		delete(j.runs, r.model)
	}
	j.last[r.model] = r.last
}

// look begins to judge what nobody does: models with a version that waits for a decision, and, where resting says so, those
// for which rows have come. One look is left to the process that made the version, which hears of it first.
func (j *Judge) look(ctx context.Context, all *sync.WaitGroup, resting bool) {
	models, err := snapshot.Folders(ctx, j.cfg.Bucket, "models/")
	if err != nil {
		return // the next look will show
	}
	held, err := j.cfg.Sessions.List(ctx, wire.JudgePrefix)
	if err != nil {
		return
	}
	judged := map[string]bool{}
	for _, e := range held {
		judged[e.Key[len(wire.JudgePrefix):]] = !j.orphaned(ctx, e)
	}
	var rest []string
	for _, model := range models {
		j.mu.Lock()
		_, here := j.runs[model]
		_, quiet := j.quiet[model]
		j.mu.Unlock()
		if here || judged[model] || ctx.Err() != nil {
			continue
		}
		if _, more := j.coming(model); quiet && !more {
			rest = append(rest, model)
		} else if j.waits(ctx, model) {
			j.begin(ctx, all, ask{model: model}, false)
		}
	}
	for model := range turn(rest, &j.nextVersions) {
		if j.waits(ctx, model) {
			j.begin(ctx, all, ask{model: model}, false)
		}
	}
	if !resting {
		return
	}
	topics := map[string]int64{} // of one many models may have been trained
	for model := range turn(rest, &j.nextRows) {
		if ctx.Err() == nil && j.rowsCame(ctx, model, topics) {
			j.begin(ctx, all, ask{model: model}, true)
		}
	}
}

// turn yields mostRested of the models, the first of which *next says, so that each has its turn.
func turn(models []string, next *int) iter.Seq[string] {
	return func(yield func(string) bool) {
		for range min(len(models), mostRested) {
			*next = (*next + 1) % len(models)
			if !yield(models[*next]) {
				return
			}
		}
	}
}

// orphaned reports whether a model's lease is that of a process that has ended. Nobody waits for it to run out.
func (j *Judge) orphaned(ctx context.Context, e lease.Entry) bool {
	var s wire.Judging
	if json.Unmarshal(e.Value, &s) != nil {
		return false
	}
	j.mu.Lock()
	known := !j.members.Has(j.cfg.Member.ID) || j.members.Has(s.Judge.ID)
	j.mu.Unlock()
	if known {
		return false
	}
	// It may have come since members were last heard of.
	if _, err := j.cfg.Sessions.Get(ctx, wire.MemberPrefix+s.Judge.ID); !errors.Is(err, tidemill.ErrNotFound) {
		return false
	}
	return j.cfg.Sessions.Delete(ctx, e.Key, e.Revision) == nil
}

// waits reports whether somebody should judge a model that nobody judges, and should have at the last look too.
func (j *Judge) waits(ctx context.Context, model string) bool {
	j.mu.Lock()
	left, was := j.rested[model], j.waiting[model]
	quiet, known := j.quiet[model]
	j.mu.Unlock()
	trains, _ := j.trains(model)
	_, more := j.coming(model)
	if known && !more {
		if fresh, err := registry.VersionsAfter(ctx, j.cfg.Bucket, model, quiet); err != nil || len(fresh) == 0 {
			return false
		}
	}
	numbers, err := registry.ListVersions(ctx, j.cfg.Bucket, model)
	if err != nil || len(numbers) == 0 {
		return false
	}
	open, err := registry.Undecided(ctx, j.cfg.Bucket, model, trains.may)
	if err != nil {
		return false
	}
	// What serves is watched while a job trains the model. Contenders are too: a run finds out whether there are any.
	now := more || open > left.seen || left.seen == 0 && j.mayHaveContenders(ctx, model, numbers[len(numbers)-1])
	j.mu.Lock()
	defer j.mu.Unlock()
	j.waiting[model] = now
	if delete(j.quiet, model); !now {
		j.quiet[model] = numbers[len(numbers)-1]
	}
	return now && was
}

// rowsCame reports whether a good deal of rows has come since a model was left.
func (j *Judge) rowsCame(ctx context.Context, model string, topics map[string]int64) bool {
	rows, err := j.rows(ctx, model, topics)
	if err != nil || rows < 0 {
		return false
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	left, known := j.rested[model]
	if !known { // this process sees it for the first time
		left = rest{rows: rows}
		j.rested[model] = left
	}
	return rows-left.rows >= max(freshRows, left.read/4)
}

// rows returns how many rows the topic of a model's newest version has had, -1 where it is not known. topics has those that were
// asked before.
func (j *Judge) rows(ctx context.Context, model string, topics map[string]int64) (int64, error) {
	numbers, err := registry.ListVersions(ctx, j.cfg.Bucket, model)
	if err != nil {
		return 0, err
	}
	if len(numbers) == 0 {
		return 0, tidemill.ErrNotFound
	}
	v, err := snapshot.ReadVersionManifest(ctx, j.cfg.Bucket, model, numbers[len(numbers)-1])
	if err != nil {
		return 0, err
	}
	key := v.Spec.Stream.Topic
	if v.Spec.Stream.Kafka != nil {
		key = "" // others may have a topic of that name
	}
	if rows, known := topics[key]; known && key != "" {
		return rows, nil
	}
	topics[key] = -1
	topic, err := source.OpenSpec(ctx, j.cfg.Source, &v.Spec.Stream)
	if err != nil {
		return 0, err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err == nil {
		topics[key] = info.Next.Rows()
	}
	return info.Next.Rows(), err
}
