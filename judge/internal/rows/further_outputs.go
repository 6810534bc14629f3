package rows

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/quality/outputloss"
)

// An OutputMeter measures the further outputs of a graph on the newest rows. The results are only reported, and affect no decision
// of the gate. The zero value is ready to use.
type OutputMeter struct {
	accounts []*outputloss.Account // one for each of the job's further labels
}

// Add scores the outputs of s on the rows of b that have their labels, and returns the metrics to report in place of last, which
// may be nil. s must not have been trained on these rows. Outputs that s lacks are left out.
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
		if k == len(m.accounts) {
			m.accounts = append(m.accounts, outputloss.NewAccount(&more[k]))
		}
		if at := own.OutputIndex(more[k].Name); at > 0 && own.Outputs[at].Width == max(1, len(more[k].Classes)) {
			for i := range labels {
				labels[i] = in.MoreLabels[i*len(more)+k]
			}
			m.accounts[k].Add(s.GraphOutput(at), labels, in.Weights)
		}
		out.Values = slices.Concat(out.Values, m.accounts[k].Metrics(earlier))
	}
	if len(out.Values) == 0 {
		return last, nil
	}
	return out, nil
}
