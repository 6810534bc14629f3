package windowed_test

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

// jobWithEveryKindOfPage has one column in each group. Its label is computed from cents.
func jobWithEveryKindOfPage(delay time.Duration) *tidemill.Spec {
	shop := []string{"shop"}
	s := job(
		tidemill.MemorySpec{Name: "large", Expr: "cents > 500"},
		tidemill.MemorySpec{Name: "plain", Sum: "amount", By: shop, Within: time.Hour},
		tidemill.MemorySpec{Name: "text_key", Count: "*", By: []string{"card"}, Within: time.Hour},
		tidemill.MemorySpec{Name: "text_value", Distinct: "card", Within: time.Hour},
		tidemill.MemorySpec{Name: "text_history", Recent: "card", N: 3, By: shop, Within: time.Hour},
		tidemill.MemorySpec{Name: "lag", Lag: "amount", By: shop, Within: 3 * time.Hour},
		tidemill.MemorySpec{Name: "label", Mean: "large", By: shop, Within: time.Hour},
		tidemill.MemorySpec{Name: "source", Sum: "cents", By: shop, Within: 24 * time.Hour},
		tidemill.MemorySpec{Name: "source_history", Recent: "cents", N: 3, By: shop, Within: time.Hour},
	)
	s.Label = tidemill.LabelSpec{Column: "large", Type: tidemill.Binary, Delay: tidemill.Delay{Time: delay}}
	return s
}

// A warm start that clears a former meaning computes exactly those windows again whose pages depend on it.
func TestWindowsThatAFormerMeaningChanges(t *testing.T) {
	const all = "all"
	template := func(s *tidemill.Spec) {
		s.Columns = append(s.Columns, tidemill.MemorySpec{Name: "kind", Expr: "LOG_TEMPLATE(card)"},
			tidemill.MemorySpec{Name: "by_kind", Count: "*", By: []string{"kind"}, Within: time.Hour},
			tidemill.MemorySpec{Name: "kinds", Distinct: "log_template(card)", Within: 24 * time.Hour})
	}
	where := func(text string) func(*tidemill.Spec) { return func(s *tidemill.Spec) { s.Where = text } }
	dedup := func(id string) func(*tidemill.Spec) {
		return func(s *tidemill.Spec) { s.Dedup = tidemill.DedupSpec{Column: id, Within: time.Hour} }
	}
	label := func(text string) func(*tidemill.Spec) { return func(s *tidemill.Spec) { s.Columns[0].Expr = text } }
	delayed := func(s *tidemill.Spec) { s.Label.Delay.Time = time.Hour }
	type former = tidemill.Former
	for name, c := range map[string]struct {
		former former
		change func(*tidemill.Spec)
		want   string
	}{
		"the model":                {former{ZeroStart: true, RawAccents: true, EmptyIsCategory: true}, nil, ""},
		"the times of requests":    {former{NoLocalTimes: true}, func(s *tidemill.Spec) { s.Time.Zone = "Europe/Berlin" }, ""},
		"empty texts":              {former{EmptyIsText: true}, where("shop > 0"), "text_history text_key text_value"},
		"empty texts in where":     {former{EmptyIsText: true}, where("card IS NOT NULL"), all},
		"empty ids":                {former{EmptyIsText: true}, dedup("card"), all},
		"empty texts in the label": {former{EmptyIsText: true}, label("card IS NULL AND cents > 0"), "label source source_history text_history text_key text_value"},
		"ties":                     {former{VisibleTies: true}, nil, "label source source_history"},
		"ties with a delay":        {former{VisibleTies: true}, delayed, ""},
		"label sources":            {former{VisibleLabelSources: true}, nil, "source"},
		"a source in another case": {former{VisibleLabelSources: true}, label("CENTS > 500"), "label source source_history"},
		"the delay":                {former{InexactDelay: true}, delayed, "label source"},
		"no delay":                 {former{InexactDelay: true}, nil, ""},
		"lag":                      {former{LagByPosition: true}, nil, "lag"},
		"templates":                {former{CutTracebacks: true}, template, "by_kind kinds"},
		"templates in where":       {former{CutTracebacks: true}, where("LOG_TEMPLATE(card) <> 'a'"), all},
		"repeats":                  {former{OnlyLaterRepeats: true}, dedup("shop"), all},
		"no dedup":                 {former{OnlyLaterRepeats: true}, nil, ""},
	} {
		today := jobWithEveryKindOfPage(0)
		if c.change != nil {
			c.change(today)
		}
		old := *today
		old.Former = c.former
		names, none := compile(t, today).Lacks(compile(t, &old))
		slices.Sort(names)
		got := strings.Join(names, " ")
		if none {
			got = all
		}
		if got != c.want {
			t.Errorf("%s: the new job lacks %q, want %q", name, got, c.want)
		}
		if names, _ := compile(t, &old).Lacks(compile(t, &old)); len(names) > 0 {
			t.Errorf("%s: the old job lacks its own %v", name, names)
		}
	}
}

// Snapshots hold pages by their ids. The sums are those of the releases that had these meanings.
func TestIDsOfStoredPages(t *testing.T) {
	third := tidemill.Former{EmptyIsText: true, NoLocalTimes: true, VisibleTies: true, VisibleLabelSources: true, OnlyLaterRepeats: true, InexactDelay: true, CutTracebacks: true}
	for _, c := range []struct {
		former tidemill.Former
		want   [2]uint64 // without and with a delay
	}{
		{third, [2]uint64{0xab96c9d9474e1f9d, 0x46ef58710e70d353}},
		{tidemill.Former{InexactDelay: true, CutTracebacks: true}, [2]uint64{0xa5bbcdbe70f179d9, 0x42f3a9bab0e47e3b}},
		{tidemill.Former{CutTracebacks: true}, [2]uint64{0xa5bbcdbe70f179d9, 0x11fcbb28f99a6a44}},
		{tidemill.Former{}, [2]uint64{0xa5bbcdbe70f179d9, 0x11fcbb28f99a6a44}},
	} {
		var got [2]uint64
		for i, delay := range []time.Duration{0, time.Hour} {
			s := jobWithEveryKindOfPage(delay)
			s.Former = c.former
			p := compile(t, s)
			pages := p.Pages()
			remembered(t, p, pages, rand.New(rand.NewPCG(1, 1)), []payment{{card: "a", shop: 1, ms: 1_700_000_000_000, cents: 900}})
			pages.Export(0, func(_ int, id uint64, _ []float32) { got[i] += id })
		}
		if got != c.want {
			t.Errorf("%+v: the ids add up to %#v", c.former, got)
		}
	}
}

// An old job may have a key that gives its label away. It still compiles, but not without its former meaning.
func TestKeyThatIsTheLabelsSource(t *testing.T) {
	s := jobWithEveryKindOfPage(0)
	s.Columns[1].By = []string{"cents"}
	if _, err := windowed.Compile(s, schema, nil); err == nil || !strings.Contains(err.Error(), "leak the label") {
		t.Errorf("a new job: %v", err)
	}
	s.Former.VisibleLabelSources = true
	compile(t, s)
}
