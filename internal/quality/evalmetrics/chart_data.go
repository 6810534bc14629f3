package evalmetrics

import (
	"cmp"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
)

// Diagnostics holds the data for the charts of multiclass and regression models. It is empty for a binary model, whose charts are
// drawn from Curve and Result.Calibration.
type Diagnostics struct {
	// ClassCurves has the one-vs-rest curves of the most frequent classes, in order of frequency.
	ClassCurves []ClassCurve `json:"class_curves,omitempty"`
	// Confidence is the calibration of the most probable class: True is the share of rows in which that class was correct.
	Confidence []Bin `json:"confidence,omitempty"`
	// Fit groups the rows of a regression by their prediction, in rising order.
	Fit []FitBin `json:"fit,omitempty"`
	// Errors is the histogram of prediction minus label. The first and the last bin also count the rows beyond their bounds.
	Errors []ErrorBin `json:"errors,omitempty"`
	// Tracks is set by the caller, for a job with series. TrackShare is the share of the labels that their intervals are
	// meant to hold, or 0 if they have none.
	Tracks     []SeriesForecasts `json:"tracks,omitempty"`
	TrackShare float64           `json:"track_share,omitempty"`
}

// A ClassCurve is the curve of one class against all others.
type ClassCurve struct {
	Class string `json:"class"`
	Curve Curve  `json:"curve"`
}

// A FitBin is a group of rows with similar predictions.
type FitBin struct {
	Rows      int64   `json:"rows"`
	Predicted float64 `json:"predicted"` // mean prediction
	Actual    float64 `json:"actual"`    // mean label
}

// An ErrorBin is one bar of a histogram of errors.
type ErrorBin struct {
	From  float64 `json:"from"`
	To    float64 `json:"to"`
	Share float64 `json:"share"` // weighted share of all rows, 0 to 1
}

const (
	maxClassCurves   = 6
	classCurvePoints = 60
	fitBins          = 20
	errorBins        = 20 // target number of histogram bins; the actual number varies, because the bounds are round numbers
)

// ChartData computes the chart data of a multiclass or regression model.
func (s *PredictionSet) ChartData() Diagnostics {
	switch {
	case s.Rows() == 0:
	case s.label.Type == tidemill.Regression:
		return Diagnostics{Fit: s.predictedVsActualBins(), Errors: s.errorHistogram()}
	case s.outputs > 1:
		confidence := s.toBinary(func(p []float32) int { return slices.Index(p, slices.Max(p)) })
		return Diagnostics{ClassCurves: s.oneVsRestCurves(), Confidence: confidence.Result().Calibration}
	}
	return Diagnostics{}
}

// toBinary reduces a multiclass PredictionSet to a binary one. class picks the positive class of a row, given the row's probabilities.
func (s *PredictionSet) toBinary(class func(probabilities []float32) int) *PredictionSet {
	out := New(tidemill.LabelSpec{Type: tidemill.Binary})
	for i, y := range s.labels {
		p := s.predictions[i*s.outputs : (i+1)*s.outputs]
		k, label := max(0, class(p)), 0.0
		if k == int(y) {
			label = 1
		}
		_ = out.Add(label, s.weight(i), p[k:k+1]) // Add cannot fail, because a binary PredictionSet always accepts one prediction
	}
	return out
}

func (s *PredictionSet) oneVsRestCurves() (out []ClassCurve) {
	rows, classes := make([]int, s.outputs), make([]int, s.outputs)
	for _, y := range s.labels {
		rows[int(y)]++
	}
	for k := range classes {
		classes[k] = k
	}
	slices.SortStableFunc(classes, func(a, b int) int { return rows[b] - rows[a] })
	for _, k := range classes[:min(len(classes), maxClassCurves)] {
		if c := s.toBinary(func([]float32) int { return k }).ThresholdCurve(); c != nil {
			out = append(out, ClassCurve{s.label.Classes[k], c.Thin(classCurvePoints)})
		}
	}
	return out
}

// predictedVsActualBins splits the rows into at most fitBins groups of similar size. Rows with equal predictions stay in one group.
func (s *PredictionSet) predictedVsActualBins() (out []FitBin) {
	order := s.rowsByProbability(0)
	slices.Reverse(order)
	size := int64((len(order) + fitBins - 1) / fitBins)
	var bin FitBin
	var weight float64
	for at, row := range order {
		w := s.weight(int(row))
		bin.Rows, weight = bin.Rows+1, weight+w
		bin.Predicted += w * (float64(s.predictions[row]) + s.label.Offset)
		bin.Actual += w * s.labels[row]
		if at+1 < len(order) && (bin.Rows < size || s.predictions[order[at+1]] == s.predictions[row]) {
			continue
		}
		if weight > 0 {
			out = append(out, FitBin{bin.Rows, bin.Predicted / weight, bin.Actual / weight})
		}
		bin, weight = FitBin{}, 0
	}
	return out
}

// errorHistogram spans the 1st to the 99th percentile of the errors, so that outliers do not push all other rows into one bin.
func (s *PredictionSet) errorHistogram() []ErrorBin {
	sorted, total := make([]float64, len(s.labels)), 0.0
	for i := range sorted {
		sorted[i], total = s.residual(i), total+s.weight(i)
	}
	slices.Sort(sorted)
	low, high := sorted[len(sorted)/100], sorted[len(sorted)-1-len(sorted)/100]
	span := cmp.Or(high-low, math.Abs(high), 1)
	if total == 0 || math.IsNaN(span) || math.IsInf(span, 0) {
		return nil
	}
	width := math.Pow(10, math.Floor(math.Log10(span/errorBins)))
	for _, factor := range []float64{2, 2.5, 2} { // widen the bins to 2, 5 or 10 times the power of ten, until they are few enough
		if span/width > errorBins {
			width *= factor
		}
	}
	first := math.Floor(low / width)
	bins := make([]ErrorBin, int(math.Floor(high/width)-first)+1)
	for k := range bins {
		bins[k].From, bins[k].To = (first+float64(k))*width, (first+float64(k)+1)*width
	}
	for i := range s.labels {
		if k := math.Floor(s.residual(i)/width) - first; !math.IsNaN(k) {
			bins[int(min(max(k, 0), float64(len(bins)-1)))].Share += s.weight(i) / total
		}
	}
	return bins
}
