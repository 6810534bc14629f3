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
	"github.com/tidemill/tidemill/internal/text/colname"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// Ever is the interval of a subquery that states no time, over a topic that has times.
const Ever = 36500 * 24 * time.Hour

// CurrentClause follows the name of a table whose times are no history.
const CurrentClause = "FOR SYSTEM_TIME AS OF CURRENT_TIMESTAMP"

// A Resolver completes the look-ups of a statement from samples of their rows. A look-up that compares no times is made as of the event
// if its table has times.
type Resolver struct {
	Events Input
	Open   func(topic string) (Input, error)
	// Job has the zone, and the events' time column unless that is to be inferred.
	Job *tidemill.Spec
	// Notes has a line for each look-up whose times were chosen.
	Notes []string
}

// Resolve is like the function of that name, and also decides how l reads times. joined has the columns of the events and of earlier
// look-ups, and table is the result of r.Open.
func (r *Resolver) Resolve(l tidemill.Lookup, joined *arrow.Schema, table Input) (_ tidemill.Lookup, err error) {
	l.Zone = r.Job.Time.Zone
	if l, err = Resolve(l, joined, table.Schema); err != nil {
		return l, err
	}
	if err := cmp.Or(table.checkTextTimes(l.Time), r.Events.checkTextTimes(l.At)); err != nil {
		return l, err
	}
	if l.Time == "" && !l.Current {
		if err := r.chooseTimes(&l, table); err != nil {
			return l, err
		}
	}
	MarkLocalDates(&l, joined, table.Schema)
	if a := l.Aggregate; a != nil && a.Where+a.Value != "" && !r.Job.Former.UTCDates {
		l.Aggregate = new(*a)
		l.Aggregate.Zone = l.Zone
	}
	if l.LocalDays {
		at, _ := colname.Field(joined, l.At)
		instants, err := feature.HoldsInstants(at, r.Events.Sample)
		if err != nil {
			return l, err
		}
		l.LocalDays = !instants && !r.Job.Former.UTCDates
	}
	if l.DigitDates {
		elapsed, err := r.Events.countsElapsedTime(l.At)
		l.DigitDates = !elapsed && !r.Job.Former.DaysAsSeconds
		return l, err
	}
	return l, nil
}

// These functions tell the meaning of a time column from its name.
var (
	// A planned time or a birth date says nothing about when a row was known.
	namesAttribute = hasWord("birth birthday birthdate dob born due deadline launch launches release planned scheduled renewal renews next maturity " +
		"to until till thru through end ends expires expiry expiration expire")
	namesOrigin = hasWord("signup signed created registered registration opened joined founded since first")
	namesChange = hasWord("changed change updated update modified last latest")
)

// few and most are the shares that count as hardly any and as nearly all.
const few, most = 0.05, 0.9

// chooseTimes makes a look-up that compares no times read only the rows up to the event's time, unless its table has no times that say
// when a row was known. It returns a *tidemill.InputError if neither reading is safe.
func (r *Resolver) chooseTimes(l *tidemill.Lookup, table Input) error {
	clock, err := zone.New(l.Zone)
	if err != nil {
		return err
	}
	at, _ := colname.Field(r.Events.Schema, r.Job.Time.Column)
	elapsed, err := r.Events.countsElapsedTime(at.Name)
	if err != nil {
		return err
	}
	rule := feature.TimeRule{Zone: clock, NoDigits: elapsed}
	columns, doubtful, err := table.timeColumns(at.Name, elapsed)
	columns = slices.DeleteFunc(slices.Concat(columns, doubtful), func(name string) bool { return slices.Contains(l.Keys, name) || IsChangeColumn(name) })
	if err != nil || len(columns) == 0 {
		return err
	}
	rows, err := table.readTimes(tableSample, l.Keys, columns, rule)
	if err != nil {
		return err
	}
	eventColumns := []string{at.Name}
	if at.Name == "" {
		if eventColumns, _, err = r.Events.timeColumns("", false); err != nil {
			return err
		}
	}
	events, err := r.Events.readTimes(eventSample, l.By, eventColumns, rule)
	if err != nil {
		return err
	}

	c := timeChoice{l: l, rows: rows, events: events, eventColumns: events.likelyEventTimes(), hasDeletes: table.Schema.HasField(DeletedColumn)}
	rows.columns = slices.DeleteFunc(rows.columns, func(name string) bool {
		return slices.Contains(doubtful, name) && !areOfPeriod(rows.times[name], events.times[cmp.Or(c.eventColumns...)])
	})
	column, err := c.tableTime()
	switch {
	case err != nil || column == "":
		return err
	case len(c.eventColumns) != 1:
		return tidemill.Invalid("table %s has the time %s, and the events have no single time to compare it with",
			"name the events' time in time.column; "+c.orCurrent(), l.Topic, column)
	}
	l.Time, l.At = column, c.eventColumns[0]
	if l.Aggregate != nil {
		l.Aggregate = new(*l.Aggregate)
		l.Aggregate.Within = Ever
	}
	r.Notes = append(r.Notes, fmt.Sprintf("%s reads topic %s as of each event: only rows with %s <= %s", l.Name, l.Topic, l.Time, l.At))
	return nil
}

// A timeChoice chooses the column from which the rows of a look-up count.
type timeChoice struct {
	l            *tidemill.Lookup
	rows, events *timeSample
	eventColumns []string // the columns that may be the events' time, the earliest first
	hasDeletes   bool
}

// tableTime returns the column, or "" if the table's times are only attributes.
func (c *timeChoice) tableTime() (string, error) {
	varying := slices.DeleteFunc(slices.Clone(c.rows.columns), func(name string) bool { return !c.rows.variesWithinKeys(name) })
	switch {
	case len(c.rows.keys) == 0:
		return c.timeOfEmptyTable()
	case len(varying) > 0 && c.l.Aggregate == nil:
		return c.timeOfHistory(varying)
	case len(c.eventColumns) == 0 && len(varying) == 0:
		return "", nil
	}

	var complete, sparse []string
	for _, name := range c.rows.columns {
		isSparse := c.rows.missingShare(name) > 0
		switch later, _ := c.laterShare(name); {
		case namesAttribute(name):
		case later == 0 && len(varying) == 0 && (isSparse || (namesOrigin(name) && !c.hasDeletes)):
		case c.rows.missingShare(name) > few:
			sparse = append(sparse, name)
		default:
			complete = append(complete, name)
		}
	}
	if len(sparse) > 0 && (c.l.Aggregate == nil || len(complete) == 0) {
		return "", c.refuse(sparse[0], "some rows of table %s lack %s, and others have it later than their events", c.l.Topic, sparse[0])
	}
	if len(complete) == 0 {
		return "", nil
	}

	// If nearly every event has a row, a late row is no rare outcome. Its time may be that of an export, or of an overwritten row, and
	// then a missing match would reveal the change.
	column := c.rows.latestFirst(complete)[0]
	switch later, matched := c.laterShare(column); {
	case matched >= most && later >= most:
		return "", c.refuse(column, "%s of table %s is later than nearly all events, so they would find no row", column, c.l.Topic)
	case matched >= most && later > few && namesChange(column) && c.l.Aggregate == nil:
		return "", c.refuse(column, "table %s has only the latest row of each key, and %s is later than %.0f %% of the events", c.l.Topic, column, 100*later)
	}
	return column, nil
}

// timeOfHistory returns the column for a table whose keys have rows with different times in the given columns. All values of a row are
// known by its latest time.
func (c *timeChoice) timeOfHistory(varying []string) (string, error) {
	starts := slices.DeleteFunc(slices.Clone(varying), func(name string) bool { return namesAttribute(name) || c.rows.missingShare(name) > few })
	if len(starts) == 0 {
		return "", c.refuse(varying[0], "the keys of table %s have several rows, and %s may not be the time from which a row holds", c.l.Topic, strings.Join(varying, " or "))
	}
	return c.rows.latestFirst(starts)[0], nil
}

func (c *timeChoice) timeOfEmptyTable() (string, error) {
	names := slices.DeleteFunc(slices.Clone(c.rows.columns), namesAttribute)
	if changes := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !namesChange(name) }); len(changes) == 1 {
		names = changes
	}
	if len(names) > 1 {
		return "", c.refuse(names[0], "table %s has no rows yet, and several times: %s", c.l.Topic, strings.Join(names, ", "))
	}
	return cmp.Or(names...), nil
}

// laterShare returns the share of the events with a row that are earlier than all rows of their key, by the table's given column. It
// also returns the share of the events that have a row.
func (c *timeChoice) laterShare(column string) (later, matched float64) {
	if len(c.eventColumns) == 0 {
		return 0, 0
	}
	first := c.rows.firstTimes(column)
	var early, found float64
	for i, at := range c.events.times[c.eventColumns[0]] {
		key := c.rows.keys[i%len(c.rows.keys)] // stands in for a key that comes from another join
		if c.events.hasKeys {
			key = c.events.keys[i]
		}
		if from, ok := first[key]; ok && at != feature.NoTime {
			found++
			if from > at {
				early++
			}
		}
	}
	return early / max(1, found), found / float64(max(1, len(c.events.keys)))
}

// refuse returns an error whose advice has the clauses for both readings.
func (c *timeChoice) refuse(column, format string, args ...any) error {
	at, own := expr.QuoteIdentifier(cmp.Or(cmp.Or(c.eventColumns...), "ts")), expr.QuoteIdentifier(column)
	remedy := fmt.Sprintf("if a row is known only from %s on, write ASOF LEFT JOIN and add AND %s >= %s.%[1]s", own, at, expr.QuoteIdentifier(c.l.Name))
	if c.l.Aggregate != nil {
		remedy = fmt.Sprintf("if a row is known only from %s on, bound that time, as in BETWEEN p.%s - INTERVAL '30' DAY AND p.%[2]s", own, at)
	}
	return tidemill.Invalid(format, remedy+"; "+c.orCurrent(), args...)
}

func (c *timeChoice) orCurrent() string {
	return fmt.Sprintf("if the rows' values were the same at the time of each event, write %s %s", expr.QuoteIdentifier(c.l.Topic), CurrentClause)
}
