package native

import (
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// Sizes for splitting a batch. Only foldedRows, the block size when the first layer is computed per distinct id
// (distinct_id_layer.go), affects the bits of results. Otherwise a row's results are independent of other rows, and sums over
// examples continue from one block to the next.
const (
	// blockRows is the number of examples in a block. A block completes its forward and backward pass before the next
	// begins, so that its activations stay in the cache.
	blockRows = 512
	// foldedRows is the number of examples in a block when the first layer is computed per distinct id. It exceeds
	// blockRows, because ids repeat more often among more examples.
	foldedRows = 8192
	// chunkRows is the number of a block's rows that one task computes. It is even, so that no pair of examples spans
	// two chunks.
	chunkRows = 64
	// panelRows is the batch size below which packing the weights costs more than it saves.
	panelRows = 24
	// parallelRows is the batch size below which waking another core costs more than it saves.
	parallelRows = 2 * chunkRows
	// parallelValues is the same limit for the number of parameter values that a batch's examples read.
	parallelValues = 1 << 16
	// weightRows is the number of rows of a weight's gradient that one task computes.
	weightRows = 48
)

// exampleRange is the range of examples [lo, hi) of the batch. at is the position of example lo within its block.
type exampleRange struct{ lo, hi, at int }

func (sp exampleRange) count() int { return sp.hi - sp.lo }

// sliceBlockBuffer returns the span's part of a per-block buffer that has width values per example.
func (sp exampleRange) sliceBlockBuffer(v []float32, width int) []float32 {
	return v[sp.at*width : (sp.at+sp.count())*width]
}

// sliceBatchBuffer returns the span's part of a per-batch buffer that has width values per example.
func (sp exampleRange) sliceBatchBuffer(v []float32, width int) []float32 {
	return v[sp.lo*width : sp.hi*width]
}

// stepper implements engine.Stepper. N is the number of examples in the batch, B the number in a block, and K the
// number of outputs.
//
// A step processes the batch block by block. First, each chunk of rows runs forward, and backward as far as the
// gradients of the layers' outputs. When all chunks are done, the parameter gradients are computed. Both phases are
// lists of tasks for the taskRunner.
type stepper struct {
	plan   *engine.Plan
	level  kernel.Level
	runner *taskRunner

	// The current batch, and the settings for computing it.
	in       *engine.Inputs
	look     []engine.Lookup
	p        *engine.Params
	dst      []float32 // destination of the predictions, [N × K]
	evaluate bool      // true if losses are computed too
	learn    bool      // true if gradients are computed too
	direct   bool      // true if weights are used without packing
	single   bool      // true if the model has embeddings or layers, and each field of each example has exactly one id
	ones     []float32 // slice of ones that stands in for empty Inputs.Values
	counting []int32   // the sequence 0, 1, 2, …, with enough entries to index an example's dense numbers or a block's outputs
	block    exampleRange

	scores  []float32 // logits or predicted values, [N × K]
	dscores []float32 // gradient of the batch's loss with respect to scores, [N × K]

	sums []float32 // FM's Σⱼ xⱼ·v, [B × K·Dim], kept for the backward pass
	// If the FM is computed per id, linear holds the logits' terms that depend on a single id or number, and squares
	// holds the squared dense numbers.
	linear, squares []float32 // linear is [B × K], and squares is [B × Width]

	deep     *layerStack // hidden layers; nil if the plan has no Deep
	bottom   *layerStack // DLRM's bottom layers; nil if there are none
	vectors  []float32
	dvectors []float32
	cross    *crossLayerActivations
	folded   []distinctIDBuffers // each embedded field's buffers for computing the first layer per distinct id
	strips   []float32           // gradients of the first layer's product, [B × units], stored strip by strip

	dropped []float32 // predictions of the forward pass with dropout, [N × K]
	unused  []float32 // losses of the forward pass with dropout, [N]

	layouts  []func(*goroutineScratch) // tasks that pack the weights and clear the gradients
	products []func(*goroutineScratch) // tasks that compute the first layer's product per distinct id, for one block
	grads    []func(*goroutineScratch) // tasks that add a block's parameter gradients
	// Task functions, created once to avoid allocations.
	doLayout, doDistinct, doProducts, doPackFirst, doChunk, doPackRest, doBackward, doGrad, doUnfold func(*goroutineScratch, int)

	res engine.Result
}

// Predict implements engine.Stepper.
func (s *stepper) Predict(dst []float32, in *engine.Inputs, look []engine.Lookup, p *engine.Params) {
	s.plan.MustFit("native", in, look, p)
	if len(dst) != in.N*s.plan.Outputs {
		panic("native: Predict needs a destination of N × Outputs values")
	}
	s.evaluate, s.learn, s.dst = false, false, dst
	s.runBatch(in, look, p)
	s.dst = nil
}

// Evaluate implements engine.Stepper.
func (s *stepper) Evaluate(in *engine.Inputs, look []engine.Lookup, p *engine.Params) *engine.Result {
	return s.computeLossAndGradients(in, look, p, false)
}

// Step implements engine.Stepper.
func (s *stepper) Step(in *engine.Inputs, look []engine.Lookup, p *engine.Params) *engine.Result {
	if d := s.plan.Deep; d != nil && d.Dropout > 0 && len(in.Keys) != in.N {
		panic("native: Step with dropout needs a key for each example")
	}
	return s.computeLossAndGradients(in, look, p, true)
}

// Err implements engine.Stepper. It always returns nil.
func (s *stepper) Err() error { return nil }

func (s *stepper) computeLossAndGradients(in *engine.Inputs, look []engine.Lookup, p *engine.Params, learn bool) *engine.Result {
	s.plan.MustFit("native", in, look, p)
	if len(in.Labels) != in.N {
		panic("native: a step needs a label for each example")
	}
	r := &s.res
	k := s.plan.Outputs
	r.Predictions = engine.Sized(r.Predictions, in.N*k)
	r.Losses = engine.Sized(r.Losses, in.N)
	if learn {
		for t := range r.RowGrads {
			r.RowGrads[t] = engine.Sized(r.RowGrads[t], len(p.Rows[t]))
		}
		if d := s.plan.Deep; d != nil && d.Dropout > 0 {
			s.dropped, s.unused = engine.Sized(s.dropped, in.N*k), engine.Sized(s.unused, in.N)
		}
	}
	s.evaluate, s.learn, s.dst = true, learn, r.Predictions
	s.runBatch(in, look, p)
	return r
}

// runBatch computes a batch's predictions into s.dst, its losses if s.evaluate is true, and its gradients if s.learn is
// true.
func (s *stepper) runBatch(in *engine.Inputs, look []engine.Lookup, p *engine.Params) {
	s.in, s.look, s.p = in, look, p
	k := s.plan.Outputs
	s.scores, s.dscores = engine.Sized(s.scores, in.N*k), engine.Sized(s.dscores, in.N*k)
	s.direct = in.N < panelRows && s.plan.Precision == kernel.Float32
	vectors := s.plan.Deep != nil || s.plan.FM != nil
	s.single = vectors && len(in.IDs) == in.N*in.Fields && countsFromZero(in.Offsets)
	if s.deep != nil {
		s.deep.folding = s.canComputeFirstLayerPerID()
		s.deep.foldedForward = s.deep.folding && s.plan.Deep.Dropout == 0 // with dropout, a batch needs two forward passes
		s.deep.pruned = s.deep.skipsInactiveUnits()
	}
	rows := min(in.N, blockRows)
	if s.deep != nil && s.deep.folding {
		rows = min(in.N, foldedRows)
	}
	if vectors && len(in.Values) == 0 {
		most := rows // the per-id first layer needs a value of 1 for each row of a block
		for i := range in.N {
			lo, hi := in.Span(i)
			most = max(most, int(hi-lo))
		}
		for len(s.ones) < most {
			s.ones = append(s.ones, 1)
		}
	}
	for len(s.counting) < rows*s.plan.Outputs {
		s.counting = append(s.counting, int32(len(s.counting)))
	}
	s.reserveBuffers(rows)
	alone := in.N < parallelRows || s.valuesRead() < parallelValues
	cores := s.runner.cores
	cores.Enter()
	defer cores.Leave()
	s.runner.runAllAndWait(len(s.layouts), alone, s.doLayout)
	for lo := 0; lo < in.N; lo += rows {
		s.block = exampleRange{lo: lo, hi: min(lo+rows, in.N)}
		s.prepareGradientBuffers(s.block.count())
		if s.deep != nil && s.deep.folding {
			s.preparePerIDFirstLayer(alone)
		}
		s.runner.runAllAndWait((s.block.count()+chunkRows-1)/chunkRows, alone, s.doChunk)
		if s.deep != nil && s.deep.pruned {
			s.backwardOverActiveUnits(alone)
		}
		if s.learn {
			s.runner.runAllAndWait(len(s.grads), alone, s.doGrad)
			if s.deep != nil && s.deep.folding {
				s.addPerIDFirstLayerGradients(s.plan.Deep, alone)
			}
		}
	}
	s.in, s.look, s.p = nil, nil, nil
}

// countsFromZero reports whether offsets is 0, 1, 2 and so on.
func countsFromZero(offsets []int32) bool {
	for i, at := range offsets {
		if int(at) != i {
			return false
		}
	}
	return true
}

// valuesRead estimates the work of the batch, as the number of parameter values that its examples read.
func (s *stepper) valuesRead() (n int) {
	for t := range s.plan.Tables {
		n += len(s.in.IDs) * s.plan.Tables[t].Dim
	}
	for _, dense := range s.p.Dense {
		n += s.in.N * len(dense)
	}
	return n
}

// reserveBuffers sizes the buffers for blocks of at most n examples.
func (s *stepper) reserveBuffers(n int) {
	if f := s.plan.FM; f != nil {
		s.sums = engine.Sized(s.sums, n*s.plan.Outputs*f.Dim)
	}
	if s.bottom != nil {
		s.bottom.reserveBuffers(n)
	}
	if x := s.plan.Interaction; x != nil {
		s.vectors, s.dvectors = engine.Sized(s.vectors, n*x.Vectors*x.Dim), engine.Sized(s.dvectors, n*x.Vectors*x.Dim)
	}
	if d := s.plan.Deep; d != nil {
		s.deep.reserveBuffers(n)
		if s.plan.Cross != nil {
			s.cross.reserveBuffers(s.plan.Cross, n, d.In)
		}
		if s.deep.folding {
			s.strips = engine.Sized(s.strips, n*d.Layers[0].Out)
		}
	}
}

// prepareGradientBuffers prepares the gradient buffers for a block of n examples.
func (s *stepper) prepareGradientBuffers(n int) {
	if !s.learn || s.direct {
		return
	}
	if s.bottom != nil {
		s.bottom.prepareGradientBuffers(n)
	}
	if s.deep != nil {
		s.deep.prepareGradientBuffers(n)
	}
	if s.plan.Cross != nil {
		s.cross.prepareGradientBuffers(s.plan.Cross, n, s.plan.Deep.In)
	}
}

// exampleRangeOfTask returns the span of the block's chunk with the given task number.
func (s *stepper) exampleRangeOfTask(task int) exampleRange {
	at := task * chunkRows
	return exampleRange{lo: s.block.lo + at, hi: min(s.block.lo+at+chunkRows, s.block.hi), at: at}
}

// runChunk runs the forward and backward pass of one chunk. If inactive units are skipped, it stops at the scores'
// gradients, because the rest needs the whole block's active units.
func (s *stepper) runChunk(ln *goroutineScratch, task int) {
	sp := s.exampleRangeOfTask(task)
	s.forward(ln, sp, false)
	s.scoresToPredictions(s.dst, sp)
	if s.evaluate {
		s.computeLossesAndScoreGrads(sp, s.dst, s.res.Losses)
	}
	if !s.learn || s.deep != nil && s.deep.pruned {
		return
	}
	if d := s.plan.Deep; d != nil && d.Dropout > 0 {
		// Predictions and losses come from the whole model, but gradients from a second pass with dropout.
		s.forward(ln, sp, true)
		s.scoresToPredictions(s.dropped, sp)
		s.computeLossesAndScoreGrads(sp, s.dropped, s.unused)
	}
	s.backward(ln, sp)
}

// forward computes a span's scores, and keeps the activations for the backward pass.
func (s *stepper) forward(ln *goroutineScratch, sp exampleRange, dropping bool) {
	plan := s.plan
	scores := sp.sliceBatchBuffer(s.scores, plan.Outputs)
	for i := 0; i < len(scores); i += plan.Outputs {
		copy(scores[i:i+plan.Outputs], s.p.Dense[plan.Bias])
	}
	if w := plan.Wide; w != nil {
		s.wideForward(ln, sp, w.Table, w.Dense, plan.Outputs)
	}
	if f := plan.FM; f != nil {
		if s.deep != nil && s.deep.foldedForward {
			s.addFMToScores(sp, f)
		} else {
			s.wideForward(ln, sp, f.Table, f.Dense, plan.Outputs*(1+f.Dim))
			s.fmForward(ln, sp, f)
		}
	}
	if d := plan.Deep; d != nil {
		if x := plan.Interaction; x != nil {
			s.dlrmInteractionForward(ln, sp, x)
		} else {
			s.fillDeepInput(sp, d)
		}
		if plan.Cross != nil {
			s.crossForward(ln, sp, plan.Cross, d.In)
		}
		s.deepForward(ln, sp, d, dropping)
	}
}

// backward computes a span's gradients of the layers' outputs from s.dscores.
func (s *stepper) backward(ln *goroutineScratch, sp exampleRange) {
	plan := s.plan
	d := plan.Deep
	if d == nil {
		return
	}
	s.deepBackward(ln, sp, d)
	if plan.FM != nil && s.deep.foldedForward {
		s.scaleFactorSumsByGradient(sp, plan.FM)
	}
	if plan.Cross != nil {
		s.crossBackward(ln, sp, plan.Cross, d.In, d.Table >= 0)
	}
	if x := plan.Interaction; x != nil {
		s.dlrmInteractionBackward(ln, sp, x)
	}
}

// planTasks builds the lists of tasks that pack weights, clear gradients, and add a block's parameter gradients. The
// longest indivisible task comes first.
func (s *stepper) planTasks() {
	plan := s.plan
	for t := range plan.Tables {
		s.layouts = append(s.layouts, func(*goroutineScratch) {
			if s.learn && !(s.clearsGradientsLate() && t == plan.Deep.Table) {
				clear(s.res.RowGrads[t])
			}
		})
	}
	s.layouts = append(s.layouts, func(*goroutineScratch) {
		for k, g := range s.res.DenseGrads {
			if d := plan.Deep; s.clearsGradientsLate() && k == d.Layers[0].Weight {
				g = g[len(d.Fields)*d.Dim*d.Layers[0].Out:]
			}
			if s.learn {
				clear(g)
			}
		}
	})
	if w := plan.Wide; w != nil {
		s.grads = append(s.grads, func(ln *goroutineScratch) { s.wideGrad(ln, w.Table, w.Dense, plan.Outputs) })
	}
	if f := plan.FM; f != nil {
		s.grads = append(s.grads, func(ln *goroutineScratch) {
			if s.deep == nil || !s.deep.foldedForward {
				s.fmGrad(ln, f) // fmGrad also adds the gradients that the deep part has for the same table rows
			}
		})
	}
	if d := plan.Deep; d != nil {
		switch x := plan.Interaction; {
		case x != nil && x.Table >= 0:
			s.grads = append(s.grads, func(*goroutineScratch) {
				width, first := x.Vectors*x.Dim, 0
				if len(x.Bottom) > 0 {
					first = x.Dim
				}
				s.scatterFieldGradients(s.dvectors, width, first, embeddingColumnRange{x.Table, x.Fields, 0, x.Dim})
			})
		case x == nil && d.Table >= 0 && plan.FM == nil:
			s.grads = append(s.grads, func(*goroutineScratch) {
				if !s.deep.folding {
					s.scatterFieldGradients(s.deep.grads[0], d.In, 0, embeddingColumnRange{d.Table, d.Fields, d.Skip, d.Dim})
				}
			})
		}
		if d.Table >= 0 {
			s.planPerIDFirstLayer(d)
		}
		s.deep.planTasks(s, d.Table >= 0 || plan.Interaction != nil)
		if s.bottom != nil {
			s.bottom.planTasks(s, false)
		}
		if plan.Cross != nil {
			s.planCrossLayerTasks(plan.Cross, d.In)
		}
		s.grads = append(s.grads, func(ln *goroutineScratch) {
			b := s.block
			units := d.Layers[len(d.Layers)-1].Out
			ln.gemm.AddProductTransA(s.res.DenseGrads[d.Head], s.deep.lastOutput()[:b.count()*units], b.sliceBatchBuffer(s.dscores, plan.Outputs), units, plan.Outputs, b.count())
		})
	}
	s.grads = append(s.grads, func(*goroutineScratch) { s.biasGrad() })
	s.doLayout = func(ln *goroutineScratch, task int) { s.layouts[task](ln) }
	s.doProducts = func(ln *goroutineScratch, task int) { s.products[task](ln) }
	s.doGrad = func(ln *goroutineScratch, task int) { s.grads[task](ln) }
	s.doChunk = s.runChunk
	s.doPackRest = s.packBackwardWeights
	s.doBackward = func(ln *goroutineScratch, task int) { s.backward(ln, s.exampleRangeOfTask(task)) }
}

// biasGrad adds the block's gradient of the output bias.
func (s *stepper) biasGrad() {
	k := s.plan.Outputs
	bias, d := s.res.DenseGrads[s.plan.Bias], s.block.sliceBatchBuffer(s.dscores, k)
	if k > 1 {
		addRowsToSums(s.level, bias, d)
		return
	}
	sum := bias[0]
	for _, v := range d {
		sum += v
	}
	bias[0] = sum
}

// valuesOfIDRange returns the values of ids [lo, hi).
func (s *stepper) valuesOfIDRange(lo, hi int32) []float32 {
	if len(s.in.Values) > 0 {
		return s.in.Values[lo:hi]
	}
	return s.ones[:hi-lo]
}
