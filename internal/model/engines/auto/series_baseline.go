package auto

import "github.com/tidemill/tidemill/internal/compute/engine"

// baselineStepper predicts the baseline of each row's series. It implements engine.Baseline.
type baselineStepper struct {
	seriesReader
	result engine.Result
}

// NewBaseline implements engine.BaselineStepper.
func (f *forecastStepper) NewBaseline() engine.Baseline {
	if !f.plan.scaled {
		return nil
	}
	return &baselineStepper{seriesReader: seriesReader{view: f.view}}
}

// Predict implements engine.Stepper.
func (b *baselineStepper) Predict(dst []float32, in *engine.Inputs, _ []engine.Lookup, _ *engine.Params) {
	b.readSummaries(in)
	for i := range b.rows {
		if b.isNear(i) {
			b.rows[i] = b.near[i]
		}
		dst[i] = float32(b.rows[i].baseline)
	}
}

// Evaluate implements engine.Stepper.
func (b *baselineStepper) Evaluate(in *engine.Inputs, _ []engine.Lookup, _ *engine.Params) *engine.Result {
	res := &b.result
	res.Predictions = resizeSlice(res.Predictions, in.N)
	b.Predict(res.Predictions, in, nil, nil)
	res.Losses = b.appendBaselineLosses(res.Losses[:0], in.Labels)
	return res
}

// appendBaselineLosses appends the baseline's loss on each of the rows that were read last.
func (r *seriesReader) appendBaselineLosses(dst, labels []float32) []float32 {
	for i := range r.rows {
		miss := r.rows[i].baseline - float64(labels[i])
		dst = append(dst, float32(miss*miss/2))
	}
	return dst
}

// Step implements engine.Stepper. A baseline learns nothing.
func (b *baselineStepper) Step(in *engine.Inputs, _ []engine.Lookup, _ *engine.Params) *engine.Result {
	return b.Evaluate(in, nil, nil)
}

// Err implements engine.Stepper.
func (*baselineStepper) Err() error { return nil }

// AppendTypicalLosses implements engine.Baseline. A spike counts as an error of at most mostUnits.
func (b *baselineStepper) AppendTypicalLosses(dst []float32) []float32 {
	for i, loss := range b.result.Losses {
		typical := 0.0 // the model gives the same answer as the baseline unless it is trained on such rows
		if row := &b.rows[i]; row.unit > 0 {
			typical = max(row.unit*row.unit/2, float64(loss)/(mostUnits*mostUnits))
		}
		dst = append(dst, float32(typical))
	}
	return dst
}

// Quantiles implements engine.QuantileStepper.
func (b *baselineStepper) Quantiles(dst []float64, predictions []float32, levels []float64) {
	errors := errorQuantiles{histograms: b.view.baselineErrors, levels: levels}
	for i, p := range predictions {
		row := &b.rows[i]
		b.fillQuantiles(dst[i*len(levels):], row, p, &errors, row.miss, (row.baseline+b.view.plan.offset)/row.miss)
	}
}
