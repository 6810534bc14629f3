package auto

import (
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// Step implements engine.Stepper. All base learners use the state as pulled. The fast weights and the online ensemble
// also learn from earlier rows of the batch, in a private copy. RowGrads holds increments to add to the table rows.
func (s *stepper) Step(in *engine.Inputs, look []engine.Lookup, params *engine.Params) *engine.Result {
	p, d := s.plan, &s.delta
	for t := range look {
		dim := p.tableRowLen(t)
		s.res.RowGrads[t] = resizeSlice(s.res.RowGrads[t], len(look[t].Unique)*dim)
		clear(s.res.RowGrads[t])
	}
	for k := range s.res.DenseGrads {
		clear(s.res.DenseGrads[k])
	}
	pulled := params
	params = s.paramsWithoutNewestLabels(pulled, true)
	s.beginStateUpdate(in)
	if s.view.sleep.begun {
		s.findValueOrigins(in, &look[values])
	}
	s.mixed = resizeSlice(s.mixed, in.N*p.classes)
	for k := range p.classes {
		s.scoreBaseLearners(k, in, look, params, d.sampled > 0)
		if p.hasLabelDelay() {
			s.stepWithLabelDelay(k, in, look, pulled, params)
		} else {
			if len(p.texts) > 0 {
				s.scoreWords(k, in, look, params.Rows[words], p.tableRowLen(words), true)
			}
			s.stepRowByRow(k, in, look, params)
		}
		if d.unset {
			continue
		}
		s.addLossSavedPerColumn(k, in)
		s.addPairResiduals(k, in, look)
		s.addRareValueSums(k, params)
		if d.sampled == 0 {
			continue
		}
		s.accumulateSolverSums(k, in)
		if p.forecasts == 0 {
			s.networkGradients(k, in, params)
		}
	}
	if p.hasLabelDelay() {
		s.toEpochSumGradients()
	}
	s.thinCounts(look[values].Unique, pulled.Rows[values])
	s.scoresToPredictions(in.N)
	s.computeLosses(in.Labels)
	c := codec{data: s.res.Delta[:0], writing: true, reviewed: s.view.sleep.begun}
	p.encodeOrDecodeFormat(&c, formatDelta)
	d.encodeOrDecode(p, &c)
	s.res.Delta = c.data
	return &s.res
}

// gainRows is the row count after which batches stop reporting the loss that each column saves, because the column
// pairs have been chosen.
const gainRows = lastChoice + inBatch

// beginStateUpdate starts the batch's delta.
func (s *stepper) beginStateUpdate(in *engine.Inputs) {
	p, v, d := s.plan, s.view, &s.delta
	d.rows, d.choice, d.unset, d.total = in.N, v.choice, p.regression && v.rows == 0, 0
	d.numbers, d.labels, d.codes, d.final, d.sampled = in.Dense, in.Labels, s.treeCodes, s.final, v.sampleWeight()
	if p.hasLabelDelay() {
		d.time, d.partition = s.medianEventTime(in.Times), in.Partition
	}
	s.weights = resizeSlice(s.weights, in.N)
	for i := range s.weights {
		w := 1.0
		if len(in.Weights) > 0 {
			w = float64(in.Weights[i])
		}
		d.total += w
		switch { // make the weight relative to the average row
		case v.weight > 0:
			w /= v.weight
		case w > 0:
			w = 1
		}
		s.weights[i] = w
	}
	d.weights = s.weights
	d.gains = d.gains[:0]
	if v.rows < max(gainRows, v.gather) {
		d.gains = resizeSlice(d.gains, p.columns)
		clear(d.gains)
	}
	d.rare = d.rare[:0]
	if v.sleep.begun {
		d.rare = resizeSlice(d.rare, 2*p.groups)
		clear(d.rare)
	}
	for len(d.heads) < p.classes {
		d.heads = append(d.heads, classStateUpdate{})
	}
}

// startClassUpdate initializes the part of the delta for class k, with space for the scores of n rows.
func (s *stepper) startClassUpdate(k, n int) *classStateUpdate {
	h, update := &s.view.heads[k], &s.delta.heads[k]
	update.info, update.sd, update.prior = h.info, h.sd, h.prior
	update.scores, update.averages = resizeSlice(update.scores, n*s.plan.parts), append(update.averages[:0], s.averaged...)
	return update
}

// stepRowByRow processes the rows one at a time. It predicts each row before it learns from the row's label.
func (s *stepper) stepRowByRow(k int, in *engine.Inputs, look []engine.Lookup, params *engine.Params) {
	p, h, unset := s.plan, &s.view.heads[k], s.delta.unset
	dim := valueDim * p.classes
	s.fastWeights = resizeSlice(s.fastWeights, len(look[values].Unique))
	for u := range s.fastWeights {
		s.fastWeights[u] = float64(params.Rows[values][u*dim+k*valueDim+2])
	}
	grads, index := s.res.RowGrads[values], look[values].Index
	s.mix.w, s.mix.p = append(s.mix.w[:0], h.now.w...), append(s.mix.p[:0], h.now.p...)
	s.px = resizeSlice(s.px, p.nowSize)
	rate, unit := 0.5*h.sd/float64(p.columns), 1/(h.sd*h.sd)
	if !p.regression {
		rate *= 4
	}
	update, trust := s.startClassUpdate(k, in.N), h.trusts[0]
	for i := range in.N {
		ids := index[in.Offsets[i*in.Fields]:in.Offsets[i*in.Fields+p.columns]]
		sum := 0.0
		for _, u := range ids {
			sum += s.fastWeights[u]
		}
		at := &s.scores[i]
		at[fast] = float64(float32(clipMagnitude(sum, p.maxAbsScore())))
		every := [mostMixed]float64{h.sd, at[slow], at[paired], at[fast], at[network], at[boosted], at[worded]}
		p.fillEarlierLabelInputs(every[1+p.parts:], in.Dense, i, h.off, at[paired])
		mix := every[:p.nowSize]
		score := dot(s.mix.w, mix)
		s.mixed[i*p.classes+k] = trust.blendWithBaseline(p, h.prior, score)
		for part, a := range at[:p.parts] {
			update.scores[i*p.parts+part] = float32(a)
		}
		if unset {
			continue
		}
		w, y := s.weights[i], p.trainingTarget(in.Labels[i], k)-h.off
		trust = trust.updatedWithLabel(p, s.view.rows, h.prior, h.sd, score, y, w)
		g, _ := p.residualAndHessian(sum, y)
		if p.regression {
			g = clipMagnitude(g/h.sd, 5)
		}
		weights, own, count, label := s.fastWeights, grads[min(len(grads), k*valueDim):], float32(w), float32(w*y)
		for _, u := range ids {
			weights[u] += rate * w * g
			own[int(u)*dim] += count
			own[int(u)*dim+1] += label
		}
		g, info := p.residualAndHessian(score, y)
		g = p.clipResidual(g, h.sd, s.view.rows, mixClipRows)
		s.mix.updateWithRow(mix, w*g*unit, w*info*unit, forgetMix, h.info*unit, s.px)
	}
	for u, c := range s.fastWeights {
		grads[u*dim+k*valueDim+2] = float32(c - float64(params.Rows[values][u*dim+k*valueDim+2]))
	}
}

// addLossSavedPerColumn accumulates the loss that each column saves by its label average alone.
func (s *stepper) addLossSavedPerColumn(k int, in *engine.Inputs) {
	p, h, gains := s.plan, &s.view.heads[k], s.delta.gains
	if len(gains) == 0 {
		return
	}
	share := 1.0
	if s.view.gather > 0 {
		share = testedShare
	}
	for i := range in.N {
		w, y := s.weights[i], p.trainingTarget(in.Labels[i], k)-h.off
		for j, t := range s.alone[i*p.columns : (i+1)*p.columns] {
			t *= share
			if p.regression {
				from := (y - h.prior) / h.sd
				gains[j] += w * (from*from - (from-t)*(from-t))
				continue
			}
			q := sigmoid(h.odds + t)
			if y > 0 {
				gains[j] += w * kernel.Log(q/h.prior)
			} else {
				gains[j] += w * kernel.Log((1-q)/(1-h.prior))
			}
		}
	}
}

// pairSumsFrom is the row count after which the pairs learner receives sums instead of single rows.
const pairSumsFrom = 600

// accumulateSolverSums fills in the part of the batch's update that trains the base learners named slow and pairs, for class
// k.
func (s *stepper) accumulateSolverSums(k int, in *engine.Inputs) {
	p, h, rows := s.plan, &s.view.heads[k], s.view.rows
	update := &s.delta.heads[k]
	few := in.N < 4 || rows < s.view.perRowUntil
	one := int(rows/inBatch) % max(1, in.N) // index of the row that represents the batch
	collect := func(to *sums, every bool, n int, all []float64, part int) {
		to.info = 0
		to.every = every
		if every {
			to.x = append(to.x[:0], all[:in.N*n]...)
			return
		}
		to.x = resizeSlice(to.x, 3*n)
		clear(to.x)
		copy(to.x[n:], all[one*n:(one+1)*n])
		total := 0.0
		for i := range in.N {
			g, info := p.residualAndHessian(s.scores[i][part], p.trainingTarget(in.Labels[i], k)-h.off)
			g = p.clipResidual(g, h.sd, rows, 10*n)
			addToSumsAndSquares(to.x[:n], to.x[2*n:], s.weights[i]*g, s.weights[i], all[i*n:(i+1)*n])
			total += s.weights[i]
			if i == one {
				to.info = info
			}
		}
		to.info *= total
	}
	collect(&update.slow, few, p.inputs, s.x, slow)
	collect(&update.pairs, few || rows <= pairSumsFrom, headSize, s.z, paired)
}

// networkGradients computes the gradients of the network of class k.
func (s *stepper) networkGradients(k int, in *engine.Inputs, params *engine.Params) {
	p, h := s.plan, &s.view.heads[k]
	out := params.Dense[output][k*(units+1) : (k+1)*(units+1)]
	dOut := s.res.DenseGrads[output][k*(units+1) : (k+1)*(units+1)]
	s.back = resizeSlice(s.back, in.N*units)
	for i := range in.N {
		y := p.trainingTarget(in.Labels[i], k) - h.off
		g, _ := p.residualAndHessian(s.scores[i][network], y)
		if p.regression {
			g = clipMagnitude(g/h.sd, 5)
		}
		down := -float32(s.weights[i] * g) // gradient of the row's weighted loss with respect to the network's score
		dOut[units] += down
		backpropOutputLayer(s.back[i*units:], dOut, s.units[i*units:], out, down)
	}
	s.gemm.AddProductTransA(s.res.DenseGrads[hidden][k*p.wide*units:(k+1)*p.wide*units], s.wide, s.back, p.wide, units, in.N)
}

// addPairResiduals adds the slow learner's residuals to the updates of the pairs table.
func (s *stepper) addPairResiduals(k int, in *engine.Inputs, look []engine.Lookup) {
	p, h := s.plan, &s.view.heads[k]
	dim, grads := pairDim*p.classes, s.res.RowGrads[pairs]
	for i := range in.N {
		g, info := p.residualAndHessian(s.scores[i][slow], p.trainingTarget(in.Labels[i], k)-h.off)
		at := in.Offsets[i*in.Fields+p.columns]
		hessian, miss := float32(s.weights[i]*info), float32(s.weights[i]*g)
		for _, u := range look[pairs].Index[at:in.Offsets[i*in.Fields+p.columns+mostPairs]] {
			grads[int(u)*dim+k*pairDim] += hessian
			grads[int(u)*dim+k*pairDim+1] += miss
		}
	}
}
