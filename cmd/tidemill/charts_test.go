package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/chart"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/registry"
	"github.com/tidemill/tidemill/internal/spec"
	"github.com/tidemill/tidemill/internal/testrun"
)

// chartVersions is how many versions each model has on the page.
const chartVersions = 200

// chartRows are the rows that come between two versions.
const chartRows = 25

// chartModels predict a class, a number and one of several classes.
var chartModels = map[string]string{
	"churn": "label: {column: left, positive: yes, negative: no}\ntime: {column: ts}",
	"rents": "label: {column: rent, type: regression}",
	"trees": "label: {column: kind, type: multiclass, classes: [oak, ash, elm]}",
}

// chartData returns some rows that are happening now.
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

// With 3 models of 200 versions the page shows each chart with its last value, fits every screen, and is light. The long run also
// checks that it costs the node next to nothing.
func TestPageWithManyVersions(t *testing.T) {
	if os.Getenv("TIDEMILL_REQUIRE_CLIENTS") == "" {
		t.Skip("it needs a browser and a minute: bash .ci/run page runs it")
	}
	browser(t)
	n := startLive(t, t.TempDir(), node.Config{})
	r := rand.New(rand.NewPCG(1, 1))
	some := func(model string, chunk int) { n.add(model, fmt.Sprint(model, chunk), chartData(r)) }
	for model, label := range chartModels {
		some(model, 0)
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
		more, err := registry.VersionsAfter(n.ctx, n.Bucket(), model, made[model])
		if err != nil {
			t.Fatal(err)
		}
		made[model] += int64(len(more))
		return made[model]
	}
	for chunk := int64(1); chunk < chartVersions; chunk++ {
		for model := range chartModels {
			some(model, int(chunk))
		}
		for model := range chartModels {
			n.until(fmt.Sprintf("version %d of %s is there", chunk, model), func() bool { return newest(model) >= chunk-3 })
		}
	}
	for model := range chartModels {
		n.until("all versions of "+model+" are there", func() bool { return newest(model) >= chartVersions })
	}
	n.rest(chartVersions * chartRows)

	want := map[string]string{} // by model and chart, the last value
	for model := range chartModels {
		n.lastValues(model, want)
	}
	p := lookAtCharts(t, n)
	for _, v := range p.views {
		v.check(t, want)
	}
	if len(p.Problems) > 0 {
		t.Errorf("the browser complains: %q", p.Problems)
	}
	if !testrun.Long() {
		return
	}
	// Other work on the machine makes the same instructions take longer, never shorter: the least of three measurements counts.
	for again := 0; p.cost > 0.01 && again < 2; again++ {
		p.cost = min(p.cost, lookAtCharts(t, n).cost)
	}
	if p.cost > 0.01 {
		t.Errorf("an open page takes %.2f %% of a core, want 1 %% at most", 100*p.cost)
	}
	t.Logf("%d bytes; an open page takes %.2f %% of a core", p.views[0].Bytes, 100*p.cost)
}

// rest waits until so many rows of each model are learned, and nothing has changed for a while.
func (n *liveNode) rest(examples int64) {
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

// lastValues tells what the charts of a model have to end with.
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
	want[model+" loss"] = fmt.Sprintf("%s, version %d: %s", chart.Count(st.Examples), st.Live.Version, chart.Number(loss))
	want[model+" lag"] = "0"
	last, err := registry.ListVersions(n.ctx, n.Bucket(), model)
	if err != nil {
		n.t.Fatal(err)
	}
	var at [2]tidemill.Version
	for i := range at {
		if at[i], err = registry.ReadVersionRecord(n.ctx, n.Bucket(), model, last[len(last)-2+i]); err != nil {
			n.t.Fatal(err)
		}
	}
	since := at[0].Created.UnixMilli()
	if model == "churn" {
		since = at[1].Watermark
		bins := st.Validation.Curve().Calibration
		want[model+" calibration"] = chart.Number(bins[len(bins)-1].True)
	}
	want[model+" age"] = chart.Span(float64(at[1].Created.UnixMilli()-since) / 1000)
}

// chartsView is what was seen of the page at one width.
type chartsView struct {
	Name    string
	Bytes   int
	Scrolls int // width of the page
	Charts  []struct {
		Model, Chart, Says string
		Head, Last         []string
		Rows               int
		Drawn              float64 // height of the last point by the axis
		Unit               string  // of the axis
		Seen               bool
	}
	Wide    []string
	Matters []string // columns, the most important one first
	Read    string
	Row     []string
}

type chartsPage struct {
	views    []*chartsView
	Problems []string
	cost     float64 // of an open page, in cores
}

// lookAtCharts opens the page at several widths, and measures what one costs that stays open.
func lookAtCharts(t *testing.T, n *liveNode) *chartsPage {
	nodejs, modules, chromium := browser(t)
	shots := os.Getenv("TIDEMILL_SCREENSHOTS")
	if shots == "" {
		shots = t.TempDir()
	}
	const open = 11 * time.Second // charts are drawn again after 10 s
	cmd := exec.CommandContext(t.Context(), nodejs, filepath.Join("testdata", "clients", "charts.mjs"), modules, chromium, "http://"+n.Info().HTTP+"/", shots, fmt.Sprint(open.Seconds()))
	cmd.Stderr = t.Output()
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	p, spent := &chartsPage{}, time.Duration(0)
	lines := bufio.NewScanner(out)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		var said struct {
			*chartsPage
			View *chartsView
			Open bool
		}
		said.chartsPage = p
		if err := json.Unmarshal(lines.Bytes(), &said); err != nil {
			t.Fatalf("%v: %s", err, lines.Bytes())
		}
		if said.View != nil {
			p.views = append(p.views, said.View)
		}
		if said.Open {
			spent = worked(t, open, func() {
				for model := range chartModels { // as the page does when there is news
					resp, err := http.Get("http://" + n.Info().HTTP + "/page/charts/" + model + "?width=1080")
					if err != nil {
						t.Fatal(err)
					}
					if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != http.StatusOK {
						t.Fatal(resp.Status, err)
					}
					resp.Body.Close()
				}
			})
		}
	}
	if err := cmd.Wait(); err != nil || len(p.views) != 4 {
		t.Fatalf("%d views, %v", len(p.views), err)
	}
	if testrun.Long() {
		p.cost = (spent - worked(t, open, func() {})).Seconds() / open.Seconds()
	}
	return p
}

// worked returns the processor time that this process takes within a while, at the end of which it does something.
func worked(t *testing.T, while time.Duration, last func()) time.Duration {
	spent := func() time.Duration {
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			t.Fatal(err)
		}
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	began := spent()
	select {
	case <-time.After(while):
	case <-t.Context().Done():
	}
	last()
	return spent() - began
}

// check compares what was seen with what the charts have to end with.
func (v *chartsView) check(t *testing.T, want map[string]string) {
	t.Helper()
	if width := map[bool]int{true: 375, false: 1280}[strings.HasPrefix(v.Name, "phone")]; v.Scrolls > width || len(v.Wide) > 0 {
		t.Errorf("%s: the page is %d wide; beyond the screen are %q", v.Name, v.Scrolls, v.Wide)
	}
	if v.Bytes > 300_000 {
		t.Errorf("%s: the page takes %d bytes", v.Name, v.Bytes)
	}
	got := map[string]string{}
	for _, c := range v.Charts {
		cell := func(head string) string { return c.Last[slices.Index(c.Head, head)] }
		var value string
		switch c.Chart {
		case "loss":
			value = cell("Served")
			got[c.Model+" loss"] = fmt.Sprintf("%s, version %s: %s", cell("Rows learned"), cell("Version"), value)
		case "calibration":
			value = cell("Observed rate")
			got[c.Model+" calibration"] = value
		case "lag":
			value = cell("Rows behind")
			got[c.Model+" lag"] = value
		case "age":
			value = cell("Age")
			got[c.Model+" age"] = value
		}
		number, unit, _ := strings.Cut(value, " ")
		high, err := strconv.ParseFloat(strings.ReplaceAll(number, ",", ""), 64)
		seconds := map[string]float64{"": 1, "%": 0.01, "ms": 0.001, "s": 1, "min": 60}
		high *= seconds[unit]
		if drawn := c.Drawn * seconds[c.Unit]; !c.Seen || err != nil || math.Abs(drawn-high) > 0.01+0.02*high {
			t.Errorf("%s: the %s of %s ends at %g %s, and its value is %s", v.Name, c.Chart, c.Model, c.Drawn, c.Unit, value)
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("%s: the charts end with\n%v, want\n%v", v.Name, got, want)
	}
	if strings.HasPrefix(v.Name, "phone") && (len(v.Matters) != 2 || v.Matters[0] != "city") {
		t.Errorf("%s: of churn matter %q, and its label follows from the city", v.Name, v.Matters)
	}
	if v.Row != nil {
		for _, cell := range v.Row {
			if !strings.Contains(v.Read, ": "+cell) {
				t.Errorf("by keyboard a chart reads out %q, and the row is %q", v.Read, v.Row)
			}
		}
	}
}
