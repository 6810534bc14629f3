package main

import (
	"math"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/rules/task"
)

// A Keras model is also tested at every entrance, if the program has the engine tensorflow. It classifies, and its second output
// learns the same label as a number. testdata/shops_graph.py writes its file.

const shopsGraph = "shops.graph"

// newGraphModel returns the Keras model, not yet submitted.
func newGraphModel(t *testing.T, cluster *taskCluster) *taskModel {
	t.Helper()
	file, err := filepath.Abs(filepath.Join("testdata", shopsGraph))
	if err != nil {
		t.Fatal(err)
	}
	f := taskFixtures()[task.Classify]
	f.keys += "\nmore_labels: [{name: share, column: y}]\narchitecture: {kind: graph, file: " + file + "}"
	f.isRight = func(r shopRow, _ bool, a rowAnswer) bool {
		return math.Abs(a.prediction()-r.label) < 0.5 && math.Abs(jsonNumber(a["share"])-r.label) < 0.5 && a.output("sold") == a.prediction()
	}
	return &taskModel{taskFixture: f, task: task.Classify, cluster: cluster, name: "graph", graphFile: file}
}

// graphOutputs returns the names of the Keras model's outputs.
func graphOutputs() []string { return []string{"sold", "share"} }

// storedJob returns a job as the command job prints it. format is --yaml or --sql. The path of a graph file is restored,
// because a job's record keeps only its name.
func (c *taskCell) storedJob(format, job string) string {
	c.Helper()
	text := c.cluster.mustRun(c.T, "job", job, format)
	return strings.ReplaceAll(text, shopsGraph, c.graphFile)
}
