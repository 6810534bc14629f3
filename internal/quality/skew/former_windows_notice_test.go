package skew

import (
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
)

func TestNoticeOfFormerWindows(t *testing.T) {
	leaky := tidemill.Former{VisibleLabelSources: true}
	for name, c := range map[string]struct {
		former      tidemill.Former
		by          string
		unconverted bool
		want        string
	}{
		"a new job":                    {by: "card"},
		"a job that will be converted": {former: leaky, by: "card", unconverted: true},
		"a meaning without an effect":  {former: tidemill.Former{LagByPosition: true, EmptyIsText: true}, by: "card"},
		"a window over the source":     {former: leaky, by: "card", want: "computes spent as an earlier release did"},
		"a key that is refused today":  {former: leaky, by: "cents", want: "it would leak the label"},
	} {
		a := &tidemill.Assignment{Unconverted: c.unconverted, Spec: tidemill.Spec{
			Former: c.former, Label: tidemill.LabelSpec{Column: "large", Type: tidemill.Binary}, Time: tidemill.TimeSpec{Column: "ts"},
			Columns: []tidemill.MemorySpec{
				{Name: "large", Expr: "cents > 500"}, {Name: "n", Count: "*", Within: time.Hour},
				{Name: "spent", Sum: "cents", By: []string{c.by}, Within: time.Hour},
			},
		}}
		got := formerWindowsNotice(a, payments)
		if (len(got) > 0) != (c.want != "") || len(got) > 0 && !strings.Contains(got[0].What, c.want) {
			t.Errorf("%s: %v, want %q", name, got, c.want)
		}
	}
}
