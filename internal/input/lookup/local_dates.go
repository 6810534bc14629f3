package lookup

import (
	"cmp"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/text/colname"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// MarkLocalDates sets l.LocalDates if the look-up has a zone, and compares a column of dates with a time of another type. Dates that are
// compared only with dates need no zone. It sets l.DigitDates if a time is a number or a text, and l.LocalDays unless the type of the
// events' time shows instants.
func MarkLocalDates(l *tidemill.Lookup, events, table *arrow.Schema) {
	if l.Time == "" {
		l.LocalDates, l.DigitDates, l.LocalDays = false, false, false
		return
	}
	at, _ := colname.Field(events, l.At)
	start, _ := colname.Field(table, l.Time)
	end, _ := colname.Field(table, cmp.Or(l.End.Column, l.Time))
	isMixed := feature.IsDate(at) != feature.IsDate(start) || feature.IsDate(start) != feature.IsDate(end)
	l.LocalDates = isMixed && l.Zone != ""
	l.DigitDates = (at.Type != nil && !isTime(at)) || !isTime(start) || isNumber(end)
	isInZone := l.Zone != "" && (l.LocalDates || !feature.IsDate(at))
	l.LocalDays = isInZone && (l.Aggregate != nil || l.Back > time.Millisecond) && !feature.IsInstantType(at)
}

// EventTimes returns the times as of which l joins the events whose column f has the given values. clock has the zone of l.
func EventTimes(l *tidemill.Lookup, f arrow.Field, values arrow.Array, clock *zone.Converter) []int64 {
	return feature.TimeRule{Zone: clock, UTCDates: !l.LocalDates, NoDigits: !l.DigitDates}.UnixMillis(nil, f, values)
}

func (t *Table) timeRule() feature.TimeRule {
	return feature.TimeRule{Zone: t.zone, UTCDates: !t.def.LocalDates, NoDigits: !t.def.DigitDates}
}

// timesIn returns the times in the named column of a batch of the table.
func (t *Table) timesIn(batch arrow.RecordBatch, name string) []int64 {
	return t.timeRule().NamedColumn(batch, name)
}
