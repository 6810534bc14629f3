package progress

import (
	"math"

	"github.com/tidemill/tidemill/internal/compute/metric"
)

// Curve is a job's learning curve: its progressive loss over time, with each prediction made before its row was
// learned.
type Curve struct {
	Windows []Window `json:"windows"`
	// Calibration compares the newest predictions with their labels, in bins of probability. It is set only for
	// binary labels.
	Calibration []Bin `json:"calibration,omitempty"`
}

// A Window holds the mean losses on a range of consecutive examples.
type Window struct {
	Until    int64   `json:"until"` // number of examples up to the end of the window
	Loss     float64 `json:"loss"`
	Constant float64 `json:"constant_loss"` // loss of the constant baseline on the same examples
}

// A Bin summarizes the predictions whose probability lies in one tenth of the range from 0 to 1.
type Bin struct {
	From float64 `json:"from"`
	To   float64 `json:"to"`
	Rows float64 `json:"rows"` // weighted number of rows in the bin
	Mean float64 `json:"mean_prediction"`
	True float64 `json:"true_share"`
}

// calibrationRows is the minimum number of examples that Curve.Calibration covers, once there are that many.
const calibrationRows = 5000

// Curve returns the loss in each window. The last window is left out until it has a quarter as many rows as the
// largest.
func (s *State) Curve() Curve {
	c := Curve{Windows: []Window{}}
	var upTo MetricSums
	most := int64(0)
	for i := range s.windows {
		most = max(most, s.windows[i].N)
	}
	for i := range s.windows {
		w := s.windows[i]
		upTo.merge(&w)
		if w.Weight == 0 || i == len(s.windows)-1 && i > 0 && w.N < most/4 {
			continue
		}
		r := s.reportFromSums(&w, &upTo)
		c.Windows = append(c.Windows, Window{upTo.N, r.Loss, r.BaselineLoss})
	}
	var t MetricSums
	for k := len(s.windows) - 1; k >= 0 && t.N < calibrationRows; k-- {
		t.merge(&s.windows[k])
	}
	c.Calibration = t.calibrationBins()
	return c
}

// calibrationBins regroups the histogram of the scores' logits into the bins of metric.CalibrationBin.
func (t *MetricSums) calibrationBins() []Bin {
	merged := make([]Bin, metric.CalibrationBins)
	for i := range t.Pos {
		rows := t.Pos[i] + t.Neg[i]
		p := 1 / (1 + math.Exp(logitMax-(float64(i)+0.5)*2*logitMax/bins))
		b := &merged[metric.CalibrationBin(p)]
		b.Rows += rows
		b.Mean += rows * p
		b.True += t.Pos[i]
	}
	var out []Bin
	for i, b := range merged {
		if b.Rows > 0 {
			from, to := metric.CalibrationEdges(i)
			out = append(out, Bin{from, to, b.Rows, b.Mean / b.Rows, b.True / b.Rows})
		}
	}
	return out
}
