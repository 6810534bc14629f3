package pipe

import (
	"context"
	"math"
	"slices"
	"sync"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// waitingEvents finds the earliest event that a pipe's tables must still serve. It reads each event once, and only if a table asks. It is
// safe for concurrent use.
type waitingEvents struct {
	topic   source.Topic
	waiting func(context.Context) (tidemill.Cut, error) // returns the offsets from which events may still be read
	end     tidemill.Cut                                // offsets at which the pipe ends; nil if it has no end
	slack   int64                                       // how late a future event may be, in milliseconds
	lookups []tidemill.Lookup

	mu     sync.Mutex
	next   tidemill.Cut   // position up to which the events have been read
	chunks [][]eventChunk // for each partition, its waiting events
	newest lookup.Floor   // the latest typical time, and the latest arrival, of the events that were read
}

// eventChunk holds the earliest time and arrival of consecutive events.
type eventChunk struct {
	lookup.Floor
	next int64 // offset after the events
}

func newWaitingEvents(r *Reads, topic source.Topic, waiting func(context.Context) (tidemill.Cut, error)) *waitingEvents {
	return &waitingEvents{
		topic: topic, waiting: waiting, end: r.End, slack: r.Time.MaxOutOfOrder.Milliseconds(), lookups: r.Lookups,
		newest: lookup.Floor{Time: math.MinInt64, Arrival: math.MinInt64},
	}
}

// floor returns the earliest time and arrival of the events that wait in the topic, or that may still come.
func (w *waitingEvents) floor(ctx context.Context) (lookup.Floor, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	from, err := w.waiting(ctx)
	if err != nil {
		return lookup.Floor{}, err
	}
	info, err := w.topic.Info(ctx)
	if err != nil {
		return lookup.Floor{}, err
	}
	from, end := from.Max(info.First), info.Next
	if w.end != nil {
		end = w.end
	}
	for p := range end {
		if p == len(w.next) { // the last events that were read tell the time of those to come
			w.next, w.chunks = append(w.next, min(from[p], end[p]-join.ClockRows)), append(w.chunks, nil)
		}
		if err := w.read(ctx, p, tidemill.Range{First: max(w.next[p], info.First[p]), Next: end[p]}); err != nil {
			return lookup.Floor{}, err
		}
	}

	f := lookup.Floor{Time: max(w.newest.Time, math.MinInt64+w.slack) - w.slack, Arrival: max(w.newest.Arrival, math.MinInt64+w.slack) - w.slack}
	for p := range end {
		w.chunks[p] = slices.DeleteFunc(w.chunks[p], func(c eventChunk) bool { return c.next <= from[p] })
		for _, c := range w.chunks[p] {
			f.Time, f.Arrival = min(f.Time, c.Time), min(f.Arrival, c.Arrival)
		}
	}
	return f, nil
}

// read adds the events of a partition in a range of offsets.
func (w *waitingEvents) read(ctx context.Context, p int, rng tidemill.Range) error {
	if rng.Empty() {
		return nil
	}
	r, err := w.topic.Reader(ctx, p, rng.First)
	if err != nil {
		return err
	}
	defer r.Close()
	for r.Position() < rng.Next {
		b, err := r.Next(ctx, int(min(chunkRows, rng.Next-r.Position())))
		if err != nil {
			return err
		}
		c := eventChunk{lookup.Floor{Time: math.MaxInt64, Arrival: math.MaxInt64}, b.Range.Next}
		for _, arrival := range source.Arrivals(r, b) {
			c.Arrival, w.newest.Arrival = min(c.Arrival, arrival), max(w.newest.Arrival, arrival)
		}
		for i := range w.lookups {
			c.Time = min(c.Time, w.addTimes(b, &w.lookups[i]))
		}
		b.Rows.Release()
		w.chunks[p], w.next[p] = append(w.chunks[p], c), c.next
	}
	return nil
}

// addTimes notes the times as of which a look-up joins a batch, and returns the earliest.
func (w *waitingEvents) addTimes(b tidemill.Batch, l *tidemill.Lookup) int64 {
	at := b.Rows.Schema().FieldIndices(l.At)
	if len(at) == 0 {
		return math.MaxInt64
	}
	clock, _ := zone.New(l.Zone) // submit has checked the zone
	times := lookup.EventTimes(l, b.Rows.Schema().Field(at[0]), b.Rows.Column(at[0]), clock)
	times = slices.DeleteFunc(times, func(t int64) bool { return t == feature.NoTime })
	if len(times) == 0 {
		return math.MaxInt64
	}
	if typical, _ := join.MedianTime(times[max(0, len(times)-join.ClockRows):]); typical <= w.newest.Arrival+w.slack { // a time in the future is wrong
		w.newest.Time = max(w.newest.Time, typical)
	}
	return slices.Min(times)
}
