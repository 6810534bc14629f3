package relay

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/store/delta"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// Config configures a Relay.
type Config struct {
	Bucket   *blob.Bucket
	Model    string
	Tables   *snapshot.Cache // cache of tables shared within the process; may be nil
	Isolator engine.Isolator // runs engines that may crash in a child process; may be nil
	Logger   *slog.Logger
	GapBegan func() // called when the deltas no longer reach back to the base version; may be nil
}

// Relay handles the deltas of one model. It is safe for concurrent use.
type Relay struct {
	cfg Config

	limit   atomic.Int64 // the bound on the buffered deltas, in bytes; it depends on the base version
	changed atomic.Bool  // whether the champion record or the shadow version has changed since Relay.base was read

	work       sync.Mutex // guards the following fields up to the mutex mu; lock it before mu
	base       baseVersion
	stored     *predict.Model     // the loaded stored version, either the base version or an earlier one; may be nil
	state      *predict.Model     // the base version with all deltas applied; nil if it has to be loaded
	generation uint64             // the job generation that Relay.state belongs to
	answers    []float32          // the predictions of Relay.state for its probe rows
	states     []liveUpdatedModel // the model's recent live states, oldest first
	unreadable int64              // the last version that versionToRebaseOnto could not load
	lastErr    string             // the last error that was logged
	gapSince   time.Time          // when the last gap began

	mu        sync.Mutex // guards the remaining fields
	judging   LocalJudge
	trained   tidemill.Cut  // the cut of Relay.state, indexed by the topic's partitions
	read      tidemill.Cut  // the judge has read the rows before this cut
	followers int           // the number of running calls of Follow
	pieces    []mergedDelta // the buffered deltas; each continues the previous one
	seq       int64         // the number of the newest delta
	passed    int64         // the number of the newest delta that may serve
	expected  []float32     // the predictions for the probe rows after the newest delta that may serve
	gap       string        // the reason why replicas get no live updates; "" if there is no gap
	wakeup    chan struct{} // closed and replaced to wake Wanted and Follow
}

// mergedDelta is one or more merged deltas.
type mergedDelta struct {
	*delta.Delta
	last int64 // the number of the newest delta in the piece
	over int64 // the base version at the time the deltas arrived
}

// baseVersion is the stored version that deltas are applied to.
type baseVersion struct {
	record   int64 // the number of the champion record
	version  int64
	snapshot int64  // the snapshot from which the version was made
	lineage  string // the version's lineage; empty for an import or a rival's copy
	classes  int    // the length of the version's label.classes
	shadow   bool   // whether the version does not serve but has its live updates scored (LocalJudge.Shadow)
	cut      tidemill.Cut
	before   tidemill.Cut // the cut of the previous base version
	serves   bool         // whether deltas on top of the version may serve
	read     time.Time
}

// baseLasts is how long base is cached, in case another process judges the model. Replicas read the champion record
// themselves, so a stale base cannot override a withdrawal or an operator's choice.
const baseLasts = 500 * time.Millisecond

// New returns the relay of a model.
func New(cfg Config) *Relay {
	r := &Relay{cfg: cfg, wakeup: make(chan struct{})}
	r.limit.Store(delta.MaxThinBytes)
	return r
}

// MaxBytes returns the size of table rows up to which deltas are buffered.
func (r *Relay) MaxBytes() int64 { return r.limit.Load() }

// ChampionChanged notifies the relay that this process has written a champion record.
func (r *Relay) ChampionChanged() {
	r.changed.Store(true)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.gap = "" // the next delta detects the gap again if the new version has not closed it
	r.wakeWaiters()
}

// Add receives a delta from the trainer, checks it, and forwards it if it may serve.
func (r *Relay) Add(ctx context.Context, d *delta.Delta) {
	r.work.Lock()
	defer r.work.Unlock()
	err := r.refreshChampionRecord(ctx)
	r.bufferDelta(d)
	if gap := r.alignDeltasWithBase(ctx, d); !r.isPassingGap(gap) {
		err = errors.Join(err, gap)
	}
	err = errors.Join(err, r.applyNewestDelta(ctx, d))
	trouble := ""
	if err != nil && ctx.Err() == nil {
		if trouble = err.Error(); trouble != r.lastErr {
			r.cfg.Logger.Warn("live updates are not reaching the replicas, which get only whole versions", "err", err)
		}
	}
	r.lastErr = trouble
}

// refreshChampionRecord reads the champion record if it may have changed. The caller holds r.work.
func (r *Relay) refreshChampionRecord(ctx context.Context) error {
	b := &r.base
	if !r.changed.Swap(false) && time.Since(b.read) < baseLasts {
		return nil
	}
	r.mu.Lock()
	version := r.judging.Shadow
	r.mu.Unlock()
	if b.shadow, b.serves = version != 0, false; !b.shadow {
		rec, serves, err := readChampion(ctx, r.cfg.Bucket, r.cfg.Model, b.record)
		if err != nil {
			r.changed.Store(true)
			return err
		}
		b.serves = serves
		if rec != nil {
			if rec.Frozen && rec.Seq != b.record { // the replicas drop their live updates, so no live state may score further rows
				r.mu.Lock()
				r.dropAllLiveModels()
				r.mu.Unlock()
			}
			b.record, version = rec.Seq, rec.Version
		}
	}
	if version != 0 && version != b.version {
		m, err := snapshot.ReadVersionManifest(ctx, r.cfg.Bucket, r.cfg.Model, version)
		if err != nil {
			r.changed.Store(true)
			return err
		}
		v := &m.Version
		r.limit.Store(maxDeltaBytes(m))
		b.classes = len(m.Spec.Label.Classes)
		b.version, b.snapshot, b.lineage, b.cut, b.before = version, v.Snapshot, v.Lineage, v.Cut, b.cut
		if v.Outside() {
			b.lineage = ""
		}
	}
	if !b.serves { // a replica that subscribes later must not get the deltas that were passed before, without the newer ones
		r.mu.Lock()
		r.passed = 0
		r.mu.Unlock()
	}
	b.read = time.Now()
	return nil
}

// bufferDelta appends a delta to the buffered pieces. It drops the earlier pieces after a gap, or if they are too large. The
// caller holds r.work.
func (r *Relay) bufferDelta(d *delta.Delta) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.seq++
	if n := len(r.pieces); n > 0 && (d.Lineage != r.pieces[n-1].Lineage || !d.Follows(r.pieces[n-1].Generation, r.pieces[n-1].Cut)) {
		r.pieces = nil
	}
	// A replica may still have the previous base, and needs the deltas after it.
	for len(r.pieces) > 0 && r.base.before != nil && delta.IsCutBetween(nil, r.pieces[0].Cut, r.base.before) {
		r.pieces = r.pieces[1:]
	}
	r.pieces = append(r.pieces, mergedDelta{d, r.seq, r.base.version})
	for len(r.pieces) > 0 && deltaRowBytes(r.pieces) > r.MaxBytes() {
		if delta.IsCutBetween(nil, r.pieces[0].Cut, r.base.cut) { // only replicas that still have the previous base version need this piece
			r.pieces = r.pieces[1:]
			continue
		}
		r.pieces = nil
		r.dropAllLiveModels()
	}
	r.pieces = slices.Clone(r.pieces) // the copy lets the garbage collector free the dropped pieces
}

// deltaRowBytes returns the size of the table rows in pieces.
func deltaRowBytes(pieces []mergedDelta) (n int64) {
	for _, p := range pieces {
		for _, t := range p.Tables {
			n += 8*int64(len(t.IDs)+len(t.Gone)) + 4*int64(len(t.Weights))
		}
	}
	return n
}

// mergeBufferedDeltas joins buffered deltas of similar size, so that each is copied only a few times. Deltas for different base
// versions stay separate, because the older ones are dropped sooner. The caller holds mu.
func (r *Relay) mergeBufferedDeltas() {
	for n := len(r.pieces); n > 2; n-- {
		a, b := r.pieces[n-3], r.pieces[n-2]
		if a.over != b.over || (a.last > r.passed) != (b.last > r.passed) || a.Rows() > 2*b.Rows() {
			return
		}
		both, err := a.Then(b.Delta)
		if err != nil {
			return
		}
		r.pieces = append(r.pieces[:n-3], mergedDelta{both, b.last, b.over}, r.pieces[n-1])
	}
}

// applyNewestDelta applies the newest delta to r.state and checks the result. Followers get the delta if it may serve. The
// caller holds r.work.
func (r *Relay) applyNewestDelta(ctx context.Context, d *delta.Delta) (err error) {
	var next *predict.Model
	continues := r.state != nil && d.Lineage == r.state.Version().Lineage && d.Follows(r.generation, r.state.Version().Cut)
	if continues {
		next, err = r.state.WithDelta(d, r.versionToRebaseOnto(ctx))
	} else if d.Fits(r.base.lineage, r.base.classes) {
		next, err = r.loadWithDeltas(ctx)
	}
	if next != nil {
		if r.answers, err = predictProbeRows(next); err != nil {
			next.Close()
			next = nil
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !continues || next == nil {
		r.dropAllLiveModels()
	}
	if next != nil {
		r.state, r.generation = next, d.Generation
		r.appendLiveModel()
		r.publishNewestDelta()
	}
	r.mergeBufferedDeltas()
	return err
}

// publishNewestDelta makes the model with the newest delta applied available to score further rows, and releases that delta to the
// replicas if it may serve. The caller holds r.work and r.mu.
func (r *Relay) publishNewestDelta() {
	if r.state == nil {
		return
	}
	if s := &r.states[len(r.states)-1]; s.from == nil && (r.base.serves || r.base.shadow) {
		s.from = s.cut.Max(r.read)
	}
	if r.base.serves && r.passed < r.seq {
		r.passed, r.expected = r.seq, r.answers
		r.wakeWaiters()
	}
}

// forwardWithheldDeltas forwards the buffered deltas if a new champion record lets them serve. Otherwise they would wait for the
// next delta, which may never come on a quiet stream.
func (r *Relay) forwardWithheldDeltas(ctx context.Context) {
	if !r.changed.Load() {
		return
	}
	r.work.Lock()
	defer r.work.Unlock()
	if r.refreshChampionRecord(ctx) == nil { // after an error, the next delta tries again
		r.mu.Lock()
		defer r.mu.Unlock()
		r.publishNewestDelta()
	}
}

// loadBaseVersion returns the base version. The relay keeps it loaded, and closes it. The caller holds r.work.
func (r *Relay) loadBaseVersion(ctx context.Context) (*predict.Model, error) {
	if r.stored != nil && r.stored.Version().Number == r.base.version {
		return r.stored, nil
	}
	files, err := r.cfg.Tables.Read(ctx, r.cfg.Bucket, r.cfg.Model, r.base.version)
	if err != nil {
		return nil, err
	}
	m, err := predict.LoadWithCrashIsolation(files, r.cfg.Isolator)
	if err != nil {
		return nil, err
	}
	r.closeBaseVersion()
	r.stored = m
	return m, nil
}

// closeBaseVersion frees the loaded base version. The caller holds r.work.
func (r *Relay) closeBaseVersion() {
	if r.stored != nil {
		r.stored.Close()
		r.stored = nil
	}
}

// smallTables is the table size in bytes up to which the relay keeps applying deltas to the first version that it
// loaded. That avoids loading each later version.
const smallTables = 1 << 20

// versionToRebaseOnto returns the base version onto which r.state should be rebased, or nil. The caller holds r.work.
func (r *Relay) versionToRebaseOnto(ctx context.Context) *predict.Model {
	var bytes int64
	for _, t := range r.state.Tables() {
		bytes += t.Bytes()
	}
	if bytes <= smallTables || r.base.lineage != r.state.Version().Lineage || r.base.version == r.unreadable {
		return nil
	}
	m, err := r.loadBaseVersion(ctx)
	if err != nil { // the current state works without the newer base version, so only record the failure
		r.unreadable = r.base.version
	}
	return m
}

// loadWithDeltas returns the base version with the buffered deltas applied. It returns nil if there is a gap between the version
// and the deltas. The caller holds r.work.
func (r *Relay) loadWithDeltas(ctx context.Context) (*predict.Model, error) {
	r.mu.Lock()
	pieces := r.pieces
	r.mu.Unlock()
	for len(pieces) > 0 && delta.IsCutBetween(nil, pieces[0].Cut, r.base.cut) { // the base version already includes this piece
		pieces = pieces[1:]
	}
	if len(pieces) == 0 || !pieces[0].Follows(0, r.base.cut) {
		return nil, nil
	}
	stored, err := r.loadBaseVersion(ctx)
	state := stored
	for _, p := range pieces {
		if err != nil {
			break
		}
		prev := state
		state, err = prev.WithDelta(p.Delta, nil)
		if prev != stored {
			prev.Close()
		}
	}
	return state, err
}

// predictProbeRows returns a model's predictions for its probe rows, or an error if they or its weights are not finite.
func predictProbeRows(m *predict.Model) ([]float32, error) {
	if err := m.CheckFinite(); err != nil {
		return nil, fmt.Errorf("%w: %v", tidemill.ErrCorrupt, err)
	}
	rows, err := m.Probe()
	if err != nil || rows == nil {
		return nil, err
	}
	defer rows.Release()
	s := m.NewScorer()
	answers, err := s.Predict(nil, rows)
	if err != nil {
		return nil, err
	}
	for _, a := range answers {
		if a-a != 0 {
			return nil, fmt.Errorf("%w: its predictions for the probe rows are not finite", tidemill.ErrCorrupt)
		}
	}
	return answers, s.CheckGraphOutputs()
}
