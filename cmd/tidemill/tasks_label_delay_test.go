package main

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/rules/task"
)

const notAtDelay = "not at the label delay"

// pageFragment returns a part of the node's web page. A restarted node is ready before its trainer leads, so the request is
// repeated until then.
func (c *taskCluster) pageFragment(t *testing.T, path string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+c.Info().HTTP+"/page/"+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Close = true
	var body []byte
	proctest.Until(t, cellTimeout, "the trainer leads", func() bool {
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, err = io.ReadAll(resp.Body)
		if resp.StatusCode == http.StatusServiceUnavailable && strings.Contains(string(body), "no trainer leads") {
			return false
		}
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("%s: %s %v: %.400s", path, resp.Status, err, body)
		}
		return true
	})
	return string(body)
}

// shownAveragePrecision returns the average precision in the caption of a chart, or NaN.
func shownAveragePrecision(text string) float64 {
	found := regexp.MustCompile(`Average precision ([\d.]+);`).FindStringSubmatch(text)
	if found == nil {
		return math.NaN()
	}
	x, _ := strconv.ParseFloat(found[1], 64)
	return x
}

// With late labels, each figure of a task is at the label delay, or its name says that it is not.
func checkFiguresAtLabelDelay(c *taskCell) {
	if c.loss == nil { // without a label there is no delay, and no loss
		c.answered++
		if served := c.cluster.results(c.T, "job", c.name)[0]["served"]; served != nil {
			c.Errorf("the job has the served loss %v", served)
		}
		return
	}
	if c.task.Has(task.Catalogue) { // the outcome is known at once
		c.wantAtDelay(c.cluster.results(c.T, "job", c.name)[0]["served"])
		return
	}
	name := c.name + "-late"
	job := strings.Replace(c.job(name, c.name), "label: {column: y}", "label: {column: y, delay: 40 rows}", 1)
	if c.task == task.OwnTargets {
		job += "label: {delay: 40 rows}\n"
	}
	c.cluster.submit(c.T, "job.yaml", job)
	served := c.cluster.awaitJob(c.T, name)["served"]
	c.wantAtDelay(served)
	retryUntilNil(c.T, func() error { // the page caches the status of jobs
		state := jsonLines(c.T, c.cluster.pageFragment(c.T, "state"))[0]
		models, _ := state["models"].([]any)
		if !slices.ContainsFunc(models, func(m any) bool {
			return jsonMember(m, "name") == name && jsonMember(m, "figures.0.name") == "served_loss"
		}) {
			return errors.New("the page lacks the served loss")
		}
		return nil
	})
	report := filepath.Join(c.TempDir(), "report.html")
	c.cluster.mustRun(c.T, "report", name, "--html", report)
	reported, curves := c.readFile(report), c.cluster.pageFragment(c.T, "curves/"+name)
	for _, history := range []string{reported, c.cluster.pageFragment(c.T, "charts/"+name)} {
		if !regexp.MustCompile(`(Log loss|RMSE of y|Own loss), `+notAtDelay).MatchString(history) || strings.Contains(history, "Progressive calibration") {
			c.Errorf("the history does not say that it ignores the delay: %.300s", history)
		}
	}
	if c.task == task.Regress && !(strings.Contains(curves, "Distribution of errors") && strings.Contains(curves, "at the label delay of 40 rows")) {
		c.Errorf("the curves are not at the label delay: %.300s", curves)
	}
	if c.task != task.Classify {
		return
	}
	precision := jsonNumber(jsonMember(served, "metrics.values.0.value"))
	c.wantNumber("the rows of the average precision", jsonMember(served, "metrics.values.0.rows"), jsonNumber(jsonMember(served, "rows")))
	for _, text := range []string{reported, curves} {
		if !(math.Abs(shownAveragePrecision(text)-precision) < 1e-3) || !strings.Contains(text, "at the label delay of 40 rows") || !strings.Contains(text, "Alerts over time") {
			c.Errorf("the job has an average precision of %v, and the charts %v: %.300s", precision, shownAveragePrecision(text), text)
		}
	}
}

func (c *taskCell) wantAtDelay(served any) {
	c.Helper()
	c.answered++
	if jsonMember(served, "at_delay") != true {
		c.Errorf("the served loss is not at the label delay: %v", served)
	}
}

// wantWrittenPredictions checks that a backtest's table of predictions has the loss that the backtest reports.
func (c *taskCell) wantWrittenPredictions(path string, loss any) {
	c.Helper()
	table, err := csv.NewReader(strings.NewReader(c.readFile(path))).ReadAll()
	if err != nil || len(table) != 1+historyRows-backtestFrom {
		c.Fatalf("the table has %d lines: %v", len(table), err)
	}
	sum := 0.0
	for i, row := range c.rows(backtestFrom, historyRows) {
		p, err := strconv.ParseFloat(table[1+i][slices.Index(table[0], "prediction")], 64)
		if err != nil {
			c.Fatal(err)
		}
		sum += c.loss(p, row.label)
	}
	c.wantNumber("the loss of the written predictions", loss, sum/(historyRows-backtestFrom))
}

// terminalPayments returns 28 days of payments at 150 terminals. A tenth of the terminals is compromised at any time, each for the
// given number of days.
func terminalPayments(lasts int) string {
	const perDay, terminals = 500, 150
	random := rand.New(rand.NewPCG(136, 1))
	var b strings.Builder
	b.WriteString("ts,terminal,amount,fraud\n")
	for i := range 28 * perDay {
		terminal, amount, fraud := random.IntN(terminals), random.IntN(100), 0
		turn := (i + terminal*lasts*perDay/terminals) / (lasts * perDay)
		if rand.New(rand.NewPCG(uint64(terminal), uint64(turn))).IntN(10) == 0 || amount > 96 {
			fraud = 1
		}
		fmt.Fprintf(&b, "%s,t%d,%d,%d\n", firstRowTime().Add(time.Duration(i)*24*time.Hour/perDay).Format(time.RFC3339), terminal, amount, fraud)
	}
	return b.String()
}

// A terminal is compromised for about two label delays, so a figure that ignores the delay is far too good.
func TestFiguresOfLateLabels(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it trains five jobs, and restarts a node")
	dir := t.TempDir()
	cluster := startTaskCluster(t, dir)
	changing := tempTextFile(t, "changing.csv", terminalPayments(7))
	learn := func(model, file string, flags ...string) rowAnswer {
		return cluster.results(t, append([]string{"learn", file, "--label", "fraud", "--model", model, "--no-job-file"}, flags...)...)[0]
	}
	ages := func(r rowAnswer) bool { return strings.Contains(fmt.Sprint(r["notes"]), "the model ages") }
	if r := learn("ageing", tempTextFile(t, "ageing.csv", terminalPayments(14))); !ages(r) {
		t.Errorf("no note says that the model ages: %v", r["notes"])
	}
	if r := learn("stable", tempTextFile(t, "stable.csv", terminalPayments(10_000))); ages(r) {
		t.Errorf("a stable table has the notes %v", r["notes"])
	}

	short := learn("short", changing, "--delay", "90d")
	if !strings.Contains(fmt.Sprint(short["notes"]), "too few rows are old enough") || jsonMember(short, "served.metrics") != nil {
		t.Errorf("a table within one delay has the notes %v and the figures %v", short["notes"], short["served"])
	}
	if page := cluster.pageFragment(t, "curves/short"); !strings.Contains(page, "too few rows are old enough") || strings.Contains(page, "<figure") {
		t.Errorf("a table within one delay has the curves %.300s", page)
	}

	prompt, late := learn("prompt", changing, "--delay", "0"), learn("late", changing, "--delay", "3d")
	precision := func(r any) float64 { return jsonNumber(jsonMember(r, "served.metrics.values.0.value")) }
	if !(precision(late) < precision(prompt)-0.1) {
		t.Errorf("the average precision is %v with late labels, and %v without", precision(late), precision(prompt))
	}
	before := cluster.pageFragment(t, "curves/late")
	if !(math.Abs(shownAveragePrecision(before)-precision(late)) < 1e-3) || !strings.Contains(before, "28 Jan 2025") {
		t.Errorf("learn has the average precision %v, and the page %v: %.300s", precision(late), shownAveragePrecision(before), before)
	}
	cluster.Kill()
	cluster = startTaskCluster(t, dir)
	measured := regexp.MustCompile(` Measured [^.]+\.`) // a judge that is still at work measures anew
	if after := cluster.pageFragment(t, "curves/late"); measured.ReplaceAllString(after, "") != measured.ReplaceAllString(before, "") {
		t.Errorf("the curves have changed in a restart, from %.300s to %.300s", before, after)
	}
}
