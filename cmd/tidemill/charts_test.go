package main

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/quality/chart"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// chartVersions is the number of versions of each model.
const chartVersions = 200

// chartRows is the number of rows between two versions.
const chartRows = 25

// chartModels has the label settings of a binary, a regression and a multiclass model.
var chartModels = map[string]string{
	"churn": "label: {column: left, positive: yes, negative: no}\ntime: {column: ts}",
	"rents": "label: {column: rent, type: regression}",
	"trees": "label: {column: kind, type: multiclass, classes: [oak, ash, elm]}",
}

// chartData returns chartRows rows as CSV, with the current time as their event time.
func chartData(r *rand.Rand) []byte {
	csv := []byte("ts,city,area,left,rent,kind\n")
	for range chartRows {
		city, area := r.IntN(3), 20+80*r.Float64()
		left, kind := "no", []string{"oak", "ash", "elm"}[city]
		if r.Float64() < 0.1+0.35*float64(city) {
			left = "yes"
		}
		if r.IntN(5) == 0 {
			kind = "oak"
		}
		csv = fmt.Appendf(csv, "%s,%s,%.1f,%s,%.2f,%s\n", time.Now().UTC().Format("2006-01-02T15:04:05.000Z"), []string{"Oslo", "Lima", "Riga"}[city],
			area, left, 300+200*float64(city)+6*area+20*r.NormFloat64(), kind)
	}
	return csv
}

// With 3 models of 200 versions, each model's page shows its charts with their current values and its curves, fits every screen, and is
// small. An open page takes at most 1 % of a core.
func TestPageWithManyVersions(t *testing.T) {
	if os.Getenv("TIDEMILL_REQUIRE_CLIENTS") == "" {
		t.Skip("it needs a browser and a minute: bash .ci/run page runs it")
	}
	browser(t)
	n := startLive(t, t.TempDir(), node.Config{})
	r := rand.New(rand.NewPCG(1, 1))
	appendRows := func(model string, chunk int) { n.add(model, fmt.Sprint(model, chunk), chartData(r)) }
	for model, label := range chartModels {
		appendRows(model, 0)
		doc, err := spec.Parse([]byte(fmt.Sprintf(`
model: %s
stream: {topic: %[1]s}
%s
features:
  - {name: city, column: city, hash: {}}
  - {name: area, column: area}
architecture: {kind: %s}
train: {batch: 5, linger: 1ms, snapshot: {every: %d rows}}
`, model, label, map[string]string{"churn": "logistic", "rents": "linear", "trees": "softmax"}[model], chartRows)), model+".yaml")
		if err != nil {
			t.Fatal(err)
		}
		n.submit(doc)
	}
	made := map[string]int64{}
	newest := func(model string) int64 {
		more, err := registry.ConsecutiveVersionsAfter(n.ctx, n.Bucket(), model, made[model])
		if err != nil {
			t.Fatal(err)
		}
		made[model] += int64(len(more))
		return made[model]
	}
	for chunk := int64(1); chunk < chartVersions; chunk++ {
		for model := range chartModels {
			appendRows(model, int(chunk))
		}
		for model := range chartModels {
			n.until(fmt.Sprintf("version %d of %s is there", chunk, model), func() bool { return newest(model) >= chunk-3 })
		}
	}
	for model := range chartModels {
		n.until("all versions of "+model+" are there", func() bool { return newest(model) >= chartVersions })
	}
	n.waitUntilIdle(chartVersions * chartRows)

	want := map[string]string{} // the expected last value, indexed by model and chart
	for model := range chartModels {
		n.lastValues(model, want)
	}
	p := browseCharts(t, n)
	for _, v := range p.views {
		v.check(t, want)
	}
	if len(p.Problems) > 0 {
		t.Errorf("browser errors: %q", p.Problems)
	}
	if testrun.IsLongTier() && p.cost > 0.01 { // CPU time depends on the machine
		t.Errorf("an open page takes %.2f %% of a core, want 1 %% at most", 100*p.cost)
	}
	t.Logf("%d bytes; an open page takes %.2f %% of a core", p.views[0].Bytes, 100*p.cost)
}

// waitUntilIdle waits until each model has trained the given number of rows, and no status has changed for three seconds.
func (n *liveNode) waitUntilIdle(examples int64) {
	n.t.Helper()
	last, since := "", time.Now()
	n.until("all is learned and judged", func() bool {
		now := ""
		for _, model := range slices.Sorted(maps.Keys(chartModels)) {
			st, err := n.Jobs().Status(n.ctx, model)
			if err != nil {
				n.t.Fatal(err)
			}
			if st.Examples < examples || st.Live == nil {
				return false
			}
			now += fmt.Sprint(model, st.Snapshot, st.Champion, *st.Live)
		}
		if now != last {
			last, since = now, time.Now()
		}
		return time.Since(since) > 3*time.Second
	})
}

// lastValues stores the expected last value of each of a model's charts in the map want.
func (n *liveNode) lastValues(model string, want map[string]string) {
	n.t.Helper()
	st, err := n.Jobs().Status(n.ctx, model)
	if err != nil {
		n.t.Fatal(err)
	}
	loss := st.Live.Loss
	if model == "rents" {
		loss = math.Sqrt(2 * loss)
	}
	want[model+" loss"] = fmt.Sprintf("%s, version %d: %s", numtext.Count(st.Examples), st.Live.Version, chart.Number(loss))
	want[model+" lag"] = "0"
	last, err := registry.ListVersions(n.ctx, n.Bucket(), model)
	if err != nil {
		n.t.Fatal(err)
	}
	var at [2]tidemill.Version
	for i := range at {
		if at[i], err = registry.ReadVersionMetadata(n.ctx, n.Bucket(), model, last[len(last)-2+i]); err != nil {
			n.t.Fatal(err)
		}
	}
	since := at[0].Created.UnixMilli()
	if model == "churn" {
		since = at[1].Watermark
		conn, err := rpc.Dial(n.Info().RPC, rpc.ClientConfig{Protocols: node.SupportedProtocolVersions()})
		if err != nil {
			n.t.Fatal(err)
		}
		defer conn.Close()
		e, err := history.NewClient(conn).Curves(n.ctx, model)
		if err != nil {
			n.t.Fatal(err)
		}
		want[model+" calibration"] = chart.Number(e.Calibration[len(e.Calibration)-1].True)
	}
	want[model+" age"] = chart.Span(float64(at[1].Created.UnixMilli()-since) / 1000)
}
