package windowed_test

import (
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/spec"
)

const (
	oneDay    = 24 * time.Hour
	dayMillis = 86_400_000
	aMonday   = 19_723 // days from 1970 to 2024-01-01
)

// dailySeries returns the rows of three series. has decides which days have rows.
func dailySeries(r *rand.Rand, days int, has func(day int) bool) (log []payment) {
	for day := range days {
		for _, card := range []string{"a", "b", "c"} {
			if has(day) {
				log = append(log, payment{card: card, ms: int64(aMonday+day) * dayMillis, cents: r.Int64N(100), amount: float64(r.IntN(1000))})
			}
		}
	}
	return log
}

func seriesJob(delay time.Duration, columns ...tidemill.MemorySpec) *tidemill.Spec {
	step := tidemill.Span{Time: oneDay}
	return &tidemill.Spec{
		Time: tidemill.TimeSpec{Column: "ts"}, Columns: columns,
		Label:  tidemill.LabelSpec{Column: "amount", Type: tidemill.Regression, Delay: tidemill.Delay{Time: delay}},
		Series: tidemill.SeriesSpec{By: []string{"card"}, Step: step, Periods: series.DefaultPeriods(step)},
	}
}

// labelsOfCard reads the labels of one series from a log.
type labelsOfCard struct {
	log  []payment
	card string
}

func (l labelsOfCard) Read(dst []float64, first int64) {
	for i := range dst {
		dst[i] = math.NaN()
	}
	for _, p := range l.log {
		if at := p.ms/dayMillis - first; p.card == l.card && at >= 0 && at < int64(len(dst)) {
			dst[at] = p.amount
		}
	}
}

func alike(a, b float64) bool { return math.Abs(a-b) < 1e-6 || math.IsNaN(a) && math.IsNaN(b) }

// The simple forecasts, seasonal windows and computed keys have their defined values for a reader of the log, for the
// lanes of a job, and for a request to restored pages.
func TestSeriesColumns(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	log := dailySeries(r, 420, func(int) bool { return r.IntN(8) > 0 })
	card := []string{"card"}
	s := seriesJob(7*oneDay,
		tidemill.MemorySpec{Name: "weekday", Expr: "EXTRACT(DOW FROM ts)"},
		tidemill.MemorySpec{Name: "week_ago", Lag: "amount", By: card, Period: 7 * oneDay, Within: 7 * oneDay},
		tidemill.MemorySpec{Name: "cents_4w", Sum: "cents", By: card, Period: 7 * oneDay, Within: 28 * oneDay},
		tidemill.MemorySpec{Name: "by_name", Mean: "amount", By: []string{"card", "weekday"}, Within: 21 * oneDay},
		tidemill.MemorySpec{Name: "by_text", Mean: "amount", By: []string{"card", "EXTRACT(DOW FROM ts)"}, Within: 21 * oneDay})
	p, layout := compile(t, s), series.SimpleForecastsOf(s)
	const asked = 15 // the last rows, which lie within one delay
	pages := p.Pages()
	remembered(t, p, pages, r, log[:len(log)-asked])
	restored := p.Pages()
	pages.Export(0, restored.Restore)
	request, err := p.Look(new(windowed.Looker), []*windowed.Pages{restored}, asRequest(log[len(log)-asked:]), 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := p.StaleRowError(request, "m", 0); err != nil {
		t.Error(err)
	}
	read, trained := remembered(t, p, p.Pages(), r, log), byLanes(t, p, r, log)

	for i, row := range log {
		var cents, amounts []float64
		want := map[string]float64{"week_ago": math.NaN()}
		for _, o := range log[:i] {
			if days := (row.ms - o.ms) / dayMillis; o.card == row.card && days%7 == 0 && days <= 28 {
				cents, amounts = append(cents, float64(o.cents)), append(amounts, o.amount)
				if days == 7 {
					want["week_ago"] = o.amount
				}
			}
		}
		var centsSum, amountSum float64
		for k := range cents {
			centsSum, amountSum = centsSum+cents[k], amountSum+amounts[k]
		}
		want["by_name"], want["by_text"] = amountSum/float64(len(amounts)), amountSum/float64(len(amounts))
		if len(cents) > 0 {
			want["cents_4w"] = centsSum
		}
		forecasts := make([]float64, len(layout.ColumnNames()))
		layout.Forecast(forecasts, new(series.Scratch), layout.StepAndOriginAt(nil, row.ms), labelsOfCard{log, row.card})
		for k, name := range layout.ColumnNames()[:len(forecasts)-len(layout.NearColumnNames())] {
			want[name] = forecasts[k]
		}

		for name, value := range want {
			got := []float64{valueAt(read, name, i), valueAt(trained, name, i)}
			if at := i - (len(log) - asked); at >= 0 {
				got = append(got, valueAt(request, name, at))
			}
			if slices.ContainsFunc(got, func(x float64) bool { return !alike(x, value) }) {
				t.Fatalf("row %d, %s: %v, want %v", i, name, got, value)
			}
		}
	}
}

// The near columns of a request come from the newest label of its series, and those of a training row from the label at the distance
// that the row names. A past row has none.
func TestNearColumnsOfRows(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	log, s := dailySeries(r, 200, func(int) bool { return r.IntN(8) > 0 }), seriesJob(7*oneDay)
	p, layout := compile(t, s), series.SimpleForecastsOf(s)
	check := func(got arrow.RecordBatch, i int, row payment, known []payment, distance int64, sign float64) {
		t.Helper()
		want := slices.Repeat([]float64{math.NaN()}, len(layout.NearColumnNames()))
		layout.ForecastNear(want, new(series.Scratch), layout.StepAndOriginAt(nil, row.ms), labelsOfCard{known, row.card}, distance)
		want[layout.ForecastCount()+series.Distance] *= sign
		for k, name := range layout.NearColumnNames() {
			if !alike(valueAt(got, name, i), want[k]) {
				t.Fatalf("row %d, %s: %v, want %v", i, name, valueAt(got, name, i), want[k])
			}
		}
	}
	known, asked, pages := log[:len(log)-15], log[len(log)-15:], p.Pages()
	past, trained := remembered(t, p, pages, r, known), byLanes(t, p, r, known)
	distances := map[int64]bool{}
	for i, row := range known {
		check(past, i, row, nil, 1, 1)
		if distance := -valueAt(trained, layout.DistanceColumnName(), i); distance > 0 {
			check(trained, i, row, known, int64(distance), -1)
			distances[int64(distance)] = true
		}
	}
	if len(distances) != 6 {
		t.Errorf("rows are trained for the distances %v", distances)
	}
	request, err := p.Look(new(windowed.Looker), []*windowed.Pages{pages}, asRequest(asked), 0)
	if err != nil {
		t.Fatal(err)
	}
	for i, row := range asked {
		check(request, i, row, known, 1, 1)
	}
}

// A request is refused if its origin is after the newest label. Neither a label with a wrong time nor a weekend changes
// that.
func TestHorizon(t *testing.T) {
	r := rand.New(rand.NewPCG(7, 8))
	always := func(int) bool { return true }
	future := payment{card: "a", ms: 60_000 * dayMillis, amount: 1}
	for name, c := range map[string]struct {
		log   []payment
		delay time.Duration
		last  int // the last day that is answered
		says  string
	}{
		"every day":    {dailySeries(r, 60, always), 7 * oneDay, 66, "up to 2024-03-07"},
		"a wrong time": {append(dailySeries(r, 60, always), future), 7 * oneDay, 66, "up to 2024-03-07"},
		"working days": {dailySeries(r, 61, func(day int) bool { return day%7 < 5 }), oneDay, 63, "up to 2024-03-04"},
	} {
		p := compile(t, seriesJob(c.delay))
		pages, restored := p.Pages(), p.Pages()
		remembered(t, p, pages, r, c.log)
		pages.Export(0, restored.Restore)
		for _, m := range []*windowed.Pages{pages, restored} {
			for _, day := range []int{c.last - 20, c.last, c.last + 1, c.last + 400} {
				rows, err := p.Look(new(windowed.Looker), []*windowed.Pages{m}, asRequest([]payment{{card: "new", ms: int64(aMonday+day) * dayMillis}}), 0)
				if err != nil {
					t.Fatal(err)
				}
				if err := p.StaleRowError(rows, "m", 0); (err != nil) != (day > c.last) || err != nil && !strings.Contains(err.Error(), c.says) {
					t.Errorf("%s, day %d: %v", name, day, err)
				}
			}
		}
	}
}

// In a replay, the rows of every series are stale for one delay after a gap, because their origins have no label.
func TestStaleAfterGap(t *testing.T) {
	r := rand.New(rand.NewPCG(9, 10))
	log, s := dailySeries(r, 100, func(day int) bool { return day < 50 || day >= 70 }), seriesJob(3*oneDay)
	p := compile(t, s)
	for i, stale := range windowed.StaleSeriesRowMask(s, remembered(t, p, p.Pages(), r, log)) {
		if day := log[i].ms/dayMillis - aMonday; stale != (day < 3 || day >= 70 && day < 73) {
			t.Errorf("row %d of day %d: stale is %v", i, day, stale)
		}
	}
}

func TestSeasonalProblems(t *testing.T) {
	week := 7 * oneDay
	for want, m := range map[string]tidemill.MemorySpec{
		"write within: 14d":       {Lag: "amount", Period: week, Within: week},
		"does not fit a period":   {Mean: "cents", Period: week, Within: 10 * oneDay},
		"cannot have a period":    {Lag: "card", Period: week, Within: week},
		"it would leak the label": {Count: "*", By: []string{"FLOOR(amount / 10)"}, Within: week},
		`column "nope"`:           {Count: "*", By: []string{"(nope + 1)"}, Within: week},
	} {
		m.Name = "x"
		if _, err := windowed.Compile(seriesJob(10*oneDay, m), schema, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
}

// A job file is parsed before its topic is known, so the checks of a seasonal window must not need a schema.
func TestSeasonalWindowsWithoutSchema(t *testing.T) {
	for _, measure := range []string{"lag: load", "lag: price", "first: price", "last: price * 2", "mean: load", "distinct: price", `count: "*"`, "recent: price, n: 3"} {
		_, err := spec.Parse([]byte(`{model: m, stream: {topic: t}, label: {column: load, type: regression, delay: 1d}, time: {column: ts},
  columns: [{name: x, `+measure+`, by: [meter], period: 7d, within: 14d}], features: [{column: x}]}`), "job.yaml")
		if refused := strings.HasPrefix(measure, "recent"); (err != nil) != refused {
			t.Errorf("%s: %v", measure, err)
		}
	}
}

// A later row for a step replaces its label, for a reader of the log and for the lanes of a job.
// Former.OneSeriesScale averages the two.
func TestCorrectedStep(t *testing.T) {
	r := rand.New(rand.NewPCG(9, 10))
	row := func(day int64, amount float64) payment {
		return payment{card: "a", ms: (aMonday + day) * dayMillis, amount: amount}
	}
	log := []payment{row(0, 15_000), row(1, 1), row(0, 150), row(7, 1)}
	for former, want := range map[tidemill.Former]float64{{OneSeriesScale: true, NoNearSteps: true}: 7575, {}: 150} {
		s := seriesJob(7 * oneDay)
		s.Former = former
		p := compile(t, s)
		read, trained := remembered(t, p, p.Pages(), r, log), byLanes(t, p, r, log)
		if a, b := valueAt(read, "amount.last", 3), valueAt(trained, "amount.last", 3); a != want || b != want {
			t.Errorf("got %v and %v, want %v", a, b, want)
		}
	}
}
