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

// The kinds.
const (
	Attributes Kind = "attributes"           // one row for each key
	History    Kind = "a history of changes" // a row is valid until its end, or until the key's next row
	Calendar   Kind = "a calendar"           // a row is valid for one period
	Details    Kind = "details"              // the rows of a key are aggregated
)

// A reading is one way to join a table.
type reading struct {
	kind Kind
	// link has the keys and times. It has no columns, and for details no aggregate yet.
	link tidemill.Lookup
	// uncertain is true if the rows fit the next reading just as well.
	uncertain bool
	// laterTimes lists the columns of attributes whose times are often later than the events, such as a last login.
	laterTimes []string
	windows    []time.Duration // for details, the lengths that are tried
	// simultaneous is the join with the row of the event's own time or period, if that row seems to be the event's result.
	simultaneous *tidemill.Lookup
}

// Shares of rows, keys or events.
const few, most = 0.05, 0.9

// Words in the names of the two ends of a validity.
const (
	startWords = "from|start|starts|started|begin|begins|since|effective|first.day|first.date"
	endWords   = "to|until|till|thru|through|end|ends|ended|expires|expiry|expired|expiration|last.day|last.date"
)

var startName, endName = namesWith(startWords), namesWith(endWords)

var (
	changeName      = namesWith("changed|change|updated|modified|effective|valid|since")
	overwrittenName = namesWith("last|latest")
)

// keyedRows holds a table and the events, grouped by one key. Its methods are pure, except that they reorder the groups.
type keyedRows struct {
	table, events    *frame
	rowsOf, eventsOf groups
	// link has the table's names and the key. Its At is the events' time, or "" if that is not known.
	link   tidemill.Lookup
	stated bool // whether the user has written the key
	sparse bool // whether the events lack the steps with a label of 0
}

// readings returns the readings that fit the rows, the likeliest first.
func (k *keyedRows) readings() ([]reading, error) {
	if k.link.Time != "" {
		return k.withStatedTime(), nil
	}
	times := slices.DeleteFunc(slices.Clone(k.table.timeColumns), func(name string) bool { return slices.Contains(k.link.Keys, name) })
	varying := slices.DeleteFunc(slices.Clone(times), func(name string) bool { return !k.variesWithinKeys(name) })
	if k.link.At == "" {
		if len(varying) > 0 && !k.stated {
			return nil, tidemill.Invalid("table %s has the time column %s, and the events have no single time to compare it with",
				"name the events' time with learn --time or the job's time.column, or "+writeClause, k.link.Topic, varying[0])
		}
		return k.withoutTime(nil), nil
	}
	later := slices.DeleteFunc(slices.Clone(times), func(name string) bool { return k.shareBeforeFirstRow(name) <= few })
	if k.stated && len(varying) == 0 {
		return k.withoutTime(later), nil
	}
	if ranges := k.withBothEnds(times); ranges != nil {
		return ranges, nil
	}

	// If each key has one time, that time matters only where the rows may be the outcome of the events, as returns or reviews are.
	belongsToEvents := k.eventsOf.rowsPerKey() == 1 && k.eventsOf.shareIn(k.rowsOf) >= most
	copiesEventTime := func(name string) bool { return k.shareInPeriods(name, period{length: day}) >= most }
	switch {
	case len(varying) > 0 && belongsToEvents && k.stated && k.shareBeforeFirstRow(k.latestOf(varying)) > most:
		return k.withoutTime(later), nil
	case len(varying) > 0:
		return k.withTime(k.latestOf(varying)), nil
	case len(times) > 0 && k.table.schema.HasField(lookup.DeletedColumn):
		return k.withTime(k.latestOf(times)), nil
	case len(later) > 0 && k.eventsOf.rowsPerKey() == 1 && !belongsToEvents && slices.ContainsFunc(times, copiesEventTime):
		return k.withTime(k.latestOf(later)), nil
	case k.eventsOf.rowsPerKey() == 1 && k.eventsOf.shareIn(k.rowsOf) < 0.5 && slices.ContainsFunc(times, copiesEventTime):
		return nil, tidemill.Invalid("some events have a row of their own day in table %s, which may hold their attributes or their results",
			"leave out a table of results; if a request can know the row, write "+sql.FormatJoinCondition(&k.link, "")+" after the file's name", k.link.Topic)
	case len(times) == 0 || len(later) < len(times):
		return k.withoutTime(later), nil
	}
	column := k.latestOf(times)
	followsEachEvent := belongsToEvents && k.rowsOf.rowsPerKey() == 1 && !k.isNamedAfterKey() && k.shareBeforeFirstRow(column) > most
	// As of a last login, an event would find a row only if the customer never came back.
	if !overwrittenName(column) && (followsEachEvent || k.eventsOf.shareIn(k.rowsOf) < most) {
		return k.withTime(column), nil
	}
	return k.withoutTime(later), nil
}

// withStatedTime returns the reading of a complete clause. If the rows look like details, their aggregates are tried too.
func (k *keyedRows) withStatedTime() []reading {
	stated := reading{kind: History, link: k.link}
	if lookup.IsCalendar(&k.link) {
		stated.kind = Calendar
	}
	if k.link.End.Column != "" || k.withTime(k.link.Time)[0].kind != Details {
		return []reading{stated}
	}
	return []reading{stated, {kind: Details, link: k.link}}
}

// isNamedAfterKey reports whether the table describes the things that its key names, as customers does with customer_id.
func (k *keyedRows) isNamedAfterKey() bool {
	return len(k.link.Keys) == 1 && (strings.EqualFold(k.link.Keys[0], "id") || refersTo(k.link.Keys[0], k.link.Topic))
}

// withoutTime returns the reading of a table whose rows are not told apart by a time.
func (k *keyedRows) withoutTime(laterTimes []string) []reading {
	r := reading{kind: Attributes, link: k.link, laterTimes: laterTimes}
	r.link.At = ""
	var repeated, conflicting tally
	for _, members := range k.rowsOf {
		repeated.add(len(members) > 1)
		conflicting.add(slices.ContainsFunc(members, func(i int32) bool { return k.table.contents[i] != k.table.contents[members[0]] }))
	}
	// Loading attributes refuses their duplicates.
	limit := few
	if k.isNamedAfterKey() || k.eventsOf.rowsPerKey() > 1 {
		limit = 0.25
	}
	onlyCopies := conflicting.yes == 0 && k.table.schema.NumFields() > len(k.link.Keys)
	if repeated.yes > 0 && !onlyCopies && (repeated.share() >= limit || k.hasLineNumbers()) {
		r.kind = Details
	}
	return []reading{r}
}

// hasLineNumbers reports whether a column numbers the rows of the events, so that nearly every key has exactly one row with the first number.
func (k *keyedRows) hasLineNumbers() bool {
	for _, marks := range [][]uint64{k.table.ones, k.table.zeros} {
		for c := range min(64, k.table.schema.NumFields()) {
			var single, several tally
			for _, members := range k.rowsOf {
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

// withBothEnds returns the readings of a table in which two of the given times are a row's start and end, or nil.
func (k *keyedRows) withBothEnds(times []string) []reading {
	for _, start := range times {
		from := k.table.times[start]
		for _, end := range times {
			to := k.table.times[end]
			var ordered, touches, endsDayBefore tally
			for i := range from {
				ordered.add(from[i] != feature.NoTime && (to[i] == feature.NoTime || from[i] <= to[i]))
			}
			if start == end || ordered.share() < 1-few {
				continue
			}
			var strict tally
			for a, b := range k.consecutive(start) {
				touches.add(to[a] == from[b])
				endsDayBefore.add(to[a] > from[a] && to[a] < from[b] && slices.Contains([]int64{1, 1000, day.Milliseconds()}, from[b]-to[a]))
				strict.add(from[a] < from[b])
			}
			chained := touches.share()+endsDayBefore.share() > 0.5 && strict.share() > 0.5
			if !chained && !(startName(start) && endName(end)) {
				continue
			}
			r := reading{kind: History, link: k.link}
			r.link.Time, r.link.End.Column = start, end
			switch {
			case touches.share() > few && touches.yes > 2*endsDayBefore.yes:
			case areDates(to): // the last day belongs to the row
				r.link.End.Offset = day
			case chained:
				r.link.End.Offset = time.Second
			}
			if chained || k.rowsOf.rowsPerKey() == 1 {
				return k.unlessUpdatedAt(r)
			}
			r.kind = Calendar
			return []reading{r, k.earlierRows(Details, end)}
		}
	}
	return nil
}

// unlessUpdatedAt returns a reading with both ends. If the newest rows end when they begin, the end is the time of a row's last update,
// and the result has none.
func (k *keyedRows) unlessUpdatedAt(r reading) []reading {
	var empty tally
	for _, members := range k.rowsOf {
		last := members[len(members)-1]
		empty.add(k.table.times[r.link.Time][last] == k.table.times[r.link.End.Column][last])
	}
	if empty.share() > 0.5 && !endName(r.link.End.Column) {
		r.link.End = tidemill.LookupEnd{}
	}
	return []reading{r}
}

// withTime returns the readings of a table whose rows have the time in the given column.
func (k *keyedRows) withTime(column string) []reading {
	history := reading{kind: History, link: k.link}
	history.link.Time = column
	if k.table.schema.HasField(lookup.DeletedColumn) || k.isNamedAfterKey() {
		return []reading{history}
	}
	times := k.table.times[column]
	step := periodOf(times)
	calendar := reading{kind: Calendar, link: history.link}
	calendar.link.End = tidemill.LookupEnd{Column: column, Months: step.months, Offset: step.length}
	details := k.earlierRows(Details, column)

	var tied, adjacent, changed tally
	for a, b := range k.consecutive(column) {
		tied.add(times[a] == times[b])
		adjacent.add(times[b] == step.after(times[a]))
		changed.add(k.table.contents[a] != k.table.contents[b])
	}
	eventsPerKey := k.eventsOf.rowsPerKey()
	periodic := step != period{} && tied.share() < few && k.shareInPeriods(column, step) > 0
	// A row of a history changes a value, and its first row precedes the key's events.
	changes, begins := changed.share() > 1-few, k.shareBeforeFirstRow(column) < 0.01
	recordsChanges := begins && changeName(column)
	hasFewRows := k.rowsOf.rowsPerKey() <= 2 || (k.rowsOf.rowsPerKey() <= eventsPerKey && (begins || changeName(column)))
	switch {
	case periodic && len(k.link.Keys) == 0:
		return []reading{calendar}
	case len(k.link.Keys) == 0:
		return nil
	case tied.share() > 0.2:
		return []reading{details}
	case !k.sparse && k.resultsFromEvents(column, cmp.Or(step, instant), adjacent.share() >= most):
		details.simultaneous = &history.link
		if periodic && !recordsChanges {
			details.simultaneous = &calendar.link
			details.link.Back = step.longest()
		}
		lastRow := details
		lastRow.kind = History
		if recordsChanges {
			return []reading{lastRow, details}
		}
		return []reading{details, lastRow}
	case periodic && adjacent.share() >= most:
		return []reading{calendar, history, details}
	case periodic && eventsPerKey >= k.rowsOf.rowsPerKey() && ((changes && begins) || recordsChanges):
		return []reading{history, calendar, details}
	case periodic && eventsPerKey >= max(minEventsOfCalendar, k.rowsOf.rowsPerKey()):
		calendar.uncertain = changes
		return []reading{calendar, history, details}
	case (recordsChanges || hasFewRows) && k.shareInPeriods(column, instant) < 0.25:
		return []reading{history, details}
	}
	return []reading{details, k.earlierRows(History, column)}
}

// minEventsOfCalendar is the number of events for each key from which a table with few dates may be a calendar. Keys with fewer events
// are more likely customers, whose rows of the same day may be caused by the event.
const minEventsOfCalendar = 10

// earlierRows returns a reading of the rows that certainly precede an event.
func (k *keyedRows) earlierRows(kind Kind, column string) reading {
	r := reading{kind: kind, link: k.link}
	r.link.Time, r.link.Back = column, time.Millisecond
	if areDates(k.table.times[column]) && !areDates(k.events.times[k.link.At]) {
		r.link.Back = day
	}
	return r
}

// consecutive yields each row that has a time in the given column, with the next row of its key.
func (k *keyedRows) consecutive(column string) iter.Seq2[int32, int32] {
	times := k.table.times[column]
	return func(yield func(a, b int32) bool) {
		for _, members := range k.rowsOf {
			slices.SortFunc(members, func(a, b int32) int { return cmp.Or(cmp.Compare(times[a], times[b]), cmp.Compare(a, b)) })
			for i, b := range members[1:] {
				if times[members[i]] != feature.NoTime && !yield(members[i], b) {
					return
				}
			}
		}
	}
}

// variesWithinKeys reports whether a time tells the rows of a key apart.
func (k *keyedRows) variesWithinKeys(column string) bool {
	times := k.table.times[column]
	var varies tally
	for _, members := range k.rowsOf {
		if len(members) > 1 {
			varies.add(slices.ContainsFunc(members, func(i int32) bool { return times[i] != times[members[0]] }))
		}
	}
	return varies.share() > few
}

// latestOf returns the column that most often has a row's latest time, because all of the row's values are known by then.
func (k *keyedRows) latestOf(columns []string) string {
	wins := map[string]int{}
	for i := 0; i < len(k.table.contents) && len(columns) > 1; i++ {
		wins[slices.MaxFunc(columns, func(a, b string) int { return cmp.Compare(k.table.times[a][i], k.table.times[b][i]) })]++
	}
	return slices.MaxFunc(columns, func(a, b string) int { return wins[a] - wins[b] })
}

// eachEvent calls f with the time of each event whose key has rows with a time in the given column, and with these times in order.
func (k *keyedRows) eachEvent(column string, f func(at int64, rowTimes []int64)) {
	rowTimes, eventTimes := k.table.times[column], k.events.times[k.link.At]
	var times []int64
	for key, events := range k.eventsOf {
		times = times[:0]
		for _, i := range k.rowsOf[key] {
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

// shareBeforeFirstRow returns the share of the events with rows that are earlier than all of them.
func (k *keyedRows) shareBeforeFirstRow(column string) float64 {
	var early tally
	k.eachEvent(column, func(at int64, times []int64) { early.add(at < times[0]) })
	return early.share()
}

// shareInPeriods returns the share of the events with rows that lie in the period of one of them.
func (k *keyedRows) shareInPeriods(column string, p period) float64 {
	var inside tally
	k.eachEvent(column, func(at int64, times []int64) {
		begun, _ := slices.BinarySearch(times, at+1)
		inside.add(begun > 0 && at < p.after(times[begun-1]))
	})
	return inside.share()
}
