package autojoin

import "slices"

// minResults is the minimum number of table rows that must have an event with the same key in the same period. With fewer such rows,
// resultsFromEvents reports false.
const minResults = 20

// resultsFromEvents reports whether the events seem to cause the table's rows, as orders cause payments. Joining such rows would leak the
// label.
//
// Each row covers a period of length p, such as a day, that starts at its time in the given column. The function counts the rows that have
// an event with the same key in that period. To estimate how many rows would have an event by chance, it counts again with each row moved
// to the next period. The result is true if the first count is clearly higher than the second.
//
// dense says that the table has a row for nearly every key and period, even if nothing happened. In a dense table, a row is not counted if
// more than half of its key's rows hold the same values as it does, such as a total of 0.
func (k *rowsByJoinKey) resultsFromEvents(column string, p period, dense bool) bool {
	rowTimes, eventTimes := k.table.timeMillisByColumn[column], k.events.timeMillisByColumn[k.baseClause.At]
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
	// always is true if nearly every row has an event in the row's period, and clearly fewer rows have one in the next period. A small
	// difference would not show that events cause the rows. The cause may be the reverse: a promotion is known in advance, and leads
	// to more orders on its day.
	always := own.share() > 1-few && next.share() < 0.8
	return own.trueCount >= minResults && (always || own.trueCount > 3*next.trueCount)
}
