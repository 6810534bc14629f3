package line

import (
	"testing"
	"time"

	"github.com/tidemill/tidemill"
)

func TestCorrectedColumn(t *testing.T) {
	job := func() *tidemill.Spec {
		s := &tidemill.Spec{Label: tidemill.LabelSpec{Column: "y"}, Features: []tidemill.FeatureSpec{{Column: "own"}, {Column: "t.x"}}}
		s.Stream.Lookups = []tidemill.Lookup{{Name: "t", Topic: "t", Time: "at", At: "ts", Columns: []tidemill.LookupColumn{{Name: "t.x"}, {Name: "t.unused"}}}}
		return s
	}
	dropX := func(s *tidemill.Spec) { s.Features = s.Features[:1] }
	for name, c := range map[string]struct {
		change func(s *tidemill.Spec)
		want   string
	}{
		"the same join":      {func(*tidemill.Spec) {}, ""},
		"a newer table":      {func(s *tidemill.Spec) { s.Stream.Lookups[0].Topic = "t-2" }, ""},
		"an unjoined column": {func(s *tidemill.Spec) { s.Features = s.Features[1:] }, ""},
		"a dropped column":   {dropX, ""},
		"a longer distance":  {func(s *tidemill.Spec) { s.Stream.Lookups[0].Back = time.Hour }, ""},
		"no times":           {func(s *tidemill.Spec) { s.Stream.Lookups[0].Time, s.Stream.Lookups[0].At = "", "" }, ""},
		"a dropped leak": {func(s *tidemill.Spec) {
			dropX(s)
			s.Stream.Lookups[0].Columns[0].Hindsight = true
		}, "t.x"},
		"an ignored column": {func(s *tidemill.Spec) {
			dropX(s)
			s.Choice = &tidemill.Choice{Columns: []tidemill.ColumnUse{{Name: "t.x", As: tidemill.AsLeftOut, Why: "the job ignores it"}}}
		}, "t.x"},
		"a zone":               {func(s *tidemill.Spec) { s.Stream.Lookups[0].Zone = "Asia/Tokyo" }, "t.x"},
		"another time":         {func(s *tidemill.Spec) { s.Stream.Lookups[0].Time = "refunded_at" }, "t.x"},
		"a stricter condition": {func(s *tidemill.Spec) { s.Stream.Lookups[0].Back = time.Millisecond }, "t.x"},
		"another label": {func(s *tidemill.Spec) {
			dropX(s)
			s.Label.Column = "z"
		}, ""},
		"a column that has become constant": {func(s *tidemill.Spec) {
			dropX(s)
			s.Choice = &tidemill.Choice{Columns: []tidemill.ColumnUse{{Name: "t.x", As: tidemill.AsLeftOut, Why: "it has one value"}}}
		}, ""},
	} {
		s := job()
		c.change(s)
		if got := correctedColumn(job(), s); got != c.want {
			t.Errorf("%s: the column is %q, want %q", name, got, c.want)
		}
	}
}
