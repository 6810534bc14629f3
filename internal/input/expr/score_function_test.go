package expr_test

import (
	"math"
	"os"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/foreign"
	"github.com/tidemill/tidemill/internal/input/expr"
)

// held loads a model file from the testdata of internal/compute/foreign, and registers it under its name.
func held(t *testing.T, file string) *foreign.Model {
	t.Helper()
	m, err := foreign.LoadCached(file, func() ([]byte, error) { return os.ReadFile("../../compute/foreign/testdata/" + file) })
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// scoring returns a job with one computed column, whose expression e may use the model file.
func scoring(e, file string) *tidemill.Spec {
	return &tidemill.Spec{Label: tidemill.LabelSpec{Column: "bought"}, Columns: []tidemill.MemorySpec{{Name: "base", Expr: e}}, Files: map[string]string{"m": file}}
}

func rowsOf(t *testing.T, fields []arrow.Field, values [][]string) arrow.RecordBatch {
	t.Helper()
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema(fields, nil))
	defer b.Release()
	for i, column := range values {
		for _, v := range column {
			if v == "" {
				b.Field(i).AppendNull()
			} else if err := b.Field(i).AppendValueFromString(v); err != nil {
				t.Fatal(err)
			}
		}
	}
	return b.NewRecordBatch()
}

// A score does not depend on the type in which the topic stores a category. Categories that the model does not know are
// treated as missing.
func TestScoresOfTypes(t *testing.T) {
	m := held(t, "lightgbm_binary.txt")
	nan := math.NaN()
	want := make([]float64, 4)
	err := m.RawScores(want, []foreign.Values{
		{Numbers: []float64{20.5, 3, nan, 90}}, {Numbers: []float64{70, nan, 30, 41}}, {Numbers: []float64{0.5, -1, 2, nan}}, {Numbers: []float64{2, 0, nan, nan}}, {Numbers: []float64{2, 0, 1, nan}},
	}, 4, 1)
	if err != nil {
		t.Fatal(err)
	}
	values := [][]string{{"20.5", "3", "", "90"}, {"70", "", "30", "41"}, {"0.5", "-1", "2", ""}, {"it", "de", "", "at"}, {"5", "1", "2", "7"}, {"1", "0", "1", "0"}}
	for _, plan := range []arrow.DataType{arrow.PrimitiveTypes.Int64, arrow.PrimitiveTypes.Float64, arrow.BinaryTypes.String} {
		fields := []arrow.Field{
			{Name: "amount", Type: arrow.PrimitiveTypes.Float64, Nullable: true}, {Name: "Age", Type: arrow.PrimitiveTypes.Int32, Nullable: true}, {Name: "score", Type: arrow.PrimitiveTypes.Float64, Nullable: true},
			{Name: "country", Type: arrow.BinaryTypes.String, Nullable: true}, {Name: "plan", Type: plan, Nullable: true}, {Name: "bought", Type: arrow.PrimitiveTypes.Int64, Nullable: true},
		}
		rows := rowsOf(t, fields, values)
		for _, e := range []string{"SCORE('m')", "SCORE('m', amount, Age, score, country, plan)", "-SCORE('m', '0')"} {
			c, err := expr.CompileSpec(scoring(e, "lightgbm_binary.txt"), rows.Schema())
			if err != nil {
				t.Fatal(e, err)
			}
			got, _, err := c.NewMaker().Made(rows)
			if err != nil {
				t.Fatal(err)
			}
			for i, w := range want {
				if v := got[0].(*array.Float64).Value(i); v != w {
					t.Errorf("%s, plan %v, row %d: %v, want %v", e, plan, i, v, w)
				}
			}
			if reads, _ := c.Reads("base"); len(reads) != 5 {
				t.Errorf("it reads %v", reads)
			}
			got[0].Release()
		}
		rows.Release()
	}
}

// The Makers of a job share their results for the same batch, and only for that batch.
func TestScoresAreComputedOnce(t *testing.T) {
	held(t, "xgboost_dart.json")
	fields := []arrow.Field{{Name: "amount", Type: arrow.PrimitiveTypes.Float64}, {Name: "age", Type: arrow.PrimitiveTypes.Float64}, {Name: "score", Type: arrow.PrimitiveTypes.Float64}}
	a := rowsOf(t, fields, [][]string{{"1", "90"}, {"20", "70"}, {"0.5", "-1"}})
	defer a.Release()
	b := rowsOf(t, fields, [][]string{{"90", "1"}, {"70", "20"}, {"-1", "0.5"}})
	defer b.Release()
	c, err := expr.CompileSpec(scoring("SCORE('m')", "xgboost_dart.json"), a.Schema())
	if err != nil {
		t.Fatal(err)
	}
	first, second := c.NewMaker(), c.NewMaker()
	column := func(m *expr.Maker, rows arrow.RecordBatch) *array.Float64 {
		v, err := m.View(rows)
		if err != nil {
			t.Fatal(err)
		}
		return v.Column(3).(*array.Float64)
	}
	one := column(first, a)
	if column(second, a) != one {
		t.Error("the same rows are computed twice")
	}
	other := column(second, b)
	if other == one || other.Value(0) != one.Value(1) || other.Value(1) != one.Value(0) || one.Value(0) == one.Value(1) {
		t.Errorf("%v, and %v of the rows in another order", one, other)
	}
}

func TestScoresThatDoNotFit(t *testing.T) {
	for _, f := range []string{"lightgbm_binary.txt", "sklearn_pipeline.onnx", "sklearn_forest.onnx"} {
		held(t, f)
	}
	number, text := arrow.PrimitiveTypes.Float64, arrow.BinaryTypes.String
	fields := func(types ...arrow.DataType) *arrow.Schema {
		out := []arrow.Field{{Name: "bought", Type: number}}
		for i, name := range []string{"amount", "age", "score", "country", "plan"}[:len(types)] {
			out = append(out, arrow.Field{Name: name, Type: types[i]})
		}
		return arrow.NewSchema(out, nil)
	}
	for _, c := range []struct {
		e, file string
		schema  *arrow.Schema
		says    []string
	}{
		{"SCORE('m')", "lightgbm_binary.txt", fields(number, number), []string{"topic lacks: score, country, plan", "the topic has amount, age"}},
		{"SCORE('m', 'yes')", "sklearn_pipeline.onnx", fields(text, number, number, text), []string{"needs a number for amount, which is text", "CAST(amount AS DOUBLE)"}},
		{"SCORE('m', amount)", "lightgbm_binary.txt", fields(number), []string{"the model reads 5 columns, not 1", "amount, age, score, country, plan"}},
		{"SCORE('other')", "lightgbm_binary.txt", fields(number), []string{"the file 'other' was not submitted with the job"}},
		{"SCORE(amount)", "lightgbm_binary.txt", fields(number), []string{"in single quotes"}},
		{"SCORE('m')", "sklearn_forest.onnx", fields(number, number), []string{"names no columns, and reads 3 numbers where the topic has 2: amount, age"}},
		{"SCORE('m')", "sklearn_pipeline.onnx", fields(number, number, number, text), []string{"has 3 outputs: no, perhaps, yes", "SCORE('m', 'yes')"}},
		{"SCORE('m', 'never')", "sklearn_pipeline.onnx", fields(number, number, number, text), []string{"no class 'never'", "no, perhaps, yes"}},
	} {
		_, err := expr.CompileSpec(scoring(c.e, c.file), c.schema)
		for _, says := range c.says {
			if err == nil || !strings.Contains(err.Error(), says) {
				t.Errorf("%s of %s: %v, want %q", c.e, c.file, err, says)
			}
		}
	}
	if _, err := expr.CompileSpec(scoring("SCORE('m', 'yes')", "sklearn_pipeline.onnx"), fields(number, number, number, text)); err != nil {
		t.Error(err)
	}
	if _, err := expr.CompileSpec(scoring("SCORE('m')", "sklearn_forest.onnx"), fields(number, number, number)); err != nil {
		t.Error(err)
	}
}
