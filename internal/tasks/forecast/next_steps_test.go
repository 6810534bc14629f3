package forecast

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

func parseCSV(t *testing.T, text string, types map[string]arrow.DataType) arrow.RecordBatch {
	t.Helper()
	table, err := file.OpenRows("rows.csv", strings.NewReader(text), file.Options{Header: true, Types: types})
	if err != nil {
		t.Fatal(err)
	}
	defer table.Close()
	var parts []arrow.RecordBatch
	for c, err := table.Next(8192); err == nil; c, err = table.Next(8192) {
		parts = append(parts, c.Rows)
	}
	all, err := rows.Concat(parts, nil)
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// topicCase is a job on a topic with the label sold.
type topicCase struct {
	job        string   // the job's keys besides model, stream and label
	delay      string   // 7d if empty
	header     string   // day,store,sold if empty
	partitions []string // the rows of each partition, in CSV
	types      map[string]arrow.DataType
	inputs     []string
}

const dailyJob = "time: {column: day}\nseries: {by: [store], step: 1d}\n"

func (c topicCase) read(t *testing.T) *Recent {
	t.Helper()
	if c.delay == "" {
		c.delay = "7d"
	}
	if c.header == "" {
		c.header = "day,store,sold"
	}
	doc, err := spec.Parse([]byte("model: sales\nstream: {topic: sales}\nlabel: {column: sold, type: regression, delay: "+c.delay+"}\nfeatures: [{column: store}]\narchitecture: {kind: auto}\n"+c.job), "job")
	if err != nil {
		t.Fatal(err)
	}
	stream := mem.New(mem.Config{})
	defer stream.Close()
	for p, text := range c.partitions {
		batch := parseCSV(t, c.header+"\n"+text, c.types)
		topic, err := stream.Create(t.Context(), "sales", len(c.partitions), batch.Schema())
		for from := int64(0); from < batch.NumRows() && err == nil; from += 8192 {
			_, err = topic.Append(t.Context(), p, batch.NewSlice(from, min(from+8192, batch.NumRows())), "")
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	topic, err := follow.Open(t.Context(), stream, doc.Spec)
	if err != nil {
		t.Fatal(err)
	}
	defer topic.Topic.Close()
	r, err := ReadRecent(t.Context(), topic, doc.Spec, RecentOptions{Inputs: c.inputs, Labels: true})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// lines joins the lines for 0 to n-1.
func lines(n int, line func(i int) string) string {
	var b strings.Builder
	for i := range n {
		if text := line(i); text != "" {
			b.WriteString(text + "\n")
		}
	}
	return b.String()
}

// day returns the i-th day of 2024, from 0. Day 0 is a Monday.
func day(i int) time.Time { return time.Date(2024, 1, 1+i, 0, 0, 0, 0, time.UTC) }

func date(i int) string { return day(i).Format(time.DateOnly) }

func batchText(batch arrow.RecordBatch) string {
	var all []string
	for i := range int(batch.NumRows()) {
		var cells []string
		for _, col := range batch.Columns() {
			cells = append(cells, cmp.Or(rows.ValueText(col, i), "null"))
		}
		all = append(all, strings.Join(cells, ","))
	}
	return strings.Join(all, " ")
}

func wantRefusal(t *testing.T, err error, text string) {
	t.Helper()
	if !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), text) {
		t.Errorf("the error is %v, want one with %q", err, text)
	}
}

func TestNextTimes(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	one := func(n int, at func(i int) string) []string {
		return []string{lines(n, func(i int) string {
			if at(i) == "" {
				return ""
			}
			return at(i) + ",a,1"
		})}
	}
	month := func(i, day int) time.Time { return time.Date(2022, time.Month(1+i), day, 0, 0, 0, 0, time.UTC) }
	monthly := func(at func(i int) time.Time) topicCase {
		return topicCase{job: "time: {column: day}\nseries: {by: [store], step: 1 month}\n", delay: "6 months", partitions: one(26, func(i int) string { return at(i).Format(time.DateOnly) })}
	}
	zoned := "time: {column: day, zone: Europe/Berlin}\nseries: {by: [store], step: %s}\n"
	except := func(skip func(i int) bool) func(int) string {
		return func(i int) string {
			if skip(i) {
				return ""
			}
			return date(i)
		}
	}
	for name, c := range map[string]struct {
		topicCase
		want string
	}{
		"days":                     {topicCase{job: dailyJob, partitions: one(30, date)}, "2024-01-31 2024-02-01 2024-02-02"},
		"working days":             {topicCase{job: dailyJob, partitions: one(32, except(func(i int) bool { return i%7 > 4 }))}, "2024-02-02 2024-02-05 2024-02-06"},
		"two holidays are no gap":  {topicCase{job: dailyJob, partitions: one(42, except(func(i int) bool { return i == 28 || i == 35 }))}, "2024-02-12 2024-02-13 2024-02-14"},
		"one week shows no gap":    {topicCase{job: dailyJob, partitions: one(5, date)}, "2024-01-06 2024-01-07 2024-01-08"},
		"a mistyped year":          {topicCase{job: dailyJob, partitions: []string{one(30, date)[0] + "2204-01-05,a,1\n"}}, "2024-01-31 2024-02-01 2024-02-02"},
		"rows without a label":     {topicCase{job: dailyJob, partitions: []string{one(30, date)[0] + "2024-01-31,a,\n"}}, "2024-01-31 2024-02-01 2024-02-02"},
		"month ends":               {monthly(func(i int) time.Time { return month(i+1, 0) }), "2024-03-31 2024-04-30 2024-05-31"},
		"the 29th, after February": {monthly(func(i int) time.Time { return month(i, min(29, month(i+1, 0).Day())) }), "2024-03-29 2024-04-29 2024-05-29"},
		"last working days":        {monthly(func(i int) time.Time { return nearestWorkingDay(month(i+1, 0), -1) }), "2024-03-29 2024-04-30 2024-05-31"},
		"local midnights": {
			topicCase{job: fmt.Sprintf(zoned, "1d"), partitions: one(89, func(i int) string { return time.Date(2024, 1, 1+i, 0, 0, 0, 0, berlin).Format(time.RFC3339) })},
			"2024-03-30T00:00:00+01:00 2024-03-31T00:00:00+01:00 2024-04-01T00:00:00+02:00",
		},
		"the hour that the clocks skip": {
			topicCase{job: fmt.Sprintf(zoned, "1h"), partitions: one(25, func(i int) string { return day(89).Add(time.Duration(i) * time.Hour).Format(time.DateTime) })},
			"2024-03-31T01:00:00 2024-03-31T03:00:00 2024-03-31T04:00:00",
		},
		"Unix seconds": {topicCase{job: dailyJob, partitions: one(30, func(i int) string { return fmt.Sprint(day(i).Unix()) })}, "1706659200 1706745600 1706832000"},
		"text": {
			topicCase{job: dailyJob, types: map[string]arrow.DataType{"day": arrow.BinaryTypes.String}, partitions: one(30, date)},
			"2024-01-31 2024-02-01 2024-02-02",
		},
		"dates in a zone": {
			topicCase{job: "time: {column: day, zone: America/New_York}\nseries: {by: [store], step: 1d}\n", types: map[string]arrow.DataType{"day": arrow.FixedWidthTypes.Date32}, partitions: one(69, date)},
			"2024-03-10 2024-03-11 2024-03-12",
		},
		"a computed time": {
			topicCase{
				job: "columns: [{name: at, expr: \"CAST(y || '-' || m || '-01' AS TIMESTAMP)\"}]\ntime: {column: at}\nseries: {by: [store], step: 1 month}\n", delay: "6 months", header: "y,m,store,sold",
				types:      map[string]arrow.DataType{"y": arrow.BinaryTypes.String, "m": arrow.BinaryTypes.String},
				partitions: one(23, func(i int) string { return month(i, 1).Format("2006,01") }),
			},
			"2023,12 2024,01 2024,02",
		},
	} {
		t.Run(name, func(t *testing.T) {
			f, err := c.read(t).Next(3, false, nil)
			if err != nil {
				t.Fatal(err)
			}
			if got := strings.ReplaceAll(batchText(f.KeysAndTimes(true)), "a,", ""); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

// The horizon of series of working days begins after the weekend.
func TestNextBeyondTheHorizon(t *testing.T) {
	r := topicCase{job: dailyJob, partitions: []string{lines(33, func(i int) string {
		if i%7 > 4 {
			return ""
		}
		return date(i) + ",a,1"
	})}}.read(t)
	if _, err := r.Next(5, false, nil); err != nil {
		t.Error(err)
	}
	_, err := r.Next(6, false, nil)
	wantRefusal(t, err, "forecasts up to 2024-02-09, which is 7d after its newest label: that is 5 of the 6 steps")
	if f, err := r.Next(6, true, nil); err != nil || !strings.HasSuffix(batchText(f.KeysAndTimes(true)), "2024-02-12") {
		t.Errorf("stale steps: %v", err)
	}
	_, err = r.Next(1<<40, true, nil)
	wantRefusal(t, err, "ask for fewer steps")
}

func TestLiveSeries(t *testing.T) {
	until := func(store, kind string, days int) string {
		return lines(days, func(i int) string { return fmt.Sprintf("%s,%s,%s,1", date(i), store, kind) })
	}
	r := topicCase{
		job:    "columns: [{name: shop, expr: LOWER(store)}]\nwhere: kind = 'sale'\ntime: {column: day}\nseries: {by: [shop], step: 1d}\n",
		header: "day,store,kind,sold",
		partitions: []string{
			until("West", "sale", 60) + until("ended", "sale", 32),
			until("EAST", "sale", 20) + until("east", "sale", 33) + until("excluded", "refund", 70),
		},
	}.read(t)
	f, err := r.Next(1, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := batchText(f.KeysAndTimes(true)), "West,2024-03-01 east,2024-03-01"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if want := []string{"left out: 1 of 3 series, which had no label in the 28 steps up to 2024-02-29"}; !slices.Equal(f.Notes, want) {
		t.Errorf("the notes are %q", f.Notes)
	}
}

// Only the end of a large topic is read if it is in time order. No series is lost in any order.
func TestLargeTopics(t *testing.T) {
	const stores, days = 150, 700
	row := func(day, store int) string { return fmt.Sprintf("%s,%d,1", date(day), store) }
	ordered := lines(stores*days, func(i int) string { return row(i/stores, i%stores) })
	lateStore := lines(days, func(i int) string { return row(i, stores) })
	for name, c := range map[string]struct {
		text   string
		series int
		whole  bool
	}{
		"in time order":             {ordered, stores, false},
		"followed by planned rows":  {ordered + lines(stores*200, func(i int) string { return fmt.Sprintf("%s,%d,", date(days+i/stores), i%stores) }), stores, false},
		"series after series":       {lines(stores*days, func(i int) string { return row(i%days, i/days) }), stores, true},
		"after one store's history": {lateStore + ordered, stores + 1, true},
		"then one store's history":  {ordered + lateStore, stores + 1, true},
	} {
		t.Run(name, func(t *testing.T) {
			r := topicCase{job: dailyJob, partitions: []string{c.text}}.read(t)
			f, err := r.Next(1, false, nil)
			if err != nil {
				t.Fatal(err)
			}
			want := lines(c.series, func(i int) string { return fmt.Sprint(i, ",", date(days)) })
			if batchText(f.KeysAndTimes(true)) != strings.Join(strings.Fields(want), " ") {
				t.Errorf("the %d rows are not those of the %d series in order", f.Rows.NumRows(), c.series)
			}
			if r.whole != c.whole || !c.whole && len(r.steps) > days/2 || len(r.series[0].labels) != 84 {
				t.Errorf("%d days were read, and a series keeps %d labels", len(r.steps), len(r.series[0].labels))
			}
		})
	}
}

func pricedSales(inputs ...string) topicCase {
	return topicCase{job: dailyJob, header: "day,store,region,price,sold", inputs: inputs, partitions: []string{lines(60, func(i int) string {
		return fmt.Sprintf("%s,%d,%s,%d,%d", date(i/2), 1+i%2, []string{"north", "south"}[i%2], 5+i%3, i)
	})}}
}

func TestPlannedColumns(t *testing.T) {
	r := pricedSales("day", "store", "region", "price").read(t)
	next := func(plan string) (*Future, error) {
		return r.Next(2, false, &Plan{Name: "plan.csv", Rows: parseCSV(t, plan, nil)})
	}
	_, err := r.Next(2, false, nil)
	wantRefusal(t, err, "not in its topic: price (")

	const plan = "price,day,store\n4,2024-02-01,2\n3,2024-01-31,2\n,2024-02-01,1\n1,2024-01-31,1\n"
	f, err := next(plan + "9,2024-02-02,1\n9,2024-01-31,3\n")
	if err != nil {
		t.Fatal(err)
	}
	got := strings.ReplaceAll(batchText(f.Rows), "T00:00:00Z", "")
	if want := "1,2024-01-31,north,1 1,2024-02-01,north,null 2,2024-01-31,south,3 2,2024-02-01,south,4"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if len(f.Notes) != 2 || !strings.HasPrefix(f.Notes[0], "the values of region are") || !strings.Contains(f.Notes[1], "1 of the rows of plan.csv") {
		t.Errorf("the notes are %q", f.Notes)
	}
	for text, refusal := range map[string]string{
		strings.Replace(plan, "3,2024-01-31,2\n", "", 1): "plan.csv has no row for store 2 at 2024-01-31",
		plan + "7,2024-01-31,2\n":                        "rows 2 and 5 of plan.csv are both for store 2 at 2024-01-31",
		plan + "7,,2\n":                                  "row 5 of plan.csv has no valid time",
		"day,store\n2024-01-31,1\n":                      "plan.csv lacks planned columns that model sales reads: price (",
		"day,price\n2024-01-31,1\n":                      "plan.csv has no row for store 1 at 2024-02-01",
		"store,price\n1,1\n":                             `plan.csv has no column "day"`,
	} {
		_, err := next(text)
		wantRefusal(t, err, refusal)
	}
}

func TestSearch(t *testing.T) {
	const stores = 250
	r := topicCase{job: dailyJob, partitions: []string{lines(stores*10, func(i int) string { return fmt.Sprintf("%s,Shop%d,%d", date(i/stores), i%stores, i/stores) })}}.read(t)
	ask := func(batch arrow.RecordBatch, outputs []string) ([][]float64, error) {
		if !slices.Equal(outputs, []string{"quantile_0.1", "quantile_0.9"}) {
			t.Errorf("the outputs are %q", outputs)
		}
		n := int(batch.NumRows())
		return [][]float64{slices.Repeat([]float64{20}, n), slices.Repeat([]float64{15}, n), slices.Repeat([]float64{25}, n)}, nil
	}
	tracks := []evalmetrics.SeriesForecasts{{Name: "store Shop249", Points: []evalmetrics.ForecastPoint{{Time: day(9).UnixMilli(), Forecast: 8, Low: 7, High: 10}}}}
	summary, figures := r.Search("p249", ask, tracks)
	if summary != "Found 1 of 250 series." || len(figures) != 1 || len(figures[0].Rows) != 17 {
		t.Fatalf("%s %+v", summary, figures)
	}
	if got := fmt.Sprint(figures[0].Rows[9], figures[0].Rows[16]); got != "[2024-01-10 9 8 7 10] [2024-01-17 – 20 15 25]" {
		t.Errorf("the last label and the last forecast are %s", got)
	}
	if summary, figures = r.Search("STORE=shop2", ask, nil); !strings.HasPrefix(summary, "Found 61 of") || len(figures) != mostFound || figures[0].Choice != "store Shop2" {
		t.Errorf("%s %d figures", summary, len(figures))
	}
	if summary, figures = r.Search("north", ask, nil); summary != "Found 0 of 250 series." || figures != nil {
		t.Errorf("%s %d figures", summary, len(figures))
	}

	_, figures = pricedSales("price").read(t).Search("2", nil, nil)
	if len(figures) != 1 || len(figures[0].Rows) != 30 || !strings.Contains(figures[0].Says, "planned columns: price. To forecast with them, run: tidemill predict sales --next 7") {
		t.Errorf("with a planned column: %+v", figures)
	}
}
