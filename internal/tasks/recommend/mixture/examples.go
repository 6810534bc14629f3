package mixture

import (
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// An example is one row of a batch. With edition.NextVisits, a row that has an item is scored without the events of its own time, which
// a request before its visit could not know. Training also learns from a second example with them, so that a request can complete a
// basket.
type example struct {
	item   uint64 // 0 if the row has no item
	seen   []seenItem
	events int // length of the history
	whole  int // index of the row's example with the whole history, which may be this one
}

// A seenItem is one of the distinct items of a history. They are in the order of their newest events, newest first.
type seenItem struct {
	id     uint64
	age    int64 // seconds since its newest event
	place  int32 // position of that event in the history
	events int32
	value  int32 // index of that event among the values of the history's column
}

// unknownAge is the age, in seconds, of the items of a history without times.
const unknownAge = 60

// batch holds the examples of a batch, and the columns that they come from.
type batch struct {
	examples       []example // one for each row, followed by the second examples
	items, history Items
	seen           []seenItem // the memory of all examples
	distinct       idSet
}

// read replaces the batch. The examples have no histories unless withHistories is set, and no second examples unless trains is.
func (b *batch) read(m *Model, in *engine.Inputs, withHistories, trains bool) error {
	b.examples, b.seen = engine.Sized(b.examples, in.N), b.seen[:0]
	if in.N == 0 {
		return nil
	}
	if err := b.items.Read(column(in.Rows, m.spec.Recommend.Column)); err != nil {
		return err
	}
	for i := range b.examples {
		b.examples[i] = example{item: b.items.ID(i), whole: i}
	}
	if !withHistories {
		return nil
	}

	history := column(in.Rows, task.HistoryColumn)
	if history == nil {
		return tidemill.Invalid("column %q is missing", "send every column that the model needs", task.HistoryColumn)
	}
	if err := b.history.Read(history); err != nil {
		return err
	}
	times, _ := column(in.Rows, task.HistoryTimesColumn).(array.ListLike)
	for i := range in.N {
		from, to, _ := b.history.Span(i)
		ms, err := historyTimes(times, i, to-from)
		if err != nil {
			return err
		}
		now := int64(engine.NoTime)
		if len(in.Times) > 0 {
			now = in.Times[i]
		}
		to = min(to, from+m.historyLen)
		ties := 0
		if m.nextVisits && b.examples[i].item != 0 {
			ties = min(to-from, countEventsOfVisit(ms, now))
		}
		if ties > 0 && trains {
			b.examples[i].whole = len(b.examples)
			b.examples = append(b.examples, b.examples[i])
			b.readHistory(&b.examples[len(b.examples)-1], from, to, ms, now)
		}
		b.readHistory(&b.examples[i], from+ties, to, ms[ties:], now)
	}
	return nil
}

// countEventsOfVisit returns the number of the newest events of a history that are no earlier than now.
func countEventsOfVisit(times []int64, now int64) (n int) {
	for now != engine.NoTime && n < len(times) && times[n] >= now {
		n++
	}
	return n
}

// historyTimes returns the times of a row's history of n items, or nil if it has none.
func historyTimes(lists array.ListLike, row, n int) ([]int64, error) {
	if lists == nil || lists.IsNull(row) || n == 0 {
		return nil, nil
	}
	from, to := lists.ValueOffsets(row)
	values, ok := lists.ListValues().(*array.Int64)
	for k := from; ok && k < to && values.NullN() > 0; k++ {
		ok = values.IsValid(int(k))
	}
	if !ok || int(to-from) != n {
		return nil, tidemill.Invalid("row %d has %d items in %s, and %s does not have a time for each", "send as many times, in Unix milliseconds, or leave them out",
			row, n, task.HistoryColumn, task.HistoryTimesColumn)
	}
	return values.Int64Values()[from:to], nil
}

// readHistory gives an example the history in a range of values. times may be nil, and now may be engine.NoTime.
func (b *batch) readHistory(e *example, from, to int, times []int64, now int64) {
	if now == engine.NoTime && times != nil {
		now = times[0] + 1000*unknownAge
	}
	first := len(b.seen)
	b.distinct.reset(to - from)
	for k := from; k < to; k++ {
		id := b.history.ID(k)
		if id == 0 {
			continue
		}
		number, added := b.distinct.add(id)
		if added {
			age := int64(unknownAge)
			if times != nil {
				age = (now - times[k-from]) / 1000
			}
			b.seen = append(b.seen, seenItem{id: id, age: age, place: int32(e.events), value: int32(k)})
		}
		b.seen[first+number].events++
		e.events++
	}
	e.seen = b.seen[first:]
}
