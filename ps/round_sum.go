package ps

import (
	"math/bits"
	"slices"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/ps/core"
	"github.com/tidemill/tidemill/ps/optim"
)

// All pushes of a round were computed from the same parameters. Their gradients are summed and
// the optimizer takes one step, as it would for one batch of all their rows. For pushes of n₁, n₂, … examples:
//
//	G = Σ gᵢ             reduction sum, and architecture auto, whose engine sums over rows
//	G = Σ (nᵢ/Σn)·gᵢ     reduction mean, and moving statistics under either reduction
//
// A push may omit the moving statistics. Its examples are then left out of their Σn.
//
// A sum starts at 0, adds its terms by ascending partition, and rounds each product before adding it. The rows of a shard are
// updated in the order in which their ids first occur in the round. The result therefore has the same bits for any number of
// servers and processors, and at any instruction level.

const (
	// groupIDs is the desired minimum number of pushed ids in a group of shards. It keeps the group's fixed costs small
	// by comparison.
	groupIDs = 512
	// spanIDs is the desired minimum for the average number of ids that one push has in one group of shards. It limits
	// the number of groups in rounds of many small pushes.
	spanIDs = 12
	// parallelValues is a threshold on the number of pushed dense values. At or above it, the dense blocks alone
	// justify running in parallel.
	parallelValues = 1 << 17
)

// isSummedPerRound reports whether the values pushed for an optimizer rule are summed over a round. Counts and the state of
// windowed aggregates are instead applied push by push.
func isSummedPerRound(rule optim.Rule) bool {
	switch rule.(type) {
	case optim.Tally, engine.EpochSumUpdateRule, engine.DecayingCountRule, optim.Latest:
		return false
	}
	return true
}

// roundSum applies the summed gradients of a job's rounds. It reuses its memory from round to round, and is guarded by the job's lock.
//
// A round is divided into independent tasks: one for each group of consecutive shards, and one for each dense block. A task
// sums its gradients and applies them at once, while they are in the processor's cache.
type roundSum struct {
	job       *job
	model     *model.Model
	mean      bool               // gradients of tables are weighted by their share of the round's examples
	denseMean bool               // the same for dense tensors
	partial   bool               // the model also has tables or tensors that are not summable
	tables    []int              // indexes of the summable tables
	rules     []optim.Rule       // optimizers, indexed by tensor
	blocks    [][]blockGradients // indexed by tensor and block; nil for a tensor that is not summable
	task      func(i int)        // the method value runTask, created once because creating it allocates

	// The other fields describe the current round.
	before, examples int64
	terms            []weightedPush // the pushes that have examples, by ascending partition
	groups           []pushedIDsOfShardGroup
	pushedBlocks     []*blockGradients
}

// weightedPush is a push and its share of the round's examples.
type weightedPush struct {
	*Pushed
	share float32
}

// pushedIDsOfShardGroup lists the pushed ids of some consecutive shards.
type pushedIDsOfShardGroup struct {
	spans   [][]idRangeOfPush // indexed by table; each list is in the order of the round's pushes
	updated int               // number of distinct ids in all tables
}

// idRangeOfPush is the range [from, end) of one push's ids in one table.
type idRangeOfPush struct{ term, from, end int32 }

// blockGradients lists the gradients that were pushed for a dense block, in the order of the round's pushes.
type blockGradients struct {
	tensor, index int
	grads         [][]float32
	examples      []int64 // the number of examples behind each gradient
	total         int64   // the sum of examples
}

func newRoundSum(j *job) *roundSum {
	m := j.model
	s := &roundSum{job: j, model: m, blocks: make([][]blockGradients, len(m.Layout.Tensors))}
	s.denseMean = m.Spec.Train.Reduction != tidemill.ReduceSum && m.Spec.Architecture.Kind != tidemill.Auto
	s.mean = s.denseMean && m.Spec.Train.Reduction != tidemill.ReduceSumTables
	s.task = s.runTask
	for t, o := range m.Sparse {
		if isSummedPerRound(o.Rule) {
			s.tables = append(s.tables, t)
		} else {
			s.partial = true
		}
	}
	for t, l := range m.Layout.Tensors {
		s.rules = append(s.rules, m.TensorRule(t))
		if !isSummedPerRound(s.rules[t]) {
			s.partial = true
			continue
		}
		for b := range l.Blocks() {
			s.blocks[t] = append(s.blocks[t], blockGradients{tensor: t, index: b})
		}
	}
	return s
}

// apply takes one optimizer step for all summable tables and tensors. It ignores pushes without examples, and takes no step if
// there are no others. It does not change the pushes and keeps no reference to them.
func (s *roundSum) apply(round []core.Effect) {
	defer s.release()
	j := s.job
	s.before, s.examples = round[0].Before, 0
	for i := range round {
		s.examples += round[i].Payload.(*Pushed).Examples
	}
	for i := range round {
		if p := round[i].Payload.(*Pushed); p.Examples > 0 {
			s.terms = append(s.terms, weightedPush{p, float32(float64(p.Examples) / float64(s.examples))})
		}
	}
	s.groupIDsByShard()
	values := s.listBlocks()
	tasks := len(s.groups) + len(s.pushedBlocks)
	if len(s.groups) > 1 || values >= parallelValues {
		began := time.Now()
		parallelFor(&j.sharing, tasks, s.task)
		j.excludeFromSerialTime(began)
	} else {
		for i := range tasks {
			s.runTask(i)
		}
	}
	for _, g := range s.groups {
		j.pushed += int64(g.updated)
	}
	for _, t := range s.tables {
		j.removeRarelyUsedRows(t, s.before, s.examples)
	}
}

// release drops the references to the pushes of the round.
func (s *roundSum) release() {
	for _, b := range s.pushedBlocks {
		clear(b.grads)
		b.grads, b.examples, b.total = b.grads[:0], b.examples[:0], 0
	}
	clear(s.terms)
	s.terms, s.pushedBlocks = s.terms[:0], s.pushedBlocks[:0]
}

// groupIDsByShard divides the shards into groups and lists the ids of each. Workers send ids in the order of their shards, which gives
// one span per push, table and group. Any other order gives more spans.
func (s *roundSum) groupIDsByShard() {
	total, v := 0, len(s.job.shards)
	for _, p := range s.terms {
		for _, t := range s.tables {
			total += len(p.IDs[t])
		}
	}
	groups := max(1, total/max(groupIDs, spanIDs*len(s.terms)*len(s.tables))) // upper bound on the number of groups
	shift := bits.Len(uint((v - 1) / groups))                                 // a group has 1<<shift shards
	s.groups = resizeSlice(s.groups, (v-1)>>shift+1)
	for i := range s.groups {
		g := &s.groups[i]
		g.spans, g.updated = resizeSlice(g.spans, len(s.model.Sparse)), 0
		for t := range g.spans {
			g.spans[t] = g.spans[t][:0]
		}
	}
	for i, p := range s.terms {
		for _, t := range s.tables {
			for from, ids := 0, p.IDs[t]; from < len(ids); {
				group, n := firstShardGroupAndCount(ids[from:], v, shift)
				spans := &s.groups[group].spans[t]
				*spans = append(*spans, idRangeOfPush{int32(i), int32(from), int32(from + n)})
				from += n
			}
		}
	}
}

// firstShardGroupAndCount returns the group of the first id, and the number of leading ids that are in that group.
func firstShardGroupAndCount(ids []uint64, v, shift int) (group, n int) {
	shift &= 63 // lets the compiler omit a range check in the loop
	group = tidemill.ShardOf(ids[0], v) >> shift
	n = 1
	for n < len(ids) && tidemill.ShardOf(ids[n], v)>>shift == group {
		n++
	}
	return group, n
}

// listBlocks lists the gradients of each summable block, and returns the number of their values.
func (s *roundSum) listBlocks() (values int) {
	for _, p := range s.terms {
		for _, pushed := range p.Blocks {
			if s.blocks[pushed.Tensor] == nil {
				continue
			}
			b := &s.blocks[pushed.Tensor][pushed.Index]
			if len(b.grads) == 0 {
				s.pushedBlocks = append(s.pushedBlocks, b)
			}
			b.grads, b.examples = append(b.grads, pushed.Values), append(b.examples, p.Examples)
			b.total += p.Examples
			values += len(pushed.Values)
		}
	}
	return values
}

// runTask sums and applies the gradients of one group of shards or of one block. Different tasks may run concurrently.
func (s *roundSum) runTask(i int) {
	a := accumulators.Get().(*gradientAccumulator)
	defer accumulators.Put(a)
	if i >= len(s.groups) {
		s.updateBlock(a, s.pushedBlocks[i-len(s.groups)])
		return
	}
	g := &s.groups[i]
	for _, t := range s.tables {
		if len(g.spans[t]) > 0 {
			g.updated += s.updateTable(a, t, g.spans[t])
		}
	}
}

// updateBlock sums and applies the gradients of a block.
func (s *roundSum) updateBlock(a *gradientAccumulator, b *blockGradients) {
	rule, level := s.rules[b.tensor], kernel.Best()
	_, moving := rule.(optim.Moving)
	total := s.examples
	if moving {
		total = b.total
	}
	a.zero(len(b.grads[0]))
	for i, grad := range b.grads {
		if s.denseMean || moving {
			grad = a.scaleByWeight(grad, float32(float64(b.examples[i])/float64(total)))
		}
		level.Add(a.sums, grad)
	}
	scale, decay := s.model.Dense.Scale(s.before, s.examples), s.model.DecayAt(s.before)
	s.job.findDenseBlock(b.tensor, b.index).apply(rule, a.sums, scale, decay, s.before, s.examples)
}

// updateTable sums and applies the gradients of some spans of table t, and returns the number of distinct ids in them.
func (s *roundSum) updateTable(a *gradientAccumulator, t int, spans []idRangeOfPush) int {
	total := 0
	for _, sp := range spans {
		total += int(sp.end - sp.from)
	}
	a.reset(total)
	hinted := true
	for _, sp := range spans {
		p := s.terms[sp.term]
		hints := s.job.rowHints.forPush(p.Partition, t, len(p.IDs[t]), s.model.Sparse[t].Rule)
		if hints != nil {
			hints = hints[sp.from:sp.end]
		} else {
			hinted = false
		}
		a.insert(p.IDs[t][sp.from:sp.end], hints)
	}
	dim, positions := s.model.Layout.Tables[t].Dim, a.positions
	a.zero(a.distinct * dim)
	for _, sp := range spans {
		p, n, weight := s.terms[sp.term], sp.end-sp.from, float32(1)
		if s.mean {
			weight = p.share
		}
		a.addRows(positions[:n], p.Grads[t][int(sp.from)*dim:int(sp.end)*dim], dim, weight)
		positions = positions[n:]
	}
	var hints []int32
	if hinted {
		hints = a.hints[:a.distinct]
	}
	s.job.updateRows(t, a.ids[:a.distinct], a.sums, hints, s.model.Sparse[t].Scale(s.before, s.examples), s.before, s.examples)
	return a.distinct
}

// gradientAccumulator is the working memory of a task: a set of ids, and the sums of their gradients.
type gradientAccumulator struct {
	slots     []int32 // hash table with linear probing; a slot holds 1 plus an index into the field ids, or 0 if it is free
	distinct  int     // number of ids in the set
	ids       []uint64
	hints     []int32 // row number that a pull found for each distinct id; see rowHints
	positions []int32 // index into the field ids for each inserted id, including duplicates
	sums      []float32
	products  []float32 // buffer for the result of gradientAccumulator.scaleByWeight
	ones      []float32
}

var accumulators = sync.Pool{New: func() any { return new(gradientAccumulator) }}

// reset empties the set and prepares it for n insertions.
func (a *gradientAccumulator) reset(n int) {
	a.slots = resizeSlice(a.slots, 4<<bits.Len(uint(n))) // at most a quarter full, so collisions are rare
	clear(a.slots)
	a.distinct, a.ids, a.hints, a.positions = 0, resizeSlice(a.ids, n), resizeSlice(a.hints, n), slices.Grow(a.positions[:0], n)
}

// insert adds ids to the set and appends their positions. hints is nil or as long as ids.
func (a *gradientAccumulator) insert(ids []uint64, hints []int32) {
	from := len(a.positions)
	a.positions = a.positions[:from+len(ids)]
	positions := a.positions[from:]
	a.distinct = insertUniqueIDs(positions, ids, a.slots, a.ids, a.distinct)
	for i, row := range hints {
		a.hints[positions[i]] = row
	}
}

// insertUniqueIDs adds ids to the n ids of set, writes their positions, and returns the new size. The processor cannot
// predict whether an id is new, so the loop avoids that branch. It stores every id at set[n], and treats a free slot as
// pointing to that position.
func insertUniqueIDs(positions []int32, ids []uint64, slots []int32, set []uint64, n int) int {
	positions = positions[:len(ids)]
	mask := uint64(len(slots) - 1)
	for i, id := range ids {
		set[n] = id
		for slot := id * 0x9e3779b97f4a7c15 >> 32; ; slot++ {
			entry := &slots[slot&mask]
			at := int(*entry) - 1
			free := at >> 63 // -1 if the slot is free, else 0
			at += (n + 1) & free
			if set[at] == id {
				*entry, positions[i] = int32(at+1), int32(at)
				n -= free
				break
			}
		}
	}
	return n
}

// zero resets the accumulator to n sums of 0.
func (a *gradientAccumulator) zero(n int) {
	a.sums = resizeSlice(a.sums, n)
	clear(a.sums)
}

// scaleByWeight returns weight·x. The result is valid until the next call.
func (a *gradientAccumulator) scaleByWeight(x []float32, weight float32) []float32 {
	a.products = append(a.products[:0], x...)
	kernel.Best().Scale(a.products, weight)
	return a.products
}

// addRows adds weight·grads [len(positions) × dim] to the sums at the given positions.
func (a *gradientAccumulator) addRows(positions []int32, grads []float32, dim int, weight float32) {
	if dim == 1 {
		sums, grads := a.sums, grads[:len(positions)]
		for i, at := range positions {
			sums[at] += float32(weight * grads[i]) // the conversion prevents a fused multiply-add
		}
		return
	}
	if weight != 1 {
		grads = a.scaleByWeight(grads, weight)
	}
	for len(a.ones) < len(positions) {
		a.ones = append(a.ones, 1)
	}
	// ScatterRows may fuse its multiplication and addition. With factors of 1 the product is exact, so the bits are those of an addition.
	kernel.Best().ScatterRows(a.sums, kernel.Rows{Index: positions, X: a.ones[:len(positions)], Stride: dim, Dim: dim}, grads, dim)
}

// resizeSlice returns s with length n, reusing its memory and the elements in it if possible.
func resizeSlice[T any](s []T, n int) []T { return slices.Grow(s[:0], n)[:n] }
