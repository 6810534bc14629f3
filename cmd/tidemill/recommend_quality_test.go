package main

import (
	"fmt"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/cli/learn"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/node/backtest"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/jobs"
)

// wordsOfOtherTasks must not describe a job that recommends.
var wordsOfOtherTasks = regexp.MustCompile(`(?i)accuracy|last (known )?label|\bAUC\b|\bclass(es)?\b[^=]|constant baseline|anomal|alert|\bRMSE\b|"regression":true`)

func TestQualityOfRecommendations(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it trains several jobs")
	c := startTaskCluster(t, t.TempDir())
	train := func(t *testing.T, model string, log []playEvent) (file string, r learn.Result) {
		t.Helper()
		file = playsFile(t, log)
		return file, decodeResult[learn.Result](t, c, "learn", file, "--recommend", "item", "--by", "user", "--model", model, "--exit")
	}
	const learned = 3000
	log := generatePlays(learned+400, true)
	log[learned+5].item = "unknown" // its probability is far below the least that a classifier can have
	file, result := train(t, "plays", log[:learned])
	later, whole := playsFile(t, log[learned:]), playsFile(t, log)
	job := filepath.Join(filepath.Dir(file), "plays.job.yaml")
	export := filepath.Join(t.TempDir(), "plays.tidemill")
	c.mustRun(t, "export", "plays", export)
	evaluation := decodeResult[evaluator.Evaluation](t, c, "evaluate", "plays", later, "--by", "shop")
	want := measureServedPlays(t, c, "plays", log, learned, "")

	t.Run("evaluate agrees with the served answers", func(t *testing.T) {
		wantSameMetrics(t, "a file", metricsByName(*evaluation.LogLoss, *evaluation.BaselineLogLoss, evaluation.Metrics), want)
		if len(evaluation.Slices) != 2 {
			t.Fatalf("got the groups %+v", evaluation.Slices)
		}
		for _, g := range evaluation.Slices {
			wantSameMetrics(t, g.Value, metricsByName(*g.LogLoss, *g.BaselineLogLoss, g.Metrics), measureServedPlays(t, c, "plays", log, learned, g.Value))
		}
		c.mustRun(t, "produce", "later", later)
		e := decodeResult[evaluator.Evaluation](t, c, "evaluate", "plays", "later")
		wantSameMetrics(t, "a topic", metricsByName(*e.LogLoss, *e.BaselineLogLoss, e.Metrics), want)
	})

	t.Run("rows without an item are left out", func(t *testing.T) {
		rows := slices.Clone(log[learned:][:10])
		rows[3].item = ""
		if e := decodeResult[evaluator.Evaluation](t, c, "evaluate", "plays", playsFile(t, rows)); e.Rows != 9 || e.Unlabelled != 1 {
			t.Errorf("%d rows were measured, and %d left out", e.Rows, e.Unlabelled)
		}
	})

	t.Run("flags for labels are refused", func(t *testing.T) {
		for _, flag := range []string{"--label=shop", "--precision=0.9", "--share=0.1", "--importance", "--quantiles=0.9"} {
			if _, err := c.run(t, "evaluate", "plays", later, flag); err == nil || !strings.Contains(err.Error(), "because it recommends items") {
				t.Errorf("%s: %v", flag, err)
			}
		}
	})

	t.Run("the backtest of an export agrees with the served answers", func(t *testing.T) {
		r := decodeResult[backtest.Result](t, c, "backtest", export, "--rows", whole, "--from", fmt.Sprint(learned, " rows"))
		own := r.All.Contenders[0]
		wantSameMetrics(t, "the export", metricsByName(own.Loss, *r.All.Baseline, own.Metrics), want)
	})

	t.Run("the judge and the backtest of the job are near them", func(t *testing.T) {
		r := decodeResult[backtest.Result](t, c, "backtest", job, "--rows", whole, "--from", fmt.Sprint(learned, " rows"))
		own, served := r.All.Contenders[0], result.Served
		for of, got := range map[string]map[string][2]float64{
			"backtest": metricsByName(own.Loss, *r.All.Baseline, own.Metrics),
			"learn":    metricsByName(served.Loss, served.Baseline, served.Metrics),
		} {
			for name, tolerance := range map[string]float64{"loss": 0.3, "hit_rate_at_10": 0.12, "ndcg_at_10": 0.08} {
				if g, w := got[name], want[name]; math.Abs(g[0]-w[0]) > tolerance || math.Abs(g[1]-w[1]) > tolerance {
					t.Errorf("%s: %s is %v, and the served answers give %v", of, name, g, w)
				}
			}
		}
	})

	t.Run("views use the words of the task", func(t *testing.T) {
		report := filepath.Join(t.TempDir(), "report.html")
		views := map[string]string{
			"learn":    c.mustRun(t, "learn", file, "--recommend", "item", "--by", "user", "--model", "plays", "--exit"),
			"job":      c.mustRun(t, "job", "plays"),
			"evaluate": c.mustRun(t, "evaluate", "plays", later, "--by", "shop"),
			"backtest": c.mustRun(t, "backtest", job, "--rows", file, "--from", "0 rows", "--until", "300 rows"),
			"page":     string(fetchFromNode(t, c, http.MethodGet, "/page/state", nil)),
		}
		c.mustRun(t, "report", "plays", later, "--by", "shop", "--html", report)
		text, err := os.ReadFile(report)
		if err != nil {
			t.Fatal(err)
		}
		_, views["report"], _ = strings.Cut(string(text), "<body>")
		for name, text := range views {
			if !strings.Contains(text, "NDCG at 10") || !strings.Contains(text, "recent popularity") || strings.Contains(text, "NaN") {
				t.Errorf("%s lacks the metrics:\n%s", name, text)
			}
		}
		views["versions"], views["explain"] = c.mustRun(t, "versions", "plays"), c.mustRun(t, "explain", "plays")
		views["charts"] = string(fetchFromNode(t, c, http.MethodGet, "/page/charts/plays", nil))
		for name, text := range views {
			if word := wordsOfOtherTasks.FindString(text); word != "" {
				t.Errorf("%s says %q:\n%s", name, word, text)
			}
		}
	})

	t.Run("popularity serves until a version has passed", func(t *testing.T) {
		few := generatePlays(160, false)
		if _, r := train(t, "few", few[:60]); r.ServedVersion != 0 {
			t.Fatalf("version %d serves after 60 rows of noise", r.ServedVersion)
		}
		e := decodeResult[evaluator.Evaluation](t, c, "evaluate", "few", playsFile(t, few[60:]))
		for name, v := range metricsByName(*e.LogLoss, *e.BaselineLogLoss, e.Metrics) {
			if v[0] != v[1] {
				t.Errorf("the served %s is %v, and that of popularity %v", name, v[0], v[1])
			}
		}
		if outputs, _ := requestPlay(t, c, "few", few); e.Version != 0 || outputs["items"][0] != "i0" {
			t.Errorf("version %d recommends %v, and i0 is by far the most popular item", e.Version, outputs["items"])
		}
	})

	for _, prove := range []string{"line", "not_worse", "harm"} {
		t.Run("a live job serves without false notices under "+prove, func(t *testing.T) {
			testLiveRecommender(t, c, prove)
		})
	}

	t.Run("on noise nothing worse than popularity serves", func(t *testing.T) {
		noise := generatePlays(2*learned, false)
		train(t, "noise", noise[:learned])
		e := decodeResult[evaluator.Evaluation](t, c, "evaluate", "noise", playsFile(t, noise[learned:]))
		if *e.LogLoss > *e.BaselineLogLoss+0.01 {
			t.Errorf("version %d has the loss %.4f, and popularity %.4f", e.Version, *e.LogLoss, *e.BaselineLogLoss)
		}
	})
}

// testLiveRecommender feeds a job until a version serves with its metrics. Histories grow all the while, which is no drift.
func testLiveRecommender(t *testing.T, c *taskCluster, prove string) {
	t.Helper()
	const part, parts = 2000, 6
	model, log := "live_"+prove, generatePlays(part*parts, true)
	c.mustRun(t, "produce", model, playsFile(t, log[:part]))
	text := fmt.Sprintf("model: %s\nstream: {topic: %[1]s, from: earliest}\nrecommend: {column: item, by: [user]}\ngate: {prove: %s}\n", model, prove)
	c.mustRun(t, "submit", tempTextFile(t, "job.yaml", text+"train: {snapshot: {every: 2000 rows}}\n"))
	await := func(holds func(st *jobs.Status) bool) (st jobs.Status) {
		retryUntilNil(t, func() error {
			if st = decodeResult[jobs.Status](t, c, "job", model); !holds(&st) {
				return fmt.Errorf("the job has the status %+v", st)
			}
			return nil
		})
		return st
	}
	for k := 1; k < parts; k++ {
		await(func(st *jobs.Status) bool { return st.SnapshotExamples > int64((k-1)*part) })
		c.mustRun(t, "produce", model, playsFile(t, log[k*part:][:part]))
	}
	st := await(func(st *jobs.Status) bool {
		return st.Examples == part*parts && st.Champion > 0 && st.Served != nil && st.Served.Metrics != nil
	})
	if hits := st.Served.Metrics.Values[0]; hits.Value < 2*hits.Baseline {
		t.Errorf("the served answers have %+v", hits)
	}
	for _, n := range st.Notices {
		if n.Kind == jobs.NoticeRequests || n.Kind == jobs.NoticeDrift && n.Column != "" {
			t.Errorf("the job has the notice %q", n.What)
		}
	}
	c.mustRun(t, "job", model, "cancel")
}
