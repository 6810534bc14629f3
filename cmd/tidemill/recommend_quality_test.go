package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/learn"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/node/backtest"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
)

// A playEvent is a row of a log of plays.
type playEvent struct {
	ms               int64
	user, item, shop string
}

// generatePlays returns a log of a growing number of users. With a pattern each user walks along a ring of items. Without one, the
// items are drawn independently, and some are more popular than others.
func generatePlays(n int, pattern bool) (log []playEvent) {
	const items = 120
	r, place := rand.New(rand.NewPCG(1, 2)), map[int]int{}
	for k := range n {
		user := r.IntN(40 + k/30)
		if _, known := place[user]; !known || !pattern {
			place[user] = int(items * math.Pow(r.Float64(), 3))
		} else {
			place[user] = (place[user] + 1 + r.IntN(14)) % items
		}
		log = append(log, playEvent{1767225600_000 + 20_000*int64(k), fmt.Sprint("u", user), fmt.Sprint("i", place[user]), fmt.Sprint("s", k%2)})
	}
	return log
}

func playsFile(t *testing.T, log []playEvent) string {
	t.Helper()
	var b strings.Builder
	b.WriteString("time,user,item,shop\n")
	for _, e := range log {
		fmt.Fprintf(&b, "%d,%s,%s,%s\n", e.ms/1000, e.user, e.item, e.shop)
	}
	return tempTextFile(t, "plays.csv", b.String())
}

// decodeResult runs a command with --json, and decodes its output.
func decodeResult[T any](t *testing.T, c *taskCluster, args ...string) (result T) {
	t.Helper()
	if err := json.Unmarshal([]byte(c.mustRun(t, append(args, "--json")...)), &result); err != nil {
		t.Fatal(err)
	}
	return result
}

// fetchFromNode returns the body of a response of the node's HTTP server.
func fetchFromNode(t *testing.T, c *taskCluster, method, path string, body []byte) []byte {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+c.Info().HTTP+path, bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s, %s, %v", path, resp.Status, text, err)
	}
	return text
}

// requestPlay asks a model about the last event of a log, with the history that the earlier events give. It returns the outputs by name.
func requestPlay(t *testing.T, c *taskCluster, model string, log []playEvent) (outputs map[string][]any, hasHistory bool) {
	t.Helper()
	e, items, times := log[len(log)-1], []any{}, []any{}
	for _, earlier := range slices.Backward(log[:len(log)-1]) {
		if earlier.user == e.user {
			items, times = append(items, earlier.item), append(times, earlier.ms)
		}
	}
	input := func(name, datatype string, data []any, shape ...int) map[string]any {
		return map[string]any{"name": name, "datatype": datatype, "shape": shape, "data": data}
	}
	request := map[string][]map[string]any{"inputs": {
		input("user", "BYTES", []any{e.user}, 1), input("item", "BYTES", []any{e.item}, 1), input("time", "INT64", []any{e.ms / 1000}, 1),
		input("history", "BYTES", items, 1, len(items)), input("history_times", "INT64", times, 1, len(times)),
	}}
	for _, name := range []string{"prediction", "baseline_prediction", "items", "baseline_items"} {
		request["outputs"] = append(request["outputs"], map[string]any{"name": name})
	}
	body, err := json.Marshal(request)
	if err != nil {
		t.Fatal(err)
	}
	var answer struct {
		Outputs []struct {
			Name string
			Data []any
		}
	}
	if err := json.Unmarshal(fetchFromNode(t, c, http.MethodPost, "/v2/models/"+model+"/infer", body), &answer); err != nil {
		t.Fatal(err)
	}
	outputs = map[string][]any{}
	for _, o := range answer.Outputs {
		outputs[o.Name] = o.Data
	}
	return outputs, len(items) > 0
}

// measureServedPlays computes the metrics of the served answers, and of the baseline's, for the events of a shop from an index on. ""
// stands for all shops. The model has learned the events before that index.
func measureServedPlays(t *testing.T, c *taskCluster, model string, log []playEvent, from int, shop string) map[string][2]float64 {
	t.Helper()
	catalogue := map[string]bool{}
	for _, e := range log[:from] {
		catalogue[e.item] = true
	}
	var rows, newUsers float64
	var loss, hits, gain, newHits [2]float64
	recommended := [2]map[any]bool{{}, {}}
	for k := from; k < len(log); k++ {
		if shop != "" && log[k].shop != shop {
			continue
		}
		outputs, hasHistory := requestPlay(t, c, model, log[:k+1])
		rows++
		if !hasHistory {
			newUsers++
		}
		for p, prefix := range []string{"", "baseline_"} {
			loss[p] -= math.Log(outputs[prefix+"prediction"][0].(float64))
			for place, item := range outputs[prefix+"items"] {
				recommended[p][item] = true
				if item != log[k].item {
					continue
				}
				hits[p]++
				gain[p] += math.Ln2 / math.Log(float64(place+2))
				if !hasHistory {
					newHits[p]++
				}
			}
		}
	}
	per := func(sums [2]float64, n float64) [2]float64 { return [2]float64{sums[0] / n, sums[1] / n} }
	return map[string][2]float64{
		"loss": per(loss, rows), "hit_rate_at_10": per(hits, rows), "ndcg_at_10": per(gain, rows), "hit_rate_at_10_without_history": per(newHits, newUsers),
		"catalogue_coverage": per([2]float64{float64(len(recommended[0])), float64(len(recommended[1]))}, float64(len(catalogue))),
	}
}

// metricsByName returns a loss and a task's metrics in the form of measureServedPlays.
func metricsByName(loss, baseline float64, m *tidemill.TaskMetrics) map[string][2]float64 {
	all := map[string][2]float64{"loss": {loss, baseline}}
	for _, v := range m.Values {
		all[v.Name] = [2]float64{v.Value, v.Baseline}
	}
	return all
}

func wantSameMetrics(t *testing.T, of string, got, want map[string][2]float64) {
	t.Helper()
	for name, w := range want {
		if g, ok := got[name]; !ok || !(math.Abs(g[0]-w[0]) < 1e-5 && math.Abs(g[1]-w[1]) < 1e-5) {
			t.Errorf("%s: %s is %v, and the served answers give %v", of, name, g, w)
		}
	}
}

// wordsOfOtherTasks must not describe a job that recommends.
var wordsOfOtherTasks = regexp.MustCompile(`(?i)accuracy|last (known )?label|\bAUC\b|\bclass(es)?\b[^=]|constant baseline|anomal|alert`)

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
		if n.Kind == wire.NoticeRequests || n.Kind == wire.NoticeDrift {
			t.Errorf("the job has the notice %q", n.What)
		}
	}
	c.mustRun(t, "job", model, "cancel")
}
