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

// Config tells a Follower which table to build, where to read it from, and which of its rows to keep.
type Config struct {
	lookup.Definition
	Stream source.Stream
	Logger *slog.Logger // receives warnings if the table cannot be read; may be nil

	// CheckpointStore holds the checkpoint from which reading starts. If it is nil, the topic is read from its start.
	CheckpointStore *blob.Bucket
	// CheckpointOwner selects a checkpoint that belongs to one reader, such as a pipe. It is "" for the checkpoint that serving replicas
	// share.
	CheckpointOwner string
	// RequiredTopicIdentity is the unique id that the topic must have, so that reading fails if the topic was deleted and created again. If
	// it is "", any topic of that name is accepted, and the table is rebuilt when the topic is replaced.
	RequiredTopicIdentity string
	// InitialRowsEndOffsets holds one offset for each partition of the table's topic. The rows before these offsets are the table's
	// initial contents, and may be joined with any event. A later row is joined only with events that arrived after that row. If the
	// field is nil, arrival times are ignored for all rows.
	InitialRowsEndOffsets tidemill.Cut
	// OldestEventToJoin returns lower bounds for the event time and the arrival time of the events that are still to be joined. The table
	// may drop rows that only earlier events need. If the function is nil, the table keeps all rows.
	OldestEventToJoin func(context.Context) (lookup.Floor, error)

	availableMemory func() (bytes int64, known bool) // reports the free memory; nil means ram.AvailableForHeap
}

// FloorOfRequests returns the earliest event time and arrival time that live requests may still look up. Use it as
// Config.OldestEventToJoin, so that a table drops older history.
func FloorOfRequests(context.Context) (lookup.Floor, error) {
	return lookup.Floor{Time: time.Now().UnixMilli(), Arrival: math.MaxInt64}, nil
}

const (
	readRows     = 2048            // number of rows added to a table at a time; look-ups are blocked meanwhile
	recheckEvery = 5 * time.Second // interval between checks for new partitions
	pruneEvery   = time.Minute     // interval between attempts to drop history from a table that does not grow
	retryAfter   = time.Second
	// retryWhenFull is the wait after a table did not fit into memory. It is long, because each attempt fills the memory again.
	retryWhenFull = 30 * time.Second
	// memoryStep is the number of bytes by which a table grows between checks of free memory. A check fails if the free memory is less than
	// 2*memoryStep, or less than half of the table's size.
	memoryStep = 16 << 20
)

// ErrTooLarge means that a table does not fit into the memory of the process.
var ErrTooLarge = errors.New("out of memory")

var errReopen = errors.New("the topic has changed")

// A Follower reads a topic into a table in the background, and tries again after errors. Callers get a table only once it has reached
// the end of its topic, so they never see one that is partly loaded. If the table must be built anew, as when the topic was replaced,
// Current returns the old one until the new one has caught up. A Follower is safe for concurrent use.
type Follower struct {
	cfg                Config
	stop               context.CancelFunc
	done               chan struct{}
	topicCheckRequests chan struct{} // asks for an immediate check whether the topic was replaced or has new partitions

	// currentTable is the newest table that has reached the end of its topic. isStale is true while that table is not being updated.
	currentTable atomic.Pointer[lookup.Table]
	isStale      atomic.Bool
	// lostRows holds the count and latest time of the rows that currentTable lacks because they were dropped or damaged; nil if there are
	// none.
	lostRows atomic.Pointer[lostRowSummary]
	// topicRowCount is the number of rows ever appended to the topic, as of the last check. It is the sum of the partitions' end offsets.
	topicRowCount atomic.Int64

	mu             sync.Mutex    // guards the fields below
	tableBeingRead *tableState   // the table that receives new rows; nil until the topic has been opened, and after it was discarded
	openTopic      source.Topic  // the topic that is being read; nil between attempts
	readErr        error         // reason why the topic is not being read; nil while it is, and during the first attempt
	stateChanged   chan struct{} // closed and replaced at each change, to wake the calls of Sync
}

// tableState is a table with the position up to which its topic has been read. The two agree whenever tableWriteMu is free, so a
// checkpoint that is taken under that lock is consistent.
type tableState struct {
	table *lookup.Table
	// tableWriteMu is held while rows are added or dropped. Changes of readPosition also need Follower.mu.
	tableWriteMu             sync.Mutex
	readPosition             lookup.Position
	rowsReadAtLastCheckpoint int64 // number of the topic's rows that had been read at the last checkpoint
	memoryLimit              MemoryLimit
	// partitionsWithUndatedLostRows holds the partitions that have lost rows whose event time is still unknown. Retention deleted these
	// rows before they were read. noteLostRows takes the time of the partition's next row as an upper bound, and removes the entry. The map
	// is guarded by Follower.mu.
	partitionsWithUndatedLostRows map[int]bool
}

// Follow starts to read a table. The caller must call Stop.
func Follow(cfg Config) *Follower {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.availableMemory == nil {
		cfg.availableMemory = ram.AvailableForHeap
	}
	ctx, stop := context.WithCancel(context.Background())
	f := &Follower{cfg: cfg, stop: stop, done: make(chan struct{}), topicCheckRequests: make(chan struct{}, 1), stateChanged: make(chan struct{})}
	go f.run(ctx)
	return f
}

// Stop ends the reading. The table remains usable.
func (f *Follower) Stop() {
	f.stop()
	<-f.done
}

// Current returns the newest table that has reached the end of its topic, or nil if no table has yet. behind is true after reading has
// failed or was stopped, until a table has caught up with the topic again.
func (f *Follower) Current() (t *lookup.Table, behind bool) {
	return f.currentTable.Load(), f.isStale.Load()
}

// update calls change under the follower's lock, and wakes the goroutines that wait in Sync.
func (f *Follower) update(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
	close(f.stateChanged)
	f.stateChanged = make(chan struct{})
}

// Sync waits until the table has caught up with the current end of its topic, and returns the table. It fails if the topic cannot be read
// at present.
func (f *Follower) Sync(ctx context.Context) (*lookup.Table, error) {
	var want *source.Info
	for {
		f.mu.Lock()
		s, topic, err, changed := f.tableBeingRead, f.openTopic, f.readErr, f.stateChanged
		reached := want != nil && s != nil && s.table == f.currentTable.Load() && covers(s.readPosition.Cut, want.Next)
		replaced := want != nil && s != nil && s.readPosition.Identity != want.Identity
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
			case f.topicCheckRequests <- struct{}{}:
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

// needsReopen reports whether the topic was replaced, or has gained partitions, since reading into s began.
func (f *Follower) needsReopen(s *tableState, info *source.Info) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return info.Identity != s.readPosition.Identity || info.Partitions > len(s.readPosition.Cut)
}

func (f *Follower) run(ctx context.Context) {
	defer close(f.done)
	for {
		err := f.read(ctx)
		if errors.Is(err, lookup.ErrTypeChanged) {
			f.update(func() { f.tableBeingRead = nil })
		}
		if ctx.Err() == nil && (errors.Is(err, errReopen) || errors.Is(err, lookup.ErrTypeChanged)) {
			continue
		}
		wait, first := retryAfter, false
		f.isStale.Store(true)
		f.update(func() {
			first, f.readErr = f.readErr == nil, fmt.Errorf("read topic %s: %w", f.cfg.Topic, err)
			if !errors.Is(err, ErrTooLarge) {
				return
			}
			wait, f.readErr = retryWhenFull, err
			if f.tableBeingRead != nil && f.tableBeingRead.table != f.currentTable.Load() {
				f.tableBeingRead = nil // frees the incomplete table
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
	if f.cfg.RequiredTopicIdentity != "" && info.Identity != f.cfg.RequiredTopicIdentity {
		return tidemill.Invalid("it was deleted and made again", "submit the pipe again")
	}
	s, err := f.stateFor(ctx, topic, &info)
	if err != nil {
		return err
	}
	from := s.readPosition.Cut.Max(info.First)
	f.topicRowCount.Store(info.Next.Rows())
	f.update(func() {
		s.skipDroppedRows(&info)
		s.readPosition.Appended = append(s.readPosition.Appended, make([]int64, len(from)-len(s.readPosition.Appended))...)
		f.tableBeingRead, f.openTopic, f.readErr = s, topic, nil
		f.publishIfComplete(s, &info)
	})
	defer f.update(func() { f.openTopic = nil })

	g, ctx := errgroup.WithContext(ctx)
	for p, offset := range from {
		g.Go(func() error { return f.readPartition(ctx, s, topic, &info, p, offset) })
	}
	g.Go(func() error { return f.watch(ctx, s, topic) })
	return g.Wait()
}

// stateFor returns the table and position from which to continue reading the topic. It prefers the table in memory, if that table still
// matches the topic. Otherwise it loads the checkpoint. Without a usable checkpoint it returns an empty table.
func (f *Follower) stateFor(ctx context.Context, topic source.Topic, info *source.Info) (*tableState, error) {
	f.mu.Lock()
	s := f.tableBeingRead
	f.mu.Unlock()
	if s != nil {
		if ok, err := holdsPosition(ctx, topic, info, &s.readPosition); ok || err != nil {
			if err == nil {
				err = f.checkMemory(s, 0)
			}
			return s, err
		}
	}
	if f.cfg.CheckpointStore != nil {
		s, err := f.loadCheckpoint(ctx, topic, info)
		if s != nil || errors.Is(err, ErrTooLarge) || ctx.Err() != nil {
			return s, errors.Join(err, ctx.Err())
		}
		// After a transient error in loading the checkpoint, fail so that the load is retried. Rebuilding the table from the topic could
		// miss rows that retention has deleted.
		if wire.IsTransient(err) && (f.cfg.Query != nil || info.First.Rows() > 0) {
			return nil, err
		}
		if err != nil && !errors.Is(err, tidemill.ErrNotFound) {
			f.cfg.Logger.Info("a joined table is read from the start of its topic, because its checkpoint is of no use", "topic", info.Name, "err", err)
		}
	}
	t, err := lookup.NewTable(f.cfg.Definition, info.Schema)
	return &tableState{table: t, readPosition: lookup.Position{Identity: info.Identity}}, err
}

// publishIfComplete makes the table in s visible to look-ups once it has been read up to the topic's end offsets in info. The caller holds
// mu.
func (f *Follower) publishIfComplete(s *tableState, info *source.Info) {
	if covers(s.readPosition.Cut, info.Next) {
		var lost *lostRowSummary
		if s.readPosition.Lost > 0 {
			lost = &lostRowSummary{rowCount: s.readPosition.Lost, latestUnixMillis: s.readPosition.LostUntil}
		}
		f.lostRows.Store(lost)
		f.currentTable.Store(s.table)
		f.isStale.Store(false)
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

// originOf returns where and when the rows in b were written: their partition, their arrival times, and timestamps that order them among
// the rows of other partitions. b must be the last batch that r returned.
func (f *Follower) originOf(r source.Reader, b tidemill.Batch, partitions int) lookup.Origin {
	o := lookup.Origin{Partition: b.Partition}
	if stamper, ok := r.(source.WriteStampReader); ok && partitions > 1 {
		for _, stamp := range stamper.AppendStamps(nil) {
			o.Stamps = append(o.Stamps, stamp.Time+int64(stamp.Index))
		}
	}
	if f.cfg.InitialRowsEndOffsets != nil {
		o.Arrivals = source.Arrivals(r, b)
		for i := 0; i < len(o.Arrivals) && f.cfg.InitialRowsEndOffsets.Covers(b.Partition, b.Offset(i)); i++ {
			o.Arrivals[i] = math.MinInt64
		}
	}
	return o
}

// add adds a batch to the table.
func (f *Follower) add(ctx context.Context, s *tableState, b tidemill.Batch, o lookup.Origin, info *source.Info) error {
	s.tableWriteMu.Lock()
	defer s.tableWriteMu.Unlock()
	o.Following = f.topicRowCount.Load() - s.readPosition.Cut.Rows() - b.Rows.NumRows()
	if err := s.table.Add(b.Rows, o); err != nil {
		return err
	}
	f.update(func() {
		s.readPosition.Cut[b.Partition], s.readPosition.Appended[b.Partition] = b.Range.Next, b.Appended.UnixNano()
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

// prune drops the old row versions that no future event can be joined with, if they take too much memory. The caller holds s.tableWriteMu.
func (f *Follower) prune(ctx context.Context, s *tableState) error {
	if f.cfg.OldestEventToJoin == nil || s.table.Stats().HistoryBytes <= lookup.MaxHistoryBytes {
		return nil
	}
	floor, err := f.cfg.OldestEventToJoin(ctx)
	if err == nil {
		s.table.Prune(floor)
	}
	return err
}

// checkMemory returns ErrTooLarge if little memory is left. It skips the check until the table has grown by step bytes since the last
// successful check.
func (f *Follower) checkMemory(s *tableState, step int64) error {
	return s.memoryLimit.checkAfter(step, f.cfg.Topic, s.table, f.cfg.availableMemory)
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
			s.tableWriteMu.Lock()
			err := f.prune(ctx, s)
			s.tableWriteMu.Unlock()
			if err != nil {
				return err
			}
			continue
		case <-recheck.C:
		case <-f.topicCheckRequests:
		}
		now, err := topic.Info(ctx)
		if err != nil {
			return err
		}
		if f.needsReopen(s, &now) {
			return errReopen
		}
		f.topicRowCount.Store(now.Next.Rows())
	}
}
