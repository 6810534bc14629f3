package main

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill/internal/chart"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/evalmetrics"
	"github.com/tidemill/tidemill/internal/evaluator"
)

// showEvaluation prints the metrics as tables.
func showEvaluation(w io.Writer, e *evaluator.Evaluation) {
	who := "version " + strconv.FormatInt(e.Version, 10)
	if e.Version == 0 {
		who = "the baseline, which serves in place of a version"
	}
	fmt.Fprintf(w, "%s, %s, on %s rows\n", e.Model, who, display.Count(e.Rows))
	for _, remark := range e.Remarks(display.Count) {
		display.Paragraph(w, "  ", display.Cell(remark))
	}
	var lines [][]string
	line := func(what string, v, constant *float64) {
		if v != nil {
			lines = append(lines, []string{what, display.Figure(v), display.Figure(constant)})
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
	if lines != nil {
		display.Table(w, "METRIC MODEL BASELINE", lines)
	}
	if e.Budgets != nil {
		head, budgets := e.BudgetTable(display.Figure)
		fmt.Fprintln(w)
		display.Table(w, strings.ToUpper(strings.Join(head, " ")), budgets)
		showReasons(w, e.Reasons)
	}
	if q := e.Quantiles; q != nil {
		fmt.Fprintln(w)
		display.Grid(w, []string{"RANGE", "EXPECTED", "COVERAGE", "MEAN-WIDTH"}, chart.CoverageRows(q))
		fmt.Fprintf(w, "mean pinball loss: %s\n", display.Figure(&q.Pinball))
	}
	showThresholds(w, e)
	showChoices(w, e)
	if len(e.Calibration) > 0 {
		lines = nil
		for _, b := range e.Calibration {
			lines = append(lines, []string{fmt.Sprintf("%.1f to %.1f", b.From, b.To), display.Count(b.Rows), display.Figure(&b.Mean), display.Figure(&b.True)})
		}
		fmt.Fprintf(w, "\nCalibration: predicted probability and observed rate of %s\n", e.Positive)
		display.Table(w, "PROBABILITY ROWS PREDICTED OBSERVED", lines)
	}
	if len(e.Classes) > 0 {
		lines = nil
		for _, c := range e.Classes {
			lines = append(lines, []string{display.Clip(c.Class, 40), display.Count(c.Rows), display.Figure(c.Precision), display.Figure(c.Recall), display.Figure(c.F1), display.Figure(c.AUC)})
		}
		fmt.Fprintln(w)
		display.Table(w, "CLASS ROWS PRECISION RECALL F1 AUC", lines)
	}
	showGroups(w, e)
	showImportance(w, e)
}

func showThresholds(w io.Writer, e *evaluator.Evaluation) {
	if len(e.Thresholds) == 0 {
		return
	}
	var lines [][]string
	for _, t := range slices.Concat(e.LowThresholds, e.Thresholds) {
		lines = append(lines, []string{display.Figure(&t.At), display.Figure(t.Precision), display.Figure(t.Recall), display.Figure(&t.Share)})
	}
	fmt.Fprintf(w, "\nPrecision and recall of %s by threshold (%s positive rows)\n", e.Positive, display.Count(*e.Positives))
	display.Table(w, "THRESHOLD PRECISION RECALL FLAGGED", lines)
}

func showChoices(w io.Writer, e *evaluator.Evaluation) {
	if len(e.Choices) == 0 {
		return
	}
	var lines [][]string
	for _, c := range e.Choices {
		line := []string{fmt.Sprintf("%s %v", c.Metric, c.Wanted), "none", "–", "–", "–"}
		if t := c.Threshold; t != nil {
			line = append(line[:1], strconv.FormatFloat(t.At, 'g', -1, 64), display.Figure(&t.Precision), display.Figure(&t.Recall), display.Figure(&t.Share))
		}
		lines = append(lines, line)
	}
	fmt.Fprintln(w)
	display.Table(w, "GOAL THRESHOLD PRECISION RECALL FLAGGED", lines)
}

func showGroups(w io.Writer, e *evaluator.Evaluation) {
	if len(e.Slices) == 0 {
		return
	}
	shown := e.Slices
	if shown[0].From == nil { // limit the number of categorical groups; numeric bins are always all shown
		shown = shown[:min(len(shown), groupsShown)]
	}
	var (
		head  string
		lines [][]string
	)
	for _, s := range shown {
		line := []string{display.Clip(s.Value, 40), display.Count(s.Rows)}
		switch {
		case e.RMSE != nil:
			head, line = "RMSE BASELINE MAE MEAN-ERROR", append(line, display.Figure(s.RMSE), display.Figure(s.ConstantRMSE), display.Figure(s.MAE), display.Figure(s.MeanError))
		case e.Budgets != nil:
			head, line = "POSITIVES AUC AVERAGE-PRECISION", append(line, display.Count(*s.Positives), display.Figure(s.AUC), display.Figure(s.AveragePrecision))
		case s.Positives != nil:
			head = "POSITIVES LOG-LOSS BASELINE AUC AVERAGE-PRECISION ACCURACY"
			line = append(line, display.Count(*s.Positives), display.Figure(s.LogLoss), display.Figure(s.ConstantLogLoss), display.Figure(s.AUC), display.Figure(s.AveragePrecision), display.Figure(s.Accuracy))
		default:
			head, line = "LOG-LOSS BASELINE AUC ACCURACY", append(line, display.Figure(s.LogLoss), display.Figure(s.ConstantLogLoss), display.Figure(s.AUC), display.Figure(s.Accuracy))
		}
		lines = append(lines, line)
	}
	fmt.Fprintln(w)
	display.Grid(w, append([]string{e.By, "ROWS"}, strings.Fields(head)...), lines)
	if more := len(e.Slices) - len(shown); more > 0 {
		fmt.Fprintf(w, "%d more values: --json lists them\n", more)
	}
	if e.MeanAUC != nil {
		fmt.Fprintf(w, "mean AUC per %s: %s, weighted by rows (%s values with an AUC, %s rows)\n", e.By, display.Figure(e.MeanAUC), display.Count(e.AUCValues), display.Count(e.AUCRows))
	}
	if r := e.Ranking; r != nil {
		line := func(name string, m *evalmetrics.RankMetrics) []string {
			return []string{name, display.Figure(&m.NDCG), display.Figure(&m.NDCGAt10), display.Figure(&m.MRR)}
		}
		lines = [][]string{line("model", &r.RankMetrics)}
		if r.Popular != nil {
			lines = append(lines, line("most popular "+r.Item, r.Popular))
		}
		fmt.Fprintf(w, "\nOrder of the rows of each %s (%s values with two rows and a label above 0)\n", e.By, display.Count(r.Groups))
		display.Table(w, "RANKED-BY NDCG NDCG@10 MRR", lines)
	}
}

// groupsShown is the maximum number of values of --by that are printed.
const groupsShown = 20
