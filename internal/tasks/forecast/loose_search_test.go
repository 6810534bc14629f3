package forecast

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// workingDay returns the first day from t on that is no Saturday or Sunday. by is 1 or -1.
func workingDay(t time.Time, by int) time.Time {
	for t.Weekday() == time.Saturday || t.Weekday() == time.Sunday {
		t = t.AddDate(0, 0, by)
	}
	return t
}

func midnight(year, month, d int) time.Time {
	return time.Date(year, time.Month(month), d, 0, 0, 0, 0, time.UTC)
}

// Every row gets the number of its own step, and an origin that is a fixed number of steps earlier.
func TestLooseSteps(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	jitter := func(t time.Time, most time.Duration) time.Time {
		return t.Add(time.Duration(r.Int64N(int64(2*most))) - most)
	}
	every := func(days int) func(int) time.Time {
		return func(k int) time.Time { return midnight(2020, 1, 2+days*k) }
	}
	midnights := func(name string, months, days int) func(int) time.Time {
		clock, _ := zone.New(name)
		return func(k int) time.Time {
			return time.UnixMicro(clock.ToInstant(midnight(2024, 1+months*k, 1+days*k).UnixMicro()))
		}
	}
	for name, c := range map[string]struct {
		at          func(k int) time.Time
		steps       int
		step, delay string
		lead        int64
		anchored    bool
		zone        string
	}{
		"last working days":   {func(k int) time.Time { return workingDay(midnight(2018, k+2, 0), -1) }, 60, "1 month", "3 months", 3, false, ""},
		"first working days":  {func(k int) time.Time { return workingDay(midnight(2018, k+1, 1), 1) }, 20, "1 month", "1 month", 1, false, ""},
		"ends of quarters":    {func(k int) time.Time { return workingDay(midnight(2018, 3*k+4, 0), -1) }, 30, "3 months", "1 year", 4, false, ""},
		"twelve years":        {func(k int) time.Time { return midnight(2010+k, 1, 1) }, 12, "12 months", "2 years", 2, false, ""},
		"around the 1st":      {func(k int) time.Time { return midnight(2018, k+1, k%5-1) }, 60, "1 month", "2 months", 2, true, ""},
		"2 days":              {every(2), 60, "2d", "6d", 3, true, ""},
		"10 days":             {every(10), 60, "10d", "30d", 3, true, ""},
		"14 days":             {every(14), 60, "14d", "7d", 1, true, ""},
		"28 days":             {every(28), 20, "28d", "56d", 2, true, ""},
		"30 days":             {every(30), 20, "30d", "30d", 1, true, ""},
		"weeks with holidays": {func(k int) time.Time { return midnight(2020, 1, 2+7*k+map[int]int{3: -1, 5: 1}[k%9]) }, 80, "7d", "14d", 2, true, ""},
		"London":              {midnights("Europe/London", 0, 1), 330, "1d", "7d", 7, true, ""},
		"Berlin":              {midnights("Europe/Berlin", 0, 1), 330, "1d", "1d", 1, false, ""},
		"Los Angeles":         {midnights("America/Los_Angeles", 0, 1), 330, "1d", "7d", 7, false, ""},
		"Auckland":            {midnights("Pacific/Auckland", 0, 1), 330, "1d", "7d", 7, false, ""},
		"months in London":    {midnights("Europe/London", 1, 0), 48, "1 month", "3 months", 3, true, ""},
		"days by seconds":     {func(k int) time.Time { return jitter(midnight(2024, 1, 1+k), 5*time.Second) }, 100, "1d", "1d", 1, true, ""},
		"days by minutes":     {func(k int) time.Time { return midnight(2024, 1, 1+k).Add(time.Duration(r.IntN(21)-10) * time.Minute) }, 100, "1d", "7d", 7, true, ""},
		"mornings":            {func(k int) time.Time { return jitter(midnight(2024, 1, 1+k).Add(6*time.Hour), time.Hour) }, 100, "1d", "7d", 7, false, ""},
		"hours by minutes": {func(k int) time.Time {
			return jitter(midnight(2024, 1, 1).Add(time.Duration(k)*time.Hour), 4*time.Minute)
		}, 500, "1h", "3h", 3, true, ""},
		"local days by second": {func(k int) time.Time { return jitter(midnights("Europe/Berlin", 0, 1)(k), time.Second) }, 330, "1d", "7d", 7, true, "Europe/Berlin"},
	} {
		const stores = 6
		rows := &table{Columns: []column{{Name: "store"}}}
		rows.Clock, _ = zone.New(c.zone)
		for i := range c.steps * stores {
			rows.Times, rows.Columns[0].Values = append(rows.Times, c.at(i/stores).UnixMilli()), append(rows.Columns[0].Values, uint64(i%stores))
		}
		found, key, ok := rows.findLooseSeries(tidemill.SeriesSpec{})
		if !ok || !key.Regular || key.Corrections > 0 || key.Series != stores || found.Step.String() != c.step || (found.Anchor != "") != c.anchored {
			t.Errorf("%s: %+v with %+v, %v", name, found, key, ok)
			continue
		}
		delay, err := spec.ParseLabelDelay(c.delay)
		if err != nil {
			t.Fatal(err)
		}
		layout := series.SimpleForecastsOf(&tidemill.Spec{Series: found, Label: tidemill.LabelSpec{Delay: delay}, Time: tidemill.TimeSpec{Zone: c.zone}})
		first := layout.StepAndOriginAt(rows.Clock, rows.Times[0]).Step
		for i := range (c.steps + 30) * stores { // also beyond the sample
			ms := c.at(i / stores).UnixMilli()
			if at := layout.StepAndOriginAt(rows.Clock, ms); at.Step-first != int64(i/stores) || at.Step-at.Origin != c.lead {
				t.Errorf("%s: %v has step %d in place of %d, and the lead %d", name, time.UnixMilli(ms).UTC(), at.Step-first, i/stores, at.Step-at.Origin)
				break
			}
		}
	}
}

// dailyRows returns a sample of 100 days. rows returns the rows of a day, each with the values of the named columns. A name
// that begins with # is that of a column of numbers.
func dailyRows(names string, rows func(day int) [][]int) *seriesSample {
	x := &seriesSample{s: &tidemill.Spec{Time: tidemill.TimeSpec{Column: "day"}, Label: tidemill.LabelSpec{Delay: tidemill.Delay{Time: 7 * oneDay}}}}
	for _, name := range strings.Fields(names) {
		x.table.Columns = append(x.table.Columns, column{Name: strings.TrimPrefix(name, "#"), Numeric: name[0] == '#', Low: 1e9})
	}
	for d := range 100 {
		for _, row := range rows(d) {
			x.table.Times = append(x.table.Times, midnight(2024, 1, 1+d).UnixMilli())
			for k := range x.table.Columns {
				c := &x.table.Columns[k]
				c.Values, c.Low, c.High = append(c.Values, tidemill.Mix(uint64(row[k]+k<<32))), min(c.Low, float64(row[k])), max(c.High, float64(row[k]))
			}
		}
	}
	return x
}

func TestBestKey(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	// each returns the rows of 3 stores with 4 products. copies is the number of a series' rows on a day, and third their third column.
	each := func(copies func(d, k int) int, third func(d, k, n int) int) func(int) [][]int {
		return func(d int) (rows [][]int) {
			for k := range 12 {
				for n := range copies(d, k) {
					rows = append(rows, []int{k / 4, k % 4, third(d, k, n)})
				}
			}
			return rows
		}
	}
	count := func(is bool) int { return map[bool]int{true: 1}[is] }
	one, price := func(int, int) int { return 1 }, func(_, k, _ int) int { return 199 + 50*k }
	corrected, copyNumber := func(int, int) int { return 1 + count(r.IntN(12) == 0) }, func(_, _, n int) int { return n }
	for name, c := range map[string]struct {
		columns string
		rows    func(int) [][]int
		by      string // "" if there are no series
		note    string
	}{
		"a price":                  {"store product #cents", each(one, price), "store product", ""},
		"a number without a name":  {"#a #b #c", each(one, price), "a b", ""},
		"a price that changes":     {"#a #b #c", each(one, func(d, k, _ int) int { return k + 12*(d/50) }), "a b", ""},
		"only a price":             {"#unitPrice", func(int) [][]int { return [][]int{{199}, {249}} }, "", "not tried as a key: unitPrice"},
		"corrections":              {"store product #promotion", each(corrected, func(d, k, _ int) int { return count((d+k)%9 == 0) }), "store product", "corrects the earlier"},
		"numbered corrections":     {"store product #revision", each(corrected, copyNumber), "store product", "corrects the earlier"},
		"a second channel":         {"store product channel", each(func(_, k int) int { return 1 + count(k == 0) }, copyNumber), "store product channel", ""},
		"a channel that is new":    {"store product channel", each(func(d, k int) int { return 1 + count(k == 0 && d > 94) }, copyNumber), "store product channel", ""},
		"a channel without column": {"store product", each(func(_, k int) int { return 1 + count(k == 0) }, copyNumber), "", "tells them apart"},
		"a missing key column":     {"store", each(one, price), "", "tells them apart"},
		"late starts and pauses":   {"store product", each(func(d, k int) int { return count(d >= 8*k && (d+3*k)%30 < 20) }, price), "store product", ""},
		"events":                   {"store product", each(func(int, int) int { return r.IntN(3) }, price), "", "no series were found"},
		"too few days":             {"store product", each(func(d, _ int) int { return count(d < 9) }, price), "", "only 9 of the 16"},
		"days without a step":      {"store product", each(func(d, _ int) int { return count(d%11 == 0 || d%7 == 0) }, price), "", "series"},
	} {
		x := dailyRows(c.columns, c.rows)
		found, note, err := x.DetectSeries()
		notes := x.furtherNotes(&found)
		if err != nil || found.On() != (c.by != "") || strings.Join(found.By, " ") != c.by || !strings.Contains(fmt.Sprint(note, notes), c.note) || c.note == "" && notes != nil {
			t.Errorf("%s: %+v, %v: %s %q", name, found, err, note, notes)
		}
	}

	later := dailyRows("store product #cents", each(one, price))
	if more := laterKeyColumns(later, &tidemill.SeriesSpec{By: []string{"product"}, Step: tidemill.Span{Time: oneDay}}); !slices.Equal(more, []string{"store"}) {
		t.Errorf("stores that open after the sample add %v to the key", more)
	}
}
