package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// chartsView is what charts.mjs reports about the three model pages at one width and colour scheme.
type chartsView struct {
	Name    string
	Bytes   int // total size of all responses
	Scrolls int // greatest scroll width of a page, in pixels
	Charts  []struct {
		Model, Chart string
		Head, Last   []string
		Drawn        float64 // value of the last point, as read off the Y axis
		Unit         string  // unit of the Y axis
		Seen         bool
	}
	Curves     map[string]string // ids of the evaluation charts, indexed by model
	Wide       []string          // elements that extend beyond the screen
	Importance []string          // columns of the importance chart, the most important first
	Tooltip    string            // tooltip shown after moving to the table's second-to-last row by keyboard
	Row        []string          // cells of the table row that the tooltip describes
}

type chartsPage struct {
	views    []*chartsView
	Problems []string
	cost     float64 // processor time that an open page takes, in cores
}

// browseCharts opens the model pages at several widths, and measures the cost of a page that stays open.
func browseCharts(t *testing.T, n *liveNode) *chartsPage {
	nodejs, modules, chromium := browser(t)
	const open = 11 * time.Second // charts are reloaded after 10 s
	meter := newRequestMeter(t, n.Info().HTTP)
	cmd := exec.CommandContext(t.Context(), nodejs, filepath.Join("testdata", "clients", "charts.mjs"), modules, chromium, meter.url+"/", screenshotDir(t), fmt.Sprint(open.Seconds()))
	cmd.Stderr = t.Output()
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	p := &chartsPage{}
	lines := bufio.NewScanner(out)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		var message struct {
			*chartsPage
			View *chartsView
			Open bool
		}
		message.chartsPage = p
		if err := json.Unmarshal(lines.Bytes(), &message); err != nil {
			t.Fatalf("%v: %s", err, lines.Bytes())
		}
		if message.View != nil {
			p.views = append(p.views, message.View)
		}
		if message.Open {
			p.cost = openPageCost(t, meter, open)
		}
	}
	if err := cmd.Wait(); err != nil || len(p.views) != 4 {
		t.Fatalf("%d views, %v", len(p.views), err)
	}
	return p
}

// check verifies the view, and compares the last value of each chart with the expected value.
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
			got[c.Model+" loss"] = fmt.Sprintf("%s, version %s: %s", cell("Rows trained"), cell("Version"), value)
		case "calibration":
			value = cell("Observed rate")
			got[c.Model+" calibration"] = value
		case "lag":
			value = cell("Rows behind")
			got[c.Model+" lag"] = value
		case "age":
			value = cell("Age")
			got[c.Model+" age"] = value
		default:
			t.Errorf("%s: unexpected chart %s of %s", v.Name, c.Chart, c.Model)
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
	const classifier = "roc precision-recall calibration"
	if want := map[string]string{"churn": classifier + " precision-over-time alerts-over-time thresholds", "trees": classifier, "rents": "fit errors"}; !maps.Equal(v.Curves, want) {
		t.Errorf("%s: the evaluation charts are %v, want %v", v.Name, v.Curves, want)
	}
	if strings.HasPrefix(v.Name, "phone") && (len(v.Importance) != 2 || v.Importance[0] != "city") {
		t.Errorf("%s: the important columns of churn are %q, want city first", v.Name, v.Importance)
	}
	if v.Row != nil {
		for _, cell := range v.Row {
			if !strings.Contains(v.Tooltip, ": "+cell) {
				t.Errorf("the tooltip is %q, and the table row is %q", v.Tooltip, v.Row)
			}
		}
	}
}
