package chart

import (
	"fmt"
	"math"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// EvaluationFigures returns the charts of an evaluation. A classifier gets ROC, precision-recall and calibration curves. A
// regression gets a chart of actual against predicted values, a histogram of errors and the coverage of its
// intervals. Served predictions also get their precision and alerts over time.
func EvaluationFigures(e *history.Evaluation) []Figure {
	return append(figuresOfLabelType(e), nonNilFigures(alertFigures(e.Served))...)
}

// curvePoints is the approximate number of points that a curve is drawn with.
const curvePoints = 200

func figuresOfLabelType(e *history.Evaluation) []Figure {
	d := &e.Diagnostics
	if len(d.Fit) > 0 {
		return nonNilFigures(regressionFitFigure(e), errorHistogram(e), intervalCoverage(e.Quantiles))
	}
	if len(d.Confidence) > 0 {
		roc, pr := perClassROCAndPRFigures(e)
		return nonNilFigures(roc, pr, calibrationFigure(convertCalibrationBins(d.Confidence), "How often the most probable class was correct."))
	}
	roc, pr := binaryROCAndPRFigures(e)
	return nonNilFigures(roc, pr, calibrationFigure(convertCalibrationBins(e.Calibration), positiveRateCaption(e.Label)+"."))
}

// newROCAndPRFigures returns a ROC and a precision-recall chart without any line.
func newROCAndPRFigures() (roc, pr *Figure) {
	roc = &Figure{ID: "roc", Title: "ROC curve", Head: []string{"False positive rate", "Recall", "Threshold"}}
	roc.Plot = &Plot{Share: true, Below: percentAxisText, XTitle: "false positive rate", YTitle: "recall"}
	pr = &Figure{ID: "precision-recall", Title: "Precision-recall curve", Head: []string{"Recall", "Precision", "Threshold", "Share of rows"}}
	pr.Plot = &Plot{Percent: true, Below: percentAxisText, XTitle: "recall", YTitle: "precision"}
	return roc, pr
}

// addROCAndPRCurve adds one line to both charts, and its points to their tables. cells are appended to each table row.
func addROCAndPRCurve(roc, pr *Figure, c evalmetrics.Curve, name, class string, cells ...string) {
	recall, precision := Line{Name: name, Class: class, X: []float64{0}, Y: []float64{0}}, Line{Name: name, Class: class}
	for _, p := range c {
		recall.X, recall.Y = append(recall.X, p.FalsePositiveRate), append(recall.Y, p.Recall)
		precision.X, precision.Y = append(precision.X, p.Recall), append(precision.Y, p.Precision)
		roc.Rows = append(roc.Rows, append([]string{FormatPercent(p.FalsePositiveRate), FormatPercent(p.Recall), Number(p.At)}, cells...))
		pr.Rows = append(pr.Rows, append([]string{FormatPercent(p.Recall), FormatPercent(p.Precision), Number(p.At), FormatPercent(p.Share)}, cells...))
	}
	roc.Plot.Lines, roc.Key = append(roc.Plot.Lines, recall), append(roc.Key, recall)
	pr.Plot.Lines, pr.Key = append(pr.Plot.Lines, precision), append(pr.Key, precision)
}

func binaryROCAndPRFigures(e *history.Evaluation) (roc, pr *Figure) {
	if len(e.Curve) == 0 {
		return nil, nil
	}
	roc, pr = newROCAndPRFigures()
	addROCAndPRCurve(roc, pr, e.Curve.Thin(curvePoints), "model", served)
	roc.Plot.Values, pr.Plot.Values = roc.Plot.Lines[0].X[1:], pr.Plot.Lines[0].X
	baseline := Line{Name: "constant baseline", Class: constant, X: []float64{0, 1}, Y: []float64{*e.PositiveRate, *e.PositiveRate}}
	pr.Plot.Lines, pr.Key, roc.Key = append(pr.Plot.Lines, baseline), append(pr.Key, baseline), append(roc.Key, baseline)
	asInStatus := func(metric *float64) string {
		if metric == nil {
			return "–"
		}
		return tidemill.FormatTaskMetric(*metric)
	}
	roc.Says = fmt.Sprintf("AUC %s.", asInStatus(e.AUC))
	pr.Says = fmt.Sprintf("Average precision %s; %s of the rows are positive.", asInStatus(e.AveragePrecision), FormatPercent(*e.PositiveRate))
	return roc, pr
}

func perClassROCAndPRFigures(e *history.Evaluation) (roc, pr *Figure) {
	curves := e.Diagnostics.ClassCurves
	if len(curves) == 0 {
		return nil, nil
	}
	roc, pr = newROCAndPRFigures()
	roc.Head, pr.Head = append(roc.Head, "Class"), append(pr.Head, "Class")
	for i, c := range curves {
		addROCAndPRCurve(roc, pr, c.Curve, c.Class, SeriesCSSClass(i), c.Class)
	}
	caption := "Each class against all others."
	if len(curves) < len(e.Labels) {
		caption = fmt.Sprintf("The %d most frequent of %d classes, each against all others.", len(curves), len(e.Labels))
	}
	roc.Says, pr.Says = caption, caption
	if e.AUC != nil {
		roc.Says += fmt.Sprintf(" Mean AUC %s.", Number(*e.AUC))
	}
	return roc, pr
}

// TrainingCalibrationFigure returns the calibration of the model in training, or nil unless the label is binary. It is also nil
// if labels arrive late, because it then says little about the served predictions.
func TrainingCalibrationFigure(m *history.Model) *Figure {
	f := calibrationFigure(m.Learned.Calibration, positiveRateCaption(m.Label)+", by progressive validation on the newest rows.")
	if f == nil || m.Now.HasLateLabels() {
		return nil
	}
	f.Title = "Progressive calibration"
	return f
}

func positiveRateCaption(l history.Label) string {
	return "How often " + l.Column + " was " + l.Positive
}

// convertCalibrationBins converts an evaluation's calibration bins to the bin type of progressive validation.
func convertCalibrationBins(bins []evalmetrics.Bin) (out []progress.Bin) {
	for _, b := range bins {
		out = append(out, progress.Bin{From: b.From, To: b.To, Rows: float64(b.Rows), Mean: b.Mean, True: b.True})
	}
	return out
}

// calibrationFigure returns a chart of the observed rate against the predicted probability. The argument caption becomes the
// first sentence of the chart's caption.
func calibrationFigure(bins []progress.Bin, caption string) *Figure {
	if len(bins) == 0 {
		return nil
	}
	line := Line{Name: "predictions", Class: served, Dotted: true}
	fig := &Figure{ID: "calibration", Title: "Calibration", Head: []string{"Predicted", "Rows", "Mean prediction", "Observed rate"}}
	total, largest, errorSum := 0.0, 0.0, 0.0
	for _, b := range bins {
		total, largest, errorSum = total+b.Rows, max(largest, b.Rows), errorSum+b.Rows*math.Abs(b.Mean-b.True)
	}
	for _, b := range bins {
		line.X, line.Y, line.Size = append(line.X, b.Mean), append(line.Y, b.True), append(line.Size, b.Rows/largest)
		fig.Rows = append(fig.Rows, []string{fmt.Sprintf("%s to %s", numtext.Exact(b.From), numtext.Exact(b.To)), Number(b.Rows), Number(b.Mean), Number(b.True)})
	}
	fig.Plot = &Plot{Lines: []Line{line}, Share: true, Values: line.X, Below: percentAxisText, XTitle: "predicted probability", YTitle: "observed rate"}
	fig.Key = []Line{{Name: "bins, sized by rows", Class: served + " round"}, {Name: "perfect calibration", Class: constant}}
	fig.Says = fmt.Sprintf("%s Calibration error %s.", caption, FormatPercent(errorSum/total))
	return fig
}

// regressionFitFigure returns a chart of a regression's mean label against its mean prediction.
func regressionFitFigure(e *history.Evaluation) *Figure {
	fig := &Figure{ID: "fit", Title: "Actual by predicted " + e.Label.Column, Head: []string{"Mean prediction", "Mean actual value", "Rows"}}
	line := Line{Name: "groups of rows", Class: served, Dotted: true}
	low, high := math.Inf(1), math.Inf(-1)
	for _, b := range e.Diagnostics.Fit {
		line.X, line.Y, line.Size = append(line.X, b.Predicted), append(line.Y, b.Actual), append(line.Size, 0.05)
		low, high = min(low, b.Predicted, b.Actual), max(high, b.Predicted, b.Actual)
		fig.Rows = append(fig.Rows, []string{Number(b.Predicted), Number(b.Actual), numtext.Count(b.Rows)})
	}
	diagonal := Line{Name: "perfect prediction", Class: constant, X: []float64{low, high}, Y: []float64{low, high}}
	fig.Plot = &Plot{
		Lines: []Line{diagonal, line}, Values: line.X, FitY: true, XTitle: "predicted", YTitle: "actual",
		Below: func(x float64) []string { return []string{formatTick(x)} },
	}
	fig.Key = []Line{{Name: line.Name, Class: served + " round"}, diagonal}
	fig.Says = fmt.Sprintf("Each point is the mean of rows with similar predictions. R² %s.", FormatOptional(e.R2))
	return fig
}

func errorHistogram(e *history.Evaluation) *Figure {
	bins := e.Diagnostics.Errors
	if len(bins) == 0 {
		return nil
	}
	h := &Histogram{Series: []Line{{Name: "Share of rows", Class: served}}, XTitle: "prediction minus actual value"}
	for i, b := range bins {
		name := formatTick(b.From) + " to " + formatTick(b.To)
		switch {
		case len(bins) > 1 && i == 0:
			name = "< " + formatTick(b.To)
		case len(bins) > 1 && i == len(bins)-1:
			name = "≥ " + formatTick(b.From)
		}
		h.Bins, h.Series[0].Y = append(h.Bins, name), append(h.Series[0].Y, b.Share)
	}
	fig := h.figure("errors", "Distribution of errors", "Error")
	fig.Says = fmt.Sprintf("Positive errors are predictions that were too high. Mean error %s.", FormatOptional(e.MeanError))
	return fig
}

func percentAxisText(x float64) []string { return []string{numtext.Fixed(100*x, 0) + " %"} }

// FormatPercent formats a share with three significant digits.
func FormatPercent(share float64) string {
	return numtext.Rounded(100*share, 3) + " %"
}
