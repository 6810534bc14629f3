package auto

import (
	"math"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/series"
)

// In a job with series, the last dense numbers are a row's simple forecasts and one spare number. The forecasts are
// blended into a base. The learner sees each forecast minus the base, and the base in the spare number; it learns the
// label minus the base. A row whose series has no recent label gets the base alone, and is not trained on.
// series_scale.go gives each series its own unit.
//
// # The ensemble sees the delay
//
// Errors of consecutive rows are similar. A base learner that has just seen the previous rows therefore looks far better in training than
// one delay later. With series, the ensemble is fitted to the scores of the weights at the start of the epoch, and the network, whose old
// weights are not kept, is left out. On half-hourly electricity demand with temperature, that lowered the squared error by a third. The
// learner's score is also scaled by n / (n + 20), where n is the number of independent errors so far; that gains 5 % on a series of twelve
// weeks.

// forecastBlendState is the part of the learned state from which the base is computed.
type forecastBlendState struct {
	errors series.BlendErrorSums
	time   int64 // event time to which errors has been aged; 0 before the first row
	labels labelSums
}

// labelSums describes the labels of some rows as they are, without the base subtracted.
type labelSums struct {
	weight, sum float64
	least       float64 // the smallest label; 0 while weight is 0
}

func (s *labelSums) add(o labelSums) {
	if o.weight > 0 && (s.weight == 0 || o.least < s.least) {
		s.least = o.least
	}
	s.weight += o.weight
	s.sum += o.sum
}

// mean returns the mean label, or 0 if there is none.
func (s *labelSums) mean() float64 {
	if s.weight == 0 {
		return 0
	}
	return s.sum / s.weight
}

// encodeOrDecode reads or writes a state of n forecasts.
func (b *forecastBlendState) encodeOrDecode(c *codec, n int) {
	c.resizedFloats((*[]float64)(&b.errors), series.BlendErrorSumsLen(n))
	c.int64(&b.time)
	c.float(&b.labels.weight)
	c.float(&b.labels.sum)
	c.float(&b.labels.least)
}

// merge adds the sums of a batch. It returns the factor by which the earlier sums have faded.
func (b *forecastBlendState) merge(batch *forecastBlendState, halfLife int64) (kept float64) {
	kept = 1
	switch passed := batch.time - b.time; {
	case batch.time == engine.NoTime:
	case passed > 0 && b.labels.weight > 0:
		kept = b.errors.Decay(float64(passed) / float64(halfLife))
		b.time = batch.time
	case b.labels.weight == 0 || passed < -halfLife: // the stream has begun, or has returned from a wrong time
		b.time = batch.time
	}
	for i, x := range batch.errors {
		b.errors[i] += x
	}
	b.labels.add(batch.labels)
	return kept
}

// minPrediction returns the lowest answer of a regression whose smallest label is least: 0 if no label was negative.
func (p *paramLayout) minPrediction(least float64) float64 {
	if least+p.offset < 0 {
		return math.Inf(-1)
	}
	return -p.offset
}

// simpleForecastsOfRow returns the simple forecasts among the dense numbers of row i.
func (p *paramLayout) simpleForecastsOfRow(dense []float32, i int) []float32 {
	end := i*(p.numbers+p.unseen) + p.numbers - 1
	return dense[end-p.forecasts : end]
}

// nearColumnsOfRow returns the near columns among the dense numbers of row i.
func (p *paramLayout) nearColumnsOfRow(dense []float32, i int) []float32 {
	return dense[i*(p.numbers+p.unseen):][p.numbers+series.SummaryLen : p.numbers+p.unseen]
}

// forecastStepper is the stepper of a job with series. It passes the rows that are trained on to the embedded stepper.
type forecastStepper struct {
	*stepper
	summaries seriesReader
	dense     []float32 // dense numbers of all rows, as they were given
	blend     []float64 // weight of each forecast
	trained   []int     // indexes of the rows that the embedded stepper gets
	nearRow   []float32 // scratch buffer of nearForecast
	inner     engine.Inputs
	outer     engine.Inputs
	result    engine.Result
}

// Derive implements engine.StatefulStepper. The result has the ids of the trained rows, followed by empty rows for the others.
func (f *forecastStepper) Derive(in *engine.Inputs) *engine.Inputs {
	p, inner := f.plan, &f.inner
	f.blend = resizeSlice(f.blend, p.forecasts)
	f.view.blend.errors.Weights(f.blend)
	if p.scaled {
		f.blendScaledForecasts(in)
	} else {
		f.blendForecasts(in)
	}
	f.dense, f.trained = in.Dense, f.trained[:0]
	inner.Reset(in.Fields, p.numbers)
	for i, row := range f.summaries.rows {
		if row.unit > 0 {
			f.addRow(in, i)
		}
	}

	derived := f.stepper.Derive(inner)
	for range (in.N - inner.N) * derived.Fields {
		derived.Offsets = append(derived.Offsets, derived.Offsets[len(derived.Offsets)-1])
	}
	f.outer = *derived
	f.outer.Width = in.Width
	f.outer.N, f.outer.Dense, f.outer.Labels, f.outer.Weights, f.outer.Times, f.outer.Partition = in.N, in.Dense, in.Labels, in.Weights, in.Times, in.Partition
	return &f.outer
}

// blendForecasts computes the base of each row in a job whose series share one unit.
func (f *forecastStepper) blendForecasts(in *engine.Inputs) {
	p, state := f.plan, &f.view.blend
	f.summaries.rows = resizeSlice(f.summaries.rows, in.N)
	for i := range in.N {
		forecasts := p.simpleForecastsOfRow(in.Dense, i)
		f.summaries.rows[i] = seriesRow{base: series.Base(forecasts, f.blend, state.labels.mean())}
		if series.IsRowTrainable(forecasts) {
			f.summaries.rows[i].unit = 1
		}
	}
}

// addRow appends row i to the inputs of the embedded stepper.
func (f *forecastStepper) addRow(in *engine.Inputs, i int) {
	p, inner, base, unit := f.plan, &f.inner, f.summaries.rows[i].base, f.summaries.rows[i].unit
	inner.Dense = append(inner.Dense, in.Dense[i*in.Width:][:p.numbers]...)
	row := inner.Dense[inner.N*p.numbers:]
	for j := p.numbers - 1 - p.forecasts; j < p.numbers-1; j++ {
		row[j] = float32((float64(row[j]) - base) / unit)
	}
	for _, e := range p.earlier {
		if p.scaled { // fillEarlierLabelInputs must not shift the number again
			row[e.number] = float32((float64(row[e.number]) + e.shift - base) / unit)
		} else {
			row[e.number] = float32(float64(row[e.number]) - base)
		}
	}
	row[p.numbers-1] = float32(base / unit)

	starts := in.Offsets[i*in.Fields:][:in.Fields+1]
	for field := range in.Fields {
		inner.IDs = append(inner.IDs, in.IDs[starts[field]:starts[field+1]]...)
		inner.Offsets = append(inner.Offsets, int32(len(inner.IDs))) //nolint:gosec // there are no more ids than in the inputs
	}
	inner.N++
	f.trained = append(f.trained, i)
}

// Step implements engine.Stepper.
func (f *forecastStepper) Step(in *engine.Inputs, look []engine.Lookup, params *engine.Params) *engine.Result {
	p, inner, d := f.plan, &f.inner, &f.delta
	inner.Labels, inner.Weights, inner.Times, d.bases = inner.Labels[:0], inner.Weights[:0], inner.Times[:0], d.bases[:0]
	d.blend = forecastBlendState{errors: resizeSlice(d.blend.errors, series.BlendErrorSumsLen(p.forecasts)), time: f.medianEventTime(in.Times)}
	clear(d.blend.errors)
	d.scaled.reset()
	weightOf := func(i int) float32 {
		if len(in.Weights) == 0 {
			return 1
		}
		return in.Weights[i]
	}
	for i, y := range in.Labels[:in.N] {
		w := float64(weightOf(i))
		d.blend.labels.add(labelSums{w, w * float64(y), float64(y)})
		if w > 0 && f.summaries.rows[i].isNew() {
			d.scaled.newLabels = append(d.scaled.newLabels, y)
		}
	}
	for _, i := range f.trained {
		y := f.addRowToUpdate(i, float64(in.Labels[i]), float64(weightOf(i)))
		inner.Labels, inner.Weights = append(inner.Labels, float32(y)), append(inner.Weights, weightOf(i))
		if len(in.Times) > 0 {
			inner.Times = append(inner.Times, in.Times[i])
		}
	}

	derived := &f.derived
	derived.Labels, derived.Weights, derived.Times, derived.Partition = inner.Labels, inner.Weights, inner.Times, in.Partition
	res := f.stepper.Step(derived, look, params)
	f.result.RowGrads, f.result.DenseGrads, f.result.Delta = res.RowGrads, res.DenseGrads, res.Delta
	if p.scaled {
		f.result.BaselineLosses = f.summaries.appendBaselineLosses(f.result.BaselineLosses[:0], in.Labels)
	}
	return f.addBaseForecasts(in.Labels[:in.N], false)
}

// addRowToUpdate adds row i, which is trained on, to the batch's delta. It returns the label that the learner gets.
func (f *forecastStepper) addRowToUpdate(i int, label, weight float64) float64 {
	if f.plan.scaled {
		return f.addScaledRowToUpdate(i, label, weight)
	}
	d, base := &f.delta, f.summaries.rows[i].base
	d.blend.errors.Add(f.plan.simpleForecastsOfRow(f.dense, i), label, weight)
	d.bases = append(d.bases, float32(base))
	return label - base
}

// Predict implements engine.Stepper.
func (f *forecastStepper) Predict(dst []float32, _ *engine.Inputs, look []engine.Lookup, params *engine.Params) {
	f.predictServedEnsemble(&f.derived, look, params)
	copy(dst, f.addBaseForecasts(nil, true).Predictions)
}

// Evaluate implements engine.Stepper.
func (f *forecastStepper) Evaluate(in *engine.Inputs, look []engine.Lookup, params *engine.Params) *engine.Result {
	f.predictServedEnsemble(&f.derived, look, params)
	return f.addBaseForecasts(in.Labels[:in.N], true)
}

// addBaseForecasts adds the embedded stepper's predictions to the bases, and applies the corrections for near steps if corrects is true.
// It computes the losses unless labels is nil.
func (f *forecastStepper) addBaseForecasts(labels []float32, corrects bool) *engine.Result {
	res, floor := &f.result, f.plan.minPrediction(f.view.blend.labels.least)
	res.Predictions, res.Losses = resizeSlice(res.Predictions, len(f.summaries.rows)), resizeSlice(res.Losses, len(labels))
	next, share := 0, f.view.errors.learnerScoreShrinkage()
	for i, row := range f.summaries.rows {
		value, score := row.base, 0.0
		if row.unit > 0 {
			value += share * (row.unit * f.mixed[next])
			score = share * f.mixed[next]
			next++
		}
		if corrects && f.summaries.isNear(i) {
			value = f.nearForecast(i, score)
		}
		value = max(value, floor)
		res.Predictions[i] = float32(value)
		if labels != nil {
			miss := value - float64(labels[i])
			res.Losses[i] = float32(miss * miss / 2)
		}
	}
	return res
}

// halfShareRows is the number of independent errors after which half of the learner's score is added to the base.
const halfShareRows = 20

// learnerScoreShrinkage returns the factor of the learner's score. It is well below 1 for a short series whose errors come in
// long runs, because the learner fits single runs.
func (e *errorHistograms) learnerScoreShrinkage() float64 {
	rows := float64(e.rows) * e.effectiveSampleSizeRatio()
	return rows / (rows + halfShareRows)
}

// A forecast is made one delay before its label is learned. Consecutive rows of a series have similar errors, so a base
// learner that has seen the rows just before looks much better in training than it does in serving. The ensemble is
// therefore fitted to the scores of the weights with which the epoch began. The network has no such copy, and is not used.

// scoreWithEpochStartWeights writes the scores of those weights to the delta. forward must have run.
func (s *stepper) scoreWithEpochStartWeights(n int) {
	p, d, past := s.plan, &s.delta, s.view.past
	d.past = resizeSlice(d.past, 2*n)
	for i := range n {
		var z [headSize]float64
		copy(z[:], s.z[i*headSize:])
		score := dot(past[:p.inputs], s.x[i*p.inputs:][:p.inputs])
		z[1] = score / s.view.heads[0].sd
		d.past[2*i], d.past[2*i+1] = float32(score), float32(score+dot(past[p.inputs:], z[:]))
	}
}
