package worker

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/worker/core"
)

// pieces is a source.Reader that returns prepared batches.
type pieces struct {
	rows []tidemill.Batch
	end  int64
}

func (p *pieces) Next(ctx context.Context, _ int) (tidemill.Batch, error) {
	if len(p.rows) == 0 {
		<-ctx.Done()
		return tidemill.Batch{}, ctx.Err()
	}
	b := p.rows[0]
	p.rows = p.rows[1:]
	return b, nil
}

func (p *pieces) Buffered() (int, int64) { return 0, p.end }
func (p *pieces) Position() int64        { return 0 }
func (p *pieces) Close() error           { return nil }

// A batch's inputs and its delta of the learned state are those of its rows, however the rows were split into pieces and
// batches, and even if some rows are unusable. Without such rows, the inputs are precomputed, also if numbers are standardized.
func TestBatchesOfBlocks(t *testing.T) {
	schema := arrow.NewSchema([]arrow.Field{
		{Name: "y", Type: arrow.PrimitiveTypes.Int64, Nullable: true}, {Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms, Nullable: true},
		{Name: "x", Type: arrow.PrimitiveTypes.Float64}, {Name: "w", Type: arrow.PrimitiveTypes.Float32}, {Name: "c", Type: arrow.BinaryTypes.String},
		{Name: "z", Type: arrow.PrimitiveTypes.Float64, Nullable: true},
	}, nil)
	numbers := rapid.SampledFrom([]string{
		"standardize: false", "standardize: {}", "standardize: {}, impute: 3", "standardize: {}, log1p: true", "standardize: {}, clip: [-1, 1]",
	})
	values := rapid.OneOf(rapid.Float64Range(-1, 2), rapid.SampledFrom([]float64{0, math.Copysign(0, -1), 5e-324, 1e4, -math.MaxFloat32}))
	testrun.LimitPropertyChecks(t, 500)
	rapid.Check(t, func(t *rapid.T) {
		mem := memory.NewCheckedAllocator(memory.DefaultAllocator)
		multi := ""
		if rapid.Bool().Draw(t, "words") {
			multi = "multi_hot: {}"
		} else {
			multi = "hash: {}"
		}
		weight := ""
		if rapid.Bool().Draw(t, "weights") {
			weight = "weight: w\n"
		}
		doc, err := spec.Parse(fmt.Appendf(nil, `model: m
stream: {topic: m}
label: {column: y, positive: 1, negative: 0}
time: {column: ts}
%sfeatures: [{name: x, column: x, %s}, {name: z, column: z, %s}, {name: b, column: x, bucketize: {uniform: [0, 1, 3]}}, {name: c, column: c, %s}]
architecture: {kind: logistic}
`, weight, numbers.Draw(t, "x"), numbers.Draw(t, "z"), multi), "m.yaml")
		if err != nil {
			t.Fatal(err)
		}
		doc.Spec.Former.ZeroStart = rapid.Bool().Draw(t, "zero start")
		m, err := model.Compile(doc.Spec, schema)
		if err != nil {
			t.Fatal(err)
		}
		n := rapid.IntRange(1, 150).Draw(t, "rows")
		bad := map[int]bool{} // half of the generated streams have a bad row
		if rapid.Bool().Draw(t, "bad") {
			bad[rapid.IntRange(0, n-1).Draw(t, "bad row")] = true
		}
		rb := array.NewRecordBuilder(mem, schema)
		for i := range n {
			label := int64(rapid.IntRange(0, 1).Draw(t, "label"))
			switch {
			case bad[i] && rapid.Bool().Draw(t, "bad number"):
				rb.Field(5).(*array.Float64Builder).Append(rapid.SampledFrom([]float64{math.NaN(), math.Inf(1), math.Inf(-1)}).Draw(t, "z"))
			case bad[i]:
				label = 7
				fallthrough
			case rapid.Bool().Draw(t, "null"):
				rb.Field(5).AppendNull()
			default:
				rb.Field(5).(*array.Float64Builder).Append(values.Draw(t, "z"))
			}
			rb.Field(0).(*array.Int64Builder).Append(label)
			if rapid.Bool().Draw(t, "time") {
				rb.Field(1).(*array.TimestampBuilder).Append(arrow.Timestamp(rapid.IntRange(1, 50).Draw(t, "ms")))
			} else {
				rb.Field(1).AppendNull()
			}
			rb.Field(2).(*array.Float64Builder).Append(rapid.Float64Range(-1, 2).Draw(t, "x"))
			rb.Field(3).(*array.Float32Builder).Append(rapid.Float32Range(0, 2).Draw(t, "w"))
			rb.Field(4).(*array.StringBuilder).Append(rapid.SampledFrom([]string{"", "a", "b", "a b", "c a d"}).Draw(t, "c"))
		}
		all := rb.NewRecordBatch()
		rb.Release()
		in := &pieces{end: int64(n)}
		for at := 0; at < n; {
			k := min(n-at, rapid.IntRange(1, 20).Draw(t, "piece"))
			in.rows = append(in.rows, tidemill.Batch{Range: tidemill.Range{First: int64(at), Next: int64(at + k)}, Rows: all.NewSlice(int64(at), int64(at+k))})
			at += k
		}
		o := &trainingLoop{w: New(Config{}), m: m}
		partitions := rapid.SampledFrom([]int{1, 1, totalReadAhead}).Draw(t, "partitions")
		o.reader = &partitionReader{rows: newReadAhead(context.Background(), in, newPrecomputePlan(m), partitions, 4, 0, int64(n))}
		b := newBatchProcessor(o, &tidemill.Assignment{Shards: []tidemill.Owner{{Member: "a"}}})
		for at := 0; at < n; {
			k := min(n-at, rapid.IntRange(1, 25).Draw(t, "batch"))
			rng := tidemill.Range{First: int64(at), Next: int64(at + k)}
			if err := b.beginBatch(t.Context(), core.Batch{Range: rng}); err != nil {
				t.Fatal(err)
			}
			if len(bad) == 0 && partitions == 1 && b.inputSource == fromRows {
				t.Fatalf("%v: the inputs were not precomputed", rng)
			}
			if rapid.IntRange(0, 3).Draw(t, "separate") == 3 {
				if err := b.detachFromBlocks(); err != nil {
					t.Fatal(err)
				}
			}
			if err := b.fillNumbersAndLabels(); err != nil {
				t.Fatal(err)
			}
			if b.inputSource == fromBlocks && rapid.IntRange(0, 3).Draw(t, "separate later") == 3 { // as for a gradient that is not finite
				if err := errors.Join(b.detachFromBlocks(), b.fillNumbersAndLabels()); err != nil {
					t.Fatal(err)
				}
			}
			part := all.NewSlice(int64(at), int64(at+k))
			checked := m.Plan.Check(part, true)
			if len(checked) != len(b.bad) {
				t.Fatalf("%v: %d rows put aside, want %d", rng, len(b.bad), len(checked))
			}
			usable := feature.DropRows(part, checked)
			checkInputsAndLearn(t, b, usable)
			if _, newest, _ := m.Plan.EventTimes(part); b.inputSource == fromBlocks && b.newest != newest {
				t.Fatalf("%v: newest event time %d, want %d", rng, b.newest, newest)
			}
			usable.Release()
			part.Release()
			at += k
		}
		b.preparedBatch.release()
		b.spare.release()
		o.reader.rows.close()
		all.Release()
		mem.AssertSize(fatal{t}, 0)
	})
}

// checkInputsAndLearn compares the inputs and the state delta of b's batch with those of rows, and merges the delta into b.state.
func checkInputsAndLearn(t *rapid.T, b *batchProcessor, rows arrow.RecordBatch) {
	plan, got := b.m.Plan, b.in
	var want engine.Inputs
	ws := plan.NewWorkspace()
	if err := errors.Join(plan.Sparse(ws, &want, rows, b.state), plan.Numeric(ws, &want, rows, b.state), plan.Labels(&want, rows)); err != nil {
		t.Fatal(err)
	}
	sameBits := func(x, y float32) bool { return math.Float32bits(x) == math.Float32bits(y) }
	if got.N != want.N || got.Fields != want.Fields || got.Width != want.Width || len(got.Values) != 0 ||
		!slices.Equal(got.IDs, want.IDs) || !slices.Equal(got.Offsets, want.Offsets) || !slices.EqualFunc(got.Dense, want.Dense, sameBits) ||
		!slices.Equal(got.Labels, want.Labels) || !slices.Equal(got.Weights, want.Weights) {
		t.Fatalf("%v: inputs %+v, want %+v", b.rng, *got, want)
	}
	if err := got.Check(true); err != nil {
		t.Fatal(err)
	}
	delta, err := b.appendStateDelta(nil)
	wantDelta, wantErr := plan.AppendDelta(nil, ws, rows)
	if err != nil || wantErr != nil || !slices.Equal(delta, wantDelta) {
		t.Fatalf("%v: delta %x and error %v, want %x and %v", b.rng, delta, err, wantDelta, wantErr)
	}
	if err := b.state.Merge(delta); err != nil {
		t.Fatal(err)
	}
}

// fatal adapts a rapid.T to the interface that the checked allocator reports to.
type fatal struct{ *rapid.T }

func (f fatal) Helper() {}
