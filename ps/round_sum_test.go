package ps

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/ps/core"
	"github.com/tidemill/tidemill/ps/optim"
)

var sumSchema = arrow.NewSchema([]arrow.Field{
	{Name: "a", Type: arrow.BinaryTypes.String}, {Name: "b", Type: arrow.BinaryTypes.String}, {Name: "y", Type: arrow.PrimitiveTypes.Int64},
}, nil)

// sumModel compiles a job with two hashed features and the given further keys.
func sumModel(t testing.TB, keys string) *model.Model {
	t.Helper()
	doc, err := spec.Parse(fmt.Appendf(nil, `
model: test
stream: {topic: test}
label: {column: y, positive: 1}
features: [{column: a, hash: {}}, {column: b, hash: {}}]
%s
`, keys), "test.yaml")
	must(t, err)
	m, err := model.Compile(doc.Spec, sumSchema)
	must(t, err)
	return m
}

// sumJob returns a job without a core that owns all of v shards.
func sumJob(m *model.Model, v int) *job {
	j := &job{model: m}
	for s := range v {
		j.shards = append(j.shards, newShard(m, s, v))
	}
	j.owned = j.shards
	return j
}

func sortByShard(ids []uint64, v int) {
	slices.SortStableFunc(ids, func(a, b uint64) int { return tidemill.ShardOf(a, v) - tidemill.ShardOf(b, v) })
}

// randomPush returns a push with random gradients for ids in every table, and for every block.
func randomPush(rng *rand.Rand, m *model.Model, partition int, examples int64, ids []uint64) *wire.PushRequest {
	values := func(n int) []float32 {
		v := make([]float32, n)
		for i := range v {
			v[i] = rng.Float32() - 0.5
		}
		return v
	}
	req := &wire.PushRequest{Header: wire.Header{Partition: partition}, Examples: examples}
	for _, l := range m.Layout.Tables {
		req.IDs, req.Grads = append(req.IDs, slices.Clone(ids)), append(req.Grads, values(len(ids)*l.Dim))
	}
	for t, l := range m.Layout.Tensors {
		for b := range l.Blocks() {
			req.Blocks = append(req.Blocks, wire.Block{Tensor: t, Index: b, Values: values(l.BlockLen(b))})
		}
	}
	return req
}

// randomRound returns one push for each of the given numbers of examples. Each push has a random half of 2·n ids. Even
// partitions sort the ids by shard, for v shards, and odd partitions leave them unsorted.
func randomRound(seed uint64, m *model.Model, v, n int, examples ...int64) (round []*wire.PushRequest) {
	rng := rand.New(rand.NewPCG(seed, 9))
	for p, k := range examples {
		var ids []uint64
		for _, id := range rng.Perm(2 * n)[:n] {
			ids = append(ids, uint64(id))
		}
		if p%2 == 0 {
			sortByShard(ids, v)
		}
		round = append(round, randomPush(rng, m, p, k, ids))
	}
	return round
}

// applyEffects returns the effects that a core emits for a round.
func applyEffects(j *job, before int64, round []*wire.PushRequest) (effects []core.Effect) {
	for i, req := range round {
		p := &Pushed{req, splitTableIDs(nil, req.IDs, len(j.shards), true)}
		effects = append(effects, core.Effect{Kind: core.Apply, Before: before, Payload: p, More: i+1 < len(round)})
		before += req.Examples
	}
	return effects
}

// pullFor pulls the ids of a push, which leaves row hints.
func pullFor(t testing.TB, j *job, req *wire.PushRequest, into *wire.PullReply) {
	must(t, j.servePull(&wire.PullRequest{Header: req.Header, IDs: req.IDs, Apart: true}, splitTableIDs(nil, req.IDs, len(j.shards), false), into))
}

// tableBits returns the ids and values of table t, in the order of shards and row numbers.
func tableBits(j *job, t int) (all []uint64) {
	for _, s := range j.owned {
		tab := s.tables[t]
		for row := range tab.n {
			if tab.dead.has(row) {
				continue
			}
			all = append(all, tab.id(row))
			for _, x := range tab.row(row) {
				all = append(all, uint64(math.Float32bits(x)))
			}
		}
	}
	return all
}

func blocksOf(j *job) (all []snapshot.Block) {
	for _, s := range j.owned {
		for _, b := range s.blocks {
			all = append(all, b.Block)
		}
	}
	return all
}

func sameTables(t *testing.T, got, want *job) {
	t.Helper()
	for i, l := range got.model.Layout.Tables {
		if !slices.Equal(tableBits(got, i), tableBits(want, i)) {
			t.Errorf("table %s differs", l.Name)
		}
	}
}

func sameBlocks(t *testing.T, got, want *job) {
	t.Helper()
	if !reflect.DeepEqual(blocksOf(got), blocksOf(want)) {
		t.Error("the dense blocks differ")
	}
}

// referenceSum returns the sum of a round as one push, computed in the plainest way.
func referenceSum(m *model.Model, round []*wire.PushRequest, mean bool) *wire.PushRequest {
	sum := randomPush(rand.New(rand.NewPCG(0, 0)), m, 0, 0, nil)
	for _, b := range sum.Blocks {
		clear(b.Values)
	}
	for _, p := range round {
		sum.Examples += p.Examples
	}
	for _, p := range round {
		if p.Examples == 0 {
			continue
		}
		add := func(to, x []float32) {
			weight := float32(1)
			if mean {
				weight = float32(float64(p.Examples) / float64(sum.Examples))
			}
			for i := range to {
				to[i] += float32(weight * x[i])
			}
		}
		for t, l := range m.Layout.Tables {
			for i, id := range p.IDs[t] {
				at := slices.Index(sum.IDs[t], id)
				if at < 0 {
					at = len(sum.IDs[t])
					sum.IDs[t], sum.Grads[t] = append(sum.IDs[t], id), append(sum.Grads[t], make([]float32, l.Dim)...)
				}
				add(sum.Grads[t][at*l.Dim:][:l.Dim], p.Grads[t][i*l.Dim:])
			}
		}
		for i, b := range p.Blocks {
			add(sum.Blocks[i].Values, b.Values)
		}
	}
	return sum
}

// applyEach applies the pushes of a round one by one.
func applyEach(j *job, before int64, round ...*wire.PushRequest) {
	for _, e := range applyEffects(j, before, round) {
		e.More = false
		j.applyRound([]core.Effect{e})
	}
}

// A summed round has the bits and the row order of one push of the reference sum, with and without row hints, and on any number
// of processors. The pushes stay unchanged, and each is reported done once, after its last use.
func TestSumHasTheBitsOfTheReference(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	for i, keys := range []string{
		"architecture: {kind: logistic}",
		"architecture: {kind: deepfm, dim: 18, hidden: [5]}\noptimizer: {sparse: {adam: {}}, dense: {adam: {}}, average: {decay: 0.99}}",
		"architecture: {kind: fm, dim: 2}\ntables: {factors: {admit: {after: 2}, expire: {every: 1000, uses: 2}}}\ntrain: {max_rows: 300}",
	} {
		for _, reduction := range []string{tidemill.ReduceSum, tidemill.ReduceMean, ""} {
			for _, c := range []struct{ v, ids, procs int }{{1, 500, 2}, {7, 10, 1}, {7, 500, 4}, {64, 700, 1}, {64, 700, 3}} {
				t.Run(fmt.Sprint(i, reduction, c), func(t *testing.T) {
					runtime.GOMAXPROCS(c.procs)
					m := sumModel(t, keys)
					m.Spec.Train.Reduction = reduction
					got, want := sumJob(m, c.v), sumJob(m, c.v)
					for r := range int64(5) {
						draw := func() []*wire.PushRequest { return randomRound(uint64(r), m, c.v, c.ids, 0, 300, 700, 0, 110) }
						round, original, done := draw(), draw(), 0
						for p, req := range round {
							if r%2 == 1 { // only odd rounds pull first, so even rounds have no row hints or outdated ones
								pullFor(t, got, req, new(wire.PullReply))
							}
							req.Done = func() {
								req.Done = nil
								if !reflect.DeepEqual(req, original[p]) {
									t.Errorf("push %d was changed", p)
								}
								*req = wire.PushRequest{}
								done++
							}
						}
						got.applyRound(applyEffects(got, 1110*r, round))
						applyEach(want, 1110*r, referenceSum(m, original, reduction != tidemill.ReduceSum))
						if done != len(round) {
							t.Errorf("%d of %d pushes are done", done, len(round))
						}
					}
					sameTables(t, got, want)
					sameBlocks(t, got, want)
					if got.pushed != want.pushed {
						t.Errorf("%d rows are counted as pushed, want %d", got.pushed, want.pushed)
					}
				})
			}
		}
	}
}

// gradientOf computes the push of a batch from the job's parameters, as a worker does.
func gradientOf(t *testing.T, j *job, partition int, rec arrow.RecordBatch) *wire.PushRequest {
	defer rec.Release()
	m := j.model
	var in engine.Inputs
	state, ws := m.Plan.NewState(), m.Plan.NewWorkspace()
	must(t, m.Plan.Sparse(ws, &in, rec, state))
	must(t, m.Plan.Numeric(ws, &in, rec, state))
	must(t, m.Plan.Labels(&in, rec))
	look := engine.Lookups(nil, new(engine.Scratch), &in, m.Engine)
	req := &wire.PushRequest{Header: wire.Header{Partition: partition}, Examples: int64(in.N)}
	for _, l := range look {
		req.IDs = append(req.IDs, l.Unique)
	}
	var reply wire.PullReply
	pullFor(t, j, req, &reply)
	params := engine.Params{Rows: reply.Rows}
	for k := range m.Layout.Tensors { // each tensor has a single block
		params.Dense = append(params.Dense, j.findDenseBlock(k, 0).Weight)
	}
	res := m.Engine.NewStepper().Step(&in, look, &params)
	if m.Spec.Train.Reduction == tidemill.ReduceSum {
		engine.Scale(res, float32(in.N))
	}
	req.Grads = res.RowGrads
	for k, g := range res.DenseGrads {
		req.Blocks = append(req.Blocks, wire.Block{Tensor: k, Values: g})
	}
	return req
}

// Several pushes in a round train the same model as one push of all their rows, up to rounding.
func TestRoundEqualsOneBatch(t *testing.T) {
	const rounds, rows = 6, 40
	rng := rand.New(rand.NewPCG(5, 5))
	b := array.NewRecordBuilder(memory.DefaultAllocator, sumSchema)
	defer b.Release()
	for range rounds * rows {
		b.Field(0).(*array.StringBuilder).Append(fmt.Sprint(rng.IntN(5)))
		b.Field(1).(*array.StringBuilder).Append(fmt.Sprint(rng.IntN(40)))
		b.Field(2).(*array.Int64Builder).Append(rng.Int64N(5) / 4)
	}
	rec := b.NewRecordBatch()
	defer rec.Release()
	values := func(j *job) map[string][]float32 {
		all := map[string][]float32{}
		for _, s := range j.owned {
			for _, tab := range s.tables {
				for row := range tab.n {
					r := tab.row(row)
					all[fmt.Sprint(tab.layout.Name, tab.id(row))] = slices.Concat(tab.layout.Weight(r), tab.layout.StateOf(r), tab.layout.AverageOf(r))
				}
			}
		}
		for _, b := range blocksOf(j) {
			all[fmt.Sprint("tensor ", b.Tensor)] = slices.Concat(b.Weight, b.State, b.Average)
		}
		return all
	}
	for _, kind := range optim.Kinds() {
		for _, reduction := range []string{tidemill.ReduceSum, tidemill.ReduceMean} {
			t.Run(kind+"/"+reduction, func(t *testing.T) {
				m := sumModel(t, fmt.Sprintf("architecture: {kind: deepfm, dim: 3, hidden: [4]}\ntrain: {reduction: %s}\n"+
					"optimizer: {sparse: {%s: {}}, dense: {%[2]s: {}}, average: {decay: 0.99}}", reduction, kind))
				split, whole := sumJob(m, 4), sumJob(m, 4)
				for before := int64(0); before < rounds*rows; before += rows {
					var round []*wire.PushRequest
					cuts := []int64{0, 1, 8, 25, rows}
					for p := range len(cuts) - 1 {
						round = append(round, gradientOf(t, split, p, rec.NewSlice(before+cuts[p], before+cuts[p+1])))
					}
					split.applyRound(applyEffects(split, before, round))
					applyEach(whole, before, gradientOf(t, whole, 0, rec.NewSlice(before, before+rows)))
				}
				near := func(x, y float32) bool { return math.Abs(float64(x-y)) <= 1e-4*(0.1+math.Abs(float64(y))) }
				got, want := values(split), values(whole)
				if !maps.EqualFunc(got, want, func(x, y []float32) bool { return slices.EqualFunc(x, y, near) }) {
					t.Errorf("got %v\nwant %v", got, want)
				}
			})
		}
	}
}

// With real parameter servers, the results have the same bits on one server and on several.
func TestSumOnSeveralServers(t *testing.T) {
	for seed := range uint64(seeds) {
		w := randomWork(t, 300+seed, 0)
		digest := func(servers int) snapshot.Digest {
			remote := servers > 1
			c := start(t, w.assignment(min(servers, w.spec.Shards)), store(t), remote)
			must(t, w.train(t.Context(), c, 0, w.last(), remote))
			return w.end(t, c, 1).digest
		}
		if one := digest(1); digest(2) != one || digest(5) != one {
			t.Errorf("seed %d: the digest depends on the number of servers", seed)
		}
		w.release()
	}
}

func TestRoundWithoutExamplesTakesNoStep(t *testing.T) {
	m := sumModel(t, "architecture: {kind: deepfm, dim: 3, hidden: [4]}")
	got, want := sumJob(m, 4), sumJob(m, 4)
	got.applyRound(applyEffects(got, 0, randomRound(1, m, 4, 50, 0, 0)))
	sameTables(t, got, want)
	sameBlocks(t, got, want)
}

// withTensorRule is an engine whose tensors all have the given rule.
type withTensorRule struct {
	engine.StatefulModel
	rule optim.Rule
}

func (e withTensorRule) TensorRule(int) optim.Rule { return e.rule }

// With architecture auto, the counts in the tables are updated push by push, and the network takes one step with the
// unweighted sum of the gradients. Moving statistics use the weighted mean although gradients are summed.
func TestSumByRule(t *testing.T) {
	for _, rule := range []optim.Rule{nil, optim.Moving{Rule: optim.SGD{}, Momentum: 0.9}, optim.Latest{}} {
		t.Run(fmt.Sprintf("%T", rule), func(t *testing.T) {
			m := sumModel(t, "architecture: {kind: auto}")
			if rule != nil {
				m.Engine = withTensorRule{m.Engine.(engine.StatefulModel), rule}
			}
			got, each, summed := sumJob(m, 4), sumJob(m, 4), sumJob(m, 4)
			_, moving := m.TensorRule(0).(optim.Moving)
			if _, wanted := rule.(optim.Moving); moving != wanted {
				t.Fatalf("the tensors have rule %T", m.TensorRule(0))
			}
			for r := range int64(3) {
				round := randomRound(uint64(r), m, 4, 50, 3, 0, 7)
				for _, p := range round {
					for _, grads := range p.Grads {
						for i := range grads {
							grads[i] = 2000 * (grads[i] + 0.5) // the counts exceed Tally.Memory, so the order of the pushes matters
						}
					}
				}
				got.applyRound(applyEffects(got, 10*r, round))
				applyEach(each, 10*r, round...)
				applyEach(summed, 10*r, referenceSum(m, round, moving))
			}
			sameTables(t, got, each)
			if rule == (optim.Latest{}) {
				sameBlocks(t, got, each)
			} else {
				sameBlocks(t, got, summed)
			}
		})
	}
}

// The state of windowed aggregates (pages) is written and expired push by push, even by pushes without examples. The
// weights take one step per round.
func TestPagesAreNotSummed(t *testing.T) {
	m := sumModel(t, "architecture: {kind: logistic}")
	m.Sparse = append(m.Sparse, model.Optimizer{Rule: optim.Latest{}})
	m.Layout.Tables = append(m.Layout.Tables, snapshot.TableLayout{TableSpec: tidemill.TableSpec{Name: "pages", Dim: 4}, State: 1, Lasts: 10})
	pages := len(m.Sparse) - 1
	got, each, summed := sumJob(m, 4), sumJob(m, 4), sumJob(m, 4)
	written := 0
	for r := range int64(3) {
		round := randomRound(uint64(r), m, 4, 50, 3, 7, 0)
		for _, p := range round {
			p.Clock, p.Range = 1e12, tidemill.Range{First: r * forgetEvery, Next: (r + 1) * forgetEvery}
			for i := range p.IDs[pages] {
				copy(p.Grads[pages][4*i+2:], page(100, p.Partition)[2:])
			}
			if r > 0 { // the pages of the first round fall out of use
				p.IDs[pages], p.Grads[pages] = nil, nil
			}
		}
		got.applyRound(applyEffects(got, 10*r, round))
		applyEach(each, 10*r, round...)
		applyEach(summed, 10*r, referenceSum(m, round, false))
		if !slices.Equal(tableBits(got, pages), tableBits(each, pages)) || !slices.Equal(tableBits(got, 0), tableBits(summed, 0)) {
			t.Fatalf("round %d: pages or weights differ", r)
		}
		written = max(written, len(tableBits(got, pages)))
	}
	if len(tableBits(got, pages)) >= written {
		t.Error("no page was forgotten")
	}
}

func TestAdmissionCountsRounds(t *testing.T) {
	m := sumModel(t, "architecture: {kind: logistic}\ntables: {weights: {admit: {after: 3}}}")
	j, rng := sumJob(m, 1), rand.New(rand.NewPCG(1, 1))
	var rows []int
	for r := range int64(3) {
		var round []*wire.PushRequest
		for p := range 4 {
			round = append(round, randomPush(rng, m, p, 1, []uint64{7}))
		}
		j.applyRound(applyEffects(j, 4*r, round))
		rows = append(rows, j.shards[0].tables[0].rowCount())
	}
	if want := []int{0, 0, 1}; !slices.Equal(rows, want) {
		t.Errorf("%v rows after each round, want %v", rows, want)
	}
}

// A push that omits the moving statistics has no share in them, and a round of such pushes leaves them unchanged.
func TestOmittedStatistics(t *testing.T) {
	m := sumModel(t, "architecture: {kind: auto}")
	m.Engine = withTensorRule{m.Engine.(engine.StatefulModel), optim.Moving{Rule: optim.SGD{}, Momentum: 0.9}}
	got, want := sumJob(m, 4), sumJob(m, 4)
	round := randomRound(1, m, 4, 50, 40, 3, 50)
	applyEach(want, 0, referenceSum(m, []*wire.PushRequest{round[0], round[2]}, true))
	round[1].Blocks = nil
	got.applyRound(applyEffects(got, 0, round))
	sameBlocks(t, got, want)

	round[0].Blocks, round[2].Blocks = nil, nil
	got.applyRound(applyEffects(got, 93, round))
	sameBlocks(t, got, want)
}
