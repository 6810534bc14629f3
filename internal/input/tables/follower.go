package tables

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"gocloud.dev/blob"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/ram"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// Config describes a table and how it is read.
type Config struct {
	lookup.Definition
	Stream source.Stream
	Logger *slog.Logger // may be nil

	// Store holds the checkpoint from which reading starts, and may be nil. Owner is "" for the checkpoint that replicas share.
	Store *blob.Bucket
	Owner string
	// Identity is the identity that the topic must have. If it is "", a new topic of that name replaces the table.
	Identity string
	// Known is the end of the rows that every event may see. Later rows keep their arrival times. If it is nil, no row does.
	Known tidemill.Cut
	// Floor returns the earliest event that the table must serve. If it is nil, the table keeps all rows.
	Floor func(context.Context) (lookup.Floor, error)

	free func() (bytes int64, known bool) // nil means ram.AvailableForHeap
}

// FloorOfRequests is the Config.Floor of a table that answers requests for the present.
func FloorOfRequests(context.Context) (lookup.Floor, error) {
	return lookup.Floor{Time: time.Now().UnixMilli(), Arrival: math.MaxInt64}, nil
}

const (
	readRows     = 2048            // number of rows added at a time; look-ups wait meanwhile
	recheckEvery = 5 * time.Second // interval between checks for new partitions
	pruneEvery   = time.Minute     // interval between attempts to drop history from a table that does not grow
	retryAfter   = time.Second
	// retryWhenFull is longer, because each attempt fills the memory again.
	retryWhenFull = 30 * time.Second
	// Free memory is checked each time that a table has grown by memoryStep. At least twice as much must remain.
	memoryStep = 16 << 20
)

// ErrTooLarge means that a table does not fit into the memory of the process.
var ErrTooLarge = errors.New("out of memory")

var errReopen = errors.New("the topic has changed")

// A Follower reads a topic into a table in the background. It is safe for concurrent use.
type Follower struct {
	cfg  Config
	stop context.CancelFunc
	done chan struct{}
	kick chan struct{} // asks for a check of the topic's partitions

	// ready is the newest table that has reached the end of its topic. behind is true while that table is not being updated.
	ready  atomic.Pointer[lookup.Table]
	behind atomic.Bool
	loss   atomic.Pointer[rowLoss] // the rows that this table has never got; nil if there are none
	// end is the sum of the topic's end offsets at the last check.
	end atomic.Int64

	mu      sync.Mutex
	state   *tableState  // nil until the topic has been opened
	topic   source.Topic // nil while the topic is not being read
	err     error        // reason why the topic is not being read; nil during the first attempt
	changed chan struct{}
}

// tableState is a table with its position in the topic.
type tableState struct {
	table *lookup.Table
	// The field adding is held while rows are added or dropped. Changes of position also need Follower.mu.
	adding   sync.Mutex
	position lookup.Position
	saved    int64 // position.Cut.Rows() of the table's last checkpoint
	memory   MemoryLimit
	// undated has the partitions whose dropped rows are not in position.LostUntil yet. It is guarded by Follower.mu.
	undated map[int]bool
}

// Follow starts to read a table. The caller must call Stop.
func Follow(cfg Config) *Follower {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.free == nil {
		cfg.free = ram.AvailableForHeap
	}
	ctx, stop := context.WithCancel(context.Background())
	f := &Follower{cfg: cfg, stop: stop, done: make(chan struct{}), kick: make(chan struct{}, 1), changed: make(chan struct{})}
	go f.run(ctx)
	return f
}

// Stop ends the reading. The table remains usable.
func (f *Follower) Stop() {
	f.stop()
	<-f.done
}

// Current returns the table, or nil if it has never reached the end of its topic. behind is true if it is not being updated.
func (f *Follower) Current() (t *lookup.Table, behind bool) { return f.ready.Load(), f.behind.Load() }

// update changes the follower's state, and wakes the calls of Sync.
func (f *Follower) update(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
	close(f.changed)
	f.changed = make(chan struct{})
}

// Sync waits until the table has the rows that its topic has now, and returns it. It fails if the topic cannot be read at present.
func (f *Follower) Sync(ctx context.Context) (*lookup.Table, error) {
	var want *source.Info
	for {
		f.mu.Lock()
		s, topic, err, changed := f.state, f.topic, f.err, f.changed
		reached := want != nil && s != nil && s.table == f.ready.Load() && covers(s.position.Cut, want.Next)
		replaced := want != nil && s != nil && s.position.Identity != want.Identity
		f.mu.Unlock()
		switch {
		case err != nil:
			return nil, err
		case reached && !replaced:
			return s.table, nil
		case topic != nil && (want == nil || replaced):
			info, err := topic.Info(ctx)
			if err != nil {
				return nil, fmt.Errorf("read topic %s: %w", f.cfg.Topic, err)
			}
			want = &info
			if !f.needsReopen(s, want) {
				continue
			}
			select {
			case f.kick <- struct{}{}:
			default:
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func covers(have, want tidemill.Cut) bool { return have.Max(want).Rows() == have.Rows() }

// needsReopen reports whether the topic is no longer the one that s is read from.
func (f *Follower) needsReopen(s *tableState, info *source.Info) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return info.Identity != s.position.Identity || info.Partitions > len(s.position.Cut)
}

func (f *Follower) run(ctx context.Context) {
	defer close(f.done)
	for {
		err := f.read(ctx)
		if errors.Is(err, lookup.ErrTypeChanged) {
			f.update(func() { f.state = nil })
		}
		if ctx.Err() == nil && (errors.Is(err, errReopen) || errors.Is(err, lookup.ErrTypeChanged)) {
			continue
		}
		wait, first := retryAfter, false
		f.behind.Store(true)
		f.update(func() {
			first, f.err = f.err == nil, fmt.Errorf("read topic %s: %w", f.cfg.Topic, err)
			if !errors.Is(err, ErrTooLarge) {
				return
			}
			wait, f.err = retryWhenFull, err
			if f.state != nil && f.state.table != f.ready.Load() {
				f.state = nil // frees the incomplete table
			}
		})
		if first && ctx.Err() == nil {
			f.cfg.Logger.Warn("a joined table is not being updated", "topic", f.cfg.Topic, "err", err)
		}
		if !retry.Sleep(ctx, wait) {
			return
		}
	}
}

// read adds the topic's rows to the table until an error occurs.
func (f *Follower) read(ctx context.Context) error {
	topic, err := f.cfg.Stream.Open(ctx, f.cfg.Topic)
	if err != nil {
		return err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil {
		return err
	}
	if f.cfg.Identity != "" && info.Identity != f.cfg.Identity {
		return tidemill.Invalid("it was deleted and made again", "submit the pipe again")
	}
	s, err := f.stateFor(ctx, topic, &info)
	if err != nil {
		return err
	}
	from := s.position.Cut.Max(info.First)
	f.end.Store(info.Next.Rows())
	f.update(func() {
		s.skipDroppedRows(&info)
		s.position.Appended = append(s.position.Appended, make([]int64, len(from)-len(s.position.Appended))...)
		f.state, f.topic, f.err = s, topic, nil
		f.publishIfComplete(s, &info)
	})
	defer f.update(func() { f.topic = nil })

	g, ctx := errgroup.WithContext(ctx)
	for p, offset := range from {
		g.Go(func() error { return f.readPartition(ctx, s, topic, &info, p, offset) })
	}
	g.Go(func() error { return f.watch(ctx, s, topic) })
	return g.Wait()
}

// stateFor returns the table that has been read so far if it belongs to the topic. Otherwise it returns the checkpoint's, or an empty one.
func (f *Follower) stateFor(ctx context.Context, topic source.Topic, info *source.Info) (*tableState, error) {
	f.mu.Lock()
	s := f.state
	f.mu.Unlock()
	if s != nil {
		if ok, err := holdsPosition(ctx, topic, info, &s.position); ok || err != nil {
			if err == nil {
				err = f.checkMemory(s, 0)
			}
			return s, err
		}
	}
	if f.cfg.Store != nil {
		s, err := f.loadCheckpoint(ctx, topic, info)
		if s != nil || errors.Is(err, ErrTooLarge) || ctx.Err() != nil {
			return s, errors.Join(err, ctx.Err())
		}
		if wire.IsTransient(err) && (f.cfg.Query != nil || info.First.Rows() > 0) { // the checkpoint may hold rows that the topic has dropped
			return nil, err
		}
		if err != nil && !errors.Is(err, tidemill.ErrNotFound) {
			f.cfg.Logger.Info("a joined table is read from the start of its topic, because its checkpoint is of no use", "topic", info.Name, "err", err)
		}
	}
	t, err := lookup.NewTable(f.cfg.Definition, info.Schema)
	return &tableState{table: t, position: lookup.Position{Identity: info.Identity}}, err
}

// publishIfComplete makes a table the current one once it has the rows in info. The caller holds mu.
func (f *Follower) publishIfComplete(s *tableState, info *source.Info) {
	if covers(s.position.Cut, info.Next) {
		var loss *rowLoss
		if s.position.Lost > 0 {
			loss = &rowLoss{rows: s.position.Lost, until: s.position.LostUntil}
		}
		f.loss.Store(loss)
		f.ready.Store(s.table)
		f.behind.Store(false)
	}
}

func (f *Follower) readPartition(ctx context.Context, s *tableState, topic source.Topic, info *source.Info, p int, offset int64) error {
	r, err := topic.Reader(ctx, p, offset)
	if err != nil {
		return err
	}
	defer r.Close()
	for {
		b, err := r.Next(ctx, readRows)
		if err != nil {
			return err
		}
		err = f.add(ctx, s, b, f.originOf(r, b, info.Partitions), info)
		b.Rows.Release()
		if err != nil {
			return err
		}
	}
}

// originOf returns the origin of the batch that r has returned last.
func (f *Follower) originOf(r source.Reader, b tidemill.Batch, partitions int) lookup.Origin {
	o := lookup.Origin{Partition: b.Partition}
	if stamper, ok := r.(source.WriteStampReader); ok && partitions > 1 {
		for _, stamp := range stamper.AppendStamps(nil) {
			o.Stamps = append(o.Stamps, stamp.Time+int64(stamp.Index))
		}
	}
	if f.cfg.Known != nil {
		o.Arrivals = source.Arrivals(r, b)
		for i := 0; i < len(o.Arrivals) && f.cfg.Known.Covers(b.Partition, b.Offset(i)); i++ {
			o.Arrivals[i] = math.MinInt64
		}
	}
	return o
}

// add adds a batch to the table.
func (f *Follower) add(ctx context.Context, s *tableState, b tidemill.Batch, o lookup.Origin, info *source.Info) error {
	s.adding.Lock()
	defer s.adding.Unlock()
	o.Following = f.end.Load() - s.position.Cut.Rows() - b.Rows.NumRows()
	if err := s.table.Add(b.Rows, o); err != nil {
		return err
	}
	f.update(func() {
		s.position.Cut[b.Partition], s.position.Appended[b.Partition] = b.Range.Next, b.Appended.UnixNano()
		s.noteLostRows(b)
		f.publishIfComplete(s, info)
	})
	if s.table.HasGrown() {
		if err := f.prune(ctx, s); err != nil {
			return err
		}
	}
	return f.checkMemory(s, memoryStep)
}

// prune drops the history that no event needs. The caller holds s.adding.
func (f *Follower) prune(ctx context.Context, s *tableState) error {
	if f.cfg.Floor == nil || s.table.Stats().HistoryBytes <= lookup.MaxHistoryBytes {
		return nil
	}
	floor, err := f.cfg.Floor(ctx)
	if err == nil {
		s.table.Prune(floor)
	}
	return err
}

// checkMemory returns ErrTooLarge if little memory is left. It does nothing until the table has grown by step since the last check.
func (f *Follower) checkMemory(s *tableState, step int64) error {
	return s.memory.checkAfter(step, f.cfg.Topic, s.table, f.cfg.free)
}

// watch returns errReopen once the topic has new partitions or was replaced. Meanwhile it prunes the table.
func (f *Follower) watch(ctx context.Context, s *tableState, topic source.Topic) error {
	recheck, prune := time.NewTicker(recheckEvery), time.NewTicker(pruneEvery)
	defer recheck.Stop()
	defer prune.Stop()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-prune.C:
			s.adding.Lock()
			err := f.prune(ctx, s)
			s.adding.Unlock()
			if err != nil {
				return err
			}
			continue
		case <-recheck.C:
		case <-f.kick:
		}
		now, err := topic.Info(ctx)
		if err != nil {
			return err
		}
		if f.needsReopen(s, &now) {
			return errReopen
		}
		f.end.Store(now.Next.Rows())
	}
}
