package native

import (
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// attentionStepper implements engine.Attention by wrapping an inner stepper that has no attention. It rewrites the caller's
// (outer) batch into an inner batch, whose tables hold only the rows that this batch uses. There, each attended field
// and each match-strength field has one precomputed row per example. The gradients of these rows are then
// backpropagated to the original rows.
type attentionStepper struct {
	inner *stepper
	plan  *engine.Plan
	level kernel.Level

	of    []int // for each field that is a history or a match strength, its index in Shape.Attended; -1 for other fields
	first []int // for each attended field, its offset in the tensor of position biases

	// The outer batch, as passed by the caller.
	from  *engine.Inputs
	outer []engine.Lookup
	p     *engine.Params

	// The inner batch, as passed to the inner stepper.
	in     engine.Inputs
	look   []engine.Lookup
	params engine.Params
	tables []wrappedStepperRowMap
	got    *engine.Result

	// Results of the forward pass that the backward pass needs. A is the number of attended fields.
	weights   []float32 // attention weight softmax(s)ⱼ of each id in the outer batch
	dots      []float32 // dot product <q,hⱼ> of each id in the outer batch
	strengths []float32 // strength of each match, [N × A]

	dscores []float32 // gradient of the score sⱼ of each id in the outer batch

	poolTask, scoreTask func(ln *goroutineScratch, task int) // tasks that each process examplesPerTask examples

	res engine.Result
}

// wrappedStepperRowMap maps the rows of a caller's (outer) table to those of the inner table, which the wrapped stepper reads.
// The inner table begins with two rows for each example and attended field: the pooled history and its match strength.
// The rows of the other fields follow.
type wrappedStepperRowMap struct {
	place  []int32 // inner row of each outer row, or 0 if it has none
	copied []int32 // outer rows that have an inner row, in the order of the inner rows
}

func newAttentionStepper(inner *stepper) *attentionStepper {
	p := inner.plan
	s := &attentionStepper{
		inner: inner, plan: p, level: inner.level, of: make([]int, p.Shape.Fields),
		look: make([]engine.Lookup, len(p.Tables)), tables: make([]wrappedStepperRowMap, len(p.Tables)),
	}
	s.params.Rows, s.res.RowGrads = make([][]float32, len(p.Tables)), make([][]float32, len(p.Tables))
	for f := range s.of {
		s.of[f] = -1
	}
	positions := 0
	for k, a := range p.Shape.Attended {
		s.of[a.Field], s.of[a.Strength] = k, k
		s.first = append(s.first, positions)
		positions += a.Max
	}
	task := func(f func(*goroutineScratch, attendedIDRange)) func(*goroutineScratch, int) {
		return func(ln *goroutineScratch, k int) {
			s.forEachHistory(ln, k*examplesPerTask, min(s.from.N, (k+1)*examplesPerTask), f)
		}
	}
	s.poolTask, s.scoreTask = task(s.poolAttendedRows), task(s.attentionScoreGrad)
	return s
}

// Predict implements engine.Stepper.
func (s *attentionStepper) Predict(dst []float32, in *engine.Inputs, look []engine.Lookup, p *engine.Params) {
	s.buildWrappedStepperBatch(in, look, p)
	s.inner.Predict(dst, &s.in, s.look, &s.params)
}

// Evaluate implements engine.Stepper.
func (s *attentionStepper) Evaluate(in *engine.Inputs, look []engine.Lookup, p *engine.Params) *engine.Result {
	s.buildWrappedStepperBatch(in, look, p)
	return s.withCallerRowGradients(s.inner.Evaluate(&s.in, s.look, &s.params))
}

// Step implements engine.Stepper.
func (s *attentionStepper) Step(in *engine.Inputs, look []engine.Lookup, p *engine.Params) *engine.Result {
	s.buildWrappedStepperBatch(in, look, p)
	s.got = s.inner.Step(&s.in, s.look, &s.params)
	s.backward()
	return s.withCallerRowGradients(s.got)
}

// Err implements engine.Stepper. It always returns nil.
func (s *attentionStepper) Err() error { return nil }

// withCallerRowGradients returns the inner result r, with its row gradients replaced by those of the outer rows.
func (s *attentionStepper) withCallerRowGradients(r *engine.Result) *engine.Result {
	s.res.Predictions, s.res.Losses, s.res.DenseGrads = r.Predictions, r.Losses, r.DenseGrads
	return &s.res
}

// buildWrappedStepperBatch builds the inner batch.
func (s *attentionStepper) buildWrappedStepperBatch(in *engine.Inputs, look []engine.Lookup, p *engine.Params) {
	s.plan.MustFit("native", in, look, p)
	s.from, s.outer, s.p = in, look, p
	s.fillWrappedStepperInputs(in)
	for t := range s.tables {
		s.fillWrappedStepperTable(t, in, &look[t], p.Rows[t])
	}
	s.params.Dense = p.Dense
	s.weights, s.dots = engine.Sized(s.weights, len(in.IDs)), engine.Sized(s.dots, len(in.IDs))
	s.strengths = engine.Sized(s.strengths, in.N*len(s.first))
	s.runOnAllExamples(s.poolTask)
}

const (
	examplesPerTask = 32
	// parallelIDs is the minimum number of ids in a batch for which using another core pays off.
	parallelIDs = 4096
)

// runOnAllExamples runs a task for all examples.
func (s *attentionStepper) runOnAllExamples(task func(*goroutineScratch, int)) {
	s.inner.runner.cores.Enter()
	defer s.inner.runner.cores.Leave()
	s.inner.runner.runAllAndWait((s.from.N+examplesPerTask-1)/examplesPerTask, len(s.from.IDs) < parallelIDs, task)
}

// forEachHistory calls f for each non-empty history of examples [lo, hi).
func (s *attentionStepper) forEachHistory(ln *goroutineScratch, lo, hi int, f func(*goroutineScratch, attendedIDRange)) {
	for i := lo; i < hi; i++ {
		for k := range s.first {
			if h := s.attendedIDsOf(s.from, i, k); h.lo < h.hi {
				f(ln, h)
			}
		}
	}
}

// fillWrappedStepperInputs copies the caller's inputs for the wrapped stepper, with a single id in each field that attention replaces.
// The ids themselves are left unset, because the wrapped stepper only counts them.
func (s *attentionStepper) fillWrappedStepperInputs(in *engine.Inputs) {
	ids, values, offsets := s.in.IDs, s.in.Values[:0], append(s.in.Offsets[:0], 0)
	n, at := int32(0), 0
	for range in.N {
		for _, k := range s.of {
			lo, hi := in.Offsets[at], in.Offsets[at+1]
			at++
			switch {
			case len(in.Values) == 0:
			case k >= 0:
				values = append(values, 1)
			default:
				values = append(values, in.Values[lo:hi]...)
			}
			if k >= 0 {
				n++
			} else {
				n += hi - lo
			}
			offsets = append(offsets, n)
		}
	}
	s.in = *in
	s.in.IDs, s.in.Values, s.in.Offsets = engine.Sized(ids, int(n)), values, offsets
}

// fillWrappedStepperTable fills the inner lookup of table t and copies the rows that attention does not change. It clears the rows
// that attention computes.
func (s *attentionStepper) fillWrappedStepperTable(t int, in *engine.Inputs, look *engine.Lookup, rows []float32) {
	x, dim, fields := &s.tables[t], s.plan.Tables[t].Dim, s.plan.Shape.Attended
	made := 2 * in.N * len(fields)
	x.place, x.copied = engine.Sized(x.place, len(look.Unique)), x.copied[:0]
	clear(x.place)
	index := s.look[t].Index[:0]
	for i := range in.N {
		offsets := in.Offsets[i*in.Fields:]
		for f, k := range s.of {
			if k >= 0 {
				row := int32(2 * (i*len(fields) + k))
				if f == fields[k].Strength {
					row++
				}
				index = append(index, row)
				continue
			}
			for _, row := range look.Index[offsets[f]:offsets[f+1]] {
				if row < 0 {
					index = append(index, row)
					continue
				}
				if x.place[row] == 0 {
					x.place[row] = int32(made + len(x.copied))
					x.copied = append(x.copied, row)
				}
				index = append(index, x.place[row])
			}
		}
	}
	s.look[t].Index, s.look[t].Unique = index, engine.Sized(s.look[t].Unique, made+len(x.copied))
	inner := engine.Sized(s.params.Rows[t], len(s.look[t].Unique)*dim)
	clear(inner[:made*dim])
	for k, row := range x.copied {
		copy(matrixRow(inner, int32(made+k), dim), matrixRow(rows, row, dim))
	}
	s.params.Rows[t] = inner
}

func matrixRow(rows []float32, row int32, dim int) []float32 { return rows[int(row)*dim:][:dim] }

// attendedIDRange locates the list of ids that one example has in one attended field, within the caller's batch.
type attendedIDRange struct {
	k                int   // index of the attended field in Shape.Attended
	slot             int32 // index of this history's match strength; its rows in the inner table are 2·slot and 2·slot+1
	lo, hi           int32 // range of the history's ids; empty if the target or the strength field has no id
	target, strength int32 // positions of the target's id and of the strength field's id
}

func (s *attentionStepper) attendedIDsOf(in *engine.Inputs, i, k int) attendedIDRange {
	a, offsets := &s.plan.Shape.Attended[k], in.Offsets[i*in.Fields:]
	h := attendedIDRange{k: k, slot: int32(i*len(s.first) + k), lo: offsets[a.Field], target: offsets[a.Target], strength: offsets[a.Strength]}
	h.hi = min(offsets[a.Field+1], h.lo+int32(a.Max))
	if h.target == offsets[a.Target+1] || h.strength == offsets[a.Strength+1] {
		h.hi = h.lo
	}
	return h
}

// relevancePartOfRow returns the part of a row from which relevance is computed. rows may hold parameters or their gradients.
func (s *attentionStepper) relevancePartOfRow(rows []float32, row int32) []float32 {
	a := s.plan.Attention
	return rows[int(row)*s.plan.Tables[a.Table].Dim+a.Skip:][:a.Dim]
}

// historyEmbeddings returns the embeddings of a history's ids. x holds a multiplier for each id.
func (s *attentionStepper) historyEmbeddings(h attendedIDRange, x []float32) kernel.Rows {
	a := s.plan.Attention
	return kernel.Rows{V: s.p.Rows[a.Table][a.Skip:], Index: s.outer[a.Table].Index[h.lo:h.hi], X: x, Stride: s.plan.Tables[a.Table].Dim, Dim: a.Dim}
}

// weightedHistoryRows returns the rows of a history's ids in table t, with their weights.
func (s *attentionStepper) weightedHistoryRows(h attendedIDRange, t int) kernel.Rows {
	dim := s.plan.Tables[t].Dim
	return kernel.Rows{V: s.p.Rows[t], Index: s.outer[t].Index[h.lo:h.hi], X: s.weights[h.lo:h.hi], Stride: dim, Dim: dim}
}

// addWeightedRows adds the rows of r to dst.
func (s *attentionStepper) addWeightedRows(ln *goroutineScratch, dst []float32, r kernel.Rows) {
	ln.unused = engine.Sized(ln.unused, r.Dim)
	clear(ln.unused)
	s.level.SumFactors(dst, ln.unused, nil, r)
}

// poolAttendedRows computes the attention weights of a history's ids, and then the pooled row and the strength row in each inner
// table.
func (s *attentionStepper) poolAttendedRows(ln *goroutineScratch, h attendedIDRange) {
	a, p := s.plan.Attention, s.p
	ids, target := s.from.IDs[h.lo:h.hi], s.from.IDs[h.target]
	gamma, beta, positions := p.Dense[a.Weights][2*h.k], p.Dense[a.Weights][2*h.k+1], p.Dense[a.Positions][s.first[h.k]:]
	weights, dots := s.weights[h.lo:h.hi], s.dots[h.lo:h.hi]
	clear(dots)
	s.level.DotRows(dots, s.relevancePartOfRow(p.Rows[a.Table], s.outer[a.Table].Index[h.target]), s.historyEmbeddings(h, nil))
	for j, id := range ids {
		weights[j] = float32(gamma*dots[j]) + positions[j]
		if id == target {
			weights[j] += beta
		}
	}
	strength := float32(kernel.Softmax32(weights) - kernel.Log(float64(len(weights))))
	s.strengths[h.slot] = strength
	for t := range s.tables {
		dim := s.plan.Tables[t].Dim
		s.addWeightedRows(ln, matrixRow(s.params.Rows[t], 2*h.slot, dim), s.weightedHistoryRows(h, t))
		s.level.Axpy(matrixRow(s.params.Rows[t], 2*h.slot+1, dim), strength, matrixRow(p.Rows[t], s.outer[t].Index[h.strength], dim))
	}
}

// backward computes the gradients of the outer rows and of the attention tensors from the inner result.
func (s *attentionStepper) backward() {
	made := 2 * s.from.N * len(s.first)
	for t := range s.tables {
		dim := s.plan.Tables[t].Dim
		grads := engine.Sized(s.res.RowGrads[t], len(s.p.Rows[t]))
		clear(grads)
		for k, row := range s.tables[t].copied {
			copy(matrixRow(grads, row, dim), matrixRow(s.got.RowGrads[t], int32(made+k), dim))
		}
		s.res.RowGrads[t] = grads
	}
	s.dscores = engine.Sized(s.dscores, len(s.weights))
	s.runOnAllExamples(s.scoreTask)
	// Examples share rows, so their gradients are added sequentially.
	s.forEachHistory(s.inner.runner.lanes[0], 0, s.from.N, s.addPoolingGradients)
}

// attentionScoreGrad computes the gradients of a history's scores. If g is the gradient of the pooled row and m that of the
// strength, the result is softmax(s)ⱼ·(<g, rⱼ - pooled row> + m).
func (s *attentionStepper) attentionScoreGrad(_ *goroutineScratch, h attendedIDRange) {
	dscores := s.dscores[h.lo:h.hi]
	clear(dscores)
	var common float32
	for t := range s.tables {
		dim := s.plan.Tables[t].Dim
		g, gStrength := matrixRow(s.got.RowGrads[t], 2*h.slot, dim), matrixRow(s.got.RowGrads[t], 2*h.slot+1, dim)
		s.level.DotRows(dscores, g, s.weightedHistoryRows(h, t))
		common += s.level.Dot(gStrength, matrixRow(s.p.Rows[t], s.outer[t].Index[h.strength], dim)) - s.level.Dot(g, matrixRow(s.params.Rows[t], 2*h.slot, dim))
	}
	for j, w := range s.weights[h.lo:h.hi] {
		dscores[j] = w * (dscores[j] + common)
	}
}

// addPoolingGradients adds one history's contribution to the gradients of the rows that were pooled, and of the parameters that
// determined its scores.
func (s *attentionStepper) addPoolingGradients(ln *goroutineScratch, h attendedIDRange) {
	for t := range s.tables {
		dim, grads := s.plan.Tables[t].Dim, s.res.RowGrads[t]
		s.level.ScatterRows(grads, s.weightedHistoryRows(h, t), matrixRow(s.got.RowGrads[t], 2*h.slot, dim), 0)
		s.level.Axpy(matrixRow(grads, s.outer[t].Index[h.strength], dim), s.strengths[h.slot], matrixRow(s.got.RowGrads[t], 2*h.slot+1, dim))
	}
	a, dscores, ids, id := s.plan.Attention, s.dscores[h.lo:h.hi], s.from.IDs[h.lo:h.hi], s.from.IDs[h.target]
	dweights := s.got.DenseGrads[a.Weights][2*h.k:]
	dweights[0] += s.level.Dot(dscores, s.dots[h.lo:h.hi])
	for j, d := range dscores {
		if ids[j] == id {
			dweights[1] += d
		}
	}
	s.level.Add(s.got.DenseGrads[a.Positions][s.first[h.k]:][:len(dscores)], dscores)
	s.level.Scale(dscores, s.p.Dense[a.Weights][2*h.k])
	grads, target := s.res.RowGrads[a.Table], s.outer[a.Table].Index[h.target]
	s.level.ScatterRows(grads[a.Skip:], s.historyEmbeddings(h, dscores), s.relevancePartOfRow(s.p.Rows[a.Table], target), 0)
	s.addWeightedRows(ln, s.relevancePartOfRow(grads, target), s.historyEmbeddings(h, dscores))
}
