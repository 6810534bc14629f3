package control

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/jobs"
)

// completeOnSeries completes a job on 40 steps of three stores, whose label has the given number of values. when returns the time of
// a step as text, which is read as the type kind. It returns the spec, all notes, and the rows.
func completeOnSeries(t *testing.T, job, label string, values int, kind arrow.DataType, when func(step int) string) (*tidemill.Spec, string, arrow.RecordBatch) {
	t.Helper()
	schema := arrow.NewSchema([]arrow.Field{
		{Name: "period", Type: kind, Nullable: true}, {Name: "store", Type: arrow.PrimitiveTypes.Float64, Nullable: true}, {Name: label, Type: arrow.PrimitiveTypes.Int64, Nullable: true},
	}, nil)
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	defer b.Release()
	for i := range 120 {
		for k, text := range []string{when(i / 3), fmt.Sprint(i % 3), fmt.Sprint(i * 7 % values)} {
			if err := b.Field(k).AppendValueFromString(text); err != nil {
				t.Fatal(err)
			}
		}
	}
	rows := b.NewRecordBatch()
	t.Cleanup(rows.Release)
	if !strings.HasPrefix(job, "CREATE") {
		job = "model: m\nstream: {topic: sales}\n" + job
	}
	s, notes, err := offlineOn(t, rows).Complete(t.Context(), &jobs.Submission{YAML: []byte(job), File: "job"})
	if err != nil {
		t.Fatalf("%s: %v", job, err)
	}
	if s.Choice != nil {
		notes = append(notes, s.Choice.Notes...)
	}
	return s, strings.Join(notes, "\n"), rows
}

func TestNamesOfPeriodsAreTimes(t *testing.T) {
	for _, example := range []string{"2024-01", "2024/01", "2024M01", "202401", "2024-Q1", "2024Q1", "2024"} {
		format, kind := series.PeriodFormatOf(example), arrow.DataType(arrow.BinaryTypes.String)
		if format.IsDigits() {
			kind = arrow.PrimitiveTypes.Int64
		}
		start := func(step int) time.Time {
			return time.Date(1980, time.Month(1+step*format.Months), 1, 0, 0, 0, 0, time.UTC)
		}
		s, notes, rows := completeOnSeries(t, "label: {column: sold, delay: 1 year}", "sold", 1000, kind, func(step int) string { return format.Name(start(step)) })
		if column, f := series.PeriodColumnOf(s); column != "period" || f.Months != format.Months || s.Series.Step.Months != format.Months || !strings.Contains(notes, "series, by store") {
			t.Fatalf("%s: %+v, %s", example, s.Series, notes)
		}
		for i, ms := range feature.NewEventTimeReader(s, rows.Schema()).Times(nil, rows) {
			if ms != start(i/3).UnixMilli() {
				t.Fatalf("%s: row %d has the time %v", example, i, time.UnixMilli(ms).UTC())
			}
		}
	}
}

func TestStatedSeriesGetAnAnchor(t *testing.T) {
	const job = "label: {column: sold, type: regression, delay: 7d}\ntime: {column: period}\nseries: {by: [store], step: 1d}"
	for _, job := range []string{job, job + "\narchitecture: {kind: auto}\nfeatures: [{column: store, hash: {}}]"} {
		s, _, _ := completeOnSeries(t, job, "sold", 1000, arrow.BinaryTypes.String, func(step int) string {
			return time.Date(2024, 1, 1+step, 0, 0, step%5-2, 0, time.UTC).Format(time.RFC3339)
		})
		if s.Series.Anchor != "2024-01-01" {
			t.Errorf("%s: %+v", job, s.Series)
		}
	}
}

func TestSearchForSeriesSucceedsOrSaysWhy(t *testing.T) {
	const statement = "CREATE MODEL m WITH (label.delay = '7d', time.column = 'period'%s) AS SELECT store, sold AS label FROM sales"
	const byHand = "CREATE MODEL m WITH (label.delay = '7d') AS SELECT sold AS label, LAG(sold) OVER (PARTITION BY store ORDER BY period) AS before FROM sales"
	for _, c := range []struct {
		job, label string
		values     int
		task       string
		series     bool
		note       string
	}{
		{"label: {column: sold, delay: 7d}", "sold", 4, tidemill.Regression, true, "--task multiclass"},
		{"label: {column: repairs, delay: 7d}", "repairs", 2, tidemill.Regression, true, "--task binary"},
		{"label: {column: churn, delay: 7d}", "churn", 2, tidemill.Binary, false, "--task regression"},
		{"label: {column: state, delay: 7d}", "state", 4, tidemill.Multiclass, false, "--task regression"},
		{"label: {column: sold, delay: 7d, type: multiclass}", "sold", 4, tidemill.Multiclass, false, ""},
		{"label: {column: sold, delay: 7d}\nignore: [store]", "sold", 4, tidemill.Multiclass, false, "learn --sum"},
		{"label: {column: sold, delay: 7d}\nignore: [store]", "sold", 1000, tidemill.Regression, false, "tells them apart"},
		{"label: {column: sold, delay: 7d}\narchitecture: {kind: linear}", "sold", 1000, tidemill.Regression, false, "architecture.kind: auto"},
		{fmt.Sprintf(statement, ""), "sold", 1000, tidemill.Regression, true, "3 daily series, by store"},
		{fmt.Sprintf(statement, ", series.by = '[store]', series.step = '1d'"), "sold", 1000, tidemill.Regression, true, ""},
		{fmt.Sprintf(statement, ", series.by = '[store]', series.step = '1d'"), "sold", 2, tidemill.Regression, true, ""},
		{fmt.Sprintf(statement, ", series.by = '[store]'"), "sold", 1000, tidemill.Regression, true, "daily series"},
		{"label: {column: state, delay: 7d}\nseries: {by: [store], step: 1d}", "state", 4, tidemill.Regression, true, "3 daily series"},
		{fmt.Sprintf(statement, ", series = 'off'"), "sold", 1000, tidemill.Regression, false, ""},
		{byHand, "sold", 1000, tidemill.Regression, false, `series: {by: ["store"], step: 1d}`},
	} {
		s, notes, _ := completeOnSeries(t, c.job, c.label, c.values, arrow.FixedWidthTypes.Date32, func(step int) string {
			return time.Date(2024, 1, 1+step, 0, 0, 0, 0, time.UTC).Format(time.DateOnly)
		})
		if s.Label.Type != c.task || s.Series.On() != c.series || !strings.Contains(notes, c.note) || c.note == "" && strings.Contains(notes, "series") {
			t.Errorf("%s: %s with %+v: %s", c.job, s.Label.Type, s.Series, notes)
		}
	}
}

// Gaps and a mistyped date are found after the rows in which series are looked for.
func TestLateFaultsOfSeriesAreRefused(t *testing.T) {
	schema := arrow.NewSchema([]arrow.Field{
		{Name: "day", Type: arrow.FixedWidthTypes.Date32}, {Name: "store_id", Type: arrow.PrimitiveTypes.Int64}, {Name: "sold", Type: arrow.PrimitiveTypes.Int64},
	}, nil)
	const job = `model: m
stream: {topic: sales}
time: {column: day}
label: {column: sold, type: regression, delay: 7d}
architecture: {kind: auto}
features: [{column: store_id, hash: {}}]`
	for _, want := range []string{"steps have no row", "far from all others"} {
		b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
		defer b.Release()
		add := func(day, store int) {
			b.Field(0).(*array.Date32Builder).Append(arrow.Date32(18000 + day))
			b.Field(1).(*array.Int64Builder).Append(int64(store))
			b.Field(2).(*array.Int64Builder).Append(int64(1 + (day+store)%30))
		}
		for i := range 70_000 {
			if day, store := i/100, i%100; day < 520 || want != "steps have no row" || (day+store)%3 == 0 {
				add(day, store)
			}
			if i == 60_000 && want == "far from all others" {
				add(1200, 0)
			}
		}
		rows := b.NewRecordBatch()
		defer rows.Release()
		if _, _, err := offlineOn(t, rows).Complete(t.Context(), &jobs.Submission{YAML: []byte(job), File: "job"}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
}

// offlineOn returns an Offline whose topic holds rows.
func offlineOn(t *testing.T, rows arrow.RecordBatch) *Offline {
	t.Helper()
	stream, files := mem.New(mem.Config{}), memblob.OpenBucket(nil)
	t.Cleanup(func() { _, _ = stream.Close(), files.Close() })
	topic, err := stream.Create(t.Context(), "sales", 1, rows.Schema())
	for first := int64(0); first < rows.NumRows() && err == nil; first += 4096 {
		part := rows.NewSlice(first, min(first+4096, rows.NumRows()))
		_, err = topic.Append(t.Context(), 0, part, "")
		part.Release()
	}
	if err != nil {
		t.Fatal(err)
	}
	offline, err := NewOffline(topic, files)
	if err != nil {
		t.Fatal(err)
	}
	return offline
}

func TestClassifierAcceptsStrayDate(t *testing.T) {
	s, _, _ := completeOnSeries(t, "label: {column: churn, delay: 7d}", "churn", 2, arrow.FixedWidthTypes.Date32, func(step int) string {
		return time.Date(2020+step/39, 1, 1+step, 0, 0, 0, 0, time.UTC).Format(time.DateOnly)
	})
	if s.Series.On() {
		t.Errorf("the job has the series %+v", s.Series)
	}
}
