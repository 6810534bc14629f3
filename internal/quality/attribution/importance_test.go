package attribution

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
)

// people returns rows with an age, a town and a noise column that is unrelated to the label.
func people(n int, seed uint64) (arrow.RecordBatch, []float64) {
	r := rand.New(rand.NewPCG(seed, 0))
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema([]arrow.Field{
		{Name: "age", Type: arrow.PrimitiveTypes.Int64, Nullable: true}, {Name: "town", Type: arrow.BinaryTypes.String}, {Name: "noise", Type: arrow.PrimitiveTypes.Float64},
	}, nil))
	defer b.Release()
	labels := make([]float64, n)
	for i := range n {
		if age := r.Int64N(80); age < 5 {
			b.Field(0).AppendNull()
		} else {
			b.Field(0).(*array.Int64Builder).Append(age)
			labels[i] += 2 * float64(age)
		}
		town := []string{"Gent", "Łódź", "Oslo"}[r.IntN(3)]
		b.Field(1).(*array.StringBuilder).Append(town)
		if town == "Oslo" {
			labels[i] += 10
		}
		b.Field(2).(*array.Float64Builder).Append(r.Float64())
	}
	return b.NewRecordBatch(), labels
}

// exact is a Predict function that returns the true labels of the rows that people generates.
func exact(_ context.Context, rows arrow.RecordBatch) ([]float32, error) {
	out := make([]float32, rows.NumRows())
	for i := range out {
		if age := rows.Column(0).(*array.Int64); age.IsValid(i) {
			out[i] += 2 * float32(age.Value(i))
		}
		if rows.Column(1).(*array.String).Value(i) == "Oslo" {
			out[i] += 10
		}
	}
	return out, nil
}

func measure(t *testing.T, rows, parts int) *Importance {
	t.Helper()
	s := NewSample(MaxSampleRows)
	defer s.Release()
	for k := range parts {
		batch, labels := people(rows, uint64(k))
		weights := make([]float64, rows)
		for i := range weights {
			weights[i] = 1
		}
		err := s.Add(batch, labels, weights)
		batch.Release()
		if err != nil {
			t.Fatal(err)
		}
	}
	got, err := s.MeasureImportance(t.Context(), &tidemill.Spec{Label: tidemill.LabelSpec{Type: tidemill.Regression}}, []string{"noise", "town", "age"}, exact)
	if err != nil {
		t.Fatal(err)
	}
	return got
}

// Shuffling a column raises the squared error by twice the variance of its contribution, regardless of the other
// columns.
func TestImportanceIsTheLossThatAColumnSaves(t *testing.T) {
	got := measure(t, 1000, 20)
	if got.Rows != 2500 || got.Loss != "rmse" || got.Value != 0 {
		t.Errorf("%d rows, %s %v", got.Rows, got.Loss, got.Value)
	}
	want := map[string]float64{"age": math.Sqrt(2 * 4 * 558), "town": math.Sqrt(2 * 100 * 2. / 9), "noise": 0}
	for i, name := range []string{"age", "town", "noise"} {
		c := got.Columns[i]
		if c.Name != name || math.Abs(c.Importance-want[name]) > 0.05*want[name] || c.Spread > 0.1*want[name] {
			t.Errorf("column %d: %s %v ± %v, want %s %v", i, c.Name, c.Importance, c.Spread, name, want[name])
		}
	}
	ages, towns := got.Columns[0].Dependence, got.Columns[1].Dependence
	if len(ages) != dependencePoints || string(ages[0].Value) != "null" || len(towns) != 3 || got.Columns[2].Dependence != nil {
		t.Fatalf("dependence on ages %v, towns %v", ages, towns)
	}
	for i := 1; i < len(ages); i++ {
		if ages[i].Mean[0] <= ages[i-1].Mean[0] {
			t.Errorf("an age of %s gives %v, and %s %v", ages[i].Value, ages[i].Mean, ages[i-1].Value, ages[i-1].Mean)
		}
	}
	if again := measure(t, 1000, 20); !reflect.DeepEqual(got, again) {
		t.Error("the same rows give another result")
	}
}

// With few rows, every repeat shuffles all of them. A single row cannot be shuffled, so no column has any importance.
func TestImportanceOfFewRows(t *testing.T) {
	if got := measure(t, 100, 1); got.Rows != 100 || got.Columns[0].Name != "age" || got.Columns[0].Spread == 0 {
		t.Errorf("of 100 rows: %+v", got)
	}
	for _, c := range measure(t, 1, 1).Columns {
		if c.Importance != 0 || c.Dependence != nil {
			t.Errorf("of one row: %+v", c)
		}
	}
}

// A wide table takes no more predictions than one of 80 columns, and the columns that matter are measured as closely.
func TestImportanceOfManyColumns(t *testing.T) {
	narrow, labels := people(MaxSampleRows, 1)
	defer narrow.Release()
	measured := func(width int) (*Importance, int64) {
		fields, columns, names := narrow.Schema().Fields(), slices.Clone(narrow.Columns()), []string{"noise"}
		for len(fields) < width {
			names = append(names, fmt.Sprint("noise", len(fields)))
			fields, columns = append(fields, arrow.Field{Name: names[len(names)-1], Type: columns[2].DataType()}), append(columns, columns[2])
		}
		wide := array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, narrow.NumRows())
		defer wide.Release()
		s := NewSample(MaxSampleRows)
		defer s.Release()
		if err := s.Add(wide, labels, slices.Repeat([]float64{1}, len(labels))); err != nil {
			t.Fatal(err)
		}
		var predicted atomic.Int64
		job := &tidemill.Spec{Label: tidemill.LabelSpec{Type: tidemill.Regression}}
		got, err := s.MeasureImportance(t.Context(), job, append(names, "town", "age"), func(ctx context.Context, rows arrow.RecordBatch) ([]float32, error) {
			predicted.Add(rows.NumRows())
			return exact(ctx, rows)
		})
		if err != nil {
			t.Fatal(err)
		}
		return got, predicted.Load()
	}
	want, most := measured(2 * closeColumns)
	got, predicted := measured(400)
	if predicted > most || len(got.Columns) != 400 || !reflect.DeepEqual(got.Columns[:2], want.Columns[:2]) {
		t.Errorf("%d predictions give %+v, but %d give %+v", predicted, got.Columns[:2], most, want.Columns[:2])
	}
}

// Each row is as likely to be kept as any other, and keeps its label.
func TestSampleIsFair(t *testing.T) {
	s := NewSample(500)
	defer s.Release()
	for part := range 100 {
		b := array.NewFloat64Builder(memory.DefaultAllocator)
		labels := make([]float64, 100)
		for i := range labels {
			labels[i] = float64(100*part + i)
			b.Append(labels[i])
		}
		col := b.NewArray()
		batch := array.NewRecordBatch(arrow.NewSchema([]arrow.Field{{Name: "x", Type: col.DataType()}}, nil), []arrow.Array{col}, 100)
		if err := s.Add(batch, labels, labels); err != nil {
			t.Fatal(err)
		}
		batch.Release()
	}
	kept, err := s.Rows()
	if err != nil {
		t.Fatal(err)
	}
	defer kept.Release()
	mean := 0.0
	for i, x := range kept.Column(0).(*array.Float64).Float64Values() {
		if s.labels[i] != x || s.weights[i] != x {
			t.Fatalf("row %v has the label %v", x, s.labels[i])
		}
		mean += x / 500
	}
	if kept.NumRows() != 500 || math.Abs(mean-5000) > 4*2887/math.Sqrt(500) {
		t.Errorf("%d rows with the mean %v", kept.NumRows(), mean)
	}
}
