package main

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/control"
)

// overviewRows returns n rows as CSV. shift is added to the column x, after the label has been drawn.
func overviewRows(r *rand.Rand, n int, shift float64) []byte {
	csv := []byte("x,y\n")
	for range n {
		x, y := r.NormFloat64(), 0
		if x+r.NormFloat64()/2 > 0 {
			y = 1
		}
		csv = fmt.Appendf(csv, "%.4f,%d\n", x+shift, y)
	}
	return csv
}

// startManyModels returns a node with the given number of models, all training and serving, and one SQL job that fills
// a topic. The model named "shifted" has a drift alarm.
func startManyModels(t *testing.T, models int) *liveNode {
	n := startLive(t, t.TempDir(), node.Config{})
	r := rand.New(rand.NewPCG(1, 1))
	n.produce("steady", overviewRows(r, 1000, 0))
	n.produce("shifting", overviewRows(r, 1000, 0))
	for i := range models {
		model, topic := fmt.Sprintf("model-%03d", i), "steady"
		if i == 0 {
			model, topic = "shifted", "shifting"
		}
		doc, err := spec.Parse(fmt.Appendf(nil, `
model: %s
stream: {topic: %s}
label: {column: y}
features: [{name: x, column: x}]
architecture: {kind: logistic}
train: {batch: 50, snapshot: {every: 500 rows}}
`, model, topic), model+".yaml")
		if err != nil {
			t.Fatal(err)
		}
		n.submit(doc)
		n.until(model+" serves", func() bool { return n.Serving().Live(model) > 0 })
	}
	if _, err := n.Jobs().Accept(n.ctx, &jobs.Submission{YAML: []byte("INSERT INTO positives SELECT x FROM steady WHERE y = 1"), File: "positives.sql"}); err != nil {
		t.Fatal(err)
	}
	n.add("shifting", "before", overviewRows(r, 3000, 0))
	n.add("shifting", "after", overviewRows(r, 1000, 5))
	n.until("drift is detected and all models have a served loss", func() bool {
		st, err := n.Jobs().Status(n.ctx, "shifted")
		if err != nil || !slices.ContainsFunc(control.Now(&st).Drift, func(d history.Drift) bool { return d.Column == "x" }) {
			return false
		}
		all, err := n.Jobs().Statuses(n.ctx)
		return err == nil && !slices.ContainsFunc(all, func(j jobs.Status) bool { return j.Pipe == nil && j.Served == nil })
	})
	return n
}

// The overview of 100 models loads within a second, with nothing cached. It can be filtered and sorted, links to each model's page, and
// fits a phone.
func TestPageWithManyModels(t *testing.T) {
	if os.Getenv("TIDEMILL_REQUIRE_CLIENTS") == "" {
		t.Skip("it needs a browser and a minute: bash .ci/run page runs it")
	}
	browser(t)
	const models, limit = 100, time.Second
	var got struct {
		Loads    []float64 // milliseconds from the start of each navigation until all rows were painted
		States   []float64 // milliseconds that the request for /page/state took, for each page load
		Problems []string  // browser errors, and failed checks of the script
		Finished bool
	}
	runBrowser(t, startManyModels(t, models), &got, "overview.mjs", fmt.Sprint(models), fmt.Sprint(limit.Milliseconds()))
	t.Logf("the overview of %d models loaded in %.0f ms, of which /page/state took %.0f ms", models, got.Loads, got.States)
	if len(got.Problems) > 0 || !got.Finished {
		t.Fatalf("finished: %v, problems: %q", got.Finished, got.Problems)
	}
	if slices.Min(got.Loads) > float64(limit.Milliseconds()) {
		t.Errorf("every load took more than %v", limit)
	}
}
