package serving

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// windowState holds the state of a model's windowed aggregates for requests. It starts from the job's newest snapshot
// and then follows the topic in the background, whether or not the job is training.
type windowState struct {
	spec *tidemill.Spec
	job  string
	part follow.Part
	// topics holds the result of part.StreamTopics.
	topics []string

	log    *slog.Logger
	store  *blob.Bucket
	src    source.Stream
	tables *tables.Cache
	// The field labels holds a second window state, for the aggregates over the label. It is set if the main state
	// reads a topic without labels (stream.follow). The second state reads the job's own topic.
	labels *windowState

	mu       sync.RWMutex // guards the stored state of the aggregates; requests take the read lock
	pages    []*windowed.Pages
	coverage *windowed.Coverage // what the pages lack of the topic's older rows; nil until the topic has been opened

	// follower and the identity of its topic belong to the goroutine that follows the topic. follower is nil until the
	// topic has been opened.
	follower *follow.WindowFollower
	identity string

	// Requests read the following fields.
	through      atomic.Int64                    // append time of the newest included row, in Unix milliseconds; 0 if none
	disconnected atomic.Bool                     // reading has failed, and the state has not caught up since
	incomplete   atomic.Bool                     // the windows reach back to rows that the topic dropped before they were read
	opened       atomic.Pointer[follow.JobTopic] // the topic while it is being read
	next         atomic.Pointer[tidemill.Cut]    // position up to which the topic has been read; set before opened
	ready        chan struct{}
	grown        chan struct{} // signals that the job has more partitions; capacity 1
	lookers      sync.Pool     // pool of *windowed.Looker

	stop context.CancelFunc // ends the following of this state and of labels
}

// Limits for following a topic.
const (
	followRows     = 512              // number of rows added at a time; requests are blocked meanwhile
	catchUpTimeout = 30 * time.Second // longest time that a new version waits for its aggregates to catch up with the topic
)

// specWithPipes returns a version's spec with the pipes that fill its topic. Specs of earlier releases do not list them.
func (s *Server) specWithPipes(ctx context.Context, p *predict.Model) (*tidemill.Spec, error) {
	if s.cfg.WithPipes == nil || len(p.Spec().Stream.Pipes) > 0 || p.Spec().Stream.Kafka != nil {
		return p.Spec(), nil
	}
	return s.cfg.WithPipes(ctx, p.Spec(), p.Schema()), ctx.Err()
}

// startWindowState returns a window state that follows the topics of spec until ctx ends or its stop is called.
func (s *Server) startWindowState(ctx context.Context, m *servedModel, job string, plan *windowed.Plan, spec *tidemill.Spec) (*windowState, error) {
	parts, err := follow.SplitWindowPlanByTopic(spec, plan)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(ctx)
	var f *windowState
	for _, part := range slices.Backward(parts) {
		next := &windowState{
			spec: spec, job: job, part: part, topics: part.StreamTopics(), labels: f, log: s.log.With("model", m.name), store: s.cfg.Store, src: s.cfg.Source, tables: s.cfg.Lookups,
			ready: make(chan struct{}), grown: make(chan struct{}, 1),
		}
		next.lookers.New = func() any { return &windowed.Looker{Request: true} }
		m.following.Go(func() { next.follow(ctx) })
		f = next
	}
	f.stop = stop
	return f, nil
}

// awaitCatchUp waits until the state has caught up with its topics, but at most for catchUpTimeout. It fails only if ctx ends.
func (f *windowState) awaitCatchUp(ctx context.Context) error {
	late := time.NewTimer(catchUpTimeout)
	defer late.Stop()
	for part := f; part != nil; part = part.labels {
		select {
		case <-part.ready:
		case <-late.C:
			f.log.Warn("a version is serving before its windowed aggregates have caught up with the topic")
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// follow keeps the window state up to date with the topic until ctx ends.
func (f *windowState) follow(ctx context.Context) {
	complained := false
	for ctx.Err() == nil {
		err := f.consumeRows(ctx)
		if ctx.Err() != nil {
			return
		}
		if errors.Is(err, errGrown) {
			continue
		}
		f.disconnected.Store(true)
		f.markCaughtUp()
		if !complained {
			f.log.Warn("cannot read the topic; windowed aggregates are not being updated", "err", err)
			complained = true
		}
		retry.Sleep(ctx, time.Second)
	}
}

// markCaughtUp unblocks the versions that wait for the window state. Only the goroutine that follows the topic calls it.
func (f *windowState) markCaughtUp() {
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

// openTopic opens the topic that the state follows.
func (f *windowState) openTopic(ctx context.Context) (*follow.JobTopic, error) {
	if f.src == nil {
		return nil, errNoLog
	}
	return f.part.Open(ctx, f.src, f.tables)
}

// fallBackToSnapshot gives requests the aggregates of the job's newest snapshot, while the topic has never been readable.
func (f *windowState) fallBackToSnapshot(ctx context.Context) error {
	if f.pages != nil || !f.part.Own {
		return nil
	}
	past, err := follow.ReadWindowsFromSnapshot(ctx, f.store, f.job, f.part.Plan, f.spec.Train.Lanes > 0, nil)
	if past != nil {
		f.setPages(past.Pages, nil)
	}
	return err
}

func (f *windowState) setPages(pages []*windowed.Pages, coverage *windowed.Coverage) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pages, f.coverage = slices.Clone(pages), coverage
}

// restore positions f.follower in a newly opened topic.
func (f *windowState) restore(ctx context.Context, l *follow.JobTopic) (err error) {
	start, coverage := follow.Start{Store: f.store, Job: f.job, Live: true}, f.coverage
	if f.follower != nil && f.identity == l.Info.Identity {
		err = f.follower.Resume(ctx, l, start)
	} else if f.follower, err = l.RestoreFollower(ctx, f.part.Plan, start); err == nil {
		f.identity, coverage = "", new(windowed.Coverage)
		*coverage, err = f.follower.Coverage(ctx)
	}
	if err != nil {
		return err
	}
	if f.follower.Incomplete {
		f.log.Warn("rows that windowed aggregates may need are no longer in the topic", "topic", l.Info.Name)
	}
	f.identity, f.follower.Prompt, f.follower.Incomplete = l.Info.Identity, true, false
	f.setPages(f.follower.Pages, coverage)
	if err := f.checkGaps(ctx, l, &l.Info); err != nil {
		return err
	}
	return f.findNewestAppendTime(ctx, l)
}

// checkGaps updates f.incomplete. now describes the topic. The follower's gaps do not change while it reads.
func (f *windowState) checkGaps(ctx context.Context, l *follow.JobTopic, now *source.Info) error {
	reached, err := l.WindowsReachGap(ctx, f.part.Plan, f.follower.Gaps, now)
	if err == nil {
		f.incomplete.Store(reached)
	}
	return err
}

// consumeRows adds the topic's rows to the window state until an error occurs.
func (f *windowState) consumeRows(ctx context.Context) error {
	l, err := f.openTopic(ctx)
	if err != nil {
		return errors.Join(err, f.fallBackToSnapshot(ctx))
	}
	defer l.Topic.Close()
	if err := f.restore(ctx, l); err != nil {
		return err
	}
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	watching.Go(func() { stop(f.watchPartitions(ctx, l)) })

	noteProgress := func() {
		next := f.follower.Next.Clone()
		f.next.Store(&next)
		if next.Max(l.Info.Next).Rows() == next.Rows() {
			f.disconnected.Store(false)
			f.markCaughtUp()
		}
	}
	noteProgress()
	f.opened.Store(l)
	defer f.opened.Store(nil)
	for piece, err := range f.follower.Read(ctx, nil, followRows) {
		if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		f.mu.Lock()
		err = f.follower.Add(piece)
		f.mu.Unlock()
		if err != nil {
			return err
		}
		f.recordAppendTime(piece.Appended)
		noteProgress()
	}
	return context.Cause(ctx)
}

// watchPartitions returns errGrown once the topic has partitions that l lacks. Meanwhile it notices when the windows have passed a gap.
// It returns another error if the topic cannot be read.
func (f *windowState) watchPartitions(ctx context.Context, l *follow.JobTopic) error {
	recheck := time.NewTicker(time.Minute)
	defer recheck.Stop()
	var probes <-chan time.Time
	describe := l.Topic.Info
	if l.InKafka() {
		describe = func(ctx context.Context) (source.Info, error) { return source.Probe(ctx, l.Topic.Info) }
		probes = time.Tick(source.ProbeEvery)
	}
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-probes:
			if _, err := describe(ctx); err != nil {
				return err
			}
			continue
		case <-recheck.C:
		case <-f.grown:
		}
		now, err := describe(ctx)
		if err != nil {
			return err
		}
		if now.Partitions > l.Info.Partitions {
			return errGrown
		}
		if f.incomplete.Load() {
			if err := f.checkGaps(ctx, l, &now); err != nil {
				return err
			}
		}
	}
}

// findNewestAppendTime determines the append time of the newest row that the restored snapshot includes.
func (f *windowState) findNewestAppendTime(ctx context.Context, l *follow.JobTopic) error {
	if f.through.Load() > 0 {
		return nil
	}
	appended, err := l.NewestAppendTime(ctx, f.follower.Next)
	f.recordAppendTime(appended)
	return err
}

// recordAppendTime records that the state includes a row with the given append time.
func (f *windowState) recordAppendTime(appended time.Time) {
	if !appended.IsZero() {
		f.through.Store(max(f.through.Load(), appended.UnixMilli()))
	}
}

// addAggregates returns a request's rows with the windowed aggregates that they lack, and the number of rows that lie
// beyond the label delay. watermark is that of the answering version. check may refuse the values that past rows
// cannot get. The caller releases both rows and the result.
func (f *windowState) addAggregates(rows arrow.RecordBatch, now time.Time, watermark int64, check func([]windowed.LostValue) error) (_ arrow.RecordBatch, stale int, err error) {
	if f.labels != nil {
		if rows, stale, err = f.labels.addAggregates(rows, now, watermark, check); err != nil {
			return nil, 0, err
		}
		defer rows.Release()
	}

	l := f.lookers.Get().(*windowed.Looker)
	defer f.lookers.Put(l)
	f.mu.RLock()
	defer f.mu.RUnlock()
	l.LabelsUpTo, l.Coverage = watermark, f.coverage
	if f.coverage == nil && watermark > 0 { // only the snapshot is known
		l.Coverage = &windowed.Coverage{Present: watermark, Expired: watermark, Restored: math.MaxInt64}
	}
	with, err := f.part.Plan.Look(l, f.pages, rows, now.UnixMilli())
	if err != nil {
		return nil, 0, err
	}
	if err := check(l.Lost); err != nil {
		with.Release()
		return nil, 0, err
	}
	return with, stale + l.Stale, nil
}

// newestAppendTime returns the append time of the newest row in the state, or zero if there is none.
func (f *windowState) newestAppendTime() time.Time {
	if ms := f.through.Load(); ms > 0 {
		return time.UnixMilli(ms)
	}
	return time.Time{}
}

// isBehindTopic reports whether the state lacks rows of its topic, because the topic cannot be read or has not been read to its
// end yet.
func (f *windowState) isBehindTopic() bool {
	select {
	case <-f.ready:
		return f.disconnected.Load() || f.labels != nil && f.labels.isBehindTopic()
	default:
		return true
	}
}

// isIncomplete reports whether the windows need rows that the topic dropped before the state could read them.
func (f *windowState) isIncomplete() bool {
	return f != nil && (f.incomplete.Load() || f.labels.isIncomplete())
}
