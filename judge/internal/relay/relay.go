package relay

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/delta"
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/predict"
	"github.com/tidemill/tidemill/internal/registry"
	"github.com/tidemill/tidemill/internal/snapshot"
)

// Relay handles the deltas of one model. It is safe for concurrent use.
type Relay struct {
	bucket   *blob.Bucket
	model    string
	isolator engine.Isolator
	log      *slog.Logger

	changed atomic.Bool // this process has written a champion record since base was read

	work       sync.Mutex // guards the next fields, and is taken before mu
	base       base
	state      *predict.Model // the base version with all deltas applied; nil if it has to be loaded
	generation uint64         // the job's generation in state
	states     []liveState    // recent values of state, oldest first
	trouble    string         // the last error that was logged

	mu        sync.Mutex    // guards the remaining fields
	read      tidemill.Cut  // the judge has read the rows before it
	followers int           // the number of running calls of Follow
	pieces    []piece       // the buffered deltas; each follows the one before
	seq       int64         // the number of the newest delta
	passed    int64         // the number of the newest delta that may serve
	expected  []float32     // the predictions for the probe rows after that delta
	news      chan struct{} // closed and replaced when followers or passed change
}

// piece is one or more merged deltas.
type piece struct {
	*delta.Delta
	last int64 // the number of the newest of them
	over int64 // the base version when they arrived
}

// base is the stored version that deltas are applied to.
type base struct {
	record  int64 // the number of the champion record
	version int64
	cut     tidemill.Cut
	before  tidemill.Cut // the cut of the previous base
	serves  bool         // deltas may serve
	read    time.Time
}

// baseLasts is how long base is trusted if another process judges the model. Replicas read the champion record themselves, so a
// stale base does not replace a constant or a version that was chosen by hand.
const baseLasts = 500 * time.Millisecond

// New returns the relay of a model. isolator may be nil.
func New(b *blob.Bucket, model string, isolator engine.Isolator, log *slog.Logger) *Relay {
	return &Relay{bucket: b, model: model, isolator: isolator, log: log, news: make(chan struct{})}
}

// ChampionChanged reports that this process has written a champion record.
func (r *Relay) ChampionChanged() { r.changed.Store(true) }

// Add takes a delta from the trainer, checks it, and passes it on if it may serve.
func (r *Relay) Add(ctx context.Context, d *delta.Delta) {
	r.work.Lock()
	defer r.work.Unlock()
	err := r.refreshBase(ctx)
	if err == nil {
		r.buffer(d)
		err = r.forward(ctx, d)
	}
	trouble := ""
	if err != nil && ctx.Err() == nil {
		if trouble = err.Error(); trouble != r.trouble {
			r.log.Warn("live updates are not passed on; versions are", "err", err)
		}
	}
	r.trouble = trouble
}

// refreshBase reads the champion record if it may have changed. work is held.
func (r *Relay) refreshBase(ctx context.Context) error {
	b := &r.base
	if !r.changed.Swap(false) && time.Since(b.read) < baseLasts {
		return nil
	}
	rec, serves, err := readChampion(ctx, r.bucket, r.model, b.record)
	if err != nil {
		return err
	}
	if b.serves, b.read = serves, time.Now(); rec == nil {
		return nil
	}
	if b.record = rec.Seq; rec.Version == b.version {
		return nil
	}
	v, err := registry.ReadVersionRecord(ctx, r.bucket, r.model, rec.Version)
	if err != nil {
		return err
	}
	b.version, b.cut, b.before = rec.Version, v.Cut, b.cut
	return nil
}

// buffer appends a delta to the pieces. After a gap it drops the earlier ones. work is held.
func (r *Relay) buffer(d *delta.Delta) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.seq++
	if n := len(r.pieces); n > 0 && !d.Follows(r.pieces[n-1].Generation, r.pieces[n-1].Cut) {
		r.pieces = nil
	}
	// A replica may still have the previous base, and needs the deltas after it.
	for len(r.pieces) > 0 && r.base.before != nil && delta.Between(nil, r.pieces[0].Cut, r.base.before) {
		r.pieces = r.pieces[1:]
	}
	r.pieces = append(r.pieces, piece{d, r.seq, r.base.version})
}

// merge joins pieces of similar size, so that each delta is copied only a few times. Pieces over different bases stay apart, because
// the older one is dropped sooner. mu is held.
func (r *Relay) merge() {
	for n := len(r.pieces); n > 2; n-- {
		a, b := r.pieces[n-3], r.pieces[n-2]
		if a.over != b.over || (a.last > r.passed) != (b.last > r.passed) || a.Rows() > 2*b.Rows() {
			return
		}
		both, err := a.Then(b.Delta)
		if err != nil {
			return
		}
		r.pieces = append(r.pieces[:n-3], piece{both, b.last, b.over}, r.pieces[n-1])
	}
}

// forward applies the newest delta to state and checks the result. Followers get the delta if it may serve. work is held.
func (r *Relay) forward(ctx context.Context, d *delta.Delta) error {
	if r.state != nil && !d.Follows(r.generation, r.state.Version().Cut) {
		r.dropStates()
	}
	if r.base.version == 0 {
		return nil
	}
	if r.state == nil {
		if err := r.load(ctx); err != nil || r.state == nil {
			return err
		}
	} else {
		next, err := r.state.With(d)
		if err != nil {
			return err
		}
		r.state, r.generation = next, d.Generation
	}
	answers, err := probe(r.state)
	if err != nil {
		r.state.Close()
		r.dropStates()
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pushState()
	if r.base.serves {
		r.passed, r.expected = r.seq, answers
		r.signal()
	}
	r.merge()
	return nil
}

// load loads the base version and applies the buffered deltas. It leaves state nil if there is a gap between the two; the next version
// closes that gap. work is held.
func (r *Relay) load(ctx context.Context) error {
	files, err := snapshot.ReadVersion(ctx, r.bucket, r.model, r.base.version)
	if err != nil {
		return err
	}
	if files.Version.Outside() { // the job's deltas do not apply to it
		return nil
	}
	state, err := predict.LoadIn(files, r.isolator)
	if err != nil {
		return err
	}
	if !state.TakesDeltas() {
		state.Close()
		return fmt.Errorf("version %d computes in another process: %w", r.base.version, tidemill.ErrInvalid)
	}
	r.mu.Lock()
	pieces := r.pieces
	r.mu.Unlock()
	generation := uint64(0)
	for _, p := range pieces {
		cut := state.Version().Cut
		if delta.Between(nil, p.Cut, cut) { // the version includes it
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
	r.state, r.generation = state, generation
	return nil
}

// probe returns a model's predictions for its probe rows, or an error if they or its weights are not finite.
func probe(m *predict.Model) ([]float32, error) {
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
