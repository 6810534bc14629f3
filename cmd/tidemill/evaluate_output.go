package main

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/quality/chart"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// showEvaluation prints the metrics as tables.
func showEvaluation(w io.Writer, e *evaluator.Evaluation) {
	who := "version " + strconv.FormatInt(e.Version, 10)
	if e.Version == 0 {
		who = "the baseline, which serves in place of a version"
	}
	if e.Output != "" {
		who += ", output " + display.EscapeCell(e.Output)
	}
	fmt.Fprintf(w, "%s, %s, on %s rows\n", e.Model, who, display.Count(e.Rows))
	for _, remark := range e.SkipMessagesAndNotes(display.Count) {
		display.PrintParagraph(w, "  ", display.EscapeCell(remark))
	}
	var lines [][]string
	line := func(what string, v, constant *float64) {
		if v != nil {
			lines = append(lines, []string{what, display.FormatNumber(v), display.FormatNumber(constant)})
		}
	}
	if own := e.OwnLoss; own != nil && own.IsOther() {
		display.PrintParagraph(w, "  ", "measured by the model's "+own.Unit)
		line("loss", &own.Value, own.Baseline)
	}
	line("log loss", e.LogLoss, e.BaselineLogLoss)
	line("AUC", e.AUC, nil)
	line("average precision", e.AveragePrecision, e.PositiveRate)
	line("accuracy", e.Accuracy, nil)
	line("precision of "+e.Positive, e.Precision, nil)
	line("recall of "+e.Positive, e.Recall, nil)
	line("RMSE", e.RMSE, e.BaselineRMSE)
	line("mean absolute error", e.MAE, nil)
	line("mean error", e.MeanError, nil)
	line("R²", e.R2, nil)
	line("predicted / observed", e.PredictedOverObserved, nil)
	if lines != nil {
		display.Table(w, "METRIC MODEL BASELINE", lines)
	}
	showTaskTable(w, chart.TaskMetricsTable(e.Metrics), 0)
	showSeriesErrorsTable(w, e.Series)
	if e.Budgets != nil {
		head, budgets := e.AlertBudgetTable(display.FormatNumber)
		fmt.Fprintln(w)
		display.Table(w, strings.ToUpper(strings.Join(head, " ")), budgets)
		showAlertReasons(w, e.Reasons)
	}
	if q := e.Quantiles; q != nil {
		fmt.Fprintln(w)
		display.PrintTable(w, []string{"RANGE", "EXPECTED", "COVERAGE", "MEAN-WIDTH"}, chart.IntervalCoverageTableRows(q))
		fmt.Fprintf(w, "mean pinball loss: %s\n", display.FormatNumber(&q.Pinball))
	}
	showThresholds(w, e)
	showThresholdsForMetricGoals(w, e)
	if len(e.Calibration) > 0 {
		lines = nil
		for _, b := range e.Calibration {
			lines = append(lines, []string{numtext.Exact(b.From) + " to " + numtext.Exact(b.To), display.Count(b.Rows), display.FormatNumber(&b.Mean), display.FormatNumber(&b.True)})
		}
		fmt.Fprintf(w, "\nCalibration: predicted probability and observed rate of %s\n", e.Positive)
		display.Table(w, "PROBABILITY ROWS PREDICTED OBSERVED", lines)
	}
	if len(e.Classes) > 0 {
		lines = nil
		for _, c := range e.Classes {
			lines = append(lines, []string{display.TruncateWithEllipsis(c.Class, 40), display.Count(c.Rows), display.FormatNumber(c.Precision), display.FormatNumber(c.Recall), display.FormatNumber(c.F1), display.FormatNumber(c.AUC)})
		}
		fmt.Fprintln(w)
		display.Table(w, "CLASS ROWS PRECISION RECALL F1 AUC", lines)
	}
	showSliceMetrics(w, e)
	showImportance(w, e)
}

func showThresholds(w io.Writer, e *evaluator.Evaluation) {
	if len(e.Thresholds) == 0 {
		return
	}
	var lines [][]string
	for _, t := range slices.Concat(e.LowThresholds, e.Thresholds) {
		lines = append(lines, []string{display.FormatNumber(&t.At), display.FormatNumber(t.Precision), display.FormatNumber(t.Recall), display.FormatNumber(&t.Share)})
	}
	fmt.Fprintf(w, "\nPrecision and recall of %s by threshold (%s positive rows)\n", e.Positive, display.Count(*e.Positives))
	display.Table(w, "THRESHOLD PRECISION RECALL FLAGGED", lines)
}

func showThresholdsForMetricGoals(w io.Writer, e *evaluator.Evaluation) {
	if len(e.Choices) == 0 {
		return
	}
	var lines [][]string
	for _, c := range e.Choices {
		line := []string{fmt.Sprintf("%s %s", c.Metric, numtext.Exact(c.Wanted)), "none", "–", "–", "–"}
		if t := c.Threshold; t != nil {
			line = append(line[:1], numtext.Exact(t.At), display.FormatNumber(&t.Precision), display.FormatNumber(&t.Recall), display.FormatNumber(&t.Share))
		}
		if e.RowsPerDay > 0 {
			line = append(line, display.FormatNumber(c.AlertsPerDay))
		}
		lines = append(lines, line)
	}
	head := "GOAL THRESHOLD PRECISION RECALL FLAGGED"
	if e.RowsPerDay > 0 {
		head += " PER-DAY"
	}
	fmt.Fprintln(w)
	display.Table(w, head, lines)
}

func showSliceMetrics(w io.Writer, e *evaluator.Evaluation) {
	if len(e.Slices) == 0 {
		return
	}
	shown := e.Slices
	if shown[0].From == nil { // limit the number of categorical groups; numeric bins are always all shown
		shown = shown[:min(len(shown), groupsShown)]
	}
	if e.Metrics != nil {
		showTaskTable(w, chart.GroupTaskMetricsTable(e.By, e.Metrics, shown), 1)
	} else {
		showLabelMetricsByGroup(w, e, shown)
	}
	if more := len(e.Slices) - len(shown); more > 0 {
		fmt.Fprintf(w, "%d more values: --json lists them\n", more)
	}
	if e.MeanAUC != nil {
		fmt.Fprintf(w, "mean AUC per %s: %s, weighted by rows (%s values with an AUC, %s rows)\n", e.By, display.FormatNumber(e.MeanAUC), display.Count(e.AUCValues), display.Count(e.AUCRows))
	}
	if r := e.Ranking; r != nil {
		line := func(name string, m *evalmetrics.RankMetrics) []string {
			return []string{name, display.FormatNumber(&m.NDCG), display.FormatNumber(&m.NDCGAt10), display.FormatNumber(&m.MRR)}
		}
		lines := [][]string{line("model", &r.RankMetrics)}
		if r.Popular != nil {
			lines = append(lines, line("most popular "+r.Item, r.Popular))
		}
		fmt.Fprintf(w, "\nOrder of the rows of each %s (%s values with two rows and a label above 0)\n", e.By, display.Count(r.Groups))
		display.Table(w, "RANKED-BY NDCG NDCG@10 MRR", lines)
	}
}

// showLabelMetricsByGroup prints the metrics that follow from the labels of some groups.
func showLabelMetricsByGroup(w io.Writer, e *evaluator.Evaluation, shown []evalmetrics.GroupMetrics) {
	var (
		head  string
		lines [][]string
	)
	for _, s := range shown {
		line := []string{display.TruncateWithEllipsis(s.Value, 40), display.Count(s.Rows)}
		switch {
		case s.OwnLoss != nil && s.OwnLoss.IsOther():
			head, line = "LOSS BASELINE", append(line, display.FormatNumber(&s.OwnLoss.Value), display.FormatNumber(s.OwnLoss.Baseline))
		case e.RMSE != nil:
			head, line = "RMSE BASELINE MAE MEAN-ERROR", append(line, display.FormatNumber(s.RMSE), display.FormatNumber(s.BaselineRMSE), display.FormatNumber(s.MAE), display.FormatNumber(s.MeanError))
		case e.Budgets != nil:
			head, line = "POSITIVES AUC AVERAGE-PRECISION", append(line, display.Count(*s.Positives), display.FormatNumber(s.AUC), display.FormatNumber(s.AveragePrecision))
		case s.Positives != nil:
			head = "POSITIVES LOG-LOSS BASELINE AUC AVERAGE-PRECISION ACCURACY"
			line = append(line, display.Count(*s.Positives), display.FormatNumber(s.LogLoss), display.FormatNumber(s.BaselineLogLoss), display.FormatNumber(s.AUC), display.FormatNumber(s.AveragePrecision), display.FormatNumber(s.Accuracy))
		default:
			head, line = "LOG-LOSS BASELINE AUC ACCURACY", append(line, display.FormatNumber(s.LogLoss), display.FormatNumber(s.BaselineLogLoss), display.FormatNumber(s.AUC), display.FormatNumber(s.Accuracy))
		}
		if e.MeanPrediction != nil {
			head, line = head+" PREDICTED/OBSERVED", append(line, display.FormatNumber(s.PredictedOverObserved))
		}
		lines = append(lines, line)
	}
	fmt.Fprintln(w)
	display.PrintTable(w, append([]string{e.By, "ROWS"}, strings.Fields(head)...), lines)
}

// groupsShown is the maximum number of values of --by that are printed.
const groupsShown = 20
