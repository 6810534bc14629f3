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
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/lease"
	"github.com/tidemill/tidemill/internal/predict"
	"github.com/tidemill/tidemill/internal/registry"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/windowed"
	"github.com/tidemill/tidemill/internal/wire"
	"github.com/tidemill/tidemill/judge/gate"
)

// run judges one model while this process holds its lease: it scores its versions on the rows after their cuts, and carries
// out what the gate decides. Its state belongs to the goroutine of main.
type run struct {
	j     *Judge
	log   *slog.Logger
	model string
	champ *snapshot.Chain
	lease *lease.Session // nil in tests
	fresh bool           // rows have come since the model was left, and count

	mu    sync.Mutex
	queue []task        // guarded by mu
	news  bool          // guarded by mu: versions may have come, or no more will
	kick  chan struct{} // capacity 1

	spec    tidemill.Spec     // of the newest version
	plan    *feature.Plan     // of spec, to tell which rows can be used; nil: the topic cannot be read
	memory  *windowed.Plan    // of spec's columns that remember; nil: there are none
	past    []*windowed.Pages // by partition: of the rows before those that are read next
	trained string            // the job that trained the newest version
	job     job               // that trains the model; versions of earlier ones of its name are no candidates
	rule    gate.Rule         // what decides: book or line
	book    *gate.Book        // where each version has to prove itself; else nil
	line    *line             // where the line of versions is judged; else nil
	want    []gate.Want       // of the book, if asked
	asked   bool
	scorers map[int64]*predict.Scorer
	seen    int64 // the newest version that the Book knows, or need not
	last    int64 // number of the last champion record that is known: ours, or our fence
	looks   int   // for versions
	ended   bool  // the gate was told that no more versions will come, and the run stays for its contenders

	constant *predict.Constant // what every version has to beat
	learned  tidemill.Cut      // the constant knows the rows before it

	// All cuts are by the partitions of the topic that is judged on.
	parts   int
	cut     tidemill.Cut // no version that is still to come lies before it
	end     tidemill.Cut // no version will come any more, and this is where reading ends; nil: some may
	first   tidemill.Cut // of the topic's rows, when some that had been wanted were gone
	known   tidemill.Cut // the topic was at least so long
	begin   tidemill.Cut // where the rows begin that were read last
	readers []*follower
	pieces  chan tidemill.Batch
	broken  chan error // a reader that cannot go on
	kept    int

	drift      drifting         // told is guarded by mu
	contenders []wire.Contender // as last measured; written under mu

	told   map[int64]int64 // rows of a version under test when it was last logged how it stands
	says   wire.Judging    // as last written into the lease
	said   time.Time       // when
	unsaid bool            // something is to be written there soon
	watch  string

	lastActive time.Time // when rows or versions came last
	looked     time.Time // for versions
}

// follower is what was read of one partition after the oldest cut that is still of interest.
type follower struct {
	have []tidemill.Batch
	pos  int64
}

// minKept is how many rows may be kept for scoring at least, over all partitions; a gate that
// looks at more rows of a candidate may keep twice as many as it looks at.
const minKept = 1 << 16

// What fails soon after judging has begun again is tried after longer and longer: candidates' rows are
// scored anew each time.
const (
	againFirst = time.Second
	againMost  = time.Minute
	// acquireWithin bounds the wait for a lease that somebody else has taken meanwhile.
	acquireWithin = 5 * time.Second
	// leaseTTL is that of a model's lease: there are as many as models that are trained, and each is renewed every third of it. Who
	// has ended loses them with its session, long before (Judge.orphaned).
	leaseTTL = 2 * time.Minute
)

// sayEvery bounds how often the lease is written to say how judging stands.
const sayEvery = lookEvery / 2

// A model for which nothing has come for idleAfter is looked at every idleEvery: who makes a version says so (Judge.Offered, Judge.leads),
// and there may be as many models as jobs.
const (
	idleAfter = 5 * time.Second
	idleEvery = 30 * time.Second
)

// pause is how long main waits for something to come.
func (r *run) pause() time.Duration {
	switch {
	case r.unsaid:
		return sayEvery
	case time.Since(r.lastActive) < idleAfter, r.line != nil && (r.line.held != nil || r.line.unmeasured):
		return lookEvery
	}
	return idleEvery
}

// Reasons to begin again from what is stored that are no trouble.
var (
	errGrown = errors.New("the topic has more partitions")
	errOther = errors.New("a version of another job has come")
	errMore  = errors.New("versions come again")
	errGone  = errors.New("the model's versions are gone")
)

// errNone: the model has no version.
var errNone = fmt.Errorf("there is no version: %w", tidemill.ErrInvalid)

func newRun(j *Judge, model string) *run {
	r := &run{
		j: j, log: j.log.With("model", model), model: model, kick: make(chan struct{}, 1), news: true,
		told: map[int64]int64{}, scorers: map[int64]*predict.Scorer{}, pieces: make(chan tidemill.Batch), broken: make(chan error),
	}
	r.champ, _ = registry.Champions(j.cfg.Bucket, model) // the name was checked
	return r
}

// do queues t for the goroutine of main.
func (r *run) do(t task) {
	r.mu.Lock()
	r.queue = append(r.queue, t)
	r.mu.Unlock()
	r.wakeUp()
}

// wake has main look for versions.
func (r *run) wake() {
	r.mu.Lock()
	r.news = true
	r.mu.Unlock()
	r.wakeUp()
}

// takeNews reports whether wake was called since the last time.
func (r *run) takeNews() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	news := r.news
	r.news = false
	return news
}

func (r *run) wakeUp() {
	select {
	case r.kick <- struct{}{}:
	default:
	}
}

// pending reports whether something waits for the goroutine of main.
func (r *run) pending() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.queue) > 0 || r.news
}

// serve holds the model's lease for as long as there is something to judge.
func (r *run) serve(ctx context.Context) {
	defer func() {
		r.j.mu.Lock()
		r.j.forget(r)
		r.j.mu.Unlock()
		r.mu.Lock()
		defer r.mu.Unlock()
		for _, t := range r.queue {
			if t.drop != nil {
				t.drop()
			}
		}
	}()
	value, err := json.Marshal(wire.Judging{Judge: r.j.cfg.Member})
	if err != nil {
		return
	}
	r.says = wire.Judging{Judge: r.j.cfg.Member}
	if r.lease, err = lease.NewSession(r.j.cfg.Sessions.Lasting(leaseTTL), wire.JudgePrefix+r.model, value, lease.SessionConfig{}); err != nil {
		r.log.Error("the model cannot be judged", "err", err)
		return
	}
	err = r.lease.Hold(ctx, acquireWithin, func(ctx context.Context) error {
		r.judge(ctx)
		return nil
	})
	if err != nil && !errors.Is(err, tidemill.ErrExists) { // else somebody else judges it
		r.log.Warn("the model's lease cannot be had", "err", err)
	}
}

// judge judges until nothing is left to do or ctx ends. What cannot go on begins again from what is stored.
func (r *run) judge(ctx context.Context) {
	defer r.close()
	for wait := (retry.Backoff{First: againFirst, Most: againMost}); ctx.Err() == nil; {
		began := time.Now()
		err := r.main(ctx)
		if ctx.Err() != nil {
			return
		}
		if err == nil || errors.Is(err, errNone) {
			if r.j.leave(r, r.left()) {
				return
			}
			retry.Sleep(ctx, 20*time.Millisecond)
			wait.Reset()
		}
		r.close()
		r.readers, r.kept, r.end = nil, 0, nil
		r.wake()
		switch {
		case err == nil || errors.Is(err, errNone):
			continue
		case errors.Is(err, errGrown), errors.Is(err, errOther), errors.Is(err, errMore), errors.Is(err, errGone):
			r.log.Info("judging begins again", "why", err)
			continue
		case errors.Is(err, errDropped):
			r.log.Info("judging begins again", "why", err)
		default:
			r.log.Error("judging begins again", "err", err)
		}
		if time.Since(began) > againMost {
			wait.Reset()
		}
		wait.Wait(ctx)
	}
}

// left says where the model was left.
func (r *run) left() rest {
	out := rest{rows: r.end.Rows(), seen: r.seen}
	if r.begin != nil {
		out.read = max(0, out.rows-r.begin.Rows())
	}
	return out
}

// main judges until every version has its decision and no more will come, ctx ends, or something fails.
func (r *run) main(ctx context.Context) error {
	var readers sync.WaitGroup
	defer readers.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	r.takeNews() // a model without versions is left, unless one comes from now on
	if err := retry.Do(ctx, r.log, "read the model's versions", func() error { return r.recover(ctx) }); err != nil {
		return err
	}
	r.wake()
	r.lastActive = time.Now()
	timer := time.NewTimer(lookEvery)
	defer timer.Stop()
	for ctx.Err() == nil {
		if err := r.look(ctx); err != nil {
			return err
		}
		r.mu.Lock()
		queue := r.queue
		r.queue = nil
		r.mu.Unlock()
		for i, t := range queue {
			if err := t.do(ctx, r); err != nil {
				r.mu.Lock()
				r.queue = append(queue[i+1:len(queue):len(queue)], r.queue...)
				r.mu.Unlock()
				return err
			}
		}
		if r.readers == nil && r.wants() {
			if err := r.follow(ctx, &readers); err != nil {
				if ctx.Err() != nil {
					return ctx.Err()
				}
				if errors.Is(err, errDropped) {
					return err
				}
				r.log.Error("the stream cannot be read to judge by", "err", err)
				retry.Sleep(ctx, time.Second)
				r.wake()
				continue
			}
		}
		if err := r.score(ctx); err != nil {
			return err
		}
		if err := r.resume(ctx); err != nil {
			return err
		}
		if err := r.advanceRivals(ctx); err != nil {
			return err
		}
		r.measure()
		r.stand()
		if r.over() && (!r.ended || !r.stays()) {
			if r.pending() {
				continue
			}
			if err := r.apply(ctx, gate.End{}); err != nil || !r.stays() {
				return err
			}
			r.ended = true
		}
		pieces := r.pieces
		if r.end == nil && r.kept >= int(max(minKept, 2*r.spec.Gate.MaxExamples)) || r.line != nil && r.line.held != nil {
			pieces = nil
		}
		timer.Reset(r.pause())
		select {
		case <-ctx.Done():
		case <-r.kick:
			r.lastActive = time.Now()
		case <-timer.C:
		case err := <-r.broken:
			return err
		case b := <-pieces:
			r.lastActive = time.Now()
			if r.line == nil && r.end != nil && r.readTo(b.Partition) {
				b.Rows.Release()
				continue
			}
			b, err := r.remember(b)
			if err != nil {
				return err
			}
			f := r.readers[b.Partition]
			if r.line != nil {
				f.pos = b.Range.Next
				if err := r.came(ctx, b); err != nil {
					return err
				}
				continue
			}
			f.have = append(f.have, b)
			f.pos = b.Range.Next
			r.kept += int(b.Rows.NumRows())
			r.prune()
		}
	}
	return ctx.Err()
}

// look puts the versions that have come to the Book, and finds out whether more will.
func (r *run) look(ctx context.Context) error {
	news := r.takeNews()
	if !news && time.Since(r.looked) < lookEvery {
		return nil
	}
	r.looked = time.Now()
	// Whether more will come is asked first: the list then has all that came before.
	cut, more := r.j.coming(r.model)
	var numbers []int64
	r.looks++
	err := retry.Do(ctx, r.log, "list the model's versions", func() (err error) {
		if r.looks%restEvery == 0 || !more {
			numbers, err = registry.ListVersions(ctx, r.j.cfg.Bucket, r.model)
		} else {
			numbers, err = registry.VersionsAfter(ctx, r.j.cfg.Bucket, r.model, r.seen)
		}
		return err
	})
	if err != nil {
		return err
	}
	if r.ended && !slices.Contains(numbers, r.line.Newest().Version) && !more {
		return errGone
	}
	seen := r.seen
	if err := r.offerAll(ctx, numbers); err != nil {
		return err
	}
	if r.line != nil && r.plan != nil {
		if err := r.lookForContenders(ctx, news || r.seen != seen || r.looks%restEvery == 0); err != nil {
			return err
		}
	}
	switch {
	case more && r.end != nil && r.readers != nil:
		return errMore
	case more:
		r.end = nil
		if cut != nil {
			r.cut = r.pad(cut)
		}
	case r.end == nil:
		next, err := r.next(ctx)
		if err != nil {
			return err
		}
		r.end = next
	}
	r.prune()
	return nil
}

// offerAll puts those of the versions to the gate that it has not seen.
func (r *run) offerAll(ctx context.Context, numbers []int64) error {
	for _, n := range numbers {
		if n <= r.seen {
			continue
		}
		if err := r.offered(ctx, n); err != nil {
			return err
		}
		if r.seen = n; r.end != nil && r.stays() { // imports and copies come while no job runs
			r.retire(ctx)
		}
	}
	return nil
}

// retire removes the files of old versions, as the model's job does while it runs.
func (r *run) retire(ctx context.Context) {
	b := r.j.cfg.Bucket
	gone, err := registry.Retirable(ctx, b, r.model, tidemill.KeepVersions, max(2, r.spec.Serve.Keep))
	for _, n := range gone {
		err = errors.Join(err, registry.RetireVersion(ctx, b, r.model, n, r.j.cfg.Member.ID, time.Now()))
	}
	if err = errors.Join(err, registry.Compact(ctx, b, r.model, r.j.cfg.Member.ID, time.Now())); err != nil && ctx.Err() == nil {
		r.log.Warn("old versions could not be retired", "err", err)
	}
}

// wants reports whether rows are to be read. While versions come, what serves is watched on all rows; after that the last
// candidates are judged on those that there are.
func (r *run) wants() bool {
	if r.line != nil {
		return r.lineWants()
	}
	return r.plan != nil && len(r.wanted()) > 0 && (r.end == nil || r.fresh || len(r.rule.Standings()) > 0)
}

// over reports whether nothing is left to do until rows or versions come. What was begun to be read is read to its end: a version that
// serves provisionally may prove itself on the way.
func (r *run) over() bool {
	if r.end == nil {
		return false
	}
	if r.readers == nil {
		return !r.wants()
	}
	return r.readAll()
}

// offered puts a version to the Book that has come to the store.
func (r *run) offered(ctx context.Context, n int64) error {
	files, err := r.stored(ctx, n)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		m, merr := snapshot.ReadVersionManifest(ctx, r.j.cfg.Bucket, r.model, n)
		if merr != nil {
			r.log.Warn("a version cannot be read", "version", n, "err", err)
			return nil
		}
		return r.apply(ctx, gate.Offer{Version: n, Cut: r.cutOf(&m.Version, &m.Spec), Mechanics: gate.Mechanics{Integrity: gate.FindingOf(err)}})
	}
	if !r.job.may(&files.Version) {
		return nil
	}
	if files.Version.CopyOf != 0 { // its spec is the rival's
		return r.present(ctx, files)
	}
	r.ended = false
	if !reflect.DeepEqual(files.Spec.Stream, r.spec.Stream) || !reflect.DeepEqual(files.Spec.Gate, r.spec.Gate) || !reflect.DeepEqual(files.Spec.Label, r.spec.Label) {
		return errOther
	}
	if len(r.ofTopic(&files.Version, &files.Spec)) > r.parts {
		return errGrown
	}
	if r.line != nil && files.Version.Job == r.trained && files.Version.Lineage != r.line.lineage && !files.Version.Imported() {
		return errOther
	}
	if r.line == nil && len(r.wanted()) == 0 { // no rows were looked at of late
		if err := r.constantOf(ctx, files); err != nil {
			return err
		}
	}
	return r.present(ctx, files)
}

// present loads a version as serving does and offers it to the Book.
func (r *run) present(ctx context.Context, files *snapshot.VersionFiles) error {
	n := files.Version.Number
	mech, m := examine(files, r.j.cfg.Isolator)
	if m != nil {
		r.scoreWith(n, m)
	}
	cut, err := r.within(ctx, files)
	if err != nil {
		return err
	}
	if r.line != nil {
		return r.join(ctx, files, cut, mech)
	}
	return r.apply(ctx, gate.Offer{Version: n, Cut: cut.Max(r.first), Mechanics: mech, Places: r.places(m)})
}

// examine makes the mechanical checks of a version that was read back from the store.
func examine(files *snapshot.VersionFiles, isolator engine.Isolator) (gate.Mechanics, *predict.Model) {
	mech := gate.Mechanics{Integrity: gate.FindingOf(nil)}
	m, err := predict.LoadIn(files, isolator)
	if err == nil {
		if err = m.Warm(); err != nil {
			m.Close()
		}
	}
	mech.Loads = gate.FindingOf(err)
	if err != nil {
		return mech, nil
	}
	mech.Finite = gate.FindingOf(m.Finite())
	rows, diff, err := m.Parity()
	mech.ParityRows, mech.ParityDiff, mech.ParityTolerance = rows, diff, predict.Tolerance(m.Spec())
	if err != nil {
		mech.Loads = gate.FindingOf(err)
	}
	return mech, m
}

// scoreWith makes m what a version is scored with.
func (r *run) scoreWith(version int64, m *predict.Model) {
	if old := r.scorers[version]; old != nil {
		old.Model().Close()
	}
	r.scorers[version] = m.NewScorer()
}

// close frees the models, and the rows that were kept for them.
func (r *run) close() {
	if r.line != nil {
		r.line.dropNewest(0)
		r.line.closeRivals()
		r.line.closeWindows()
		if b := r.line.held; b != nil {
			b.Rows.Release()
			r.line.held = nil
		}
	}
	for _, s := range r.scorers {
		s.Model().Close()
	}
	clear(r.scorers)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.contenders = nil
}

// apply steps the Book, where the event itself is not expected to be refused.
func (r *run) apply(ctx context.Context, e gate.Event) error {
	_, err := r.decide(ctx, e)
	return err
}

// decide steps the Book and stores what it decides: the decision with its evidence first, then
// the champion record, which alone makes it true.
func (r *run) decide(ctx context.Context, e gate.Event) ([]gate.Outcome, error) {
	outs, err := r.rule.Step(e)
	r.asked = false
	for _, o := range outs {
		if o.Decision.Decision == tidemill.Held {
			was, err := registry.ReadDecision(ctx, r.j.cfg.Bucket, r.model, o.Decision.Version)
			if err == nil && was.Decision == tidemill.Held && was.Reason == o.Decision.Reason {
				continue // it was said before
			}
		}
		o.Decision.At = time.Now().UTC()
		o.Decision.Evidence = r.withServed(o.Decision.Evidence)
		if o.State != nil {
			line, err := json.Marshal(o.State)
			if err != nil {
				return outs, err
			}
			o.Decision.Line = line
		}
		err := retry.Do(ctx, r.log, "store a decision", func() error {
			_, err := registry.WriteDecision(ctx, r.j.cfg.Bucket, o.Decision)
			return err
		})
		if err != nil {
			return outs, err
		}
		level := slog.LevelInfo
		if o.Routine {
			level = slog.LevelDebug
		}
		r.log.Log(ctx, level, "version is decided on", "version", o.Decision.Version, "decision", o.Decision.Decision, "by", o.Decision.By, "why", o.Decision.Reason)
		if o.Champion != nil {
			withdrawn := o.Champion.Kind == gate.KindWithdraw
			if withdrawn {
				o.Champion.Constant = r.constant.Values()
			}
			if err := r.crown(ctx, o.Champion); err != nil {
				return outs, err
			}
			if withdrawn {
				r.log.Warn("a constant answers in the place of the version that served", "version", o.Champion.Version, "why", o.Champion.Why)
				if r.line == nil {
					r.do(task{do: func(ctx context.Context, r *run) error { return r.standIn(ctx, *o.Champion, o.Over) }})
				}
			}
		}
		if f := r.j.cfg.Events.Decided; f != nil {
			f(o.Decision)
		}
	}
	r.forgetModels()
	return outs, err
}

// crown appends a champion record, whose number and time it fills in. The number follows the
// last one that this run knows, and never one that it has just looked up: whoever has
// appended another since has fenced it.
func (r *run) crown(ctx context.Context, rec *tidemill.Champion) error {
	rec.Seq, rec.At = r.last+1, time.Now().UTC()
	err := retry.Do(ctx, r.log, "append a champion record", func() error { return registry.AppendChampion(ctx, r.champ, *rec) })
	if errors.Is(err, tidemill.ErrExists) {
		was, rerr := registry.ReadChampion(ctx, r.champ, rec.Seq)
		if rerr == nil && was.Version == rec.Version && was.At.Equal(rec.At) {
			err = nil // an earlier try had arrived
		} else {
			err = fmt.Errorf("somebody else publishes model %s: %w", r.model, tidemill.ErrFenced)
		}
	}
	if err == nil {
		r.last = rec.Seq
		r.j.desk(r.model).changed.Store(true)
		if f := r.j.cfg.Events.Champion; f != nil {
			f(*rec)
		}
		r.j.pass(ask{model: r.job.rivalOf})
	}
	return err
}

// forgetModels frees the models that nobody is going to score again.
func (r *run) forgetModels() {
	need := map[int64]bool{r.rule.Champion().Version: true, r.rule.Anchor().Version: true}
	if r.line != nil {
		need[r.line.joins] = true
		for _, n := range r.line.Answering() {
			need[n] = true
		}
		for _, h := range r.line.heads {
			need[h.version] = true
		}
		for _, f := range r.line.followed {
			need[f.version] = true
		}
	}
	for _, s := range r.rule.Standings() {
		need[s.Version] = true
	}
	for n, s := range r.scorers {
		if !need[n] {
			s.Model().Close()
			delete(r.scorers, n)
		}
	}
}

// stand tells everybody how candidates stand, and logs it whenever one has had twice as many rows as at the last time.
func (r *run) stand() {
	s := wire.Judging{Judge: r.j.cfg.Member, Seen: r.seen, Record: r.last, From: r.oldest(), Waits: map[int64]string{}, Watch: r.rule.Watch()}
	if live, ok := r.rule.Live(); ok {
		s.Live = &live
	}
	s.Drift, s.Contenders = r.drift.told, r.contenders
	scored := false
	for _, c := range r.rule.Standings() {
		s.Waits[c.Version] = c.Reason
		if c.Rows > 0 || !scored {
			s.Last, scored = c.Version, scored || c.Rows > 0
		}
		if c.Rows >= max(256, 2*r.told[c.Version]) {
			r.told[c.Version] = c.Rows
			r.log.Info("version is under test", "version", c.Version, "rows", c.Rows, "waits", c.Reason)
		}
	}
	for n := range r.told {
		if _, ok := s.Waits[n]; !ok {
			delete(r.told, n)
		}
	}
	if s.Watch != "" && r.watch == "" {
		r.log.Warn("what serves is in doubt", "why", s.Watch)
	}
	r.watch = s.Watch
	r.unsaid = r.lease != nil && !reflect.DeepEqual(s, r.says)
	if !r.unsaid || time.Since(r.said) < sayEvery {
		return
	}
	if value, err := json.Marshal(s); err == nil && r.lease.SetValue(value) == nil {
		r.says, r.said, r.unsaid = s, time.Now(), false
	}
}
