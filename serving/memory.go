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

// past is what a model's columns remember, for requests. It begins with what the job remembered at its newest snapshot and follows
// the log from there, beside the requests, whether the job trains or not. Versions whose columns remember the same share one.
type past struct {
	of       string // what it remembers
	spec     *tidemill.Spec
	job      string
	plan     *windowed.Plan
	features *feature.Plan
	log      *slog.Logger
	store    *blob.Bucket
	src      source.Stream
	// labels has the windows over the label, if this past follows a topic without labels (stream.follow). It follows the job's own topic.
	labels *past

	mu    sync.RWMutex // guards pages; those who look share it
	pages []*windowed.Pages

	next    tidemill.Cut // of the goroutine that follows
	through atomic.Int64 // when the newest row was appended that it knows, Unix milliseconds; 0: none
	deaf    atomic.Bool  // the log cannot be read
	ready   chan struct{}
	grown   chan struct{} // capacity 1: the job has got further partitions
	lookers sync.Pool     // holds *windowed.Looker

	users      int // guarded by served.mu
	partitions int // the most that a version's cut had; guarded by served.mu
	stop       context.CancelFunc
}

// Times of following.
const (
	followRows = 512              // rows are remembered at a time: requests wait meanwhile
	patience   = 30 * time.Second // that a version waits to know the rows that are there when it is loaded
)

// remember returns the memory that a version's requests need, nil where it has no columns that remember. forget gives it back.
func (s *Server) remember(ctx context.Context, m *served, p *predict.Model) (*past, error) {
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
	f := m.past
	if f == nil || f.of != string(of) {
		if f, err = s.newPast(m.name, p); err != nil {
			m.mu.Unlock()
			return nil, err
		}
		var fctx context.Context
		fctx, f.stop = context.WithCancel(ctx)
		f.of, m.past = string(of), f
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
	late := time.NewTimer(patience)
	defer late.Stop()
	for part := f; part != nil; part = part.labels {
		select {
		case <-part.ready:
		case <-late.C:
			f.log.Warn("a version serves before its memory has caught up with the log")
			return f, nil
		case <-ctx.Done():
			m.forget(f)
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

// newPast returns the empty past of a version.
func (s *Server) newPast(name string, p *predict.Model) (*past, error) {
	part := func(spec *tidemill.Spec, plan *windowed.Plan) *past {
		f := &past{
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

// forget takes one user of a memory away, which ends with the last.
func (m *served) forget(f *past) {
	if f == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if f.users--; f.users == 0 {
		f.stop()
		if m.past == f {
			m.past = nil
		}
	}
}

// follow keeps the memory up with the log until ctx ends.
func (f *past) follow(ctx context.Context) {
	complained := false
	for ctx.Err() == nil {
		err := f.read(ctx)
		if ctx.Err() != nil {
			return
		}
		if errors.Is(err, errGrown) {
			continue
		}
		f.deaf.Store(true)
		f.caughtUp()
		if !complained {
			f.log.Warn("the log cannot be followed; columns remember what was known before", "err", err)
			complained = true
		}
		retry.Sleep(ctx, time.Second)
	}
}

// caughtUp lets versions serve that wait for the memory. The goroutine that follows alone calls it.
func (f *past) caughtUp() {
	select {
	case <-f.ready:
	default:
		close(f.ready)
	}
}

var (
	errNoLog = errors.New("this process has no stream")
	errGrown = errors.New("the topic has got further partitions")
)

// merges reports whether the job reads its topic as one log. It then has one set of pages for all partitions.
func (f *past) merges() bool { return f.spec.Train.Lanes > 0 }

// read remembers the rows of the topic until something fails.
func (f *past) read(ctx context.Context) error {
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
	if err := f.begin(ctx, topic, &info); err != nil {
		return err
	}
	if err := f.date(ctx, topic, &info); err != nil {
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
	look := time.NewTicker(time.Minute) // for partitions that came
	defer look.Stop()
	f.deaf.Store(false)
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
		case <-look.C:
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

// piece is rows of one partition, or of the merged log.
type piece struct {
	tidemill.Batch
	cut tidemill.Cut // after rows of the merged log; nil for those of a partition
}

// mergeConfig says how the partitions are merged from f.next on.
func (f *past) mergeConfig(info *source.Info) merged.Config {
	s := *f.spec
	if s.Stream.Follow != "" { // these cuts are of the job's own topic
		s.Stream.Offsets, s.Train.Backlog = nil, nil
	}
	s.Train.Linger = 0 // a request counts a row as soon as it can
	return merged.Following(&s, info.Schema, f.next.Clone(), nil)
}

// checkPartitions returns errGrown if the topic has partitions that are not read.
func (f *past) checkPartitions(ctx context.Context, topic source.Topic) error {
	now, err := topic.Info(ctx)
	if err == nil && now.Partitions > len(f.next) {
		return errGrown
	}
	return err
}

// begin fills in where partitions are read from that nothing is known of: one window back.
func (f *past) begin(ctx context.Context, topic source.Topic, info *source.Info) error {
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
			f.log.Warn("rows that columns remember have been dropped", "partition", p, "from", f.next[p], "to", first)
			f.next[p] = first
		}
	}
	return nil
}

// date finds out when the newest row was appended that a snapshot knows of.
func (f *past) date(ctx context.Context, topic source.Topic, info *source.Info) error {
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
		f.knew(b.Appended)
	}
	return nil
}

// knew notes that a row of that time is known.
func (f *past) knew(appended time.Time) {
	if !appended.IsZero() {
		f.through.Store(max(f.through.Load(), appended.UnixMilli()))
	}
}

// take remembers rows.
func (f *past) take(b piece) error {
	f.mu.Lock()
	err := f.plan.Note(f.features, f.pages[b.Partition], b.Batch)
	f.mu.Unlock()
	if err != nil {
		return err
	}
	if f.next[b.Partition] = b.Range.Next; b.cut != nil {
		f.next = b.cut
	}
	f.knew(b.Appended)
	return nil
}

// look returns a request's rows with the columns that they lack. The caller releases both.
func (f *past) look(rows arrow.RecordBatch, now time.Time) (arrow.RecordBatch, error) {
	if f.labels != nil {
		with, err := f.labels.look(rows, now)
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

// knows returns when the newest row was appended that the memory has, if there is one.
func (f *past) knows() time.Time {
	if ms := f.through.Load(); ms > 0 {
		return time.UnixMilli(ms)
	}
	return time.Time{}
}
