package control

import (
	"math/rand/v2"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
)

// jobOnLabels returns a job on two partitions that have the given number of rows in all. label gets a row's position as a share
// of these, and a random number below 1.
func jobOnLabels(t *testing.T, keys string, rows int, label func(at, random float64) (positive, known bool)) *placedJob {
	t.Helper()
	stream := mem.New(mem.Config{})
	t.Cleanup(func() { stream.Close() })
	schema := arrow.NewSchema([]arrow.Field{{Name: "x", Type: arrow.PrimitiveTypes.Float64}, {Name: "y", Type: arrow.FixedWidthTypes.Boolean, Nullable: true}}, nil)
	topic, err := stream.Create(t.Context(), "t", 2, schema)
	if err != nil {
		t.Fatal(err)
	}
	b, random := array.NewRecordBuilder(memory.DefaultAllocator, schema), rand.New(rand.NewPCG(1, 2))
	defer b.Release()
	for p := range 2 {
		for i := range rows / 2 {
			positive, known := label(float64(2*i)/float64(rows), random.Float64())
			b.Field(0).(*array.Float64Builder).Append(random.Float64())
			b.Field(1).(*array.BooleanBuilder).AppendValues([]bool{positive}, []bool{known})
			if b.Field(0).Len() < 5000 && i < rows/2-1 {
				continue
			}
			rec := b.NewRecordBatch()
			if _, err := topic.Append(t.Context(), p, rec, ""); err != nil {
				t.Fatal(err)
			}
			rec.Release()
		}
	}
	doc, err := spec.Parse([]byte("model: m\nstream: {topic: t}\nfeatures: [{column: x}]\narchitecture: {kind: logistic}\n"+keys), "job.yaml")
	if err != nil {
		t.Fatal(err)
	}
	info, err := topic.Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return asPlaced(&openedJob{doc: doc, topic: topic, info: info})
}

func TestALongBacklogLeavesOutOnlyVersionsThatTheGateCanSpare(t *testing.T) {
	const plain = "label: {column: y}"
	rate := func(rate float64) func(_, _ float64) (bool, bool) {
		return func(_, random float64) (bool, bool) { return random < rate, true }
	}
	for _, c := range []struct {
		name, keys string
		rows       int
		label      func(at, random float64) (positive, known bool)
		first      int64 // position of the first version, in per cent
	}{
		{"short", plain, 90_000, rate(0.3), 10},
		{"frequent positives", plain, 200_000, rate(0.3), 86},
		{"rare positives", plain, 100_000, rate(0.02), 70},
		{"very rare positives", plain, 100_000, rate(0.002), 10},
		{"very rare negatives", plain, 100_000, rate(0.998), 10},
		{"a narrow where", plain + "\nwhere: x < 0.02", 100_000, rate(0.3), 10},
		{"no labels at the end", plain, 100_000, func(at, random float64) (bool, bool) { return random < 0.3, at < 0.8 }, 50},
		{"no positives at the end", plain, 100_000, func(at, random float64) (bool, bool) { return random < 0.3 && at < 0.9, true }, 60},
		{"late labels", "label: {column: y, delay: 15000 rows}", 100_000, rate(0.3), 50},
	} {
		j := jobOnLabels(t, c.keys, c.rows, c.label)
		if err := j.planGateCuts(t.Context(), j.doc.Spec); err != nil {
			t.Fatal(err)
		}
		if cuts := j.a.Proofs; cuts[0] != c.first*int64(c.rows)/100 || cuts[len(cuts)-1] != int64(c.rows) {
			t.Errorf("%s: versions at %v, want the first after %d %%", c.name, cuts, c.first)
		}
	}
}
