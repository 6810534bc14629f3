package mixture

import (
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// An example is one row of a batch: a user's history, and the item that came next.
//
// Several events of a user may share a timestamp, such as the items of one shopping basket. They are called a visit. A request that is made
// before a visit cannot know any of its items, so an example's history omits the other events of its visit. Training adds a copy of the
// example whose history does include them, so that the model also learns to complete a basket.
type example struct {
	targetItemID uint64     // the item that came next; 0 if the row has no item
	seenItems    []seenItem // the distinct items of the history, newest first
	historyLen   int        // number of events in the history
	// indexOfCopyWithBasket is the index in batch.examples of a copy of this example whose history also includes the events with the same
	// timestamp, such as the rest of a shopping basket. It is the example's own index if there is no such copy.
	indexOfCopyWithBasket int
}

// A seenItem is one of the distinct items in a user's history.
type seenItem struct {
	id                   uint64
	ageSeconds           int64 // time since the item's newest event
	positionInHistory    int32 // position of the item's newest event; 0 is the newest of the history
	eventCount           int32 // number of the item's events in the history
	indexInHistoryColumn int32 // index of the item's newest event among the values of the history's column
}

// unknownAge is the age, in seconds, that is assumed for every item of a history that has no timestamps. If only the row itself has no
// time, unknownAge is the assumed age of the history's newest event.
const unknownAge = 60

// A batch holds the examples that were read from a batch of rows, and the columns that they come from. Example i belongs to row i.
// The next call of read reuses the memory of all examples.
type batch struct {
	examples                  []example // one for each row; training appends copies whose histories include the rest of the row's basket
	itemColumn, historyColumn Items
	seenItemBuffer            []seenItem // backing array of the seenItems of all examples
	distinctHistoryIDs        idSet      // the items of the history that is being read
}

// read replaces b's examples with one example for each input row. It reads the users' histories only if withHistories is set.
//
// If trains is set and a row's history omits events with the row's timestamp, read also appends a copy of the example that includes those
// events. The copy teaches the model to complete a basket.
func (b *batch) read(m *Model, in *engine.Inputs, withHistories, trains bool) error {
	b.examples, b.seenItemBuffer = engine.Sized(b.examples, in.N), b.seenItemBuffer[:0]
	if in.N == 0 {
		return nil
	}
	if err := b.itemColumn.Read(column(in.Rows, m.spec.Recommend.Column)); err != nil {
		return err
	}
	for i := range b.examples {
		b.examples[i] = example{targetItemID: b.itemColumn.ID(i), indexOfCopyWithBasket: i}
	}
	if !withHistories {
		return nil
	}

	history := column(in.Rows, task.HistoryColumn)
	if history == nil {
		return tidemill.Invalid("column %q is missing", "send every column that the model needs", task.HistoryColumn)
	}
	if err := b.historyColumn.Read(history); err != nil {
		return err
	}
	times, _ := column(in.Rows, task.HistoryTimesColumn).(array.ListLike)
	for i := range in.N {
		from, to, _ := b.historyColumn.Span(i)
		ms, err := historyTimes(times, i, to-from)
		if err != nil {
			return err
		}
		now := int64(engine.NoTime)
		if len(in.Times) > 0 {
			now = in.Times[i]
		}
		to = min(to, from+m.maxHistoryLen)
		ties := 0
		if m.historyOmitsSameTimeEvents && b.examples[i].targetItemID != 0 {
			ties = min(to-from, countEventsOfVisit(ms, now))
		}
		if ties > 0 && trains {
			b.examples[i].indexOfCopyWithBasket = len(b.examples)
			b.examples = append(b.examples, b.examples[i])
			b.readHistory(&b.examples[len(b.examples)-1], from, to, ms, now)
		}
		b.readHistory(&b.examples[i], from+ties, to, ms[ties:], now)
	}
	return nil
}

// countEventsOfVisit returns how many events of a history happened together with the row's event, like the items of one shopping basket.
// times holds the history's timestamps, newest first, and now is the row's timestamp. The function counts the leading timestamps that are
// >= now.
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

// readHistory sets an example's history to the values [from, to) of the history's column. times holds the times of these events, and
// may be nil. now is the example's time, and may be engine.NoTime.
func (b *batch) readHistory(e *example, from, to int, times []int64, now int64) {
	if now == engine.NoTime && times != nil {
		now = times[0] + 1000*unknownAge
	}
	first := len(b.seenItemBuffer)
	b.distinctHistoryIDs.reset(to - from)
	for k := from; k < to; k++ {
		id := b.historyColumn.ID(k)
		if id == 0 {
			continue
		}
		number, added := b.distinctHistoryIDs.add(id)
		if added {
			age := int64(unknownAge)
			if times != nil {
				age = (now - times[k-from]) / 1000
			}
			b.seenItemBuffer = append(b.seenItemBuffer, seenItem{id: id, ageSeconds: age, positionInHistory: int32(e.historyLen), indexInHistoryColumn: int32(k)})
		}
		b.seenItemBuffer[first+number].eventCount++
		e.historyLen++
	}
	e.seenItems = b.seenItemBuffer[first:]
}
