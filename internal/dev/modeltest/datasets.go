package modeltest

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// Set is a synthetic data set that imitates one kind of user data, with the job settings to train on it.
type Set struct {
	Name string
	// Label is the job's label setting: the column y and its type.
	Label string
	// Features lists the names of the feature columns.
	Features []string
	Rows     arrow.RecordBatch
}

// JobYAML returns the YAML of a job with the given architecture and default settings otherwise.
func (s *Set) JobYAML(architecture string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "model: m\nstream: {topic: t}\nlabel: {%s}\narchitecture: {kind: %s}\nfeatures:\n", s.Label, architecture)
	for _, f := range s.Features {
		fmt.Fprintf(&b, "  - {column: %q}\n", f)
	}
	return b.String()
}

// row is one generated example: its numbers (NaN if missing), its ids and its label.
type row struct {
	x   []float64
	ids []string
	y   float64
}

// GenerateDataSets generates one data set of each kind, with n rows each.
func GenerateDataSets(n int, seed uint64) []*Set {
	const binary, number = "column: y", "column: y, type: regression"
	flip := func(r *rand.Rand, score float64) float64 {
		if r.Float64() < 1/(1+math.Exp(-score)) {
			return 1
		}
		return 0
	}
	effect := func(seed uint64) float64 { return rand.New(rand.NewPCG(seed, 77)).NormFloat64() }
	normals := func(r *rand.Rand, n int) []float64 {
		x := make([]float64, n)
		for i := range x {
			x[i] = r.NormFloat64()
		}
		return x
	}
	kinds := []struct {
		name, label string
		make        func(r *rand.Rand, i int) row
	}{
		{"skewed numbers", binary, func(r *rand.Rand, _ int) row {
			z := normals(r, 4)
			y := flip(r, 1.5*z[0]-z[1]-0.5)
			for i := range z {
				z[i] = math.Exp(3 * z[i])
			}
			return row{z, nil, y}
		}},
		{"numbers near 1e9", binary, func(r *rand.Rand, _ int) row {
			z := normals(r, 3)
			return row{[]float64{1e9 + 1e8*z[0], 3e9 + 1e9*z[1], -2e9 + 1e6*z[2]}, nil, flip(r, z[0]+z[1]-z[2]+1)}
		}},
		{"rare positives", binary, func(r *rand.Rand, _ int) row {
			z := normals(r, 6)
			return row{z, nil, flip(r, z[0]+z[1]-5.5)}
		}},
		{"no signal", binary, func(r *rand.Rand, _ int) row {
			return row{normals(r, 8), []string{fmt.Sprint(r.IntN(50))}, flip(r, -1)}
		}},
		{"heavy ids", binary, func(r *rand.Rand, _ int) row {
			user, item := uint64(math.Pow(3000, r.Float64())), uint64(math.Pow(500, r.Float64()))
			return row{nil, []string{fmt.Sprint("u", user), fmt.Sprint("i", item)}, flip(r, effect(user)+1.5*effect(1e6+item)-2)}
		}},
		{"late and constant columns", binary, func(r *rand.Rand, i int) row {
			z := normals(r, 4)
			y := flip(r, 2*z[0])
			z[1] = 3
			if i > n/2 {
				z[1] = 3 + 1e6*r.ExpFloat64()
			}
			if i < n/3 {
				z[2] = math.NaN()
			} else {
				z[2] = 5e4 + 100*z[2]
			}
			return row{z, nil, y}
		}},
		{"prices", number, func(r *rand.Rand, _ int) row {
			size, rooms, age := 120*math.Exp(0.4*r.NormFloat64()), float64(1+r.IntN(6)), 80*r.Float64()
			return row{[]float64{size, rooms, age}, []string{fmt.Sprint("zone", r.IntN(9))}, 3000*size + 15000*rooms - 800*age + 40000*r.NormFloat64()}
		}},
		{"skewed amounts", number, func(r *rand.Rand, _ int) row {
			z := normals(r, 3)
			return row{z, nil, math.Exp(3 + z[0] + 0.5*z[1] + 0.7*r.NormFloat64())}
		}},
		{"numbers without signal", number, func(r *rand.Rand, _ int) row {
			return row{normals(r, 6), []string{fmt.Sprint(r.IntN(50))}, 1e6 + 5*r.NormFloat64()}
		}},
		{"ratings", number, func(r *rand.Rand, _ int) row {
			user, item := uint64(math.Pow(2000, r.Float64())), uint64(math.Pow(800, r.Float64()))
			y := math.Round(3.6 + 0.5*effect(user) + 0.6*effect(1e6+item) + 0.8*r.NormFloat64())
			return row{nil, []string{fmt.Sprint("u", user), fmt.Sprint("i", item)}, max(1, min(5, y))}
		}},
		{"kinds", "column: y, type: multiclass, classes: [a, b, c, d]", func(r *rand.Rand, _ int) row {
			z := normals(r, 4)
			y := 0.0
			switch s := z[0] + 0.5*r.NormFloat64(); {
			case s > 1.2:
				y = 3
			case s > 0.2:
				y = 2
			case z[1] > 0:
				y = 1
			}
			return row{z, nil, y}
		}},
	}
	sets := make([]*Set, len(kinds))
	for k, kind := range kinds {
		r := rand.New(rand.NewPCG(seed, uint64(k)))
		rows := make([]row, n)
		for i := range rows {
			rows[i] = kind.make(r, i)
		}
		sets[k] = &Set{Name: kind.name, Label: kind.label}
		sets[k].buildFromRows(rows)
	}
	return sets
}

func (s *Set) buildFromRows(rows []row) {
	var fields []arrow.Field
	for j := range rows[0].x {
		fields = append(fields, arrow.Field{Name: fmt.Sprint("x", j), Type: arrow.PrimitiveTypes.Float64, Nullable: true})
	}
	for j := range rows[0].ids {
		fields = append(fields, arrow.Field{Name: fmt.Sprint("id", j), Type: arrow.BinaryTypes.String})
	}
	for _, f := range fields {
		s.Features = append(s.Features, f.Name)
	}
	words := strings.Contains(s.Label, "multiclass")
	label := arrow.Field{Name: "y", Type: arrow.PrimitiveTypes.Float64}
	if words {
		label.Type = arrow.BinaryTypes.String
	}
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema(append(fields, label), nil))
	defer b.Release()
	for _, r := range rows {
		for j, v := range r.x {
			f := b.Field(j).(*array.Float64Builder)
			if math.IsNaN(v) {
				f.AppendNull()
			} else {
				f.Append(v)
			}
		}
		for j, id := range r.ids {
			b.Field(len(r.x) + j).(*array.StringBuilder).Append(id)
		}
		at := b.Field(len(fields))
		if words {
			at.(*array.StringBuilder).Append(string(rune('a' + int(r.y))))
		} else {
			at.(*array.Float64Builder).Append(r.y)
		}
	}
	s.Rows = b.NewRecordBatch()
}
