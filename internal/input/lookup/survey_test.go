package lookup

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
)

func TestAmbiguousJoinsAreRefused(t *testing.T) {
	const instant, local, date = ":instant; 1 2026-03-01T10:00:00Z", ":local; 1 2026-03-01T10:00:00", ":date; 1 2026-03-01"
	const unix, digits = "; 1 1772359200", "; 1 20260301"
	for _, c := range []struct{ events, table, zone, refusal, note string }{
		{events: instant, table: local, refusal: "column at of table t has no time zone"},
		{events: unix, table: local, refusal: "column at of table t has no time zone"},
		{events: local, table: instant, refusal: "column ts of the events has no time zone"},
		{events: instant, table: date, note: "the dates in column at of table t begin at midnight in UTC"},
		{events: ":date; 1 2026-03-02", table: unix, note: "the dates in column ts of the events"},
		{events: local, table: date},
		{events: local, table: digits},
		{events: instant, table: local, zone: "UTC"},
		{events: local, table: local},
		{events: instant, table: unix},
	} {
		l := tidemill.Lookup{Name: "t", Topic: "t", Keys: []string{"id"}, By: []string{"id"}, Time: "at", At: "ts", Aggregate: &tidemill.LookupAggregate{Function: "count", Within: Ever}}
		notes, err := surveyOf(t, l, c.zone, "id ts"+c.events, "id at"+c.table)
		if (err == nil) != (c.refusal == "") || !strings.Contains(fmt.Sprint(err), c.refusal) || (notes == "") != (c.note == "") || !strings.Contains(notes, c.note) {
			t.Errorf("%+v: notes %q, error %v", c, notes, err)
		}
	}
	for _, current := range []bool{false, true} {
		l := tidemill.Lookup{Name: "t", Topic: "t", Keys: []string{"id"}, By: []string{"id"}, Current: current}
		if _, err := surveyOf(t, l, "", "id; 1", "id state:text; 1 ok; 1 blocked"); (err == nil) != current {
			t.Errorf("a history without times, current %v: %v", current, err)
		}
	}
}

// surveyOf returns the findings of a look-up. inputOf describes the texts.
func surveyOf(t *testing.T, l tidemill.Lookup, zone, events, table string) (string, error) {
	l, rows, loaded := loadLookup(t, l, tidemill.TimeSpec{Zone: zone}, events, table)
	survey := NewSurvey([]tidemill.Lookup{l}, []*Table{loaded}, rows.Schema())
	survey.Add(rows)
	notes, err := survey.Findings(0)
	return strings.Join(notes, "\n"), err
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
