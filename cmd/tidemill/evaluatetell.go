package main

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill/internal/replay"
)

// tellEvaluation prints the metrics as tables.
func tellEvaluation(w io.Writer, e *replay.Evaluation) {
	who := "version " + strconv.FormatInt(e.Version, 10)
	if e.Version == 0 {
		who = "the constant that answers in its place"
	}
	fmt.Fprintf(w, "%s, %s, on %s rows\n", e.Model, who, count(e.Rows))
	for _, remark := range e.Remarks(count) {
		fmt.Fprintf(w, "  %s\n", cell(remark))
	}
	var lines [][]string
	line := func(what string, v, constant *float64) {
		if v != nil {
			lines = append(lines, []string{what, figure(v), figure(constant)})
		}
	}
	line("log loss", e.LogLoss, e.ConstantLogLoss)
	line("AUC", e.AUC, nil)
	line("average precision", e.AveragePrecision, e.PositiveRate)
	line("accuracy", e.Accuracy, nil)
	line("precision of "+e.Positive, e.Precision, nil)
	line("recall of "+e.Positive, e.Recall, nil)
	line("RMSE", e.RMSE, e.ConstantRMSE)
	line("mean absolute error", e.MAE, nil)
	line("mean error", e.MeanError, nil)
	line("R²", e.R2, nil)
	table(w, "WHAT MODEL CONSTANT", lines)
	tellThresholds(w, e)
	if len(e.Calibration) > 0 {
		lines = nil
		for _, b := range e.Calibration {
			lines = append(lines, []string{fmt.Sprintf("%.1f to %.1f", b.From, b.To), count(b.Rows), figure(&b.Mean), figure(&b.True)})
		}
		fmt.Fprintf(w, "\nWhat was predicted, and how often it was %s\n", e.Positive)
		table(w, "PREDICTED ROWS MEAN TRUE", lines)
	}
	if len(e.Classes) > 0 {
		lines = nil
		for _, c := range e.Classes {
			lines = append(lines, []string{clip(c.Class, 40), count(c.Rows), figure(c.Precision), figure(c.Recall), figure(c.F1), figure(c.AUC)})
		}
		fmt.Fprintln(w)
		table(w, "CLASS ROWS PRECISION RECALL F1 AUC", lines)
	}
	tellGroups(w, e)
	tellImportance(w, e)
}

func tellThresholds(w io.Writer, e *replay.Evaluation) {
	if len(e.Thresholds) == 0 {
		return
	}
	var lines [][]string
	for _, t := range slices.Concat(e.LowThresholds, e.Thresholds) {
		lines = append(lines, []string{figure(&t.At), figure(t.Precision), figure(t.Recall), figure(&t.Share)})
	}
	fmt.Fprintf(w, "\nPrecision and recall of %s by threshold (%s positive rows)\n", e.Positive, count(*e.Positives))
	table(w, "FROM PRECISION RECALL SHARE-OF-ROWS", lines)
	if len(e.Choices) == 0 {
		return
	}
	lines = nil
	for _, c := range e.Choices {
		line := []string{fmt.Sprintf("%s %v", c.Metric, c.Wanted), "none", "–", "–", "–"}
		if t := c.Threshold; t != nil {
			line = append(line[:1], strconv.FormatFloat(t.At, 'g', -1, 64), figure(&t.Precision), figure(&t.Recall), figure(&t.Share))
		}
		lines = append(lines, line)
	}
	fmt.Fprintln(w)
	table(w, "WANTED THRESHOLD PRECISION RECALL SHARE-OF-ROWS", lines)
}

func tellGroups(w io.Writer, e *replay.Evaluation) {
	if len(e.Slices) == 0 {
		return
	}
	shown := e.Slices
	if shown[0].From == nil { // bins are all shown
		shown = shown[:min(len(shown), slicesShown)]
	}
	var (
		head  string
		lines [][]string
	)
	for _, s := range shown {
		line := []string{clip(s.Value, 40), count(s.Rows)}
		switch {
		case e.RMSE != nil:
			head, line = "RMSE CONSTANT MAE MEAN-ERROR", append(line, figure(s.RMSE), figure(s.ConstantRMSE), figure(s.MAE), figure(s.MeanError))
		case s.Positives != nil:
			head = "POSITIVES LOG-LOSS CONSTANT AUC AVERAGE-PRECISION ACCURACY"
			line = append(line, count(*s.Positives), figure(s.LogLoss), figure(s.ConstantLogLoss), figure(s.AUC), figure(s.AveragePrecision), figure(s.Accuracy))
		default:
			head, line = "LOG-LOSS CONSTANT AUC ACCURACY", append(line, figure(s.LogLoss), figure(s.ConstantLogLoss), figure(s.AUC), figure(s.Accuracy))
		}
		lines = append(lines, line)
	}
	fmt.Fprintln(w)
	table(w, strings.ReplaceAll(e.By, " ", "\u00a0")+" ROWS "+head, lines)
	if more := len(e.Slices) - len(shown); more > 0 {
		fmt.Fprintf(w, "%d more values: --json lists them\n", more)
	}
	if e.MeanAUC != nil {
		fmt.Fprintf(w, "mean AUC per %s: %s, weighted by rows (%s values with an AUC, %s rows)\n", e.By, figure(e.MeanAUC), count(e.AUCValues), count(e.AUCRows))
	}
}

// slicesShown is how many slices people are shown.
const slicesShown = 20

// figure writes a number with four digits or to the unit, and a dash where there is none.
func figure(v *float64) string {
	switch {
	case v == nil:
		return "–"
	case math.Abs(*v) >= 10_000 && math.Abs(*v) < 1e15:
		return count(int64(math.Round(*v)))
	}
	return strconv.FormatFloat(*v, 'g', 4, 64)
}
