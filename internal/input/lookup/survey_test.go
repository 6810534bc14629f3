package lookup

import (
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

func TestNoteOnTimesWithoutAZone(t *testing.T) {
	local, unix, date := &arrow.TimestampType{Unit: arrow.Millisecond}, arrow.PrimitiveTypes.Int64, arrow.FixedWidthTypes.Date32
	for _, c := range []struct {
		events, table arrow.DataType
		zone, want    string
	}{
		{millis, local, "", "column at of table t has no time zone"},
		{unix, local, "", "column at of table t has no time zone"},
		{local, millis, "", "column ts of the events has no time zone"},
		{millis, date, "", "column at of table t has no time zone"},
		{date, unix, "", "column ts of the events has no time zone"},
		{local, date, "", ""},
		{millis, local, "UTC", ""},
		{local, local, "", ""},
		{millis, unix, "", ""},
	} {
		l := tidemill.Lookup{Topic: "t", Time: "at", At: "ts", Zone: c.zone, Aggregate: &tidemill.LookupAggregate{Function: "count"}}
		table := must(NewTable(DefinitionOf(&l), schemaOf("at", c.table)))
		notes := strings.Join(must(NewSurvey([]tidemill.Lookup{l}, []*Table{table}, schemaOf("ts", c.events)).Findings(0)), "\n")
		if !strings.HasPrefix(notes, c.want) || (c.want == "") != (notes == "") {
			t.Errorf("%s against %s in zone %q: the notes are %q", c.events, c.table, c.zone, notes)
		}
	}
}

func TestNoteOnLaterTimes(t *testing.T) {
	for value, want := range map[string]bool{"refund": true, "": false} {
		l := tidemill.Lookup{Topic: "t", Time: "at", At: "ts", Aggregate: &tidemill.LookupAggregate{Function: "count", Value: value}}
		table := must(NewTable(DefinitionOf(&l), schemaOf("at", millis, "refunded_at", millis)))
		if note := NewSurvey([]tidemill.Lookup{l}, []*Table{table}, eventSchema).LaterTimesNote(0); strings.Contains(note, "at refunded_at") != want {
			t.Errorf("value %q: the note is %q", value, note)
		}
	}
}
