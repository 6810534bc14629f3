package serving

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/predict"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/source/merged"
	"github.com/tidemill/tidemill/internal/windowed"
)

// windowState holds the state of a model's windowed aggregates for requests. It starts from the job's newest snapshot
// and then follows the topic in the background, whether or not the job is training. Versions with the same aggregate
// definitions share one windowState.
type windowState struct {
	key      string // encoded definition of the aggregates; versions with equal keys share the state
	spec     *tidemill.Spec
	job      string
	plan     *windowed.Plan
	features *feature.Plan
	log      *slog.Logger
	store    *blob.Bucket
	src      source.Stream
	// The field labels holds a second window state, for the aggregates over the label. It is set if the main state
	// reads a topic without labels (stream.follow). The second state reads the job's own topic.
	labels *windowState

	mu    sync.RWMutex // guards the stored state of the aggregates; requests take the read lock
	pages []*windowed.Pages

	next         tidemill.Cut // next offsets to read; owned by the goroutine that follows the topic
	through      atomic.Int64 // append time of the newest included row, in Unix milliseconds; 0 if none
	disconnected atomic.Bool  // the topic cannot be read at present
	ready        chan struct{}
	grown        chan struct{} // signals that the job has more partitions; capacity 1
	lookers      sync.Pool     // pool of *windowed.Looker

	users      int // number of versions that use this state; guarded by served.mu
	partitions int // largest number of partitions in any version's cut; guarded by served.mu
	stop       context.CancelFunc
}

// Limits for following a topic.
const (
	followRows     = 512              // number of rows added at a time; requests are blocked meanwhile
	catchUpTimeout = 30 * time.Second // longest time that a new version waits for its aggregates to catch up with the topic
)

// acquireWindows returns the window state that a version's requests need, or nil if the version has no windowed
// aggregates. The caller must pass it to releaseWindows later.
func (s *Server) acquireWindows(ctx context.Context, m *served, p *predict.Model) (*windowState, error) {
	plan := p.Memory()
	if !plan.Aggregates() || s.standalone {
		return nil, nil
	}
	spec := p.Spec()
	of, err := json.Marshal([]any{spec.Columns, spec.Where, spec.Dedup, spec.Time, spec.Stream.Topic, spec.Stream.Follow, spec.Train.Lanes, p.Version().Job, labelOf(plan, spec)})
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	f := m.windows
	if f == nil || f.key != string(of) {
		if f, err = s.newWindowState(m.name, p); err != nil {
			m.mu.Unlock()
			return nil, err
		}
		var fctx context.Context
		fctx, f.stop = context.WithCancel(ctx)
		f.key, m.windows = string(of), f
		for part := f; part != nil; part = part.labels {
			m.following.Go(func() { part.follow(fctx) })
		}
	}
	f.users++
	if n := len(p.Version().Cut); n > f.partitions {
		for part := f; part != nil && f.partitions > 0; part = part.labels {
			select {
			case part.grown <- struct{}{}:
			default:
			}
		}
		f.partitions = n
	}
	m.mu.Unlock()
	late := time.NewTimer(catchUpTimeout)
	defer late.Stop()
	for part := f; part != nil; part = part.labels {
		select {
		case <-part.ready:
		case <-late.C:
			f.log.Warn("a version is serving before its windowed aggregates have caught up with the topic")
			return f, nil
		case <-ctx.Done():
			m.releaseWindows(f)
			return nil, ctx.Err()
		}
	}
	return f, nil
}

// labelOf returns a job's label if its windows read it, or else nil.
func labelOf(plan *windowed.Plan, spec *tidemill.Spec) *tidemill.LabelSpec {
	if plan.LabelColumns() == nil {
		return nil
	}
	return &spec.Label
}

// newWindowState returns an empty window state for a version.
func (s *Server) newWindowState(name string, p *predict.Model) (*windowState, error) {
	part := func(spec *tidemill.Spec, plan *windowed.Plan) *windowState {
		f := &windowState{
			spec: spec, job: p.Version().Job, plan: plan, features: p.Features(), log: s.log.With("model", name), store: s.cfg.Store, src: s.cfg.Source,
			ready: make(chan struct{}), grown: make(chan struct{}, 1),
		}
		f.lookers.New = func() any { return &windowed.Looker{Request: true} }
		return f
	}
	spec, plan := p.Spec(), p.Memory()
	if spec.Stream.Follow == "" || plan.LabelColumns() == nil {
		return part(spec, plan), nil
	}
	overLabel, others, err := plan.Split()
	if err != nil {
		return nil, err
	}
	own := *spec
	if own.Stream.Follow = ""; others == nil {
		return part(&own, overLabel), nil
	}
	f := part(spec, others)
	f.labels = part(&own, overLabel)
	return f, nil
}

// releaseWindows removes one user of a window state. After the last user, the state stops following the topic.
func (m *served) releaseWindows(f *windowState) {
	if f == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if f.users--; f.users == 0 {
		f.stop()
		if m.windows == f {
			m.windows = nil
		}
	}
}

// follow keeps the window state up to date with the topic until ctx ends.
func (f *windowState) follow(ctx context.Context) {
	complained := false
	for ctx.Err() == nil {
		err := f.read(ctx)
		if ctx.Err() != nil {
			return
		}
		if errors.Is(err, errGrown) {
			continue
		}
		f.disconnected.Store(true)
		f.caughtUp()
		if !complained {
			f.log.Warn("cannot read the topic; windowed aggregates are not being updated", "err", err)
			complained = true
		}
		retry.Sleep(ctx, time.Second)
	}
}

// caughtUp unblocks the versions that wait for the window state. Only the goroutine that follows the topic calls it.
func (f *windowState) caughtUp() {
	select {
	case <-f.ready:
	default:
		close(f.ready)
	}
}

var (
	errNoLog = errors.New("this process has no stream")
	errGrown = errors.New("the topic has new partitions")
)

// merges reports whether the job merges its topic's partitions into one log. The aggregates then have one state for all
// partitions.
func (f *windowState) merges() bool { return f.spec.Train.Lanes > 0 }

// read adds the topic's rows to the window state until an error occurs.
func (f *windowState) read(ctx context.Context) error {
	events := f.spec.Stream
	if events.Follow != "" {
		events.Topic = events.Follow
	} else if f.next == nil {
		was, err := model.ReadPast(ctx, f.store, f.job, f.plan, f.merges(), nil)
		if err != nil {
			return err
		}
		if was != nil {
			f.mu.Lock()
			f.pages = was.Pages
			f.mu.Unlock()
			f.next = was.Cut.Clone()
		}
	}
	if f.src == nil {
		return errNoLog
	}
	topic, err := source.OpenSpec(ctx, f.src, &events)
	if err != nil {
		return err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil {
		return err
	}
	if err := f.initOffsets(ctx, topic, &info); err != nil {
		return err
	}
	if err := f.findNewestAppend(ctx, topic, &info); err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	var readers sync.WaitGroup
	defer readers.Wait()
	defer stop()
	pieces, broken := make(chan piece), make(chan error, len(f.next))
	pass := func(next func() (piece, error)) {
		for {
			b, err := next()
			if err != nil {
				broken <- err
				return
			}
			select {
			case pieces <- b:
			case <-ctx.Done():
				b.Rows.Release()
			}
		}
	}
	direct := f.next
	if f.merges() && len(f.next) > 1 {
		r, err := merged.NewReader(ctx, topic, info, f.mergeConfig(&info))
		if err != nil {
			return err
		}
		direct = nil
		readers.Go(func() {
			defer r.Close()
			pass(func() (piece, error) {
				b, _, err := r.Next(ctx, followRows)
				return piece{b, r.Cut()}, err
			})
		})
	}
	for p, from := range direct {
		r, err := topic.Reader(ctx, p, from)
		if err != nil {
			return err
		}
		readers.Go(func() {
			defer r.Close()
			pass(func() (piece, error) {
				b, err := r.Next(ctx, followRows)
				return piece{Batch: b}, err
			})
		})
	}
	recheck := time.NewTicker(time.Minute) // ticker for the periodic check for new partitions
	defer recheck.Stop()
	f.disconnected.Store(false)
	for {
		if f.next.Max(info.Next).Rows() == f.next.Rows() {
			f.caughtUp()
		}
		select {
		case b := <-pieces:
			if err := f.take(b); err != nil {
				return err
			}
		case err := <-broken:
			return err
		case <-recheck.C:
			if err := f.checkPartitions(ctx, topic); err != nil {
				return err
			}
		case <-f.grown:
			if err := f.checkPartitions(ctx, topic); err != nil {
				return err
			}
		}
	}
}

// piece is a batch of rows from one partition or from the merged log.
type piece struct {
	tidemill.Batch
	cut tidemill.Cut // position after these rows in the merged log; nil for rows of one partition
}

// mergeConfig returns the configuration for merging the partitions, starting at f.next.
func (f *windowState) mergeConfig(info *source.Info) merged.Config {
	s := *f.spec
	if s.Stream.Follow != "" { // the spec's start offsets and backlog refer to the job's own topic, not to the one in stream.follow
		s.Stream.Offsets, s.Train.Backlog = nil, nil
	}
	s.Train.Linger = 0 // rows should reach the aggregates without delay
	return merged.Following(&s, info.Schema, f.next.Clone(), nil)
}

// checkPartitions returns errGrown if the topic has partitions that are not being read.
func (f *windowState) checkPartitions(ctx context.Context, topic source.Topic) error {
	now, err := topic.Info(ctx)
	if err == nil && now.Partitions > len(f.next) {
		return errGrown
	}
	return err
}

// initOffsets sets the start offsets of the partitions that have no state yet. They start one longest window before the
// present.
func (f *windowState) initOffsets(ctx context.Context, topic source.Topic, info *source.Info) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for p := len(f.next); p < info.Partitions; p++ {
		from, err := topic.OffsetAt(ctx, p, time.Now().Add(-f.plan.Longest()-f.spec.Time.MaxOutOfOrder))
		if err != nil {
			return err
		}
		from = max(min(from, info.First[p]), from-f.plan.RowsBack())
		if f.next = append(f.next, from); p == 0 || !f.merges() {
			f.pages = append(f.pages, f.plan.Pages(1<<26))
		}
	}
	for p, first := range info.First {
		if f.next[p] < first {
			f.log.Warn("rows that windowed aggregates need are no longer in the topic", "partition", p, "from", f.next[p], "to", first)
			f.next[p] = first
		}
	}
	return nil
}

// findNewestAppend determines the append time of the newest row that the restored snapshot includes.
func (f *windowState) findNewestAppend(ctx context.Context, topic source.Topic, info *source.Info) error {
	if f.through.Load() > 0 {
		return nil
	}
	for p, next := range f.next {
		if next <= info.First[p] || next > info.Next[p] {
			continue
		}
		r, err := topic.Reader(ctx, p, next-1)
		if err != nil {
			return err
		}
		b, err := r.Next(ctx, 1)
		r.Close()
		if err != nil {
			return err
		}
		b.Rows.Release()
		f.noteAppended(b.Appended)
	}
	return nil
}

// noteAppended records that the state includes a row with the given append time.
func (f *windowState) noteAppended(appended time.Time) {
	if !appended.IsZero() {
		f.through.Store(max(f.through.Load(), appended.UnixMilli()))
	}
}

// take adds rows to the window state.
func (f *windowState) take(b piece) error {
	f.mu.Lock()
	err := f.plan.Note(f.features, f.pages[b.Partition], b.Batch)
	f.mu.Unlock()
	if err != nil {
		return err
	}
	if f.next[b.Partition] = b.Range.Next; b.cut != nil {
		f.next = b.cut
	}
	f.noteAppended(b.Appended)
	return nil
}

// addAggregates returns a request's rows with the windowed aggregates that they lack. The caller releases both rows and
// the result.
func (f *windowState) addAggregates(rows arrow.RecordBatch, now time.Time) (arrow.RecordBatch, error) {
	if f.labels != nil {
		with, err := f.labels.addAggregates(rows, now)
		if err != nil {
			return nil, err
		}
		defer with.Release()
		rows = with
	}
	l := f.lookers.Get().(*windowed.Looker)
	defer f.lookers.Put(l)
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.plan.Look(l, f.pages, rows, now.UnixMilli())
}

// newestAppend returns the append time of the newest row in the state, or zero if there is none.
func (f *windowState) newestAppend() time.Time {
	if ms := f.through.Load(); ms > 0 {
		return time.UnixMilli(ms)
	}
	return time.Time{}
}
