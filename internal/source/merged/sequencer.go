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
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/order"
	"github.com/tidemill/tidemill/internal/source"
)

const (
	// readRows is the number of rows that are asked of a partition's reader at a time.
	readRows = 4096
	// aheadRows is the number of rows that are read ahead of the merge, and mostRows the number while it waits
	// for the rest of a large write. Their keys take 32 bytes each.
	aheadRows, mostRows = 1 << 15, 1 << 21
	// opening is the number of readers that are opened at the same time.
	opening = 32
	// writePatience is how long the rows of an incomplete write are held back after the last of them arrived.
	// Its producer may have died.
	writePatience = 2 * time.Second
	// readerSkew is how long a complete write is held back, in case no row of an earlier write has arrived yet.
	readerSkew = 20 * time.Millisecond
	// clockSlack is how much later than its stamp a row's time can be. A later time comes from a wrong clock.
	clockSlack = time.Minute
	// pause is the least time between two results of a Sequencer that has caught up.
	pause = 20 * time.Millisecond
)

// Config says which rows a Sequencer orders, and how.
type Config struct {
	order.MergeConfig
	// Clock reads the rows' event times; nil orders the rows by their stamps alone.
	Clock *feature.Clock
	// Hold is how long a new row that belongs to no source.Write waits for earlier rows to arrive in other partitions.
	// The rows of a Write wait until all of them have arrived.
	Hold time.Duration
	// Cache gets the rows that were read; it may be nil.
	Cache *Cache
}

// ConfigOf returns the Config by which a job merges a topic of this schema.
func ConfigOf(s *tidemill.Spec, schema *arrow.Schema, merge order.MergeConfig) Config {
	cfg := Config{MergeConfig: merge, Hold: min(s.Train.Linger/2, 100*time.Millisecond)}
	if s.Train.OrderBy != "" && feature.Extend(s, schema).HasField(s.Train.OrderBy) {
		by := *s
		by.Time.Column = s.Train.OrderBy
		cfg.Clock = feature.NewClock(&by, schema)
	}
	return cfg
}

// Following returns the Config by which a Reader follows a job's order from a cut on, up to another unless that is nil.
func Following(s *tidemill.Spec, schema *arrow.Schema, from, to tidemill.Cut) Config {
	backlog := s.Train.Backlog.Clone()
	merge := order.MergeConfig{From: from, Stops: []tidemill.Cut{backlog}, Begin: s.Stream.Offsets, Backlog: s.Train.Backlog}
	if to != nil {
		for p := range min(len(backlog), len(to)) {
			backlog[p] = min(backlog[p], to[p])
		}
		merge.Stops, merge.Bounded = append(merge.Stops, to), true
	}
	return ConfigOf(s, schema, merge)
}

// A Sequencer reads all partitions of a topic and decides the order of their rows. It belongs to one goroutine.
type Sequencer struct {
	cfg     Config
	merge   *order.Merge
	old     tidemill.Cut // the topic's end at the start
	cancel  context.CancelFunc
	readers sync.WaitGroup

	arrivals chan arrival    // has room for one of each partition
	turns    []chan struct{} // by partition: lets its goroutine read one batch
	resting  []int           // partitions whose goroutine waits for its turn

	held   []held
	writes map[int64]*write // incomplete ones, by source.Write.Time
	oldest time.Time        // when the oldest row arrived that was released and not returned; zero: none
	last   time.Time        // when Next last returned
}

// arrival is one batch of a partition, or the error that ended its reader.
type arrival struct {
	tidemill.Batch
	rows   []order.Row
	writes []writeRows
	end    int64
	err    error
}

// writeRows is consecutive rows of a batch that belong to one write, or to none.
type writeRows struct {
	source.Stamp
	rows int32
	next int64 // offset after the last of them
}

// write counts the rows of a source.Write that have arrived.
type write struct {
	time    int64 // source.Write.Time
	missing int32
	last    time.Time // when rows last arrived
	// old is set if some of its rows were released at once. Others may lie before the first cut, so no row waits for this write.
	old bool
}

// held is offsets of a partition, up to next, that have arrived and are not released yet.
type held struct {
	partition int
	next      int64
	since     time.Time
	write     *write // nil: the rows belong to none
}

// NewSequencer begins to read the partitions of cfg.From. info describes the topic now. The caller closes the Sequencer, and then the topic.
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
		cfg: cfg, merge: order.NewMerge(cfg.MergeConfig, info.Next), old: info.Next, cancel: cancel,
		arrivals: make(chan arrival, len(cfg.From)), writes: map[int64]*write{},
	}
	slots := make(chan struct{}, opening)
	for p := range cfg.From {
		turn := make(chan struct{}, 1)
		s.turns = append(s.turns, turn)
		s.readers.Go(func() {
			if err := s.read(ctx, topic, p, slots, turn); err != nil {
				s.arrivals <- arrival{err: err}
			}
		})
	}
	return s, nil
}

// read sends the batches of a partition to s.arrivals, and waits for its turn after each.
func (s *Sequencer) read(ctx context.Context, topic source.Topic, p int, slots, turn chan struct{}) error {
	slots <- struct{}{}
	r, err := topic.Reader(ctx, p, s.cfg.From[p])
	<-slots
	if err != nil {
		return err
	}
	defer r.Close()
	var (
		a      arrival
		times  []int64
		stamps []source.Stamp
	)
	for !s.cfg.Bounded || r.Position() < s.cfg.Stops[len(s.cfg.Stops)-1][p] {
		if a.Batch, err = r.Next(ctx, readRows); err != nil {
			return err
		}
		_, a.end = r.Buffered()
		if stamps = stamps[:0]; s.cfg.Clock != nil {
			times = s.cfg.Clock.Times(times, a.Rows)
		}
		if from, ok := r.(source.Stamper); ok {
			stamps = from.AppendStamps(stamps)
		}
		a.describe(times, stamps)
		s.arrivals <- a
		select {
		case <-turn: // the slices of a are free again
		case <-ctx.Done():
			return nil
		}
	}
	return nil
}

// describe fills in rows and writes. times and stamps have an entry for each row, or are empty.
func (a *arrival) describe(times []int64, stamps []source.Stamp) {
	a.rows, a.writes = a.rows[:0], a.writes[:0]
	for i := range int(a.Rows.NumRows()) {
		row, stamp := order.Row{Offset: a.Offset(i), Time: order.NoTime}, source.Stamp{Of: source.AppendTime}
		if len(stamps) > 0 {
			stamp = stamps[i]
		}
		if len(times) > 0 && times[i] != feature.NoTime {
			if row.Time = times[i]; stamp.Time > 0 {
				row.Time = min(row.Time, stamp.Time/int64(time.Millisecond)+clockSlack.Milliseconds())
			}
		}
		if stamp.Of != source.AppendTime {
			row.Written, row.Index = stamp.Time, stamp.Index
		}
		a.rows = append(a.rows, row)
		n := len(a.writes)
		if n == 0 || a.writes[n-1].Time != stamp.Time && max(a.writes[n-1].Of, stamp.Of) > 0 {
			a.writes, n = append(a.writes, writeRows{Stamp: stamp}), n+1
		}
		a.writes[n-1].rows++
		a.writes[n-1].next = row.Offset + 1
	}
	if len(a.writes) == 0 {
		a.writes = append(a.writes, writeRows{})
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

// Ordered is a result of Sequencer.Next.
type Ordered struct {
	Picks order.Picks
	Rows  int64 // number of offsets in Picks
	// Arrived is when the oldest of the rows arrived here.
	Arrived time.Time
	// CaughtUp reports that the topic is not known to hold further rows, apart from rows that are held back.
	CaughtUp bool
}

// Next waits for the order of the next offsets, about most of them at most. It returns a result without offsets at the time until,
// unless that is zero, and at once if a bounded Sequencer has reached its end.
func (s *Sequencer) Next(ctx context.Context, most int64, until time.Time) (Ordered, error) {
	var out Ordered
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		for len(s.arrivals) > 0 {
			if err := s.add(<-s.arrivals); err != nil {
				return Ordered{}, err
			}
		}
		now := time.Now()
		wake := s.release(now)
		var n int64
		out.Picks, n = s.merge.Take(out.Picks, most-out.Rows)
		out.Rows, out.CaughtUp = out.Rows+n, s.merge.CaughtUp()
		s.giveTurns()
		if out.Rows > 0 {
			wake = earlier(wake, s.last.Add(pause))
		}
		if out.Rows >= most || s.merge.Done() || out.Rows > 0 && now.Sub(s.last) >= pause || !until.IsZero() && !now.Before(until) {
			if out.Arrived = earlier(s.oldest, now); out.Rows > 0 {
				s.last, s.oldest = now, time.Time{}
			}
			return out, nil
		}
		var due <-chan time.Time
		if wake = earlier(wake, until); !wake.IsZero() {
			timer.Reset(wake.Sub(now))
			due = timer.C
		}
		arrivals := s.arrivals
		if out.Rows > 0 && out.CaughtUp {
			arrivals = nil // they are taken together after the pause
		}
		select {
		case a := <-arrivals:
			if err := s.add(a); err != nil {
				return Ordered{}, err
			}
		case <-due:
		case <-ctx.Done():
			return Ordered{}, ctx.Err()
		}
	}
}

// Done reports whether a bounded Sequencer has returned all of its offsets.
func (s *Sequencer) Done() bool { return s.merge.Done() }

// earlier returns the earlier of two times, where the zero time stands for never.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// add passes a batch to the merge, and holds its offsets back.
func (s *Sequencer) add(a arrival) error {
	if a.err != nil {
		return a.err
	}
	p, now := a.Partition, time.Now()
	s.merge.Add(p, a.rows, a.Range.Next, a.end)
	for _, part := range a.writes {
		h := held{partition: p, next: part.next, since: now}
		if part.Of > 0 {
			if h.write = s.writes[part.Time]; h.write == nil {
				h.write = &write{time: part.Time, missing: part.Of}
				s.writes[part.Time] = h.write
			}
			h.write.missing, h.write.last = h.write.missing-part.rows, now
		}
		// Some rows of an old write may lie before the cut at which the Sequencer began.
		backlog := p < len(s.cfg.Backlog) && part.next <= s.cfg.Backlog[p]
		if backlog || part.next <= s.old[p] && (s.cfg.Bounded || now.Sub(time.Unix(0, part.Time)) > writePatience) {
			s.merge.Release(p, part.next)
			if s.oldest = earlier(s.oldest, now); h.write != nil {
				h.write.old = true
			}
		} else {
			s.held = append(s.held, h)
		}
	}
	s.resting = append(s.resting, p)
	s.cfg.Cache.add(a.Batch)
	return nil
}

// release releases the offsets that have waited long enough. It returns when the next ones will have, or zero.
func (s *Sequencer) release(now time.Time) (next time.Time) {
	full := s.merge.Buffered() >= mostRows // the rows that are waited for may not be read any more
	// Readers lag by different amounts, so a write can be complete here before an earlier one. It then waits for that one too.
	firstIncomplete := int64(math.MaxInt64)
	for id, w := range s.writes {
		if w.missing <= 0 || now.Sub(w.last) >= writePatience {
			delete(s.writes, id)
		} else if id < firstIncomplete && !w.old {
			firstIncomplete = id
		}
	}
	s.held = slices.DeleteFunc(s.held, func(h held) bool {
		due := h.since.Add(s.cfg.Hold)
		if h.write != nil && h.write.time >= firstIncomplete {
			due = h.write.last.Add(writePatience)
		} else if h.write != nil {
			due = h.write.last.Add(min(s.cfg.Hold, readerSkew))
		}
		if !full && due.After(now) {
			next = earlier(next, due)
			return false
		}
		s.merge.Release(h.partition, h.next)
		s.oldest = earlier(s.oldest, h.since)
		return true
	})
	return next
}

// giveTurns lets partitions read on: all while there is room, and otherwise those that the merge is about to need.
func (s *Sequencer) giveTurns() {
	room := s.merge.Buffered() < aheadRows || len(s.held) > 0 && !s.merge.Owes() && s.merge.Buffered() < mostRows
	s.resting = slices.DeleteFunc(s.resting, func(p int) bool {
		if !room && !s.merge.Low(p) {
			return false
		}
		s.turns[p] <- struct{}{}
		return true
	})
}
