package cuda

import (
	"math/rand/v2"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// The groups contain every id once, ordered by row and then by position in the batch. A row with many ids is split into
// several parts.
func TestGroups(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for range 200 {
		rows := 1 + r.IntN(8)
		index := make([]int32, r.IntN(4*longest))
		counts := make([]int, rows)
		for j := range index {
			if index[j] = int32(r.IntN(rows+1)) - 1; index[j] >= 0 {
				counts[index[j]]++
			}
		}
		var x table
		var b batch
		x.starts = x.countIDsPerRow(nil, index, rows)
		x.order, x.parts, x.wholes = b.reserveUploadSection(4*len(index)), b.reserveUploadSection(16*x.counts.parts), b.reserveUploadSection(16*x.counts.wholes)
		memory := make([]byte, b.end)
		x.groupIDsByRow(memory, index)
		order, parts, wholes := castBytes[int32](x.order.of(memory)), castBytes[idRangeOfRow](x.parts.of(memory)), castBytes[idRangeOfRow](x.wholes.of(memory))
		seen, last, partial := make([]int, rows), int32(-1), 0
		for _, p := range parts {
			if p.to <= p.from || p.to-p.from > longest {
				t.Fatalf("part %+v", p)
			}
			if seen[p.row] == 0 {
				last = -1
			}
			for _, j := range order[p.from:p.to] {
				if index[j] != p.row || j <= last {
					t.Fatalf("id %d of row %d is in part %+v after %d", j, index[j], p, last)
				}
				last = j
				seen[p.row]++
			}
			if p.part >= 0 {
				partial++
			} else if counts[p.row] > longest {
				t.Fatalf("part %+v is not all of its row", p)
			}
		}
		for row, n := range counts {
			if seen[row] != n {
				t.Errorf("row %d: %d ids are in parts, want %d", row, seen[row], n)
			}
		}
		sum := 0
		for _, w := range wholes {
			sum += int(w.to - w.from)
		}
		if sum != partial || partial != x.counts.partial {
			t.Errorf("%d parts are added up, there are %d, counted %d", sum, partial, x.counts.partial)
		}
	}
}

// BenchmarkBatch measures the CPU work that prepares a batch for upload.
func BenchmarkBatch(b *testing.B) {
	const n, fields, width = 8192, 26, 13
	shape := engine.Shape{Fields: fields, Width: width, IsCross: make([]bool, fields), FieldNames: make([]string, fields), Outputs: 1}
	p, err := engine.NewPlan(&tidemill.Spec{Architecture: tidemill.Architecture{Kind: tidemill.DeepFM, Dim: 16}}, shape)
	if err != nil {
		b.Fatal(err)
	}
	m := &model{plan: p}
	r := rand.New(rand.NewPCG(1, 1))
	in := new(engine.Inputs)
	in.Reset(fields, width)
	in.N = n
	for i := range n * fields {
		in.IDs = append(in.IDs, uint64(i%fields)<<32|uint64(float64(20000)*r.Float64()*r.Float64()*r.Float64()))
		in.Offsets = append(in.Offsets, int32(i+1))
	}
	in.Dense, in.Labels = make([]float32, n*width), make([]float32, n)
	s := &stepper{m: m, slots: make([]int32, fields), fields: make([]int32, fields)}
	uses := func(int) bool { return true }
	look := make([]engine.Lookup, 1)
	engine.BuildIDLookup(&look[0], new(engine.Scratch), in, uses)
	params := &engine.Params{Rows: [][]float32{make([]float32, 17*len(look[0].Unique))}}
	s.b.layOutUploadSections(s, in, look, params, true, true)
	memory := make([]byte, s.b.end)
	b.ReportMetric(float64(len(look[0].Unique))/n, "rows/example")
	for b.Loop() {
		s.b.layOutUploadSections(s, in, look, params, true, true)
		s.b.copyToUploadBuffer(s, memory, in, look, params, true)
	}
	b.ReportMetric(float64(b.N*n)/b.Elapsed().Seconds(), "examples/s")
}
