package chart

import (
	"fmt"
	"strconv"
)

// curves draws the precision-recall curve and the ROC curve of a binary model.
func curves(e *Evaluation) []Figure {
	if len(e.Curve) == 0 {
		return nil
	}
	pr := Figure{ID: "precision-recall", Title: "Precision by recall", Head: []string{"Recall", "Precision", "Threshold", "Share of rows"}}
	roc := Figure{ID: "roc", Title: "ROC curve", Head: []string{"False positive rate", "Recall", "Threshold"}}
	precision := Line{Name: "precision, by recall", Class: served}
	recall := Line{Name: "recall, by false positive rate", Class: served, X: []float64{0}, Y: []float64{0}}
	for _, p := range e.Curve {
		precision.X, precision.Y = append(precision.X, p.Recall), append(precision.Y, p.Precision)
		recall.X, recall.Y = append(recall.X, p.FalsePositiveRate), append(recall.Y, p.Recall)
		pr.Rows = append(pr.Rows, []string{percent(p.Recall), percent(p.Precision), Number(p.At), percent(p.Share)})
		roc.Rows = append(roc.Rows, []string{percent(p.FalsePositiveRate), percent(p.Recall), Number(p.At)})
	}
	below := func(x float64) []string { return []string{fmt.Sprintf("%.0f %%", 100*x)} }
	baseline := Line{Name: "constant", Class: constant, X: []float64{0, 1}, Y: []float64{*e.PositiveRate, *e.PositiveRate}}
	pr.Plot = &Plot{Lines: []Line{precision, baseline}, Values: precision.X, Below: below, Left: []string{""}}
	roc.Plot = &Plot{Lines: []Line{recall}, Share: true, Values: recall.X[1:], Below: below, Left: []string{""}}
	pr.Key = []Line{{Name: precision.Name, Class: served}, {Name: baseline.Name, Class: constant}}
	roc.Key = []Line{{Name: recall.Name, Class: served}, {Name: baseline.Name, Class: constant}}
	pr.Says = fmt.Sprintf("The average precision is %s. A constant has %s, the share of positive rows.", maybe(e.AveragePrecision), maybe(e.PositiveRate))
	roc.Says = fmt.Sprintf("The area under the curve is %s. A constant has 0.5.", maybe(e.AUC))
	return []Figure{pr, roc}
}

// percent prints a share with three significant digits.
func percent(share float64) string {
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(100*share, 'g', 3, 64), 64)
	return strconv.FormatFloat(rounded, 'f', -1, 64) + " %"
}
