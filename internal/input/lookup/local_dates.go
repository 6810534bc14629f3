package lookup

import (
	"cmp"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/text/colname"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// MarkLocalDates sets l.LocalDates if the look-up has a zone, and compares a column of dates with a time of another type. Dates that are
// compared only with dates need no zone.
func MarkLocalDates(l *tidemill.Lookup, events, table *arrow.Schema) {
	at, _ := colname.Field(events, l.At)
	start, _ := colname.Field(table, l.Time)
	end, _ := colname.Field(table, cmp.Or(l.End.Column, l.Time))
	isMixed := l.Time != "" && (isDate(at) != isDate(start) || isDate(start) != isDate(end))
	l.LocalDates = isMixed && l.Zone != ""
}

func isDate(f arrow.Field) bool {
	return f.Type != nil && (f.Type.ID() == arrow.DATE32 || f.Type.ID() == arrow.DATE64)
}

// timeColumn describes column f as a look-up reads it. With localDates, a date is the local time at which its day begins.
func timeColumn(f arrow.Field, localDates bool) arrow.Field {
	if localDates && isDate(f) {
		return zone.MarkColumnAsLocalTime(arrow.Field{Name: f.Name, Type: arrow.FixedWidthTypes.Timestamp_ms})
	}
	return f
}

// EventTimes returns the times as of which l joins the events whose column f has the given values. clock has the zone of l.
func EventTimes(l *tidemill.Lookup, f arrow.Field, values arrow.Array, clock *zone.Converter) []int64 {
	return feature.FieldToUnixMillis(timeColumn(f, l.LocalDates), values, clock)
}

// times returns the times in the table's column f.
func (t *Table) times(f arrow.Field, values arrow.Array) []int64 {
	return feature.FieldToUnixMillis(timeColumn(f, t.def.LocalDates), values, t.zone)
}

// timesIn returns the times in the named column of a batch of the table.
func (t *Table) timesIn(batch arrow.RecordBatch, name string) []int64 {
	at := batch.Schema().FieldIndices(name)[0]
	return t.times(batch.Schema().Field(at), batch.Column(at))
}
