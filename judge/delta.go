package judge

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/delta"
	"github.com/tidemill/tidemill/internal/predict"
	"github.com/tidemill/tidemill/internal/registry"
	"github.com/tidemill/tidemill/internal/snapshot"
)

// desk passes on what changes of one model between its numbered versions. It is in the process that leads the job. Each delta is laid over the
// newest version that serves and checked first; while no version serves by the gate's decision, or its successors are not to, deltas are
// held, and what was held is part of the next one.
type desk struct {
	j     *Judge
	model string
	log   *slog.Logger

	work   sync.Mutex // one at a time checks deltas
	newest newest     // guarded by work
	// state is the newest version with all deltas over it; nil: it has to be loaded. Guarded by work.
	state      *predict.Model
	generation uint64 // of state; 0: it is a stored version
	// answered are the last states, the newest last, by which the rows count that came meanwhile. Guarded by work.
	answered []answering
	trouble  string // that was told, guarded by work

	changed atomic.Bool // a champion record was written here since newest was read

	mu        sync.Mutex
	read      tidemill.Cut  // the run that judges the model has read the rows before it; guarded by mu
	followers int           // guarded by mu
	pieces    []piece       // guarded by mu; each follows the one before
	seq       int64         // of the newest delta; guarded by mu
	passed    int64         // of the newest that may be passed on; guarded by mu
	expected  []float32     // answers to the probe rows then; guarded by mu
	news      chan struct{} // closed and replaced when followers or passed change; guarded by mu
}

// answering is a state, with the place in the topic from which on it answers rows: it has learned none of them, and none was asked before.
type answering struct {
	scorer *predict.Scorer
	from   tidemill.Cut
}

// mostAnswering is how many states are kept for rows: the judge reads them as they come, while the next state is made.
const mostAnswering = 3

// piece is deltas that were merged.
type piece struct {
	*delta.Delta
	last   int64 // the newest of them
	window int64 // the version that served
}

// newest is whether a model's newest version serves.
type newest struct {
	record  int64 // number of the champion record
	version int64 // that serves
	cut     tidemill.Cut
	before  tidemill.Cut // of the version before it
	serves  bool         // and so does what is learned after it
	read    time.Time
}

// newestLasts is how long it is believed what serves, where another process judges the model. Replicas read the champion record themselves, so one that was chosen by hand, or a
// constant, is not replaced meanwhile.
const newestLasts = 500 * time.Millisecond

// desk returns that of a model.
func (j *Judge) desk(model string) *desk {
	j.mu.Lock()
	defer j.mu.Unlock()
	d := j.desks[model]
	if d == nil {
		d = &desk{j: j, model: model, log: j.log.With("model", model), news: make(chan struct{})}
		j.desks[model] = d
	}
	return d
}

// signal wakes everybody who waits. mu is held.
func (d *desk) signal() {
	close(d.news)
	d.news = make(chan struct{})
}

// Followed waits until somebody wants to know what changes of a model, or ctx ends.
func (j *Judge) Followed(ctx context.Context, model string) error {
	d := j.desk(model)
	for {
		d.mu.Lock()
		n, news := d.followers, d.news
		d.mu.Unlock()
		if n > 0 {
			return nil
		}
		select {
		case <-news:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// followCheck is how often Follow checks that the job still trains, and that the deltas it has sent are still current.
const followCheck = time.Second

// Follow calls f with what changes of a model, for as long as a job trains it. The first Delta has all that changed since
// some moment before the version that serves; each of the others what came after the one before. It returns an error of f, that of ctx,
// tidemill.ErrNotFound where no job trains the model, or tidemill.ErrConflict once a new follower could not get the state that f has.
func (j *Judge) Follow(ctx context.Context, model string, f func(*delta.Delta) error) error {
	if err := snapshot.CheckName("model", model); err != nil {
		return err
	}
	trained := func() error {
		if _, more := j.coming(model); !more {
			return fmt.Errorf("no job trains model %s: %w", model, tidemill.ErrNotFound)
		}
		return nil
	}
	if err := trained(); err != nil {
		return err
	}
	d := j.desk(model)
	d.mu.Lock()
	d.followers++
	d.signal()
	d.mu.Unlock()
	defer d.leave()
	look := time.NewTicker(followCheck)
	defer look.Stop()
	for sent := int64(0); ; {
		d.mu.Lock()
		next, err := d.since(sent)
		passed, news := d.passed, d.news
		d.mu.Unlock()
		if err != nil {
			return err
		}
		if next != nil {
			if err := f(next); err != nil {
				return err
			}
			sent = passed
			continue
		}
		select {
		case <-news:
		case <-look.C:
			if err := trained(); err != nil {
				return err
			}
			if sent > 0 && d.withdrawn() {
				return fmt.Errorf("the deltas of model %s were discarded: %w", model, tidemill.ErrConflict)
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// withdrawn reports whether the desk no longer has any delta that may be passed on.
func (d *desk) withdrawn() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.pieces) == 0 || d.pieces[0].last > d.passed
}

// leave forgets a follower, and with the last one what it costs memory to follow.
func (d *desk) leave() {
	d.mu.Lock()
	d.followers--
	left := d.followers
	d.mu.Unlock()
	if left > 0 {
		return
	}
	d.work.Lock()
	defer d.work.Unlock()
	d.forget()
}

// forget drops the state. work is held.
func (d *desk) forget() {
	d.state, d.generation = nil, 0
	for _, a := range d.answered { // the last of them is state
		a.scorer.Model().Close()
	}
	d.answered = nil
}

// since merges what may be passed on after a delta, nil: nothing. mu is held.
func (d *desk) since(sent int64) (*delta.Delta, error) {
	if d.passed <= sent {
		return nil, nil
	}
	var all *delta.Delta
	for _, p := range d.pieces {
		if p.last <= sent || p.last > d.passed {
			continue
		}
		if all == nil {
			all = p.Delta
			continue
		}
		var err error
		if all, err = all.Then(p.Delta); err != nil {
			return nil, err
		}
	}
	if all == nil {
		return nil, nil
	}
	out := *all
	out.Expected = d.expected
	return &out, nil
}

// Delta takes what has changed of a model from the trainer that leads its job, checks what comes of it, and passes it on.
func (j *Judge) Delta(ctx context.Context, model string, what *delta.Delta) {
	d := j.desk(model)
	d.work.Lock()
	defer d.work.Unlock()
	serves, err := d.newestServes(ctx)
	if err == nil {
		d.keep(what)
		err = d.pass(what, serves)
	}
	told := ""
	if err != nil && ctx.Err() == nil {
		if told = err.Error(); told != d.trouble {
			d.log.Warn("what was learned since the last version is not passed on; versions are", "err", err)
		}
	}
	d.trouble = told
}

// keep adds a delta to those that are there, or begins anew with it where some are missing between. work is held.
func (d *desk) keep(what *delta.Delta) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.seq++
	if n := len(d.pieces); n > 0 && !what.Follows(d.pieces[n-1].Generation, d.pieces[n-1].Cut) {
		d.pieces = nil
	}
	// Who has just loaded the version that serves, or still the one before, needs what came after that.
	for len(d.pieces) > 0 && d.newest.before != nil && delta.Between(nil, d.pieces[0].Cut, d.newest.before) {
		d.pieces = d.pieces[1:]
	}
	d.pieces = append(d.pieces, piece{what, d.seq, d.newest.version})
}

// merge makes fewer pieces of those that were passed on, so that a delta is merged a few times only. Those of different windows
// stay apart, since the older one is dropped sooner. mu is held.
func (d *desk) merge() {
	for n := len(d.pieces); n > 2; n-- {
		a, b := d.pieces[n-3], d.pieces[n-2]
		if a.window != b.window || (a.last > d.passed) != (b.last > d.passed) || a.Rows() > 2*b.Rows() {
			return
		}
		both, err := a.Then(b.Delta)
		if err != nil {
			return
		}
		d.pieces = append(d.pieces[:n-3], piece{both, b.last, b.window}, d.pieces[n-1])
	}
}

// pass lays a delta over the newest state, looks at what comes of it, and lets followers have it if it is to serve. While it is not, rows
// tell all the same how well it would answer. work is held.
func (d *desk) pass(what *delta.Delta, serves bool) error {
	if d.state != nil && !what.Follows(d.generation, d.state.Version().Cut) {
		d.forget()
	}
	if d.newest.version == 0 {
		return nil // no version has served that it could be laid over
	}
	if d.state == nil {
		if err := d.load(what); err != nil || d.state == nil {
			return err
		}
	} else {
		next, err := d.state.With(what)
		if err != nil {
			return err
		}
		d.state, d.generation = next, what.Generation
	}
	answers, err := answersOf(d.state)
	if err != nil {
		d.state.Close()
		d.forget()
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.answers()
	if serves {
		d.passed, d.expected = d.seq, answers
		d.signal()
	}
	d.merge()
	return nil
}

// answers has the state answer the rows that come from now on. work and mu are held.
func (d *desk) answers() {
	v := d.state.Version()
	topic := d.state.Spec().Stream.Topic
	d.answered = append(d.answered, answering{d.state.NewScorer(), v.Cut.OfTopic(topic, topic, v.Origins).Max(d.read)})
	if len(d.answered) > mostAnswering {
		d.answered[0].scorer.Model().Close()
		d.answered = slices.Delete(d.answered, 0, 1)
	}
}

// reads tells how far the rows of a model's topic have been read to judge it.
func (d *desk) reads(partition int, next int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for len(d.read) <= partition {
		d.read = append(d.read, 0)
	}
	d.read[partition] = max(d.read[partition], next)
}

// score calls f with the newest state that answered the rows from an offset on, if one knows more than a version with this cut.
func (d *desk) score(partition int, offset int64, cut tidemill.Cut, f func(*predict.Scorer) error) error {
	d.work.Lock()
	defer d.work.Unlock()
	for _, a := range slices.Backward(d.answered) {
		v, topic := a.scorer.Model().Version(), a.scorer.Model().Spec().Stream.Topic
		if lower(a.from, partition) <= offset && lower(v.Cut.OfTopic(topic, topic, v.Origins), partition) >= lower(cut, partition) {
			return f(a.scorer)
		}
	}
	return nil
}

// load loads the version that serves and lays all deltas over it; without an error it may leave state nil: there is a gap between the
// two, which the next version closes. work is held.
func (d *desk) load(what *delta.Delta) error {
	files, err := snapshot.ReadVersion(context.Background(), d.j.cfg.Bucket, d.model, d.newest.version)
	if err != nil {
		return err
	}
	if files.Version.Outside() { // the job's deltas do not apply to it
		return nil
	}
	state, err := predict.LoadIn(files, d.j.cfg.Isolator)
	if err != nil {
		return err
	}
	if !state.TakesDeltas() {
		state.Close()
		return fmt.Errorf("version %d computes in another process: %w", d.newest.version, tidemill.ErrInvalid)
	}
	d.mu.Lock()
	pieces := d.pieces
	d.mu.Unlock()
	generation := uint64(0)
	for _, p := range pieces {
		cut := state.Version().Cut
		if delta.Between(nil, p.Cut, cut) { // the version has it
			continue
		}
		if !p.Follows(generation, cut) {
			state.Close()
			return nil
		}
		next, err := state.With(p.Delta)
		state.Close()
		if err != nil {
			return err
		}
		state, generation = next, p.Generation
	}
	if generation == 0 {
		state.Close()
		return nil
	}
	d.state, d.generation = state, generation
	return nil
}

// answersOf returns a state's answers to its probe rows, or what is wrong with it.
func answersOf(m *predict.Model) ([]float32, error) {
	if err := m.Finite(); err != nil {
		return nil, fmt.Errorf("%w: %v", tidemill.ErrCorrupt, err)
	}
	rows, err := m.Probe()
	if err != nil || rows == nil {
		return nil, err
	}
	defer rows.Release()
	answers, err := m.NewScorer().Predict(nil, rows)
	for _, a := range answers {
		if a-a != 0 {
			return nil, fmt.Errorf("%w: its answers to the probe rows are not finite", tidemill.ErrCorrupt)
		}
	}
	return answers, err
}

// newestServes reports whether what is learned after the newest version may serve. work is held.
func (d *desk) newestServes(ctx context.Context) (bool, error) {
	if !d.changed.Swap(false) && time.Since(d.newest.read) < newestLasts {
		return d.newest.serves, nil
	}
	rec, serves, err := newestOf(ctx, d.j.cfg.Bucket, d.model, d.newest.record)
	if err != nil {
		return false, err
	}
	was := d.newest
	d.newest = newest{serves: serves, read: time.Now(), version: was.version, cut: was.cut, before: was.before}
	if rec == nil {
		return serves, nil
	}
	if d.newest.record = rec.Seq; rec.Version == was.version {
		return serves, nil
	}
	v, err := registry.ReadVersionRecord(ctx, d.j.cfg.Bucket, d.model, rec.Version)
	if err != nil {
		return false, err
	}
	d.newest.version, d.newest.cut, d.newest.before = rec.Version, v.Cut, was.cut
	return serves, nil
}
