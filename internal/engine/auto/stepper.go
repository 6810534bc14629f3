package auto

import (
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/kernel"
)

// stepper implements engine.Deriver. Its buffers hold one class at a time, but for scores and predictions.
type stepper struct {
	plan  *plan
	view  *view
	level kernel.Level
	gemm  *kernel.Gemm

	derived  engine.Inputs
	places   []place  // [N × numbers]
	codes    []uint64 // [columns], of one row
	mixes    []uint64 // [columns], what the codes of paired columns add to a pair's id
	paired   []int32  // those columns
	averages []float64
	x        []float64 // [N × inputs]
	alone    []float64 // [N × columns]
	z        []float64 // [N × headSize]
	scores   [][mostParts]float64
	told     []uint32  // [N × told], categories that trees see
	averaged []float32 // [N × told], the label averages of those
	seen     []order   // what trees see of one row
	fallen   []uint8   // its leaf of each tree
	isText   []bool    // by group; nil: none is
	word     []float64 // words' weights by unique id, as the rows before have left them
	terms    []float64 // how much each word of a row counts
	wide     []float32 // [N × wide], the network's input
	units    []float32 // [N × units], its hidden layer, then the gradient by that
	back     []float32

	quick   []float64 // fast weights by unique id, as the rows before have left them
	weights []float64 // [N]
	mixed   []float64 // [N × classes]: scores, then what they mean
	mix     solver    // the worker's own copy
	px      []float64

	settled    engine.Params // under an embargo: see settle
	plainGrads []float32     // scratch of date
	times      []int64       // scratch of medianTime

	final bool // the next batch is the last of its partition
	delta delta
	res   engine.Result
}

// Use implements engine.Deriver.
func (s *stepper) Use(data []byte) error {
	c := codec{data: data}
	s.plan.begin(&c, formatState)
	s.view.walk(&c, 0)
	return c.err
}

// Frozen implements engine.Deriver.
func (s *stepper) Frozen() uint64 { return s.view.grown.number }

// Final implements engine.Deriver.
func (s *stepper) Final(last bool) { s.final = last }

// Err implements engine.Stepper.
func (s *stepper) Err() error { return nil }

// forward computes the scores of all parts of a class, but for the fast weights.
func (s *stepper) forward(k int, in *engine.Inputs, look []engine.Lookup, params *engine.Params) {
	p, h, reach := s.plan, &s.view.heads[k], s.plan.reach()
	s.scores = grow(s.scores, in.N)
	s.inputs(k, in, look, params)
	for i := range in.N {
		s.scores[i] = [mostParts]float64{slow: float64(float32(clip(dot(h.slow, s.x[i*p.inputs:(i+1)*p.inputs]), reach)))}
	}
	s.residuals(k, in, look, params)
	for i := range in.N {
		at := &s.scores[i]
		at[paired] = float64(float32(clip(at[slow]+dot(h.pairs, s.z[i*headSize:(i+1)*headSize]), reach)))
	}
	s.network(k, in.N, params)
	s.boosted(k, in)
}

// boosted computes the trees' scores, and notes the label averages that they see. Before there are trees all scores are 0.
func (s *stepper) boosted(k int, in *engine.Inputs) {
	p := s.plan
	n := len(p.told)
	s.averaged = grow(s.averaged, in.N*n)
	for i := range in.N {
		for g, group := range p.told {
			s.averaged[i*n+g] = float32(s.alone[i*p.columns+p.numbers+group])
		}
	}
	f := s.view.grown.of(k)
	if f == nil {
		return
	}
	s.seen, s.fallen = grow(s.seen, p.sees()), grow(s.fallen, f.trees())
	for i := range in.N {
		f.see(s.seen, seen{in.Dense[i*p.numbers : (i+1)*p.numbers], s.told[i*n : (i+1)*n], s.averaged[i*n : (i+1)*n]})
		f.fall(s.fallen, s.seen)
		s.scores[i][boosted] = float64(float32(clip(f.score(s.fallen), p.reach())))
	}
}

// network computes the network's scores of n rows.
func (s *stepper) network(k, n int, params *engine.Params) {
	p, h := s.plan, &s.view.heads[k]
	s.wide, s.units = grow(s.wide, n*p.wide), grow(s.units, n*units)
	for i := range n {
		to := s.wide[i*p.wide : (i+1)*p.wide]
		for j, x := range s.x[i*p.inputs : (i+1)*p.inputs] {
			to[j] = float32(x)
		}
		for j, x := range s.z[i*headSize+2 : (i+1)*headSize] {
			to[p.inputs+j] = float32(x)
		}
	}
	clear(s.units)
	s.gemm.NN(s.units, s.wide, params.Dense[hidden][k*p.wide*units:(k+1)*p.wide*units], n, units, p.wide)
	s.level.ReLU(s.units, s.units)
	out := params.Dense[output][k*(units+1) : (k+1)*(units+1)]
	for i := range n {
		a := s.level.Dot(s.units[i*units:(i+1)*units], out[:units]) + out[units]
		s.scores[i][network] = float64(float32(clip(float64(a), p.reach()) * h.sd))
	}
}

// Predict implements engine.Stepper: it is what a version answers.
func (s *stepper) Predict(dst []float32, in *engine.Inputs, look []engine.Lookup, params *engine.Params) {
	s.serve(in, look, params)
	copy(dst, s.res.Predictions)
}

// Evaluate implements engine.Stepper, with the predictions of Predict.
func (s *stepper) Evaluate(in *engine.Inputs, look []engine.Lookup, params *engine.Params) *engine.Result {
	s.serve(in, look, params)
	s.judge(in.Labels)
	return &s.res
}

// serve makes the predictions that a version answers with.
func (s *stepper) serve(in *engine.Inputs, look []engine.Lookup, params *engine.Params) {
	p := s.plan
	params = s.settle(params)
	s.mixed = grow(s.mixed, in.N*p.classes)
	for k := range p.classes {
		s.forward(k, in, look, params)
		if len(p.texts) > 0 {
			s.read(k, in, look, params.Rows[words], p.dim(words), false)
		}
		s.mixServed(k, in)
	}
	s.predict(in.N)
}

// mixServed computes the served mix of a class's scores.
func (s *stepper) mixServed(k int, in *engine.Inputs) {
	h := &s.view.heads[k]
	for i := range in.N {
		at := &s.scores[i]
		mix := [mostMixed]float64{h.sd, at[slow], at[paired], at[network], at[boosted], at[worded]}
		s.plan.mixEarlier(mix[s.plan.parts:], in.Dense, i, h.off, at[paired])
		s.mixed[i*s.plan.classes+k] = h.trusts[1].blend(s.plan, h.prior, dot(h.served, mix[:s.plan.servedSize]))
	}
}

// predict makes predictions of the mixed scores.
func (s *stepper) predict(n int) {
	k := s.plan.classes
	s.res.Predictions = grow(s.res.Predictions, n*k)
	for i, a := range s.mixed {
		if !s.plan.regression {
			s.mixed[i] = clip(a, 30)
			s.res.Predictions[i] = float32(sigmoid(a))
			continue
		}
		h := &s.view.heads[0]
		if s.mixed[i] = min(max(a+h.off, h.least), h.greatest); s.view.rows == 0 {
			s.mixed[i] = 0
		}
		s.res.Predictions[i] = float32(s.mixed[i])
	}
	if k == 1 {
		return
	}
	for i := range n { // one learner a class: together their probabilities are 1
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

// judge fills in the losses of the predictions.
func (s *stepper) judge(labels []float32) {
	k := s.plan.classes
	s.res.Losses = grow(s.res.Losses, len(labels))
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
