package lookup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// A Survey joins a sample of events, and reports the joins that are probably mistaken.
type Survey struct {
	joiner *Joiner
	tables []*Table
	counts []Counts
	keys   []string // for each look-up, the key of some event
	// hasTimeOfDay is true for each look-up in which the time of some event is no date.
	hasTimeOfDay []bool
	err          error
}

// NewSurvey returns a Survey of events with the given schema. tables holds the table of each look-up.
func NewSurvey(lookups []tidemill.Lookup, tables []*Table, events *arrow.Schema) *Survey {
	n, joiner := len(lookups), NewJoiner(lookups, events)
	joiner.onlyCounts = true
	return &Survey{joiner: joiner, tables: tables, counts: make([]Counts, n), keys: make([]string, n), hasTimeOfDay: make([]bool, n)}
}

// Add joins events.
func (s *Survey) Add(events arrow.RecordBatch) {
	joined, _, err := s.joiner.Join(s.tables, Events{Rows: events})
	if err != nil {
		s.err = cmp.Or(s.err, err)
		return
	}
	defer joined.Release()
	for i := range s.counts {
		s.counts[i].Add(s.joiner.Counts[i])
		if at := column(joined, s.joiner.lookups[i].At); at != nil && !s.hasTimeOfDay[i] {
			s.hasTimeOfDay[i] = slices.ContainsFunc(feature.ColumnToUnixMillis(nil, at), func(t int64) bool { return t != feature.NoTime && t%series.DayMillis != 0 })
		}
		var parts []arrow.Array
		for _, name := range s.joiner.lookups[i].By {
			parts = append(parts, column(joined, name))
		}
		if s.keys[i] != "" || slices.Contains(parts, nil) {
			continue
		}
		if at := slices.IndexFunc(HashKeys(parts, int(joined.NumRows())), func(key uint64) bool { return key != NoKey }); at >= 0 {
			s.keys[i] = keyText(parts, at)
		}
	}
}

// notableShare is the share of events from which an outcome gets a note.
const notableShare = 0.05

// Findings returns notes on look-up i. The error is a *tidemill.InputError if no event has found a row, or if the join may read later values.
func (s *Survey) Findings(i int) (notes []string, err error) {
	l, c, stats := &s.joiner.lookups[i], &s.counts[i], s.tables[i].Stats()
	note := func(format string, args ...any) { notes = append(notes, fmt.Sprintf(format, args...)) }
	percent := func(n int64) float64 { return 100 * float64(n) / float64(c.Events()) }
	notable := func(n int64) bool { return float64(n) > notableShare*float64(c.Events()) }
	oldest := time.UnixMilli(stats.Oldest).UTC().Format(time.RFC3339)
	hasOneRowPerKey := func() bool {
		return stats.Rows == stats.Keys && stats.Keys > 1 && stats.HistoryBytes == 0 && !s.tables[i].hasDropped()
	}

	if l.Aggregate == nil && l.End.Column == "" && !l.Current && (l.Time == "" || hasOneRowPerKey()) {
		note("table %s has no history: past events see today's values, which may hold their outcome", l.Topic)
	}
	if err := s.ambiguity(i); err != nil {
		return notes, err
	}
	if l.Aggregate == nil && l.Time == "" && stats.Replaced > 0 {
		note("table %s has several rows for the key %q, and every past event gets the last one", l.Topic, stats.ReplacedKey)
	}
	if lacking, _, _ := s.timeWithoutZone(i); lacking != "" {
		note("the dates in %s begin at midnight in UTC; learn --zone or time.zone names another zone", lacking)
	}
	if names := s.tables[i].HindsightColumns(); len(names) > 0 {
		note("table %s fills in %s when a row is replaced or ends, which a request cannot know; a model does not read that", l.Topic, strings.Join(names, ", "))
	}
	if stats.Unusable > 0 && l.Aggregate == nil {
		note("%d rows of table %s lack a key or a time, and match no event", stats.Unusable, l.Topic)
	}
	switch {
	case s.err != nil || c.Events() == 0:
		return notes, s.err
	case stats.Keys == 0 && l.Aggregate != nil && (l.Aggregate.Where != "" || join.Function(l.Aggregate.Function) == join.Exists):
		note("no row of topic %s counts for %s yet", l.Topic, l.Name)
		return notes, nil
	case stats.Keys == 0:
		return notes, tidemill.Invalid("topic %s has no row that an event could find", "produce the table first", l.Topic)
	case l.DigitDates && isNumber(s.tables[i].timeField) && stats.Newest < feature.EarliestUnixTime && stats.Oldest >= 0:
		return notes, tidemill.Invalid("column %q of table %s holds numbers that are too small to be Unix times", "name a column of dates, timestamps or Unix times", l.Time, l.Topic)
	case c.Found == 0 && c.Ended > 0:
		return notes, tidemill.Invalid("no row of table %s is valid at the time of an event", "check the end of the rows in ON, or leave it out so that a row holds until the next one", l.Topic)
	case c.Found == 0 && c.TooEarly > 0:
		return notes, tidemill.Invalid("all events are earlier than their rows in table %s, whose oldest time is %s", "if "+l.Time+
			" is the time of loading, start the job there, or compare no times and write "+l.Topic+" "+CurrentClause, l.Topic, oldest)
	case c.Found == 0:
		err := tidemill.Invalid("no event finds its key in topic %s: the events have keys such as %q in %s, and the topic such as %q in %s",
			"compare other columns, or write the keys alike", l.Topic, s.keys[i], strings.Join(l.By, ", "), stats.SomeKey, strings.Join(l.Keys, ", "))
		if l.Aggregate == nil || l.Aggregate.Where == "" {
			return notes, err
		}
		note("%v", err) // a rare condition may leave few keys
		return notes, nil
	case l.Aggregate != nil:
		return notes, nil
	case l.End.Column != "":
		if notable(c.TooEarly + c.Unknown) {
			note("%.3g %% of the events get a row of table %s; the others have none that is valid at their time, and get nulls", percent(c.Found), l.Topic)
		}
	}
	if notable(c.TooEarly) && l.End.Column == "" {
		note("%.0f %% of the events are earlier than their key's first row in table %s, whose oldest time is %s; they get nulls", percent(c.TooEarly), l.Topic, oldest)
	}
	if notable(c.Unknown) && l.End.Column == "" {
		note("%.0f %% of the events have a key that is missing, deleted or not in table %s; they get nulls", percent(c.Unknown), l.Topic)
	}
	if notable(c.SameTime) {
		note("%.0f %% of the events get a row of table %s with their own time; if events cause these rows, write > instead of >=", percent(c.SameTime), l.Topic)
	}
	return notes, nil
}

// ambiguity returns a *tidemill.InputError if look-up i has two readings, one of which lets events see later values.
func (s *Survey) ambiguity(i int) error {
	l, stats := &s.joiner.lookups[i], s.tables[i].Stats()
	if l.Aggregate == nil && l.Time == "" && !l.Current && float64(stats.Replaced) > notableShare*float64(stats.Keys) {
		return tidemill.Invalid("table %s has different rows for keys such as %q, and no time that says which one a past event should get",
			"add a further key to ON, or give the table a time; for the last row of each key, write "+expr.QuoteIdentifier(l.Topic)+" "+CurrentClause, l.Topic, stats.ReplacedKey)
	}
	if lacking, other, areDates := s.timeWithoutZone(i); lacking != "" && !areDates {
		return tidemill.Invalid("%s has no time zone, unlike %s", "name its zone, which may be UTC, with learn --zone or in time.zone", lacking, other)
	}
	return nil
}

// IsConclusive reports whether an error of Findings for look-up i will hold for later rows too.
func (s *Survey) IsConclusive(i int) bool {
	const enough = 100
	return s.ambiguity(i) != nil || (s.joiner.lookups[i].Aggregate == nil && s.counts[i].Events() >= enough && s.tables[i].Stats().Keys >= enough)
}

// LaterTimesNote warns that aggregate i of a statement may read values that its rows get at another time. It returns "" if the
// aggregate reads no value, or the table has no other time.
func (s *Survey) LaterTimesNote(i int) string {
	l := &s.joiner.lookups[i]
	others := slices.DeleteFunc(slices.Clone(s.tables[i].timeColumns), func(name string) bool { return name == l.Time || slices.Contains(l.Keys, name) })
	if l.Aggregate == nil || l.Time == "" || l.Aggregate.Value+l.Aggregate.Where == "" || len(others) == 0 {
		return ""
	}
	return fmt.Sprintf("rows of topic %s count from %s with all their values; if a value is filled in later, at %s, compare that time with the event's instead",
		l.Topic, l.Time, strings.Join(others, " or "))
}

// timeWithoutZone describes the two times that look-up i compares, if only one has a zone and the job names none. Otherwise it returns "".
// areDates is true if the one without a zone holds only dates.
func (s *Survey) timeWithoutZone(i int) (lacking, other string, areDates bool) {
	l := &s.joiner.lookups[i]
	at, found := colname.Field(s.joiner.events, l.At)
	if !found || l.Time == "" || l.Zone != "" {
		return "", "", false
	}
	stats, own := s.tables[i].Stats(), s.tables[i].timeField
	ofEvents, ofTable := "column "+l.At+" of the events", "column "+l.Time+" of table "+l.Topic
	tableHasDates := stats.Oldest%series.DayMillis == 0 && stats.Newest%series.DayMillis == 0
	switch {
	case feature.TimeRule{}.IsLocal(own) && HasZone(at) && !(isNumber(at) && !s.hasTimeOfDay[i]):
		return ofTable, ofEvents, tableHasDates || stats.Keys == 0
	case feature.TimeRule{}.IsLocal(at) && HasZone(own) && !(isNumber(own) && tableHasDates):
		return ofEvents, ofTable, !s.hasTimeOfDay[i]
	}
	return "", "", false
}

// HasZone reports whether a time column holds instants: timestamps with a zone, or Unix times.
func HasZone(f arrow.Field) bool {
	return isNumber(f) || feature.IsInstantType(f)
}

// hasDropped reports whether the table has dropped history.
func (t *Table) hasDropped() bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, r := range t.single.all() {
		if r.has(flagTruncated) {
			return true
		}
	}
	return false
}
