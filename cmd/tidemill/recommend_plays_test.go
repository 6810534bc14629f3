package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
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
