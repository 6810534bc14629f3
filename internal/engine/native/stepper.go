package native

import (
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/kernel"
)

// How a batch is cut up. Only blocks of a folded layer (fold.go) change a bit: else a row's results do not depend on the
// rows beside it, and sums over examples begin with those of the blocks before.
const (
	// Examples of a block go forward and backward before those of the next, so that what is kept
	// of them stays in the cache.
	blockRows = 512
	// Of a folded layer a block is larger: the more examples, the more often an id repeats.
	foldedRows = 8192
	// chunkRows of a block are computed at once, by one goroutine. Even, so that pairs of examples
	// lie in one chunk.
	chunkRows = 64
	// Below this many rows of a batch, laying weights out costs more than it saves.
	panelRows = 24
	// Below this many, waking another processor does.
	crewRows = 2 * chunkRows
	// weightRows of a weight's gradient are a task.
	weightRows = 48
)

// span is examples lo … hi-1 of the batch; at is their place in their block.
type span struct{ lo, hi, at int }

func (sp span) n() int { return sp.hi - sp.lo }

// rows is the span's part of what a block has, width values for each example.
func (sp span) rows(v []float32, width int) []float32 {
	return v[sp.at*width : (sp.at+sp.n())*width]
}

// all is the span's part of what the batch has, width values for each example.
func (sp span) all(v []float32, width int) []float32 { return v[sp.lo*width : sp.hi*width] }

// stepper implements engine.Stepper. N is the batch's examples, B those of a block, and K the
// plan's outputs.
//
// A step goes over the batch block by block: chunks of rows forward and backward to the
// gradients of what the layers put out, then, when all are there, the gradients of parameters.
// Both are lists of tasks for the crew.
type stepper struct {
	plan  *engine.Plan
	level kernel.Level
	crew  *crew

	// The batch that is computed, and what of it.
	in       *engine.Inputs
	look     []engine.Lookup
	p        *engine.Params
	dst      []float32 // predictions [N × K]
	evaluate bool      // losses too
	learn    bool      // and gradients
	direct   bool      // weights are not laid out
	single   bool      // each field of each example has one id
	ones     []float32 // [Fields] or more
	counting []int32   // 0, 1 … [Width], or as many as a block has outputs
	block    span

	scores  []float32 // [N × K] logits or values
	dscores []float32 // [N × K] gradient of the batch's loss by scores

	sums []float32 // [B × K·Dim] FM's Σⱼ xⱼ·v, kept for the gradient
	// Of an FM that is computed by id: what is linear in ids and numbers, and the numbers' squares.
	linear, squares []float32 // [B × K] and [B × Width]

	deep     *stack // nil without Deep
	bottom   *stack // of Interaction; nil without numbers
	vectors  []float32
	dvectors []float32
	cross    *crossState
	folded   []foldedField // by embedded field
	strips   []float32     // [B × units] gradients by the first layer's product, strip by strip

	dropped []float32 // [N × K] predictions of the pass of training with dropout
	unused  []float32 // [N] its losses

	layouts  []func(*lane) // lay the weights out, and clear gradients
	products []func(*lane) // of a folded layer, for a block
	grads    []func(*lane) // add a block's gradients of parameters
	// Methods as values, made once.
	doLayout, doDistinct, doProducts, doLayFirst, doChunk, doLayRest, doBackward, doGrad, doUnfold func(*lane, int)

	res engine.Result
}

// Predict implements engine.Stepper.
func (s *stepper) Predict(dst []float32, in *engine.Inputs, look []engine.Lookup, p *engine.Params) {
	s.plan.MustFit("native", in, look, p)
	if len(dst) != in.N*s.plan.Outputs {
		panic("native: Predict needs a destination of N × Outputs values")
	}
	s.evaluate, s.learn, s.dst = false, false, dst
	s.run(in, look, p)
	s.dst = nil
}

// Evaluate implements engine.Stepper.
func (s *stepper) Evaluate(in *engine.Inputs, look []engine.Lookup, p *engine.Params) *engine.Result {
	return s.compute(in, look, p, false)
}

// Step implements engine.Stepper.
func (s *stepper) Step(in *engine.Inputs, look []engine.Lookup, p *engine.Params) *engine.Result {
	if d := s.plan.Deep; d != nil && d.Dropout > 0 && len(in.Keys) != in.N {
		panic("native: Step with dropout needs a key for each example")
	}
	return s.compute(in, look, p, true)
}

// Err implements engine.Stepper: nothing here fails.
func (s *stepper) Err() error { return nil }

func (s *stepper) compute(in *engine.Inputs, look []engine.Lookup, p *engine.Params, learn bool) *engine.Result {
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
	s.run(in, look, p)
	return r
}

// run computes a batch as evaluate, learn and dst say.
func (s *stepper) run(in *engine.Inputs, look []engine.Lookup, p *engine.Params) {
	s.in, s.look, s.p = in, look, p
	k := s.plan.Outputs
	s.scores, s.dscores = engine.Sized(s.scores, in.N*k), engine.Sized(s.dscores, in.N*k)
	s.direct = in.N < panelRows && s.plan.Precision == kernel.Float32
	s.single = len(in.IDs) == in.N*in.Fields
	for i, at := range in.Offsets {
		s.single = s.single && int(at) == i
	}
	if s.deep != nil {
		s.deep.folding = s.folds()
		s.deep.begun = s.deep.folding && s.plan.Deep.Dropout == 0 // with it a batch goes forward twice
		s.deep.pruned = s.deep.prunes()
	}
	rows := min(in.N, blockRows)
	if s.deep != nil && s.deep.folding {
		rows = min(in.N, foldedRows)
	}
	if len(in.Values) == 0 {
		most := rows // what folding needs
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
	s.reserve(rows)
	alone := in.N < crewRows
	cores := s.crew.cores
	cores.Enter()
	defer cores.Leave()
	s.crew.run(len(s.layouts), alone, s.doLayout)
	for lo := 0; lo < in.N; lo += rows {
		s.block = span{lo: lo, hi: min(lo+rows, in.N)}
		s.begin(s.block.n())
		if s.deep != nil && s.deep.folding {
			s.fold(alone)
		}
		s.crew.run((s.block.n()+chunkRows-1)/chunkRows, alone, s.doChunk)
		if s.deep != nil && s.deep.pruned {
			s.backwardLiving(alone)
		}
		if s.learn {
			s.crew.run(len(s.grads), alone, s.doGrad)
			if s.deep != nil && s.deep.folding {
				s.unfold(s.plan.Deep, alone)
			}
		}
	}
	s.in, s.look, s.p = nil, nil, nil
}

// reserve makes room for blocks of at most n examples.
func (s *stepper) reserve(n int) {
	if f := s.plan.FM; f != nil {
		s.sums = engine.Sized(s.sums, n*s.plan.Outputs*f.Dim)
	}
	if s.bottom != nil {
		s.bottom.reserve(n)
	}
	if x := s.plan.Interaction; x != nil {
		s.vectors, s.dvectors = engine.Sized(s.vectors, n*x.Vectors*x.Dim), engine.Sized(s.dvectors, n*x.Vectors*x.Dim)
	}
	if d := s.plan.Deep; d != nil {
		s.deep.reserve(n)
		if s.plan.Cross != nil {
			s.cross.reserve(s.plan.Cross, n, d.In)
		}
		if s.deep.folding {
			s.strips = engine.Sized(s.strips, n*d.Layers[0].Out)
		}
	}
}

// begin prepares for the gradients of a block of n examples.
func (s *stepper) begin(n int) {
	if !s.learn || s.direct {
		return
	}
	if s.bottom != nil {
		s.bottom.begin(n)
	}
	if s.deep != nil {
		s.deep.begin(n)
	}
	if s.plan.Cross != nil {
		s.cross.begin(s.plan.Cross, n, s.plan.Deep.In)
	}
}

// chunkAt is a chunk of the block.
func (s *stepper) chunkAt(task int) span {
	at := task * chunkRows
	return span{lo: s.block.lo + at, hi: min(s.block.lo+at+chunkRows, s.block.hi), at: at}
}

// chunk computes one chunk of the block, up to the gradients by scores if it is to be known first which units live.
func (s *stepper) chunk(ln *lane, task int) {
	sp := s.chunkAt(task)
	s.forward(ln, sp, false)
	s.predictions(s.dst, sp)
	if s.evaluate {
		s.losses(sp, s.dst, s.res.Losses)
	}
	if !s.learn || s.deep != nil && s.deep.pruned {
		return
	}
	if d := s.plan.Deep; d != nil && d.Dropout > 0 {
		// What is reported is of the whole model; what is learned, of the units kept.
		s.forward(ln, sp, true)
		s.predictions(s.dropped, sp)
		s.losses(sp, s.dropped, s.unused)
	}
	s.backward(ln, sp)
}

// forward computes a span's scores, and keeps what the gradient will need.
func (s *stepper) forward(ln *lane, sp span, dropping bool) {
	plan := s.plan
	scores := sp.all(s.scores, plan.Outputs)
	for i := 0; i < len(scores); i += plan.Outputs {
		copy(scores[i:i+plan.Outputs], s.p.Dense[plan.Bias])
	}
	if w := plan.Wide; w != nil {
		s.wideForward(ln, sp, w.Table, w.Dense, plan.Outputs)
	}
	if f := plan.FM; f != nil {
		if s.deep != nil && s.deep.begun {
			s.addFactors(sp, f)
		} else {
			s.wideForward(ln, sp, f.Table, f.Dense, plan.Outputs*(1+f.Dim))
			s.fmForward(ln, sp, f)
		}
	}
	if d := plan.Deep; d != nil {
		if x := plan.Interaction; x != nil {
			s.interactForward(ln, sp, x)
		} else {
			s.embed(sp, d)
		}
		if plan.Cross != nil {
			s.crossForward(ln, sp, plan.Cross, d.In)
		}
		s.deepForward(ln, sp, d, dropping)
	}
}

// backward computes a span's gradients by what the layers put out, from s.dscores.
func (s *stepper) backward(ln *lane, sp span) {
	plan := s.plan
	d := plan.Deep
	if d == nil {
		return
	}
	s.deepBackward(ln, sp, d)
	if plan.FM != nil && s.deep.begun {
		s.scaleFactors(sp, plan.FM)
	}
	if plan.Cross != nil {
		s.crossBackward(ln, sp, plan.Cross, d.In, d.Table >= 0)
	}
	if x := plan.Interaction; x != nil {
		s.interactBackward(ln, sp, x)
	}
}

// plan the tasks that lay weights out and clear gradients, and those that add a block's gradients
// of parameters. The longest that cannot be cut comes first.
func (s *stepper) planTasks() {
	plan := s.plan
	for t := range plan.Tables {
		s.layouts = append(s.layouts, func(*lane) {
			if s.learn {
				clear(s.res.RowGrads[t])
			}
		})
	}
	s.layouts = append(s.layouts, func(*lane) {
		if s.learn {
			for _, g := range s.res.DenseGrads {
				clear(g)
			}
		}
	})
	if w := plan.Wide; w != nil {
		s.grads = append(s.grads, func(ln *lane) { s.wideGrad(ln, w.Table, w.Dense, plan.Outputs) })
	}
	if f := plan.FM; f != nil {
		s.grads = append(s.grads, func(ln *lane) {
			if s.deep == nil || !s.deep.begun {
				s.fmGrad(ln, f) // and deep's part of the same rows
			}
		})
	}
	if d := plan.Deep; d != nil {
		switch x := plan.Interaction; {
		case x != nil && x.Table >= 0:
			s.grads = append(s.grads, func(*lane) {
				width, first := x.Vectors*x.Dim, 0
				if len(x.Bottom) > 0 {
					first = x.Dim
				}
				s.scatter(s.dvectors, width, first, columns{x.Table, x.Fields, 0, x.Dim})
			})
		case x == nil && d.Table >= 0 && plan.FM == nil:
			s.grads = append(s.grads, func(*lane) {
				if !s.deep.folding {
					s.scatter(s.deep.grads[0], d.In, 0, columns{d.Table, d.Fields, d.Skip, d.Dim})
				}
			})
		}
		if d.Table >= 0 {
			s.planFolds(d)
		}
		s.deep.planTasks(s, d.Table >= 0 || plan.Interaction != nil)
		if s.bottom != nil {
			s.bottom.planTasks(s, false)
		}
		if plan.Cross != nil {
			s.planCross(plan.Cross, d.In)
		}
		s.grads = append(s.grads, func(ln *lane) {
			b := s.block
			units := d.Layers[len(d.Layers)-1].Out
			ln.gemm.TN(s.res.DenseGrads[d.Head], s.deep.out()[:b.n()*units], b.all(s.dscores, plan.Outputs), units, plan.Outputs, b.n())
		})
	}
	s.grads = append(s.grads, func(*lane) { s.biasGrad() })
	s.doLayout = func(ln *lane, task int) { s.layouts[task](ln) }
	s.doProducts = func(ln *lane, task int) { s.products[task](ln) }
	s.doGrad = func(ln *lane, task int) { s.grads[task](ln) }
	s.doChunk = s.chunk
	s.doLayRest = s.layRest
	s.doBackward = func(ln *lane, task int) { s.backward(ln, s.chunkAt(task)) }
}

// biasGrad adds the gradient of the bias of the scores.
func (s *stepper) biasGrad() {
	k := s.plan.Outputs
	bias, d := s.res.DenseGrads[s.plan.Bias], s.block.all(s.dscores, k)
	if k > 1 {
		addRows(s.level, bias, d)
		return
	}
	sum := bias[0]
	for _, v := range d {
		sum += v
	}
	bias[0] = sum
}

// values returns those of ids lo … hi-1.
func (s *stepper) values(lo, hi int32) []float32 {
	if len(s.in.Values) > 0 {
		return s.in.Values[lo:hi]
	}
	return s.ones[:hi-lo]
}
