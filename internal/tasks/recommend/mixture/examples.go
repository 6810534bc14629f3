package mixture

import (
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// An example is one row of a batch.
type example struct {
	item   uint64 // 0 if the row has no item
	seen   []seenItem
	events int // length of the history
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
	examples       []example
	items, history Items
	seen           []seenItem // the memory of all examples
	distinct       idSet
}

// read replaces the batch. The examples have no histories unless withHistories is set.
func (b *batch) read(m *Model, in *engine.Inputs, withHistories bool) error {
	b.examples, b.seen = engine.Sized(b.examples, in.N), b.seen[:0]
	clear(b.examples)
	if in.N == 0 {
		return nil
	}
	if err := b.items.Read(column(in.Rows, m.spec.Recommend.Column)); err != nil {
		return err
	}
	for i := range b.examples {
		b.examples[i].item = b.items.ID(i)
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
	for i := range b.examples {
		from, to, _ := b.history.Span(i)
		ms, err := historyTimes(times, i, to-from)
		if err != nil {
			return err
		}
		now := int64(engine.NoTime)
		if len(in.Times) > 0 {
			now = in.Times[i]
		}
		b.readHistory(&b.examples[i], from, min(to, from+m.historyLen), ms, now)
	}
	return nil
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
