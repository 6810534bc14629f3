package backtest

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidemill/tidemill/internal/quality/chart"
	"github.com/tidemill/tidemill/internal/tasks/forecast"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// This file renders a Result as text, tables and charts. The terminal and the HTML page show the same tables.

// metricName returns the name of the metric for display.
func (r *Result) metricName() string { return r.lossUnit().Metric() }

// lossUnit returns the unit in which losses are shown.
func (r *Result) lossUnit() numtext.LossUnit {
	if r.Metric == LogLoss || r.Metric == SquaredError {
		return numtext.LossUnit{Regression: r.Metric == SquaredError}
	}
	return numtext.LossUnit{Other: r.Metric}
}

// lossInDisplayUnit converts a mean loss of the result to its unit.
func (r *Result) lossInDisplayUnit(loss float64) float64 {
	if r.Metric == SquaredError {
		loss /= 2
	}
	return r.lossUnit().LossForDisplay(loss)
}

// lossDifferenceInDisplayUnit converts the difference between a contender's loss and another's.
func (r *Result) lossDifferenceInDisplayUnit(loss float64, d LossDifference) LossDifference {
	if r.Metric != SquaredError {
		return d
	}
	other := loss - d.Mean
	convert := func(x float64) float64 { return r.lossInDisplayUnit(other+x) - r.lossInDisplayUnit(other) }
	if d.Interval != nil {
		d.Interval = []float64{convert(d.Interval[0]), convert(d.Interval[1])}
	}
	d.Mean = convert(d.Mean)
	return d
}

// Summary returns a few sentences on the rows and the delay.
func (r *Result) Summary() []string {
	order := "in the order in which they were written"
	if r.TimeColumn != "" {
		order = "in the order of column " + r.TimeColumn
	}
	delay := "Labels arrive " + r.Delay + " late."
	switch r.Delay {
	case "0":
		delay = "Labels arrive at once."
	case "forever":
		delay = "No more labels arrive."
	}
	start := fmt.Sprintf("The labels of %s earlier rows were known at the start. %s", numtext.Count(r.Backlog), delay)
	if r.BaselineName != "" {
		start = fmt.Sprintf("%s earlier rows were known at the start.", numtext.Count(r.Backlog))
		if r.Delay != "0" {
			start += " Training has a delay of " + r.Delay + "."
		}
	}
	return []string{
		fmt.Sprintf("%s rows of %s were scored, from %s to %s, %s.", numtext.Count(r.All.Rows), r.Source, r.formatTimeOrRowNumber(r.All.First), r.formatTimeOrRowNumber(r.All.Last), order),
		fmt.Sprintf("%s The loss is the %s of %s.", start, r.metricName(), r.Label),
	}
}

// formatTimeOrRowNumber formats a place as a time in UTC, or as a row number if there is no time column.
func (r *Result) formatTimeOrRowNumber(p RowNumberAndTime) string {
	switch span := r.All.Last.Time.Sub(r.All.First.Time); {
	case r.TimeColumn == "":
		return "row " + numtext.Count(p.Row+1)
	case span < 4*time.Hour:
		return p.Time.Format(time.DateTime)
	}
	return p.Time.Format("2006-01-02 15:04")
}

func formatSigned(x float64) string {
	if x > 0 {
		return "+" + numtext.Short(x)
	}
	return numtext.Short(x)
}

func (r *Result) formatLossRatioToBaseline(loss, constant float64) string {
	if constant == 0 {
		return "–"
	}
	return strconv.FormatFloat(r.lossUnit().LossRatioForDisplay(loss/constant), 'f', 3, 64)
}

func (d *LossDifference) formatInterval() string {
	if d.Interval == nil {
		return "too few rows"
	}
	return formatSigned(d.Interval[0]) + " to " + formatSigned(d.Interval[1])
}

// Tables returns the overall losses, their differences, the losses by period, the alerts, the errors of series, and the coverage of intervals.
func (r *Result) Tables() []chart.Table {
	all := &r.All
	name, baseline := r.lossUnit().Name(), all.Constant
	if all.Baseline != nil {
		baseline = *all.Baseline
	}
	losses := chart.Table{Title: "Served " + name, Head: []string{"predictor", name, "vs baseline", "without the gate", "answered by baseline", "takeovers"}}
	differences := chart.Table{Title: "Differences in " + name + " (below 0 is better)", Head: []string{"of", "against", "difference", "95 % interval", "verdict"}}
	for k, c := range all.Contenders {
		losses.Rows = append(losses.Rows, []string{
			c.Name, numtext.Short(r.lossInDisplayUnit(c.Loss)), r.formatLossRatioToBaseline(c.Loss, baseline), r.formatLossRatioToBaseline(c.Ungated, baseline), fmt.Sprintf("%.1f %%", 100*c.ConstantShare), numtext.Count(r.Replays[k].TakeoverCount),
		})
		for _, d := range c.Differences {
			d = r.lossDifferenceInDisplayUnit(c.Loss, d)
			differences.Rows = append(differences.Rows, []string{c.Name, r.predictorDisplayName(d.Against), formatSigned(d.Mean), d.formatInterval(), d.Verdict()})
		}
	}
	if all.Baseline != nil {
		losses.Rows = append(losses.Rows, []string{cmp.Or(r.BaselineName, baselineName), numtext.Short(r.lossInDisplayUnit(baseline)), r.formatLossRatioToBaseline(baseline, baseline)})
	}
	if naive := all.SeasonalNaive; naive != nil {
		losses.Rows = append(losses.Rows, []string{AgainstSeasonalNaive, numtext.Short(r.lossInDisplayUnit(*naive)), r.formatLossRatioToBaseline(*naive, baseline)})
	}
	last := AgainstLastLabel
	if r.BySeries {
		last += " of the series"
	}
	if r.BaselineName == "" {
		losses.Rows = append(losses.Rows,
			[]string{last, numtext.Short(r.lossInDisplayUnit(all.LastLabel)), r.formatLossRatioToBaseline(all.LastLabel, baseline)},
			[]string{r.predictorDisplayName(AgainstConstant), numtext.Short(r.lossInDisplayUnit(all.Constant)), r.formatLossRatioToBaseline(all.Constant, baseline)})
	}
	periods := chart.Table{
		Title: strings.ToUpper(name[:1]) + name[1:] + " by period of " + r.Period + " (in brackets: the difference from the " + cmp.Or(r.BaselineName, "constant baseline") + ", with its 95 % interval)",
		Head:  append([]string{"from", "rows"}, r.periodBaselineNames()...),
	}
	for _, c := range all.Contenders {
		periods.Head = append(periods.Head, c.Name)
	}
	for _, p := range r.Periods {
		row := []string{r.formatTimeOrRowNumber(p.First), numtext.Count(p.Rows)}
		for _, loss := range p.periodBaselineLosses() {
			row = append(row, numtext.Short(r.lossInDisplayUnit(loss)))
		}
		for _, c := range p.Contenders {
			text := numtext.Short(r.lossInDisplayUnit(c.Loss))
			if d := r.lossDifferenceInDisplayUnit(c.Loss, c.Differences[constantAt]); d.Interval != nil {
				text += " (" + numtext.Short(d.Mean) + " ± " + numtext.Short(d.Interval[1]-d.Mean) + ")"
			}
			row = append(row, text)
		}
		periods.Rows = append(periods.Rows, row)
	}
	alerts, alertsByPeriod := r.alertTables()
	return slices.Concat([]chart.Table{losses}, alerts, r.taskMetricsTables(), r.distanceTables(), []chart.Table{differences, periods}, alertsByPeriod, r.seriesErrorsTables(), r.predictionIntervalTable())
}

// periodBaselineNames names the baselines that are shown for each period.
func (r *Result) periodBaselineNames() []string {
	if r.BaselineName != "" {
		return []string{r.BaselineName}
	}
	return []string{r.predictorDisplayName(AgainstConstant), AgainstLastLabel}
}

// periodBaselineLosses returns their losses.
func (m MeanLosses) periodBaselineLosses() []float64 {
	if m.onlyOwnBaseline {
		return []float64{*m.Baseline}
	}
	return []float64{m.Constant, m.LastLabel}
}

// taskMetricsTables returns a table of the task's own metrics for each contender that has them.
func (r *Result) taskMetricsTables() (tables []chart.Table) {
	for _, c := range r.All.Contenders {
		if c.Metrics != nil {
			t := chart.TaskMetricsTable(c.Metrics)
			t.Head[2] = c.Name
			tables = append(tables, t)
		}
	}
	return tables
}

// seriesErrorsTables returns a table of the scaled errors for each contender, if the rows are series.
func (r *Result) seriesErrorsTables() (tables []chart.Table) {
	for _, c := range r.All.Contenders {
		if c.Series != nil {
			t := chart.SeriesErrorsTable(c.Series)
			t.Head[2] = c.Name
			tables = append(tables, t)
		}
	}
	return tables
}

// predictionIntervalTable returns the table of the prediction intervals, if a contender has any.
func (r *Result) predictionIntervalTable() []chart.Table {
	t := chart.Table{Title: "Prediction intervals", Head: []string{"of", "interval", "coverage", "mean width"}}
	for _, c := range r.All.Contenders {
		if c.Quantiles == nil {
			continue
		}
		for _, in := range c.Quantiles.Intervals {
			t.Rows = append(t.Rows, []string{c.Name, fmt.Sprintf("%.0f %%", 100*in.Share), fmt.Sprintf("%.1f %%", 100*in.Coverage), numtext.Short(in.Width)})
		}
	}
	if t.Rows == nil {
		return nil
	}
	return []chart.Table{t}
}

// ChartPage returns the result as a page with charts.
func (r *Result) ChartPage() *chart.Page {
	page := &chart.Page{Title: "Backtest on " + r.Source, Text: r.Summary(), Tables: r.Tables(), Notes: r.Notes}
	page.Figures = []chart.Figure{
		r.lossFigure("loss", "Loss by period", "The "+r.metricName()+" of the answers in each period. Triangles mark takeovers.", false),
		r.lossFigure("total", "Loss so far", "The "+r.metricName()+" of all answers up to the end of each period.", true),
	}
	page.Figures = append(forecast.Figures(r.Label, r.Tracks, forecast.TrackShare), page.Figures...)
	for _, replay := range r.Replays {
		t := chart.Table{Title: "Decisions of the gate for " + replay.Name, Head: []string{"from", "serves", "why"}}
		for _, c := range replay.Takeovers {
			t.Rows = append(t.Rows, []string{r.formatTimeOrRowNumber(c.RowNumberAndTime), r.servingPredictorName(c.Serves), c.Why})
		}
		page.Tables = append(page.Tables, t)
	}
	return page
}

// servingPredictorName returns the name under which tables show a value of ChampionChange.Serves.
func (r *Result) servingPredictorName(serves string) string {
	if serves == ServesConstant {
		return cmp.Or(r.BaselineName, serves)
	}
	return serves
}

// baselineName is the name of the baseline in tables and charts. JSON calls the constant one AgainstConstant.
const baselineName = "baseline"

// predictorDisplayName returns the name under which tables show a predictor.
func (r *Result) predictorDisplayName(name string) string {
	switch {
	case name != AgainstConstant:
		return name
	case r.All.Baseline != nil:
		return "mean of all labels"
	}
	return baselineName
}

// lossFigure draws the loss of each predictor in each period. If the argument running is true, it draws the mean loss up to
// each period instead.
func (r *Result) lossFigure(id, title, says string, running bool) chart.Figure {
	var lines []chart.Line
	for k, name := range r.periodBaselineNames() {
		lines = append(lines, chart.Line{Name: name, Class: []string{constantAt: "constant", lastAt: "last"}[k]})
	}
	for k, c := range r.All.Contenders {
		lines = append(lines, chart.Line{Name: c.Name, Class: chart.SeriesCSSClass(k)})
	}
	f := chart.Figure{ID: id, Title: title, Says: says, Wide: true, Head: []string{"until"}, Plot: &chart.Plot{Left: []string{"row"}, Below: r.rowAxisTickText}}
	if r.TimeColumn != "" {
		f.Plot.Left = append(f.Plot.Left, "time")
	}
	rows, sums := 0.0, make([]float64, len(lines))
	for _, p := range r.Periods {
		if !running {
			rows, sums = 0, make([]float64, len(lines))
		}
		losses, row := p.periodBaselineLosses(), []string{r.formatTimeOrRowNumber(p.Last)}
		for _, c := range p.Contenders {
			losses = append(losses, c.Loss)
		}
		rows += float64(p.Rows)
		for k, loss := range losses {
			sums[k] += loss * float64(p.Rows)
			lines[k].X, lines[k].Y, row = append(lines[k].X, float64(p.Last.Row+1)), append(lines[k].Y, r.lossInDisplayUnit(sums[k]/rows)), append(row, numtext.Short(r.lossInDisplayUnit(sums[k]/rows)))
		}
		f.Rows = append(f.Rows, row)
	}
	for _, l := range lines {
		f.Head = append(f.Head, l.Name)
	}
	for _, replay := range r.Replays {
		for _, c := range replay.Takeovers {
			if !running && c.Row >= r.Periods[0].Last.Row {
				f.Plot.Events = append(f.Plot.Events, float64(c.Row))
			}
		}
	}
	slices.Sort(f.Plot.Events)
	f.Key, f.Plot.Lines = lines, lines
	return f
}

// rowAxisTickText returns the tick labels for position x on the row axis: the row number, and its time as interpolated within its
// period.
func (r *Result) rowAxisTickText(x float64) []string {
	labels := []string{numtext.Count(int64(x))}
	for _, p := range r.Periods {
		if r.TimeColumn != "" && float64(p.Last.Row+1) >= x {
			share := max(0, x-float64(p.First.Row)) / float64(p.Last.Row+1-p.First.Row)
			t := p.First.Time.Add(time.Duration(share * float64(p.Last.Time.Sub(p.First.Time))))
			return append(labels, chart.TimeAxisText(t, r.All.First.Time, r.All.Last.Time))
		}
	}
	return labels
}
