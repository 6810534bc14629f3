package clitest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/ingest"
	"github.com/tidemill/tidemill/internal/cli/start"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/produce"
)

// StartNode runs a node with all roles on free ports until the test ends, and returns a Target for it.
func StartNode(t *testing.T) connect.Target {
	t.Helper()
	o := NodeOptions(t)
	o.Node.DataDir = t.TempDir()
	ctx, stop := context.WithCancel(context.WithoutCancel(t.Context()))
	ready, done := make(chan struct{}), make(chan error, 1)
	go func() { done <- start.Run(ctx, o, func(node.Info) { close(ready) }) }()
	select {
	case <-ready:
	case err := <-done:
		stop()
		t.Fatalf("the node did not start: %v", err)
	}
	t.Cleanup(func() {
		stop()
		if err := <-done; err != nil {
			t.Errorf("the node ended with: %v", err)
		}
	})
	return connect.Target{DataDir: o.Node.DataDir}
}

// NodeOptions returns the options of a node that listens on free loopback ports and logs its errors to the test.
func NodeOptions(t *testing.T) start.Options {
	return start.Options{Node: node.Config{Gossip: "-"}, Listen: "127.0.0.1:0", LogLevel: "error", LogFormat: "text", Logs: t.Output()}
}

// Table returns n rows in CSV with the columns x, city and y. The label y is 1 if x is positive, except in a tenth of the rows.
// A longer table begins with the rows of a shorter one.
func Table(n int) string {
	r := rand.New(rand.NewPCG(1, 2))
	var b strings.Builder
	b.WriteString("x,city,y\n")
	for range n {
		x, y := r.NormFloat64(), 0
		if (x > 0) != (r.IntN(10) == 0) {
			y = 1
		}
		fmt.Fprintf(&b, "%.3f,%s,%d\n", x, []string{"Oslo", "Lima", "Riga"}[r.IntN(3)], y)
	}
	return b.String()
}

// WriteFile writes text to a file in dir, and returns its path.
func WriteFile(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

// Produce appends Table(n) to a topic.
func Produce(t *testing.T, target connect.Target, topic string, n int) {
	t.Helper()
	path := WriteFile(t, t.TempDir(), "rows.csv", Table(n))
	if _, err := ingest.Produce(t.Context(), ingest.Options{Target: target, Config: produce.Config{Topic: topic, Files: []string{path}}}); err != nil {
		t.Fatal(err)
	}
}

// Job is a job named m on a topic t with the rows of Table. It makes a version every 100 rows, and each version serves.
const Job = `model: m
stream: {topic: t}
label: {column: y}
features: [{column: x}, {column: city}]
architecture: {kind: logistic}
train: {batch: 10, snapshot: {every: 100 rows}}
gate: {mode: "off"}
`
