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
	for name, c := range map[string]struct {
		change        func(s *tidemill.Spec)
		lacking, want string
	}{
		"the same join":        {func(*tidemill.Spec) {}, "t.unused", ""},
		"a newer table":        {func(s *tidemill.Spec) { s.Stream.Lookups[0].Topic = "t-2" }, "", ""},
		"an unjoined column":   {func(s *tidemill.Spec) { s.Ignore = []string{"own"} }, "", ""},
		"another label":        {func(s *tidemill.Spec) { s.Label.Column = "z" }, "t.x", ""},
		"an ignored column":    {func(s *tidemill.Spec) { s.Ignore = []string{"t.x"} }, "", "t.x"},
		"a dropped column":     {func(s *tidemill.Spec) { s.Stream.Lookups = nil }, "t.x", "t.x"},
		"a zone":               {func(s *tidemill.Spec) { s.Stream.Lookups[0].Zone = "Asia/Tokyo" }, "", "t.x"},
		"another time":         {func(s *tidemill.Spec) { s.Stream.Lookups[0].Time = "refunded_at" }, "", "t.x"},
		"a stricter condition": {func(s *tidemill.Spec) { s.Stream.Lookups[0].Back = time.Millisecond }, "", "t.x"},
	} {
		s := job()
		c.change(s)
		if got := correctedColumn(job(), s, func(column string) bool { return column != c.lacking }); got != c.want {
			t.Errorf("%s: the column is %q, want %q", name, got, c.want)
		}
	}
}
