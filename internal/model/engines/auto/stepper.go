package auto

import (
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// stepper implements engine.StatefulStepper. Its buffers hold one class at a time, except for the ensemble scores and the
// predictions.
type stepper struct {
	plan  *paramLayout
	view  *stateForSteppers
	level kernel.Level
	gemm  *kernel.Gemm

	derived   engine.Inputs
	places    []distributionPosition // position of each dense number in its column's distribution, [N × numbers]
	codes     []uint64               // code of each column in the current row
	mixes     []uint64               // hash that each paired column contributes to a pair's id, indexed by column
	paired    []int32                // columns that occur in a pair
	salts     []uint64               // stateForSteppers.idSalt of each column and pair
	counts    []edgesBelowValue      // position of each number of the current row among its column's edges
	products  []float64              // dot product of each row with a solver's weights
	slots     []int                  // the current row's slots in the groupNoise
	averages  []float64              // label average of each distinct id
	seconds   []float64              // second label average of each distinct id
	origins   []valueOrigin          // field of each distinct id
	omitted   []bool                 // true for each distinct id that gets no row
	x         []float64              // inputs of the slow learner, [N × inputs]
	alone     []float64              // label average of each column, [N × columns]
	z         []float64              // inputs of the pairs learner, [N × headSize]
	scores    [][mostParts]float64
	treeCodes []uint32        // category codes for the trees, [N × treeGroups]
	averaged  []float32       // label averages for the trees, [N × treeGroups]
	treeRow   []sortableFloat // tree inputs of the current row
	rowLeaves []uint8         // the current row's leaf in each tree
	isText    []bool          // true for each sparse field that is a text; nil if none is
	word      []float64       // row count and weight of each distinct word, updated by earlier rows of the batch
	terms     [2][]float64    // inverse document frequency of each word in the batch: for scoring, and for learning
	wide      []float32       // inputs of the network, [N × wide]
	units     []float32       // activations of the network's hidden layer, [N × units]
	back      []float32

	fastWeights []float64    // fast weight of each distinct id, updated by earlier rows of the batch
	weights     []float64    // weight of each row, relative to the average row
	mixed       []float64    // ensemble scores [N × classes], which predict converts in place
	mix         newtonSolver // private copy of the online ensemble
	px          []float64

	settled    engine.Params // buffer for the parameters without the newest labels; see paramsWithoutNewestLabels
	plainGrads []float32     // scratch buffer of toEpochSumGradients
	times      []int64       // scratch buffer of medianEventTime

	final bool // true if the next batch is the last of its partition
	delta stateUpdate
	res   engine.Result
}

// Use implements engine.StatefulStepper.
func (s *stepper) Use(data []byte) error {
	c := codec{data: data}
	s.view.encodeOrDecodeErrorHistograms(&c)
	s.plan.encodeOrDecodeFormat(&c, formatState)
	s.view.encodeOrDecode(&c, 0)
	return c.err
}

// Frozen implements engine.StatefulStepper.
func (s *stepper) Frozen() uint64 { return s.view.grown.number }

// Final implements engine.StatefulStepper.
func (s *stepper) Final(last bool) { s.final = last }

// Err implements engine.Stepper.
func (s *stepper) Err() error { return nil }

// scoreBaseLearners computes the scores of four base learners for class k: slow, pairs, the network and the trees. A network that is
// left out has the score 0.
func (s *stepper) scoreBaseLearners(k int, in *engine.Inputs, look []engine.Lookup, params *engine.Params, withNetwork bool) {
	h, reach := &s.view.heads[k], s.plan.maxAbsScore()
	s.scores = resizeSlice(s.scores, in.N)
	s.fillLearnerInputs(k, in, look, params)
	s.products = resizeSlice(s.products, in.N)
	dotEachRow(s.products, s.x, h.slow)
	for i, a := range s.products {
		s.scores[i] = [mostParts]float64{slow: float64(float32(clipMagnitude(a, reach)))}
	}
	s.fillPairInputs(k, in, look, params)
	dotEachRow(s.products, s.z, h.pairs)
	for i, a := range s.products {
		at := &s.scores[i]
		at[paired] = float64(float32(clipMagnitude(at[slow]+a, reach)))
	}
	if withNetwork && s.plan.forecasts == 0 {
		s.scoreNetwork(k, in.N, params)
	}
	s.scoreTrees(k, in)
}

// scoreTrees computes the trees' scores, and records the label averages that the trees use. Until trees exist, their
// scores are 0.
func (s *stepper) scoreTrees(k int, in *engine.Inputs) {
	p := s.plan
	n := len(p.treeGroups)
	s.averaged = resizeSlice(s.averaged, in.N*n)
	for i := range in.N {
		to, from := s.averaged[i*n:(i+1)*n], s.alone[i*p.columns+p.numbers:(i+1)*p.columns]
		if n == len(from) { // the trees use all fields
			toFloat32s(to, from)
			continue
		}
		for g, group := range p.treeGroups {
			to[g] = float32(from[group])
		}
	}
	f := s.view.grown.forClass(k)
	if f == nil || s.view.sleep.skipsTrees() {
		return
	}
	s.treeRow, s.rowLeaves = resizeSlice(s.treeRow, p.treeInputCount()), resizeSlice(s.rowLeaves, f.trees())
	for i := range in.N {
		f.fillTreeInputs(s.treeRow, treeInputRow{in.Dense[i*p.numbers : (i+1)*p.numbers], s.treeCodes[i*n : (i+1)*n], s.averaged[i*n : (i+1)*n]})
		f.findLeaves(s.rowLeaves, s.treeRow)
		s.scores[i][boosted] = float64(float32(clipMagnitude(f.score(s.rowLeaves), p.maxAbsScore())))
	}
}

// scoreNetwork computes the network's scores for n rows.
func (s *stepper) scoreNetwork(k, n int, params *engine.Params) {
	p, h := s.plan, &s.view.heads[k]
	s.wide, s.units = resizeSlice(s.wide, n*p.wide), resizeSlice(s.units, n*units)
	for i := range n {
		to := s.wide[i*p.wide : (i+1)*p.wide]
		toFloat32s(to, s.x[i*p.inputs:][:p.wide-mostPairs])
		toFloat32s(to[p.wide-mostPairs:], s.z[i*headSize+2:(i+1)*headSize])
	}
	clear(s.units)
	s.gemm.AddProduct(s.units, s.wide, params.Dense[hidden][k*p.wide*units:(k+1)*p.wide*units], n, units, p.wide)
	s.level.ReLU(s.units, s.units)
	out := params.Dense[output][k*(units+1) : (k+1)*(units+1)]
	for i := range n {
		a := s.level.Dot(s.units[i*units:(i+1)*units], out[:units]) + out[units]
		s.scores[i][network] = float64(float32(clipMagnitude(float64(a), p.maxAbsScore()) * h.sd))
	}
}

// Predict implements engine.Stepper. It uses the served ensemble.
func (s *stepper) Predict(dst []float32, in *engine.Inputs, look []engine.Lookup, params *engine.Params) {
	s.predictServedEnsemble(in, look, params)
	copy(dst, s.res.Predictions)
}

// Evaluate implements engine.Stepper. Its predictions equal those of Predict.
func (s *stepper) Evaluate(in *engine.Inputs, look []engine.Lookup, params *engine.Params) *engine.Result {
	s.predictServedEnsemble(in, look, params)
	s.computeLosses(in.Labels)
	return &s.res
}

// predictServedEnsemble computes the predictions of the served ensemble.
func (s *stepper) predictServedEnsemble(in *engine.Inputs, look []engine.Lookup, params *engine.Params) {
	p := s.plan
	params = s.paramsWithoutNewestLabels(params, false)
	s.mixed = resizeSlice(s.mixed, in.N*p.classes)
	for k := range p.classes {
		s.scoreBaseLearners(k, in, look, params, !s.view.sleep.network)
		if len(p.texts) > 0 {
			s.scoreWords(k, in, look, params.Rows[words], p.tableRowLen(words), false)
		}
		s.scoreServedEnsemble(k, in)
	}
	s.scoresToPredictions(in.N)
}

// scoreServedEnsemble computes the served ensemble's scores for class k.
func (s *stepper) scoreServedEnsemble(k int, in *engine.Inputs) {
	h := &s.view.heads[k]
	for i := range in.N {
		at := &s.scores[i]
		mix := [mostMixed]float64{h.sd, at[slow], at[paired], at[network], at[boosted], at[worded]}
		s.plan.fillEarlierLabelInputs(mix[s.plan.parts:], in.Dense, i, h.off, at[paired])
		s.mixed[i*s.plan.classes+k] = h.trusts[1].blendWithBaseline(s.plan, h.prior, dot(h.served, mix[:s.plan.servedSize]))
	}
}

// scoresToPredictions converts the ensemble scores to predictions.
func (s *stepper) scoresToPredictions(n int) {
	k := s.plan.classes
	s.res.Predictions = resizeSlice(s.res.Predictions, n*k)
	for i, a := range s.mixed {
		if !s.plan.regression {
			a -= s.plan.sampleShift
			s.mixed[i] = clipMagnitude(a, 30)
			s.res.Predictions[i] = float32(sigmoid(a))
			continue
		}
		h := &s.view.heads[0]
		s.mixed[i] = min(max(a+h.off, h.least), h.greatest)
		if s.view.rows == 0 {
			s.mixed[i] = 0
		}
		s.res.Predictions[i] = float32(s.mixed[i])
	}
	if k == 1 {
		return
	}
	for i := range n { // each class has its own learner, so normalize the probabilities to sum to 1
		sum := 0.0
		for j, a := range s.mixed[i*k : (i+1)*k] {
			s.mixed[i*k+j] = sigmoid(a)
			sum += s.mixed[i*k+j]
		}
		for j, q := range s.mixed[i*k : (i+1)*k] {
			s.mixed[i*k+j] = q / sum
			s.res.Predictions[i*k+j] = float32(q / sum)
		}
	}
}

// computeLosses computes the loss of each prediction.
func (s *stepper) computeLosses(labels []float32) {
	k := s.plan.classes
	s.res.Losses = resizeSlice(s.res.Losses, len(labels))
	for i, y := range labels {
		switch {
		case s.plan.regression:
			d := s.mixed[i] - float64(y)
			s.res.Losses[i] = float32(d * d / 2)
		case k == 1:
			s.res.Losses[i] = kernel.LogLoss(float32(s.mixed[i]), y)
		default:
			s.res.Losses[i] = float32(-kernel.Log(s.mixed[i*k+int(y)]))
		}
	}
}
