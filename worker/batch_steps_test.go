package worker

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// fixedServer is a parameter server whose weights never change. It records the last push.
type fixedServer struct {
	wire.PS
	m       *model.Model
	learned *feature.State
	learns  bool                    // whether the pushes update the learned state
	weight  func(id uint64) float32 // weight of a table's row; the dense weights are 0

	pulls      int
	pushed     wire.PushRequest
	rowGrads   map[uint64]float32
	denseGrads []float32
	bad        []int64 // offsets of the bad rows
}

func (s *fixedServer) Fence(context.Context, *wire.FenceRequest) (wire.Held, error) {
	return wire.Held{}, nil
}

func (s *fixedServer) Pull(_ context.Context, req *wire.PullRequest, into *wire.PullReply) (err error) {
	s.pulls++
	*into = wire.PullReply{Rows: make([][]float32, len(req.IDs))}
	if into.Home, err = s.learned.AppendPublic(nil); err != nil || req.Bare {
		return err
	}
	for t, ids := range req.IDs {
		for _, id := range ids {
			into.Rows[t] = append(into.Rows[t], s.weight(id))
		}
	}
	for k, tensor := range s.m.Layout.Tensors {
		into.Blocks = append(into.Blocks, wire.Block{Tensor: k, Values: make([]float32, tensor.Len())})
	}
	return nil
}

func (s *fixedServer) Push(_ context.Context, req *wire.PushRequest) error {
	s.pushed, s.rowGrads, s.denseGrads = *req, map[uint64]float32{}, nil
	for i, id := range req.IDs[0] {
		s.rowGrads[id] = req.Grads[0][i]
	}
	for _, block := range req.Blocks {
		s.denseGrads = append(s.denseGrads, block.Values...)
	}
	slices.Sort(s.denseGrads)
	s.bad = nil
	for _, row := range req.Tag.Bad {
		s.bad = append(s.bad, row.Offset)
	}
	if !s.learns {
		return nil
	}
	return s.learned.Merge(req.Tag.Transforms)
}

// A stepsRig takes batches of a logistic regression through all steps. All labels are 1. With parameters of 0, a row of weight w has
// the gradient -w/2 for the bias and for its word, and -xw/2 for the coefficient of x.
type stepsRig struct {
	*fixedServer
	t      *testing.T
	worker *Inline
}

var stepsSchema = arrow.NewSchema([]arrow.Field{
	{Name: "word", Type: arrow.BinaryTypes.String}, {Name: "x", Type: arrow.PrimitiveTypes.Float64},
	{Name: "w", Type: arrow.PrimitiveTypes.Float64}, {Name: "y", Type: arrow.PrimitiveTypes.Int64},
}, nil)

// newStepsRig returns a rig for a job with the given transform of the word, and further keys.
func newStepsRig(t *testing.T, word, keys string) *stepsRig {
	t.Helper()
	doc, err := spec.Parse(fmt.Appendf(nil, `model: m
stream: {topic: m}
label: {column: y, positive: 1}
weight: w
features: [{column: word, %s}, {column: x, standardize: false}]
architecture: {kind: logistic}
%s`, word, keys), "m.yaml")
	if err != nil {
		t.Fatal(err)
	}
	m, err := model.Compile(doc.Spec, stepsSchema)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close() })
	server := &fixedServer{m: m, learned: m.Plan.NewState(), weight: func(uint64) float32 { return 0 }}
	owners := []tidemill.Owner{{Member: "a"}}
	worker, err := NewInline(t.Context(), &tidemill.Assignment{Job: "m", Spec: *m.Spec, Cut: tidemill.Cut{0}, Shards: owners, Partitions: owners}, m, server)
	if err != nil {
		t.Fatal(err)
	}
	return &stepsRig{server, t, worker}
}

// add appends a block of rows, each written as "word x w".
func (r *stepsRig) add(rows ...string) {
	r.t.Helper()
	builder := array.NewRecordBuilder(memory.DefaultAllocator, stepsSchema)
	defer builder.Release()
	for _, row := range rows {
		for i, value := range strings.Fields(row + " 1") {
			if err := builder.Field(i).AppendValueFromString(value); err != nil {
				r.t.Fatal(err)
			}
		}
	}
	rec := builder.NewRecordBatch()
	defer rec.Release()
	r.worker.Add(rec)
}

// train adds rows, and computes and pushes one batch of all rows that are not trained yet. It returns their losses.
func (r *stepsRig) train(rows ...string) []float32 {
	r.t.Helper()
	r.add(rows...)
	w, b, ctx := r.worker, r.worker.loop.batch, r.t.Context()
	w.cur.Round++
	w.cur.Range = tidemill.Range{First: w.cur.Range.Next, Next: w.Added()}
	b.slots = make(chan struct{}, 1)
	b.slots <- struct{}{}
	r.pulls = 0
	for _, step := range []func() error{
		func() error { return b.beginBatch(ctx, w.cur) },
		func() error { return b.pull(ctx, 0) },
		func() error { return b.computeGradient(ctx) },
		func() error { return b.push(ctx, 0) },
	} {
		if err := step(); err != nil {
			r.t.Fatal(err)
		}
	}
	return slices.Clone(b.result.Losses)
}

// checkGradients compares the last push with the gradients of the words and of the dense weights, each in ascending order.
func (r *stepsRig) checkGradients(words, dense []float32) {
	r.t.Helper()
	var got []float32
	for _, g := range r.rowGrads {
		got = append(got, g)
	}
	slices.Sort(got)
	near := func(a, b float32) bool { return math.Abs(float64(a-b)) < 1e-5 }
	if !slices.EqualFunc(got, words, near) || !slices.EqualFunc(r.denseGrads, dense, near) {
		r.t.Errorf("gradients %v and %v, want %v and %v", got, r.denseGrads, words, dense)
	}
}

func TestGradientOfABatch(t *testing.T) {
	// The gradient of the mean loss is (-1, -2) for the words and (-6, -3) for x and the bias. Its norm is √50.
	const halfNorm = "\noptimizer: {clip_norm: 3.5355339}"
	for _, c := range []struct {
		keys         string
		words, dense []float32
	}{
		{"train: {reduction: mean}", []float32{-2, -1}, []float32{-6, -3}},
		{"train: {reduction: sum}", []float32{-4, -2}, []float32{-12, -6}},
		{"train: {reduction: sum_tables}", []float32{-4, -2}, []float32{-6, -3}},
		{"train: {reduction: mean}" + halfNorm, []float32{-1, -0.5}, []float32{-3, -1.5}},
		{"train: {reduction: sum}" + halfNorm, []float32{-1, -0.5}, []float32{-3, -1.5}},
		{"train: {reduction: sum_tables}" + halfNorm, []float32{-2, -1}, []float32{-3, -1.5}},
	} {
		t.Run(c.keys, func(t *testing.T) {
			r := newStepsRig(t, "hash: {}", c.keys)
			if losses := r.train("a 4 4", "b 1 8"); len(losses) != 2 || r.pulls != 1 || r.pushed.Examples != 2 {
				t.Errorf("losses %v of %d examples after %d pulls", losses, r.pushed.Examples, r.pulls)
			}
			r.checkGradients(c.words, c.dense)
		})
	}
}

// A batch with bad rows has the gradient of its other rows. It reports the offsets of the bad ones, and the next batch does not.
func TestBadRowsOfABatch(t *testing.T) {
	for _, bad := range [][2]string{
		{"a 3e38 1000", "b -3e38 1e6"}, // the loss is finite, and the gradient is not
		{"c 1 1", "d 1 1"},             // the loss is infinite
		{"a NaN 1", "a 3e38 1000"},     // the first is dropped before the pull
	} {
		for reduction, words := range map[string][]float32{"sum": {-4, -2}, "sum_tables": {-4, -2}, "mean": {-2, -1}} {
			r := newStepsRig(t, "hash: {}", "train: {reduction: "+reduction+"}")
			dense := []float32{-6, -3}
			if reduction == "sum" {
				dense = []float32{-12, -6}
			}
			clean := r.train("a 4 4", "b 1 8")
			known := r.rowGrads
			r.weight = func(id uint64) float32 {
				if _, ok := known[id]; ok {
					return 0
				}
				return float32(math.Inf(-1))
			}
			for batch := range int64(3) { // the batches alternate between two sets of buffers
				losses := r.train(bad[0], "a 4 4", bad[1], "b 1 8")
				if want := []int64{4*batch + 2, 4*batch + 4}; !slices.Equal(r.bad, want) || !slices.Equal(losses, clean) || r.pushed.Examples != 2 {
					t.Errorf("%q: bad rows %v, losses %v of %d examples; want the bad rows %v", bad, r.bad, losses, r.pushed.Examples, want)
				}
				r.checkGradients(words, dense)
			}
		}
	}
}

// A worker guesses the ids before it pulls from a remote server. If the pull brings a vocabulary that changes them, it pulls again, and
// computes the same as a worker that does not guess.
func TestIDsChangeWithThePull(t *testing.T) {
	const word = "vocabulary: {learn_rows: 6}"
	local, remote := newStepsRig(t, word, ""), newStepsRig(t, word, "")
	remote.worker.loop.remote = true
	local.learns, remote.learns = true, true
	local.weight = func(id uint64) float32 { return float32(id%101)/100 + 0.5 }
	remote.weight = local.weight
	var pulls, ids []int
	for batch := range 5 {
		want, got := local.train("a 4 2", "b 1 4"), remote.train("a 4 2", "b 1 4")
		if !slices.Equal(got, want) || fmt.Sprint(remote.rowGrads) != fmt.Sprint(local.rowGrads) {
			t.Errorf("batch %d: losses %v and gradients %v, want %v and %v", batch, got, remote.rowGrads, want, local.rowGrads)
		}
		pulls, ids = append(pulls, remote.pulls), append(ids, len(remote.rowGrads))
	}
	// The first batch has no state to guess from, and the fourth is the first with the vocabulary.
	if !slices.Equal(pulls, []int{2, 1, 1, 2, 1}) || !slices.Equal(ids, []int{1, 1, 1, 2, 2}) {
		t.Errorf("the batches took %v pulls for %v ids", pulls, ids)
	}
}

// The random numbers of a row, such as those of dropout, depend on its offset. Neither its batch nor a bad row before it changes them.
func TestRandomKeysOfABatch(t *testing.T) {
	r := newStepsRig(t, "hash: {}", "seed: 7")
	r.m.Spec.Architecture.Dropout = 0.5
	for _, c := range []struct {
		rows    []string
		offsets []int64
	}{
		{[]string{"a 4 4", "b 1 8"}, []int64{0, 1}},
		{[]string{"a NaN 1", "a 4 4", "a 3e38 1000", "b 1 8"}, []int64{3, 5}},
		{[]string{"a 4 4"}, []int64{6}},
	} {
		r.train(c.rows...)
		var want []uint64
		for _, offset := range c.offsets {
			want = append(want, engine.Key(7, 0, offset))
		}
		if got := r.worker.loop.batch.in.Keys; !slices.Equal(got, want) {
			t.Errorf("%q have the keys %v, want %v", c.rows, got, want)
		}
	}
}

// Event times after a batch's arrival count as unknown. So a batch of several blocks arrives with the last of them.
func TestArrivalOfABatch(t *testing.T) {
	r := newStepsRig(t, "hash: {}", "")
	r.add("a 4 4")
	r.worker.loop.reader.rows.have[0].Appended = time.Unix(1000, 0)
	r.add("b 1 8")
	last := time.Unix(2000, 0)
	r.worker.loop.reader.rows.have[1].Appended = last
	b := r.worker.loop.batch
	if err := b.readRows(t.Context(), tidemill.Range{Next: 2}); err != nil || !b.arrived.Equal(last) {
		t.Errorf("the batch arrived at %v, want %v; error %v", b.arrived, last, err)
	}
}
