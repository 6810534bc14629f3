package autospec_test

import (
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// table parses CSV text into a sample with one partition.
func table(t *testing.T, text string) (*arrow.Schema, autospec.TopicRowSample) {
	t.Helper()
	rs, err := file.OpenRows("t.csv", strings.NewReader(text), file.Options{InferRows: 10_000})
	if err != nil {
		t.Fatal(err)
	}
	defer rs.Close()
	var parts []arrow.RecordBatch
	for {
		c, err := rs.Next(1000)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		parts = append(parts, c.Rows)
	}
	sample := autospec.TopicRowSample{parts}
	t.Cleanup(sample.Release)
	return rs.Schema(), sample
}

// choose completes a job that names only a label. It then checks the job, writes it and parses it again.
func choose(t *testing.T, text string, s tidemill.Spec) *tidemill.Spec {
	t.Helper()
	schema, sample := table(t, text)
	s.Model, s.Stream.Topic = "m", "t"
	if err := autospec.InferSettings(&s, schema, sample, nil); err != nil {
		t.Fatal(err)
	}
	spec.ApplyDefaults(&s)
	if err := spec.Check(&s, schema); err != nil {
		t.Fatalf("what was chosen is refused: %v", err)
	}
	written := spec.Write(&s)
	doc, err := spec.Parse(written, "written")
	if err != nil {
		t.Fatalf("what was written is refused: %v\n%s", err, written)
	}
	again := *doc.Spec
	again.Choice = s.Choice
	if again.Hash() != s.Hash() {
		t.Errorf("the job is another one after writing and reading:\n%s", written)
	}
	return &s
}

// rowsOf returns CSV text with a header and n rows. cell returns the values of row i.
func rowsOf(header string, n int, cell func(i int, r *rand.Rand) []any) string {
	r := rand.New(rand.NewPCG(1, 2))
	var b strings.Builder
	b.WriteString(header + "\n")
	for i := range n {
		for k, v := range cell(i, r) {
			if k > 0 {
				b.WriteByte(',')
			}
			fmt.Fprint(&b, v)
		}
		b.WriteByte('\n')
	}
	return b.String()
}

func uses(s *tidemill.Spec) map[string]string {
	out := map[string]string{}
	for _, u := range s.Choice.Columns {
		out[u.Name] = u.As
	}
	return out
}

func TestColumns(t *testing.T) {
	words := []string{"red", "green", "blue"}
	text := rowsOf("row,when,day,unix,age,price,colour,remark,pin,empty,member,y", 600, func(i int, r *rand.Rand) []any {
		return []any{
			i, fmt.Sprintf("2026-03-%02d %02d:15:00", 1+i/30, r.IntN(24)), fmt.Sprintf("2026-03-%02d", 1+i/30), 1_770_000_000 + 600*i,
			20 + r.IntN(50), math.Round(100*math.Exp(r.NormFloat64())) / 100, words[r.IntN(3)],
			fmt.Sprintf("came %d times from %s", r.IntN(400), words[r.IntN(3)]), 5_000_000 + r.IntN(9000), "",
			r.IntN(2) == 1, r.IntN(2),
		}
	})
	got := uses(choose(t, text, tidemill.Spec{Label: tidemill.LabelSpec{Column: "y"}}))
	want := map[string]string{
		"row": tidemill.AsLeftOut, "when": tidemill.AsTime, "day": tidemill.AsTime, "unix": tidemill.AsTime, "age": tidemill.AsBoth,
		"price": tidemill.AsNumber, "colour": tidemill.AsCategory, "remark": tidemill.AsWords, "pin": tidemill.AsBoth, "empty": tidemill.AsCategory,
		"member": tidemill.AsNumber, "y": tidemill.AsLabel,
	}
	for c, as := range want {
		if got[c] != as {
			t.Errorf("column %s is taken for %q, want %q", c, got[c], as)
		}
	}
}

func TestLabels(t *testing.T) {
	pick := func(values ...string) func(i int, r *rand.Rand) any {
		return func(_ int, r *rand.Rand) any { return values[r.IntN(len(values))] }
	}
	for _, tt := range []struct {
		name     string
		label    func(i int, r *rand.Rand) any
		task     string
		positive string
		classes  []string
	}{
		{"0 and 1", pick("0", "1"), tidemill.Binary, "1", nil},
		{"-1 and 1", pick("-1", "1"), tidemill.Binary, "1", nil},
		{"1 and 2", pick("1", "2"), tidemill.Binary, "2", nil},
		{"yes and no", pick("no", "no", "no", "yes"), tidemill.Binary, "yes", nil},
		{"mostly yes", pick("no", "yes", "yes", "yes"), tidemill.Binary, "yes", nil},
		{"True and False", pick("True", "False"), tidemill.Binary, "true", nil},
		{"Y and N", pick("Y", "N"), tidemill.Binary, "Y", nil},
		{"codes", pick("Churned", "Stayed"), tidemill.Binary, "Churned", nil},
		{"unknown words", pick("A", "A", "A", "B"), tidemill.Binary, "B", nil},
		{"yes, no and missing", pick("yes", "no", "", "NA", "?"), tidemill.Binary, "yes", nil},
		{"three words", pick("low", "mid", "high"), tidemill.Multiclass, "", []string{"high", "low", "mid"}},
		{"three numbers", pick("0", "1", "2"), tidemill.Multiclass, "", []string{"0", "1", "2"}},
		{"stars", pick("1", "2", "3", "4", "5"), tidemill.Regression, "", nil},
		{"a price", func(_ int, r *rand.Rand) any { return math.Round(1e4*r.ExpFloat64()) / 100 }, tidemill.Regression, "", nil},
		{"a count", func(_ int, r *rand.Rand) any { return r.IntN(500) }, tidemill.Regression, "", nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			text := rowsOf("x,y", 500, func(i int, r *rand.Rand) []any { return []any{r.NormFloat64(), tt.label(i, r)} })
			l := choose(t, text, tidemill.Spec{Label: tidemill.LabelSpec{Column: "y"}}).Label
			if l.Type != tt.task {
				t.Fatalf("the label is taken for %s, want %s", l.Type, tt.task)
			}
			if tt.positive != "" && !slices.Equal(l.Positive, []string{tt.positive}) {
				t.Errorf("positive is %q, want %q", l.Positive, tt.positive)
			}
			if !slices.Equal(l.Classes, tt.classes) {
				t.Errorf("classes are %q, want %q", l.Classes, tt.classes)
			}
		})
	}
}

// A column that leaks the label is reported, however it is encoded. A column that is merely useful is not reported.
func TestGiveaways(t *testing.T) {
	text := rowsOf("helps,twin,code,y", 800, func(_ int, r *rand.Rand) []any {
		y := r.IntN(2)
		return []any{float64(y) + r.NormFloat64(), []string{"kept", "left"}[y], 10 + 7*y, []string{"no", "yes"}[y]}
	})
	s := choose(t, text, tidemill.Spec{Label: tidemill.LabelSpec{Column: "y"}})
	told := strings.Join(s.Choice.Notes, "\n")
	for column, want := range map[string]bool{"twin": true, "code": true, "helps": false} {
		if strings.Contains(told, fmt.Sprintf("%q", column)) != want {
			t.Errorf("column %s is told of: %v, want %v, in\n%s", column, !want, want, told)
		}
		at := slices.IndexFunc(s.Choice.Columns, func(u tidemill.ColumnUse) bool { return u.Name == column })
		if tells := s.Choice.Columns[at].Tells; (tells > 0.9) != want {
			t.Errorf("column %s tells %v of the label", column, tells)
		}
	}
	prices := rowsOf("size,vat,price", 800, func(_ int, r *rand.Rand) []any {
		size := 50 + 100*r.Float64()
		price := math.Round(size * 30 * math.Exp(0.3*r.NormFloat64()))
		return []any{size, 0.19 * price, price}
	})
	s = choose(t, prices, tidemill.Spec{Label: tidemill.LabelSpec{Column: "price"}})
	if told = strings.Join(s.Choice.Notes, "\n"); !strings.Contains(told, `"vat"`) || strings.Contains(told, `"size"`) {
		t.Errorf("told of a price: %s", told)
	}
}

func TestRefused(t *testing.T) {
	names := rowsOf("x,who", 300, func(i int, r *rand.Rand) []any { return []any{r.Float64(), fmt.Sprintf("user%d", i)} })
	for _, tt := range []struct{ name, text, label, want string }{
		{"a misspelt label", "x,clicked\n1,0\n2,1\n", "cliked", `did you mean "clicked"`},
		{"names", names, "who", "too many for classes"},
		{"nothing else", "y\n0\n1\n", "y", "no column other than the label"},
		{"a date", "x,day\n1,2026-01-01\n2,2026-01-02\n", "day", "label"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			schema, sample := table(t, tt.text)
			s := &tidemill.Spec{Model: "m", Stream: tidemill.StreamSpec{Topic: "t"}, Label: tidemill.LabelSpec{Column: tt.label}}
			err := autospec.InferSettings(s, schema, sample, nil)
			if !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("Choose says %v, want %q", err, tt.want)
			}
		})
	}
}

// For an empty topic, features are chosen from the schema.
func TestNoRows(t *testing.T) {
	schema := arrow.NewSchema([]arrow.Field{
		{Name: "user", Type: arrow.BinaryTypes.String}, {Name: "price", Type: arrow.PrimitiveTypes.Float64}, {Name: "y", Type: arrow.PrimitiveTypes.Int64},
	}, nil)
	s := &tidemill.Spec{Model: "m", Stream: tidemill.StreamSpec{Topic: "t"}, Label: tidemill.LabelSpec{Column: "y", Type: tidemill.Binary}}
	if err := autospec.InferSettings(s, schema, nil, nil); err != nil {
		t.Fatal(err)
	}
	spec.ApplyDefaults(s)
	if err := spec.Check(s, schema); err != nil {
		t.Error(err)
	}
}

func TestLabelsFarFromZeroGetAnOffset(t *testing.T) {
	for _, tt := range []struct{ mean, deviation, want float64 }{
		{1.7e9, 4, 1.7e9}, {-1.7e12, 4000, -1.7e12}, {1_234_567, 0.05, 1_234_567}, {1.7e9, 1e7, 0}, {2026, 3, 0}, {0, 1e-9, 0},
	} {
		text := rowsOf("x,y", 300, func(_ int, r *rand.Rand) []any {
			return []any{r.Float64(), fmt.Sprintf("%.12f", tt.mean+tt.deviation*r.NormFloat64())}
		})
		if l := choose(t, text, tidemill.Spec{Label: tidemill.LabelSpec{Column: "y"}}).Label; l.Type != tidemill.Regression || l.Offset != tt.want {
			t.Errorf("labels of %g ± %g: %+v, want a regression with offset %g", tt.mean, tt.deviation, l, tt.want)
		}
	}
}

// Without a labelled row, the column's type decides the task, and a note says so.
func TestLabelOfAnEmptyTopic(t *testing.T) {
	for want, typ := range map[string]arrow.DataType{tidemill.Binary: arrow.PrimitiveTypes.Int64, tidemill.Regression: arrow.PrimitiveTypes.Float64} {
		s := tidemill.Spec{Label: tidemill.LabelSpec{Column: "y"}}
		schema := arrow.NewSchema([]arrow.Field{{Name: "x", Type: arrow.PrimitiveTypes.Float64}, {Name: "y", Type: typ}}, nil)
		if err := autospec.InferSettings(&s, schema, nil, nil); err != nil {
			t.Fatal(err)
		}
		if notes := strings.Join(s.Choice.Notes, "\n"); s.Label.Type != want || !strings.Contains(notes, "assumed to be a "+want) {
			t.Errorf("a label of %s is %s, with the notes %q", typ, s.Label.Type, notes)
		}
	}
}
