package main

import (
	"encoding/csv"
	"fmt"
	"html"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill/internal/rules/task"
)

// featureTable returns the table that features writes for the history and the requests, with its header.
func (c *taskCell) featureTable(job string) [][]string {
	c.Helper()
	path := filepath.Join(c.TempDir(), "features.csv")
	c.cluster.mustRun(c.T, append([]string{"features", tempTextFile(c.T, "job.yaml", job), c.replayFile, "--output", path}, c.joinFlags()...)...)
	table, err := csv.NewReader(strings.NewReader(c.readFile(path))).ReadAll()
	if err != nil || len(table) != 1+historyRows+shopCount {
		c.Fatalf("the table has %d lines: %v", len(table), err)
	}
	return table
}

func (c *taskCell) readFile(path string) string {
	c.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		c.Fatal(err)
	}
	return string(text)
}

// explainRequests returns the explanations of the requests that are not stale.
func (c *taskCell) explainRequests() []rowAnswer {
	c.Helper()
	rows := c.requests()
	if c.task.Has(task.Horizon) {
		rows = rows[:shopCount-1]
	}
	return c.cluster.results(c.T, "explain", c.name, "--file", tempTextFile(c.T, "requests.csv", shopCSV(rows)))
}

// The table of the short job file is that of the complete one, and has the values that serving computes.
func checkFeatures(c *taskCell) {
	table := c.featureTable(c.completeJob("--yaml", c.name))
	if short := c.featureTable(c.job(c.name, c.name)); !slices.EqualFunc(short, table, slices.Equal) {
		c.Errorf("the tables differ: the short job gives the columns %v, and the complete job %v", short[0], table[0])
	}
	if c.task.Has(task.Catalogue) {
		c.wantServedHistories(table)
		return
	}
	requests := c.requests()
	for i, explained := range c.explainRequests() {
		want := map[string]any{"price": requests[i].price}
		computed, _ := explained["columns"].(map[string]any)
		for name, value := range computed {
			want[name] = value
		}
		for name, value := range want {
			at := slices.Index(table[0], name)
			if at < 0 {
				c.Fatalf("the table lacks the column %s", name)
			}
			text := table[1+historyRows+i][at]
			if value == nil && text == "" {
				continue
			}
			got, err := strconv.ParseFloat(text, 64)
			if err != nil {
				c.Fatalf("column %s of request %d is %q, want %v", name, i, text, value)
			}
			c.wantNumber(fmt.Sprintf("column %s of request %d", name, i), got, jsonNumber(value))
		}
	}
}

// wantServedHistories checks that the requests in a table of features have the histories that serving computes.
func (c *taskCell) wantServedHistories(table [][]string) {
	c.Helper()
	for _, name := range []string{task.HistoryColumn, task.HistoryTimesColumn} {
		served, err := c.inferOverHTTP(map[string]any{"outputs": []any{map[string]any{"name": name}}})
		if err != nil {
			c.Fatal(err)
		}
		var got []any
		for _, row := range table[1+historyRows:] {
			list, _ := rowAnswer{name: row[slices.Index(table[0], name)]}.output(name).([]any)
			got = append(got, list...)
		}
		c.answered++
		if len(got) != historyRows || !slices.Equal(got, served[name]) {
			c.Errorf("column %s has %v, want %v", name, got, served[name])
		}
	}
}

// withLabel adds the flag that names the column of the truth to a command line. A job with a catalogue has named it itself, and so
// has a graph with targets.
func (c *taskCell) withLabel(args ...string) []string {
	if c.task.Has(task.Catalogue) || c.task == task.OwnTargets {
		return args
	}
	return append(args, "--label", "y")
}

// wantMetrics checks an evaluation of the requests against the served answers. A forecast is evaluated at its horizon, without the
// newer labels that a request uses. A replay gives those answers for rows that have their labels.
func (c *taskCell) wantMetrics(evaluation any) {
	c.Helper()
	answers := c.served
	if c.task.Has(task.Horizon) {
		labelled := tempTextFile(c.T, "labelled.csv", shopCSV(append(c.rows(0, historyRows), c.requests()...)))
		answers = lastAnswers(c.predict(c.name, labelled, "--replay"))
	}
	c.wantNumber("rows", jsonMember(evaluation, "rows"), shopCount)
	for path, want := range c.metrics(c.requests(), answers) {
		c.wantNumber(path, jsonMember(evaluation, path), want)
	}
}

func checkEvaluate(c *taskCell) {
	c.wantMetrics(c.cluster.results(c.T, c.withLabel("evaluate", c.name, c.requestsFile)...)[0])
	c.refuses(task.Quantiles, c.withLabel("evaluate", c.name, c.requestsFile, "--quantiles", quantileLevels)...)
	if c.task.Has(task.Horizon) {
		c.wantServedMetricsAtHorizon()
	}
}

// wantServedMetricsAtHorizon checks an evaluation against the served answers for the day that lies one label delay after the newest label.
// For that day, a request and an evaluation use the same labels.
func (c *taskCell) wantServedMetricsAtHorizon() {
	c.Helper()
	const delayDays = 7
	rows := c.rows(historyRows+(delayDays-1)*shopCount, historyRows+delayDays*shopCount)
	file := tempTextFile(c.T, "horizon.csv", shopCSV(rows))
	evaluation := c.cluster.results(c.T, c.withLabel("evaluate", c.name, file)...)[0]
	c.wantNumber("rows at the horizon", jsonMember(evaluation, "rows"), shopCount)
	for path, want := range c.metrics(rows, c.predict(c.name, file)) {
		c.wantNumber(path+" at the horizon", jsonMember(evaluation, path), want)
	}
}

func checkReport(c *taskCell) {
	path := filepath.Join(c.TempDir(), "report.html")
	report := c.cluster.results(c.T, c.withLabel("report", c.name, c.requestsFile, "--html", path)...)[0]
	c.wantMetrics(report["evaluation"])
	figures, _ := report["figures"].([]any)
	if len(figures) == 0 {
		c.Error("the report has no figures")
	}
	title := fmt.Sprint(jsonMember(figures, "0.title"))
	if !strings.Contains(html.UnescapeString(c.readFile(path)), title) {
		c.Errorf("the page lacks the figure %q", title)
	}
	shop := regexp.MustCompile(`\bs[0-3]\b`)
	if named := shop.MatchString(c.readFile(path)); named != (c.task == task.Forecast) {
		c.Errorf("the page names shops: %t", named)
	}
	for _, rows := range [][]string{nil, c.withLabel(c.requestsFile)} {
		report := c.cluster.results(c.T, append([]string{"report", c.name, "--html", path, "--without-values"}, rows...)...)[0]
		if shop.MatchString(fmt.Sprint(report) + c.readFile(path)) {
			c.Errorf("a report without values on the rows %q names a shop", rows)
		}
	}
}

// An explanation has the served prediction, and contributions that add up to it.
func checkExplain(c *taskCell) {
	if c.refuses(task.Contributions, "explain", c.name, "--file", c.requestsFile) {
		return
	}
	for i, explained := range c.explainRequests() {
		want := c.served[i].prediction()
		c.wantNumber("the prediction", explained["prediction"], want)
		sum := jsonNumber(explained["base_value"])
		contributions, _ := explained["contributions"].([]any)
		for _, part := range contributions {
			sum += jsonNumber(jsonMember(part, "contribution"))
		}
		c.wantNumber("the sum of the contributions", sum, c.link(want))
	}
}

// backtestFrom is the first row that a backtest scores.
const backtestFrom = historyRows * 3 / 4

// backtest returns the result of a backtest over all periods, or nil if the task has no backtests.
func (c *taskCell) backtest(contender string, flags ...string) any {
	c.Helper()
	args := slices.Concat([]string{"backtest", contender, c.historyFile, "--from", fmt.Sprint(backtestFrom, " rows")}, flags, c.joinFlags())
	if c.refuses(task.Backtests, args...) {
		return nil
	}
	all := c.cluster.results(c.T, args...)[0]["all"]
	c.wantNumber("rows", jsonMember(all, "rows"), historyRows-backtestFrom)
	return all
}

// A backtest trains the job anew, so its loss is not that of a stored version. It must be far below the baseline's.
func checkJobBacktest(c *taskCell) {
	output := filepath.Join(c.TempDir(), "scored.csv")
	all := c.backtest(tempTextFile(c.T, "job.yaml", c.job(c.name, c.name)), "--output", output)
	if all == nil {
		return
	}
	c.wantWrittenPredictions(output, jsonMember(all, "contenders.0.loss"))
	if ranked := jsonMember(all, "contenders.0.average_precision") != nil; ranked != (c.task == task.Classify) {
		c.Errorf("the backtest has an average precision: %t", ranked)
	}
	loss, baseline := jsonNumber(jsonMember(all, "contenders.0.loss")), jsonNumber(jsonMember(all, "constant"))
	if c.task.Has(task.Catalogue) { // a constant cannot predict an item
		baseline = jsonNumber(jsonMember(all, "baseline"))
	}
	if !(loss < baseline/2) {
		c.Errorf("the loss is %v, and the baseline's %v", loss, baseline)
	}
	if c.task.Has(task.Quantiles) {
		c.wantNumber("rows with quantiles", jsonMember(all, "contenders.0.quantiles.rows"), historyRows-backtestFrom)
	}
}

// The loss of an export is that of the served answers for the same rows.
func checkExportBacktest(c *taskCell) {
	all := c.backtest(c.export(), c.withLabel()...)
	if all == nil {
		return
	}
	served := c.predict(c.name, c.historyFile, "--replay")[backtestFrom:]
	c.wantNumber("the loss", jsonMember(all, "contenders.0.ungated"), meanRowLoss(c.loss, c.rows(backtestFrom, historyRows), served))
}
