package autojoin

import "slices"

// minResults is the number of rows from which a coincidence with the events is no chance.
const minResults = 20

// resultsFromEvents reports whether the events seem to cause the rows, as orders cause payments and daily totals. Such a row has an
// event of its key in its period far more often than it would have at the table's next time. dense says that nearly all periods have a
// row. A key's usual row, such as a total of 0, then counts as none.
func (k *keyedRows) resultsFromEvents(column string, p period, dense bool) bool {
	rowTimes, eventTimes := k.table.times[column], k.events.times[k.link.At]
	hasEvent := func(sorted []int64, start int64) bool {
		i, _ := slices.BinarySearch(sorted, start)
		return i < len(sorted) && sorted[i] < p.after(start)
	}
	all := slices.Sorted(slices.Values(eventTimes))
	starts := slices.Compact(slices.Sorted(slices.Values(rowTimes)))
	starts = slices.DeleteFunc(starts, func(t int64) bool { return !hasEvent(all, t) })

	var own, next tally
	for key, events := range k.eventsOf {
		times := make([]int64, len(events))
		for n, i := range events {
			times[n] = eventTimes[i]
		}
		slices.Sort(times)
		copies := map[uint64]int{}
		for _, i := range k.rowsOf[key] {
			copies[k.table.contents[i]]++
		}
		for _, i := range k.rowsOf[key] {
			isUsual := dense && 2*copies[k.table.contents[i]] > len(k.rowsOf[key])
			if n, found := slices.BinarySearch(starts, rowTimes[i]); found && !isUsual {
				own.add(hasEvent(times, starts[n]))
				next.add(hasEvent(times, starts[(n+1)%len(starts)]))
			}
		}
	}
	// A promotion attracts events too, so a small excess is no evidence.
	always := own.share() > 1-few && next.share() < 0.8
	return own.yes >= minResults && (always || own.yes > 3*next.yes)
}
