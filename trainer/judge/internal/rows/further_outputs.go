package rows

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/quality/outputloss"
)

// An OutputMeter measures the losses of a graph's additional outputs on recent rows. The results are only reported, and do not affect
// which version serves. The zero value is ready to use.
type OutputMeter struct {
	lossesByOutput []*outputloss.Account // the recent losses of each additional output, indexed like Spec.MoreLabels
}

// Add computes the losses of the outputs of s on the labelled rows of b, and returns the updated metrics. last holds the
// metrics that were reported before, and may be nil. s must not have been trained on these rows. Outputs that s lacks are
// left out.
func (m *OutputMeter) Add(r *Reader, s *predict.Scorer, b tidemill.Batch, last *tidemill.TaskMetrics) (*tidemill.TaskMetrics, error) {
	more, own := r.Spec.MoreLabels, &s.Model().Spec().Architecture
	if len(more) == 0 || len(own.Outputs) < 2 {
		return last, nil
	}
	rec := feature.DropRows(b.Rows, r.plan.CheckAnyLabel(b.Rows))
	defer rec.Release()
	if rec.NumRows() == 0 {
		return last, nil
	}
	var in engine.Inputs
	if err := r.plan.Labels(&in, rec); err != nil {
		return last, err
	}
	if _, err := s.Predict(nil, rec); err != nil {
		return last, err
	}
	var earlier []tidemill.TaskMetric
	if last != nil {
		earlier = last.Values
	}
	out := &tidemill.TaskMetrics{Baseline: "constant"}
	labels := make([]float32, rec.NumRows())
	for k := range more {
		if k == len(m.lossesByOutput) {
			m.lossesByOutput = append(m.lossesByOutput, outputloss.NewAccount(&more[k]))
		}
		if at := own.OutputIndex(more[k].Name); at > 0 && own.Outputs[at].Width == max(1, len(more[k].Classes)) {
			for i := range labels {
				labels[i] = in.MoreLabels[i*len(more)+k]
			}
			m.lossesByOutput[k].OtherLoss = own.Outputs[at].OtherLoss
			m.lossesByOutput[k].Add(s.GraphOutput(at), labels, in.Weights)
		}
		out.Values = slices.Concat(out.Values, m.lossesByOutput[k].Metrics(earlier))
	}
	if len(out.Values) == 0 {
		return last, nil
	}
	return out, nil
}
