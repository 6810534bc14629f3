package merged

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source"
)

const (
	// readRows is the number of rows requested from a partition's reader at a time.
	readRows = 4096
	// uncopiedRows is the number of rows from which an append is kept as a batch of its own. Smaller appends are joined,
	// because each batch in the Cache has many objects that the garbage collector must scan.
	uncopiedRows = 512
	// aheadRows is the number of rows that are read ahead of the merge. The limit rises to maxAheadRows while the merge
	// waits for the rest of a large write. The sort key of each row takes 32 bytes.
	aheadRows, maxAheadRows = 1 << 15, 1 << 21
	// maxConcurrentOpens is the number of readers that may be opened at the same time.
	maxConcurrentOpens = 32
	// writeTimeout is how long the rows of an incomplete write are held back after the last of them arrived. The wait
	// is limited because the producer may have died.
	writeTimeout = 2 * time.Second
	// readerSkew is how long the rows of a source.Write are held back after all of them have arrived. The partitions'
	// readers lag by different amounts, so an earlier Write may not have been seen yet.
	readerSkew = 20 * time.Millisecond
	// clockSlack is the largest amount by which a row's event time may exceed the time at which it was written (its
	// stamp). A later time is assumed to come from a wrong clock.
	clockSlack = time.Minute
	// pause is the minimum time between two results of a Sequencer that has caught up with the topic.
	pause = 20 * time.Millisecond
)

// Config specifies which rows a Sequencer orders, and how.
type Config struct {
	order.MergeConfig
	// Clock reads the rows' event times; nil orders the rows only by the time at which they were written.
	Clock *feature.Clock
	// Hold is how long a new row that belongs to no source.Write waits for earlier rows to arrive in other partitions.
	// The rows of a Write wait until all of them have arrived.
	Hold time.Duration
	// AwaitLoads makes the rows of all partitions wait for a partition into which past events are being loaded (history_loads.go).
	AwaitLoads bool
	// Cache receives the rows that the Sequencer reads; it may be nil.
	Cache *Cache
}

// ConfigForJob returns the Config by which a job merges a topic of this schema.
func ConfigForJob(s *tidemill.Spec, schema *arrow.Schema, merge order.MergeConfig) Config {
	cfg := Config{MergeConfig: merge, Hold: min(s.Train.Linger/2, 100*time.Millisecond), AwaitLoads: windowed.KeepsStatePerKey(s)}
	if s.Train.OrderBy != "" && feature.SchemaWithComputedColumns(s, schema).HasField(s.Train.OrderBy) {
		by := *s
		by.Time.Column = s.Train.OrderBy
		cfg.Clock = feature.NewEventTimeReader(&by, schema)
	}
	return cfg
}

// ConfigToReproduceOrder returns the Config for a Reader that reproduces a job's order between the cuts from and to. If to is nil,
// the Reader has no end.
func ConfigToReproduceOrder(s *tidemill.Spec, schema *arrow.Schema, from, to tidemill.Cut) Config {
	backlog := s.Train.Backlog.Clone()
	merge := order.MergeConfig{From: from, Stops: []tidemill.Cut{backlog}, Begin: s.Stream.Offsets, Backlog: s.Train.Backlog}
	if to != nil {
		for p := range min(len(backlog), len(to)) {
			backlog[p] = min(backlog[p], to[p])
		}
		merge.Stops, merge.Bounded = append(merge.Stops, to), true
	}
	return ConfigForJob(s, schema, merge)
}

// A Sequencer reads all partitions of a topic and decides the order of their rows. It is not safe for concurrent use.
type Sequencer struct {
	cfg        Config
	merge      *order.Merge
	initialEnd tidemill.Cut // the topic's end offsets when the Sequencer started
	cancel     context.CancelFunc
	readers    sync.WaitGroup

	arrivals chan partitionReadResult // batches from the reading goroutines; buffered for one batch per partition
	turns    []chan struct{}          // one channel per partition; a send lets its goroutine read one more batch
	waiting  []int                    // partitions whose goroutine is waiting for permission to read

	loads  historyLoads
	held   []offsetsAwaitingMerge
	writes map[int64]*writeArrivalCount // writes whose rows have not all arrived, keyed by source.Write.Time
	oldest time.Time                    // arrival time of the oldest row that is released but not yet returned; zero if there is none
	last   time.Time                    // time at which Next last returned rows
}

// partitionReadResult is one batch of a partition, or the error that ended its reader.
type partitionReadResult struct {
	tidemill.Batch
	rows   []order.Row
	writes []rowsOfOneWrite
	end    int64
	err    error
}

// rowsOfOneWrite describes consecutive rows of a batch that all belong to the same write, or all to no write.
type rowsOfOneWrite struct {
	source.WriteStamp
	rows int32
	next int64 // offset after the last of these rows
}

// writeArrivalCount counts the rows of a source.Write that have arrived.
type writeArrivalCount struct {
	time    int64 // source.Write.Time, which identifies the write
	missing int32
	last    time.Time // time at which rows of this write last arrived
	// old is set if some rows of this source.Write were passed to the merge without waiting. Its other rows may lie
	// before the Sequencer's starting offsets and never arrive, so no row waits for this Write.
	old bool
}

// offsetsAwaitingMerge describes offsets of a partition that have arrived but are not yet released to the merge. Its field next is the
// offset after the last of them.
type offsetsAwaitingMerge struct {
	partition int
	next      int64
	since     time.Time
	write     *writeArrivalCount // write that the rows belong to; nil if there is none
}

// NewSequencer starts reading the partitions at the offsets in cfg.From. info is the current state of the topic. The
// caller closes the Sequencer, and then the topic.
func NewSequencer(ctx context.Context, topic source.Topic, info source.Info, cfg Config) (*Sequencer, error) {
	if len(cfg.From) > info.Partitions {
		return nil, fmt.Errorf("partition %d of topic %q is not known here yet: %w", len(cfg.From)-1, info.Name, tidemill.ErrNotReady)
	}
	for p, from := range cfg.From {
		if from > info.Next[p] {
			return nil, fmt.Errorf("the log of topic %q partition %d ends at %d, before the cut's %d: rows were lost: %w", info.Name, p, info.Next[p], from, tidemill.ErrCorrupt)
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	s := &Sequencer{
		cfg: cfg, merge: order.NewMerge(cfg.MergeConfig, info.Next), initialEnd: info.Next, cancel: cancel,
		arrivals: make(chan partitionReadResult, len(cfg.From)), writes: map[int64]*writeArrivalCount{}, loads: make(historyLoads, len(cfg.From)),
	}
	slots := make(chan struct{}, maxConcurrentOpens)
	for p := range cfg.From {
		turn := make(chan struct{}, 1)
		s.turns = append(s.turns, turn)
		s.readers.Go(func() {
			if err := s.read(ctx, topic, p, slots, turn); err != nil {
				s.arrivals <- partitionReadResult{err: err}
			}
		})
	}
	return s, nil
}

// read sends the batches of a partition to s.arrivals. After each batch it waits for a signal on turn.
func (s *Sequencer) read(ctx context.Context, topic source.Topic, p int, slots, turn chan struct{}) error {
	slots <- struct{}{}
	r, err := topic.Reader(ctx, p, s.cfg.From[p])
	<-slots
	if err != nil {
		return err
	}
	defer r.Close()
	source.AllowReuse(r)
	if avoider, ok := r.(source.CopyAvoidingReader); ok {
		avoider.AvoidCopies(uncopiedRows)
	}
	var (
		a      partitionReadResult
		times  []int64
		stamps []source.WriteStamp
	)
	for !s.cfg.Bounded || r.Position() < s.cfg.Stops[len(s.cfg.Stops)-1][p] {
		if a.Batch, err = r.Next(ctx, readRows); err != nil {
			return err
		}
		_, a.end = r.Buffered()
		if s.cfg.Clock != nil {
			times = s.cfg.Clock.Times(times, a.Rows)
		}
		stamps = source.AppendStamps(stamps[:0], r)
		a.computeSortKeysAndWrites(times, stamps)
		s.arrivals <- a
		select {
		case <-turn: // the Sequencer is done with this arrival's slices, so they can be reused
		case <-ctx.Done():
			return nil
		}
	}
	return nil
}

// computeSortKeysAndWrites computes the sort key of each row (a.rows), and groups the rows by the write that they belong to (a.writes).
// The slices times and stamps have an entry for each row, or are empty.
func (a *partitionReadResult) computeSortKeysAndWrites(times []int64, stamps []source.WriteStamp) {
	a.rows, a.writes = a.rows[:0], a.writes[:0]
	for i := range int(a.Rows.NumRows()) {
		row, stamp := order.Row{Offset: a.Offset(i), Time: order.NoTime}, source.WriteStamp{Of: source.AppendTime}
		if len(stamps) > 0 {
			stamp = stamps[i]
		}
		if len(times) > 0 && times[i] != feature.NoTime {
			row.Time = times[i]
			if stamp.Time > 0 {
				row.Time = min(row.Time, stamp.Time/int64(time.Millisecond)+clockSlack.Milliseconds())
			}
		}
		if stamp.Of != source.AppendTime {
			row.Written, row.Index, row.CheckWritten = stamp.Time, stamp.Index, stamp.Of == source.OwnTime
		}
		a.rows = append(a.rows, row)
		n := len(a.writes)
		if n == 0 || a.writes[n-1].Time != stamp.Time && max(a.writes[n-1].Of, stamp.Of) > 0 {
			a.writes, n = append(a.writes, rowsOfOneWrite{WriteStamp: stamp}), n+1
		}
		a.writes[n-1].rows++
		a.writes[n-1].next = row.Offset + 1
	}
	if len(a.writes) == 0 {
		a.writes = append(a.writes, rowsOfOneWrite{})
	}
	a.writes[len(a.writes)-1].next = a.Range.Next
}

// Close stops reading.
func (s *Sequencer) Close() {
	s.cancel()
	s.readers.Wait()
	for len(s.arrivals) > 0 {
		if a := <-s.arrivals; a.err == nil {
			a.Rows.Release()
		}
	}
}

// SequencerResult is a result of Sequencer.Next.
type SequencerResult struct {
	Picks order.Picks
	Rows  int64 // number of offsets in Picks
	// Arrived is the time at which the Sequencer received the oldest of the rows.
	Arrived time.Time
	// CaughtUp reports that the topic is not known to hold further rows, apart from rows that are held back.
	CaughtUp bool
}

// Next waits until more offsets are ordered and returns them. The argument most is an approximate limit on their
// number. If the deadline (until) is not zero, Next returns by that time, possibly without offsets. A bounded Sequencer
// that has reached its end returns at once.
func (s *Sequencer) Next(ctx context.Context, most int64, until time.Time) (SequencerResult, error) {
	var out SequencerResult
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		for len(s.arrivals) > 0 {
			if err := s.addBatch(<-s.arrivals); err != nil {
				return SequencerResult{}, err
			}
		}
		now := time.Now()
		wake := earlierDeadline(s.releaseExpiredHolds(now), s.loads.await(s.merge, now))
		var n int64
		out.Picks, n = s.merge.Take(out.Picks, most-out.Rows)
		out.Rows, out.CaughtUp = out.Rows+n, s.merge.CaughtUp()
		s.resumeWaitingPartitions()
		if out.Rows > 0 {
			wake = earlierDeadline(wake, s.last.Add(pause))
		}
		if out.Rows >= most || s.merge.Done() || out.Rows > 0 && (now.Sub(s.last) >= pause || s.cfg.Cache.full()) || !until.IsZero() && !now.Before(until) {
			out.Arrived = earlierDeadline(s.oldest, now)
			if out.Rows > 0 {
				s.last, s.oldest = now, time.Time{}
			}
			return out, nil
		}
		var due <-chan time.Time
		if wake = earlierDeadline(wake, until); !wake.IsZero() {
			timer.Reset(wake.Sub(now))
			due = timer.C
		}
		arrivals := s.arrivals
		if out.Rows > 0 && out.CaughtUp {
			arrivals = nil // leave new batches queued, and process them together after the pause
		}
		select {
		case a := <-arrivals:
			if err := s.addBatch(a); err != nil {
				return SequencerResult{}, err
			}
		case <-due:
		case <-ctx.Done():
			return SequencerResult{}, ctx.Err()
		}
	}
}

// Done reports whether a bounded Sequencer has returned all of its offsets.
func (s *Sequencer) Done() bool { return s.merge.Done() }

// earlierDeadline returns the earlier of two times, where the zero time stands for never.
func earlierDeadline(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// addBatch passes a batch to the merge, and holds its offsets back.
func (s *Sequencer) addBatch(a partitionReadResult) error {
	if a.err != nil {
		return a.err
	}
	p, now := a.Partition, time.Now()
	s.merge.Add(p, a.rows, a.Range.Next, a.end)
	isNew := a.Range.Next > s.initialEnd[p] || now.Sub(a.Appended) < writeTimeout
	if s.cfg.AwaitLoads && isNew && a.isHistory(now) {
		s.loads.extend(p, now)
	}
	for _, part := range a.writes {
		h := offsetsAwaitingMerge{partition: p, next: part.next, since: now}
		if part.Of > 0 {
			if h.write = s.writes[part.Time]; h.write == nil {
				h.write = &writeArrivalCount{time: part.Time, missing: part.Of}
				s.writes[part.Time] = h.write
			}
			h.write.missing, h.write.last = h.write.missing-part.rows, now
		}
		// A source.Write from before the Sequencer started may have rows below the starting offsets, which never
		// arrive.
		backlog := p < len(s.cfg.Backlog) && part.next <= s.cfg.Backlog[p]
		if backlog || part.next <= s.initialEnd[p] && (s.cfg.Bounded || now.Sub(time.Unix(0, part.Time)) > writeTimeout) {
			s.merge.Release(p, part.next)
			s.oldest = earlierDeadline(s.oldest, now)
			if h.write != nil {
				h.write.old = true
			}
		} else {
			s.held = append(s.held, h)
		}
	}
	s.waiting = append(s.waiting, p)
	s.cfg.Cache.add(a.Batch)
	return nil
}

// releaseExpiredHolds releases the offsets that have been held long enough. It returns the time at which the next held offsets are
// due, or zero if there are none.
func (s *Sequencer) releaseExpiredHolds(now time.Time) (next time.Time) {
	full := s.merge.Buffered() >= maxAheadRows // if the read-ahead buffer is full, the awaited rows might never be read, so pass all held rows to the merge
	// The partitions' readers lag by different amounts, so all rows of a source.Write can arrive before those of an
	// earlier Write have. The later Write then waits for the earlier one.
	firstIncomplete := int64(math.MaxInt64)
	for id, w := range s.writes {
		if w.missing <= 0 || now.Sub(w.last) >= writeTimeout {
			delete(s.writes, id)
		} else if id < firstIncomplete && !w.old {
			firstIncomplete = id
		}
	}
	s.held = slices.DeleteFunc(s.held, func(h offsetsAwaitingMerge) bool {
		due := h.since.Add(s.cfg.Hold)
		if h.write != nil && h.write.time >= firstIncomplete {
			due = h.write.last.Add(writeTimeout)
		} else if h.write != nil {
			due = h.write.last.Add(min(s.cfg.Hold, readerSkew))
		}
		if !full && due.After(now) {
			next = earlierDeadline(next, due)
			return false
		}
		s.merge.Release(h.partition, h.next)
		s.oldest = earlierDeadline(s.oldest, h.since)
		return true
	})
	return next
}

// resumeWaitingPartitions lets waiting partitions read their next batch. If the read-ahead buffer is full, only partitions that the
// merge is about to need may read.
func (s *Sequencer) resumeWaitingPartitions() {
	hasCapacity := s.merge.Buffered() < aheadRows && !s.cfg.Cache.full() || len(s.held) > 0 && !s.merge.HasUnmergedOffsets() && s.merge.Buffered() < maxAheadRows
	s.waiting = slices.DeleteFunc(s.waiting, func(p int) bool {
		if !hasCapacity && !s.merge.IsBufferLow(p) {
			return false
		}
		s.turns[p] <- struct{}{}
		return true
	})
}
