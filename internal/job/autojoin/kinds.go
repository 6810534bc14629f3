package autojoin

import (
	"cmp"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/job/sql"
)

// A Kind says what the rows of a table stand for. Its value completes the sentence "The table holds …".
type Kind string

// The kinds of table.
const (
	Attributes Kind = "attributes"           // one row for each key
	History    Kind = "a history of changes" // a row is valid until its end time, or until the next row with the same key
	Calendar   Kind = "a calendar"           // a row is valid for one period
	Details    Kind = "details"              // many rows for each key, such as an order's items, which are aggregated
)

// A candidateJoin is one possible way to join a table to the events.
type candidateJoin struct {
	tableKind Kind
	// clause holds the key and time columns of the join. Its output columns and its aggregate are not set yet.
	clause tidemill.Lookup
	// tiesWithNextCandidate is true if the data give no reason to prefer this join to the next one in the list of candidates.
	tiesWithNextCandidate bool
	// timeColumnsAfterEvent lists the table's time columns whose values are often later than the event's time, such as a last login. A
	// prediction request could not know them, so the model must not use them. The field is set only for joins that compare no times.
	timeColumnsAfterEvent []string
	aggregateWindows      []time.Duration // the lengths of the time windows to try, if the table's rows are aggregated
	keyCount              int             // the number of the table's keys, if its rows are aggregated
	laterTimes            []*laterTime    // the times at which the rows get further values
	// rejectedLeakyJoin is a join that was rejected because it would leak the label, or nil if there is none. It would match an event
	// with the row of the same time or period, such as the same day, and that row seems to be an outcome of the event. It is kept only
	// to be shown to the user.
	rejectedLeakyJoin *tidemill.Lookup
}

// few and most are thresholds for fractions: below few counts as "hardly any", and at least most counts as "nearly all".
const few, most = 0.05, 0.9

// Words that occur in the names of the columns with the start and the end of a row's period of validity.
const (
	startWords = "from|start|starts|started|begin|begins|since|effective|first.day|first.date"
	endWords   = "to|until|till|thru|through|end|ends|ended|expires|expiry|expired|expiration|last.day|last.date"
)

var startName, endName = namesWith(startWords), namesWith(endWords)

var (
	changeName      = namesWith("changed|change|updated|modified|effective|valid|since")
	overwrittenName = namesWith("last|latest")
)

// rowsByJoinKey holds the rows of a table and the events, both grouped by one possible join key. Its methods infer the candidate
// joins for that key. They change nothing but the order of the row indexes within a group.
type rowsByJoinKey struct {
	table, events               *hashedRows
	tableRowsByKey, eventsByKey rowIndexesByKey
	// baseClause is the part of the join that all candidates share: the table's name and topic, the key columns, and the events' time
	// column (At), if known.
	baseClause            tidemill.Lookup
	userStatedKey         bool          // whether the user has written the ON clause
	jobFillsGapsWithZeros bool          // whether the events are a time series that leaves out the time steps whose label is 0
	horizon               time.Duration // how long before its event a forecast is made, unless the user has compared the times
}

// candidates returns the ways to join the table by this key that fit its rows, the likeliest first.
func (k *rowsByJoinKey) candidates() ([]candidateJoin, error) {
	if k.baseClause.Time != "" {
		return k.withStatedTime(), nil
	}
	times := slices.DeleteFunc(slices.Clone(k.table.timeColumns), func(name string) bool { return slices.Contains(k.baseClause.Keys, name) })
	varying := slices.DeleteFunc(slices.Clone(times), func(name string) bool { return !k.variesWithinKeys(name) })
	if k.baseClause.At == "" {
		if len(varying) > 0 && !k.userStatedKey {
			return nil, tidemill.Invalid("table %s has the time column %s, and the events have no single time to compare it with",
				"name the events' time with learn --time or the job's time.column, or "+writeClause, k.baseClause.Topic, varying[0])
		}
		return k.withoutTime(nil), nil
	}
	later := slices.DeleteFunc(slices.Clone(times), func(name string) bool { return k.shareBeforeFirstRow(name) <= few })
	if k.userStatedKey && len(varying) == 0 {
		return k.withoutTime(later), nil
	}
	if ranges := k.withBothEnds(times); ranges != nil {
		return ranges, nil
	}

	// Detect a table that describes single events, as returns or reviews describe orders: each key occurs in only one event, and nearly all
	// events have a row in the table.
	belongsToEvents := k.eventsByKey.rowsPerKey() == 1 && k.eventsByKey.shareIn(k.tableRowsByKey) >= most
	copiesEventTime := func(name string) bool { return k.shareInPeriods(name, period{fixedDuration: day}) >= most }
	switch {
	case len(varying) > 0 && belongsToEvents && (k.userStatedKey || k.mostRowsLack(varying)) && k.shareBeforeFirstRow(k.latestOf(varying)) > most:
		return k.withoutTime(later), nil
	case len(varying) > 0:
		return k.withTime(k.latestOf(varying)), nil
	case len(times) > 0 && k.table.schema.HasField(lookup.DeletedColumn):
		return k.withTime(k.latestOf(times)), nil
	case len(later) > 0 && k.eventsByKey.rowsPerKey() == 1 && !belongsToEvents && slices.ContainsFunc(times, copiesEventTime):
		return k.withTime(k.latestOf(later)), nil
	case k.eventsByKey.rowsPerKey() == 1 && k.eventsByKey.shareIn(k.tableRowsByKey) < 0.5 && slices.ContainsFunc(times, copiesEventTime):
		return nil, tidemill.Invalid("some events have a row of their own day in table %s, which may hold their attributes or their results",
			"leave out a table of results; if a request can know the row, write "+sql.FormatJoinCondition(&k.baseClause, "")+" after the file's name", k.baseClause.Topic)
	case len(times) == 0 || len(later) < len(times):
		return k.withoutTime(later), nil
	}
	column := k.latestOf(times)
	followsEachEvent := belongsToEvents && k.tableRowsByKey.rowsPerKey() == 1 && !k.isNamedAfterKey() && k.shareBeforeFirstRow(column) > most
	// Never compare the event's time with a column that is overwritten, such as a customer's last login. An event would match a row
	// only if the customer never came back, which leaks the future.
	if !overwrittenName(column) && (followsEachEvent || k.eventsByKey.shareIn(k.tableRowsByKey) < most) {
		return k.withTime(column), nil
	}
	return k.withoutTime(later), nil
}

// withStatedTime returns the possible joins for an ON clause in which the user has compared the times. The first is that clause. If the
// table seems to list many items per key, a second one aggregates its rows.
func (k *rowsByJoinKey) withStatedTime() []candidateJoin {
	stated := candidateJoin{tableKind: History, clause: k.baseClause}
	if lookup.IsCalendar(&k.baseClause) {
		stated.tableKind = Calendar
	}
	if k.baseClause.End.Column != "" || k.withTime(k.baseClause.Time)[0].tableKind != Details {
		return []candidateJoin{stated}
	}
	return []candidateJoin{stated, {tableKind: Details, clause: k.baseClause}}
}

// isNamedAfterKey reports whether the names suggest that the key identifies the rows of the table. The key must be a single column
// that is named id, or is named after the table, such as customer_id in the table customers.
func (k *rowsByJoinKey) isNamedAfterKey() bool {
	keys := k.baseClause.Keys
	return len(keys) == 1 && (strings.EqualFold(keys[0], "id") || refersTo(keys[0], k.baseClause.Topic))
}

// withoutTime returns the only possible join that compares no times. It selects one row per key (Attributes), or aggregates if keys have
// several rows (Details).
func (k *rowsByJoinKey) withoutTime(laterTimes []string) []candidateJoin {
	r := candidateJoin{tableKind: Attributes, clause: k.baseClause, timeColumnsAfterEvent: laterTimes}
	r.clause.At = ""
	var repeated, conflicting conditionTally
	for _, members := range k.tableRowsByKey {
		repeated.add(len(members) > 1)
		conflicting.add(slices.ContainsFunc(members, func(i int32) bool { return k.table.rowHashes[i] != k.table.rowHashes[members[0]] }))
	}
	// The table's rows are aggregated if the fraction of keys with several rows is at least limit. Below limit, the table is taken to
	// have one row per key, and its duplicates are later reported as an error.
	limit := few
	if k.isNamedAfterKey() || k.eventsByKey.rowsPerKey() > 1 {
		limit = 0.25
	}
	onlyCopies := conflicting.trueCount == 0 && k.table.schema.NumFields() > len(k.baseClause.Keys)
	if repeated.trueCount > 0 && !onlyCopies && (repeated.share() >= limit || k.hasLineNumbers()) {
		r.tableKind = Details
	}
	return []candidateJoin{r}
}

// hasLineNumbers reports whether a column numbers the rows within each key, as the line numbers of an order do. In such a
// column, nearly every key has exactly one row with the first number, 0 or 1.
func (k *rowsByJoinKey) hasLineNumbers() bool {
	for _, marks := range [][]uint64{k.table.columnMasksOfOnes, k.table.columnMasksOfZeros} {
		for c := range min(64, k.table.schema.NumFields()) {
			var single, several conditionTally
			for _, members := range k.tableRowsByKey {
				firsts := uint64(0)
				for _, i := range members {
					firsts += marks[i] >> c & 1
				}
				if len(members) == 1 {
					single.add(firsts == 1)
				} else {
					several.add(firsts == 1)
				}
			}
			if single.share() >= most && several.share() >= most {
				return !k.isNamedAfterKey()
			}
		}
	}
	return false
}

// withBothEnds looks among the given time columns for the start and the end of a row's validity, and returns the candidates
// that use them. It returns nil if there is no such pair.
func (k *rowsByJoinKey) withBothEnds(times []string) []candidateJoin {
	for _, start := range times {
		from := k.table.timeMillisByColumn[start]
		for _, end := range times {
			to := k.table.timeMillisByColumn[end]
			var ordered, touches, endsDayBefore conditionTally
			for i := range from {
				ordered.add(from[i] != feature.NoTime && (to[i] == feature.NoTime || from[i] <= to[i]))
			}
			if start == end || ordered.share() < 1-few {
				continue
			}
			var strict conditionTally
			for a, b := range k.consecutive(start) {
				touches.add(to[a] == from[b])
				endsDayBefore.add(to[a] > from[a] && to[a] < from[b] && slices.Contains([]int64{1, 1000, day.Milliseconds()}, from[b]-to[a]))
				strict.add(from[a] < from[b])
			}
			chained := touches.share()+endsDayBefore.share() > 0.5 && strict.share() > 0.5
			if !chained && !(startName(start) && endName(end)) {
				continue
			}
			r := candidateJoin{tableKind: History, clause: k.baseClause}
			r.clause.Time, r.clause.End.Column = start, end
			switch {
			case touches.share() > few && touches.trueCount > 2*endsDayBefore.trueCount:
			case areDates(to): // the row is still valid on its end date
				r.clause.End.Offset = day
			case chained:
				r.clause.End.Offset = time.Second
			}
			if chained || k.tableRowsByKey.rowsPerKey() == 1 {
				return k.unlessUpdatedAt(r)
			}
			r.tableKind = Calendar
			return []candidateJoin{r, k.earlierRows(Details, end)}
		}
	}
	return nil
}

// unlessUpdatedAt returns r as the only candidate, without its end-of-validity column if that column really holds the time of the last
// update, like updated_at. Such a column has two signs: it equals the start time in the newest row of most keys, and its name does not
// suggest an end.
func (k *rowsByJoinKey) unlessUpdatedAt(r candidateJoin) []candidateJoin {
	var empty conditionTally
	for _, members := range k.tableRowsByKey {
		last := members[len(members)-1]
		empty.add(k.table.timeMillisByColumn[r.clause.Time][last] == k.table.timeMillisByColumn[r.clause.End.Column][last])
	}
	if empty.share() > 0.5 && !endName(r.clause.End.Column) {
		r.clause.End = tidemill.LookupEnd{}
	}
	return []candidateJoin{r}
}

// withTime returns the possible joins, the likeliest first, that compare an event's time with the given time column of the table.
func (k *rowsByJoinKey) withTime(column string) []candidateJoin {
	history := candidateJoin{tableKind: History, clause: k.baseClause}
	history.clause.Time = column
	if k.table.schema.HasField(lookup.DeletedColumn) || k.isNamedAfterKey() {
		return []candidateJoin{history}
	}
	times := k.table.timeMillisByColumn[column]
	step := periodOf(times)
	calendar := candidateJoin{tableKind: Calendar, clause: history.clause}
	calendar.clause.End = tidemill.LookupEnd{Column: column, Months: step.months, Offset: step.fixedDuration}
	details := k.earlierRows(Details, k.creationTime(column))

	var tied, adjacent, changed conditionTally
	for a, b := range k.consecutive(column) {
		tied.add(times[a] == times[b])
		adjacent.add(times[b] == step.after(times[a]))
		changed.add(k.table.rowHashes[a] != k.table.rowHashes[b])
	}
	eventsPerKey := k.eventsByKey.rowsPerKey()
	periodic := step != period{} && tied.share() < few && k.shareInPeriods(column, step) > 0
	// Look for two signs that the table is a history of changes. changes is true if nearly every row differs from the previous row
	// with the same key. begins is true if hardly any event is earlier than the first row with its key.
	changes, begins := changed.share() > 1-few, k.shareBeforeFirstRow(column) < 0.01
	recordsChanges := begins && changeName(column)
	hasFewRows := k.tableRowsByKey.rowsPerKey() <= 2 || (k.tableRowsByKey.rowsPerKey() <= eventsPerKey && (begins || changeName(column)))
	switch {
	case periodic && len(k.baseClause.Keys) == 0:
		return []candidateJoin{calendar}
	case len(k.baseClause.Keys) == 0:
		return nil
	case tied.share() > 0.2:
		return []candidateJoin{details}
	case changeName(column) && details.clause.Time != column: // each row is a record of its own, not a change of its key
	case !k.jobFillsGapsWithZeros && k.resultsFromEvents(column, cmp.Or(step, instant), adjacent.share() >= most):
		details.rejectedLeakyJoin = &history.clause
		if periodic && !recordsChanges {
			details.rejectedLeakyJoin = &calendar.clause
			details.clause.Back = step.longest()
		}
		lastRow := details
		lastRow.tableKind = History
		if recordsChanges {
			return []candidateJoin{lastRow, details}
		}
		return []candidateJoin{details, lastRow}
	case periodic && adjacent.share() >= most:
		return []candidateJoin{calendar, history, details}
	case periodic && eventsPerKey >= k.tableRowsByKey.rowsPerKey() && ((changes && begins) || recordsChanges):
		return []candidateJoin{history, calendar, details}
	case periodic && eventsPerKey >= max(minEventsOfCalendar, k.tableRowsByKey.rowsPerKey()):
		calendar.tiesWithNextCandidate = changes
		return []candidateJoin{calendar, history, details}
	case (recordsChanges || hasFewRows) && k.shareInPeriods(column, instant) < 0.25:
		return []candidateJoin{history, details}
	}
	return []candidateJoin{details, k.earlierRows(History, details.clause.Time)}
}

// minEventsOfCalendar is a threshold for tables that have rows for only some days (or other periods). Such a table is preferably
// joined as a [Calendar], on the event's own day, if the keys have at least this many events on average. With fewer events, a key
// probably identifies a customer. A customer's row of the same day may be an outcome of the event, and would leak its label.
const minEventsOfCalendar = 10

// earlierRows returns a candidate that uses only rows whose time in column is strictly before the event. If column holds
// dates and the events have times of day, it also excludes the event's own day.
func (k *rowsByJoinKey) earlierRows(kind Kind, column string) candidateJoin {
	r := candidateJoin{tableKind: kind, clause: k.baseClause}
	r.clause.Time, r.clause.Back = column, time.Millisecond
	if areMostlyDates(k.table.timeMillisByColumn[column]) && !areDates(k.events.timeMillisByColumn[k.baseClause.At]) {
		r.clause.Back = day
	}
	return r
}

// consecutive yields each row that has a time in the given column, with the next row of its key.
func (k *rowsByJoinKey) consecutive(column string) iter.Seq2[int32, int32] {
	times := k.table.timeMillisByColumn[column]
	return func(yield func(a, b int32) bool) {
		for _, members := range k.tableRowsByKey {
			slices.SortFunc(members, func(a, b int32) int { return cmp.Or(cmp.Compare(times[a], times[b]), cmp.Compare(a, b)) })
			for i, b := range members[1:] {
				if times[members[i]] != feature.NoTime && !yield(members[i], b) {
					return
				}
			}
		}
	}
}

// variesWithinKeys reports whether rows with the same key have different times in the given column. That must hold for more than a few of
// the keys that have several rows.
func (k *rowsByJoinKey) variesWithinKeys(column string) bool {
	times := k.table.timeMillisByColumn[column]
	var varies conditionTally
	for _, members := range k.tableRowsByKey {
		if len(members) > 1 {
			varies.add(slices.ContainsFunc(members, func(i int32) bool { return times[i] != times[members[0]] }))
		}
	}
	return varies.share() > few
}

// latestOf returns, from the given time columns, the column that most often holds a row's latest time. That column is the safest to
// join on, because all values of a row are known by its latest time.
func (k *rowsByJoinKey) latestOf(columns []string) string {
	wins := map[string]int{}
	for i := 0; i < len(k.table.rowHashes) && len(columns) > 1; i++ {
		timeIn := func(column string) int64 {
			if at := k.table.timeMillisByColumn[column][i]; at < placeholdersFrom {
				return at
			}
			return feature.NoTime
		}
		wins[slices.MaxFunc(columns, func(a, b string) int { return cmp.Compare(timeIn(a), timeIn(b)) })]++
	}
	return slices.MaxFunc(columns, func(a, b string) int { return wins[a] - wins[b] })
}

// creationTime returns the time column from which the rows of details count. That is the latest column, unless it records what happens to
// a row after another time. Its name may say so, as updated_at does, if it equals that time in some rows. Or many rows may lack it, as they
// lack paid_at, while the others get it within longestWait.
func (k *rowsByJoinKey) creationTime(latest string) string {
	const longestWait = 90 * day
	var earlier []string
	for _, column := range k.table.timeColumns {
		var equal, lacking, soon conditionTally
		for i, from := range k.table.timeMillisByColumn[column] {
			at := k.table.timeMillisByColumn[latest][i]
			equal.add(at == from)
			lacking.add(isRealTime(from) && !isRealTime(at))
			if isRealTime(at) {
				soon.add(isRealTime(from) && at-from <= longestWait.Milliseconds())
			}
		}
		isChanged := changeName(latest) && !changeName(column) && equal.share() > few
		isAwaited := lacking.share() > few && lacking.trueCount >= minUnsetRows && soon.share() >= most
		if (isChanged || isAwaited) && k.variesWithinKeys(column) {
			earlier = append(earlier, column)
		}
	}
	if earlier == nil {
		return latest
	}
	return k.latestOf(earlier)
}

// mostRowsLack reports whether most rows have no time in any of the given columns, as most items of orders have no time of a return.
func (k *rowsByJoinKey) mostRowsLack(columns []string) bool {
	var timed conditionTally
	for i := range k.table.rowHashes {
		timed.add(slices.ContainsFunc(columns, func(name string) bool { return isRealTime(k.table.timeMillisByColumn[name][i]) }))
	}
	return timed.share() < 0.5
}

// eachEvent calls f for each event. at is the event's time. rowTimes holds the sorted times, from the given column, of the table rows
// with the event's key. An event is skipped if it has no time, or if rowTimes would be empty.
func (k *rowsByJoinKey) eachEvent(column string, f func(at int64, rowTimes []int64)) {
	rowTimes, eventTimes := k.table.timeMillisByColumn[column], k.events.timeMillisByColumn[k.baseClause.At]
	var times []int64
	for key, events := range k.eventsByKey {
		times = times[:0]
		for _, i := range k.tableRowsByKey[key] {
			if rowTimes[i] != feature.NoTime {
				times = append(times, rowTimes[i])
			}
		}
		slices.Sort(times)
		for _, i := range events {
			if len(times) > 0 && eventTimes[i] != feature.NoTime {
				f(eventTimes[i], times)
			}
		}
	}
}

// shareBeforeFirstRow returns the share of events that are earlier than all table rows of their key. Events whose key has no
// rows do not count.
func (k *rowsByJoinKey) shareBeforeFirstRow(column string) float64 {
	var early conditionTally
	k.eachEvent(column, func(at int64, times []int64) { early.add(at < times[0]) })
	return early.share()
}

// shareInPeriods returns the share of events that are covered by a table row with the same key. A row covers a period of length p that
// starts at its time in the given column. Events whose key has no rows do not count.
func (k *rowsByJoinKey) shareInPeriods(column string, p period) float64 {
	var inside conditionTally
	k.eachEvent(column, func(at int64, times []int64) {
		begun, _ := slices.BinarySearch(times, at+1)
		inside.add(begun > 0 && at < p.after(times[begun-1]))
	})
	return inside.share()
}
