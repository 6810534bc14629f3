package autojoin

import "slices"

// minResults is the number of table rows that must coincide with events before the events count as their cause.
const minResults = 20

// resultsFromEvents reports whether the events seem to cause the table's rows, as orders cause payments. Joining such rows would leak the
// label. It counts the rows whose key has an event in the same period, such as the same day. The count for the following period shows how
// many would coincide by chance.
//
// dense means that nearly all periods have a row. Rows with a key's most common contents, such as a total of 0, are then not counted.
func (k *rowsByJoinKey) resultsFromEvents(column string, p period, dense bool) bool {
	rowTimes, eventTimes := k.table.timeMillisByColumn[column], k.events.timeMillisByColumn[k.clause.At]
	hasEvent := func(sorted []int64, start int64) bool {
		i, _ := slices.BinarySearch(sorted, start)
		return i < len(sorted) && sorted[i] < p.after(start)
	}
	all := slices.Sorted(slices.Values(eventTimes))
	starts := slices.Compact(slices.Sorted(slices.Values(rowTimes)))
	starts = slices.DeleteFunc(starts, func(t int64) bool { return !hasEvent(all, t) })

	var own, next conditionTally
	for key, events := range k.eventsByKey {
		times := make([]int64, len(events))
		for n, i := range events {
			times[n] = eventTimes[i]
		}
		slices.Sort(times)
		copies := map[uint64]int{}
		for _, i := range k.tableRowsByKey[key] {
			copies[k.table.rowHashes[i]]++
		}
		for _, i := range k.tableRowsByKey[key] {
			isUsual := dense && 2*copies[k.table.rowHashes[i]] > len(k.tableRowsByKey[key])
			if n, found := slices.BinarySearch(starts, rowTimes[i]); found && !isUsual {
				own.add(hasEvent(times, starts[n]))
				next.add(hasEvent(times, starts[(n+1)%len(starts)]))
			}
		}
	}
	// always is true if nearly every row has an event in its own period, and clearly fewer have one in the next. A small difference would
	// not show that events cause the rows, because rows that are known in advance, such as promotions, also attract events.
	always := own.share() > 1-few && next.share() < 0.8
	return own.trueCount >= minResults && (always || own.trueCount > 3*next.trueCount)
}
