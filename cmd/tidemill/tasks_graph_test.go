package main

import (
	"math"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/rules/task"
)

// Keras models are also tested at every entrance, if the program has the engine tensorflow. Their first output estimates the probability
// of a label, and the second learns it as a number. testdata/shops_graph.py writes their files.

// A graphFixture is a Keras model with one of the tasks.
type graphFixture struct {
	name, file string
	keys       string // the keys of the job file that state the labels
}

func graphFixtures() map[*task.Task]graphFixture {
	const twoLabels = "label: {column: y}\nmore_labels: [{name: share, column: y}]\n"
	return map[*task.Task]graphFixture{
		task.Classify:   {"graph", "shops.graph", twoLabels},
		task.OwnLoss:    {"graph_own_loss", "shops_own_loss.graph", twoLabels},
		task.OwnTargets: {"graph_own_targets", "shops_own_targets.graph", ""},
	}
}

// newGraphModel returns the Keras model of a task, not yet submitted.
func newGraphModel(t *testing.T, cluster *taskCluster, tk *task.Task) *taskModel {
	t.Helper()
	g := graphFixtures()[tk]
	file, err := filepath.Abs(filepath.Join("testdata", g.file))
	if err != nil {
		t.Fatal(err)
	}
	f := taskFixtures()[task.Classify]
	f.keys = g.keys + "architecture: {kind: graph, file: " + file + "}"
	f.isRight = func(r shopRow, _ bool, a rowAnswer) bool {
		return math.Abs(a.prediction()-r.label) < 0.5 && math.Abs(jsonNumber(a["share"])-r.label) < 0.5 && a.output("sold") == a.prediction()
	}
	if tk != task.Classify {
		f.link = func(prediction float64) float64 { return prediction }
		f.metrics = func(rows []shopRow, served []rowAnswer) map[string]float64 {
			sum := 0.0
			for i, r := range rows {
				sum += math.Pow(math.Abs(served[i].prediction()-r.label), 1.5)
				if tk == task.OwnTargets {
					sum += rowSquaredError(jsonNumber(served[i]["share"]), r.label)
				}
			}
			return map[string]float64{"own_loss.value": sum / float64(len(rows))}
		}
	}
	return &taskModel{taskFixture: f, task: tk, cluster: cluster, name: g.name, graphFile: file}
}

// graphOutputs returns the names of the Keras models' outputs.
func graphOutputs() []string { return []string{"sold", "share"} }

// storedJob returns a job as the command job prints it. format is --yaml or --sql. The path of a graph file is restored,
// because a job's record keeps only its name.
func (c *taskCell) storedJob(format, job string) string {
	c.Helper()
	text := c.cluster.mustRun(c.T, "job", job, format)
	if c.graphFile == "" {
		return text
	}
	return strings.ReplaceAll(text, filepath.Base(c.graphFile), c.graphFile)
}
