package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/dev/launch/launchtest"
)

// cellTimeout limits each command and each wait. It is only a safety net.
const cellTimeout = 3 * time.Minute

// A taskCluster is one node, and the commands that use it.
type taskCluster struct {
	*launch.ChildNode
	dataDir string
	backup  string // a backup that has the model of each task
}

func startTaskCluster(t *testing.T, dataDir string) *taskCluster {
	t.Helper()
	n := launchtest.StartChild(t, launch.Command{Program: "tidemill", DataDir: dataDir})
	launchtest.WaitReady(t, n)
	return &taskCluster{ChildNode: n, dataDir: dataDir}
}

// run runs a command against the cluster, and returns its standard output. The error has its standard error.
func (c *taskCluster) run(t *testing.T, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), cellTimeout)
	defer cancel()
	var stdout, stderr strings.Builder
	if run(ctx, slices.Concat(args, []string{"--data-dir", c.dataDir}), strings.NewReader(""), &stdout, &stderr) != exitOK {
		return stdout.String(), errors.New(stderr.String())
	}
	return stdout.String(), nil
}

func (c *taskCluster) mustRun(t *testing.T, args ...string) string {
	t.Helper()
	out, err := c.run(t, args...)
	if err != nil {
		t.Fatalf("tidemill %s: %v", strings.Join(args, " "), err)
	}
	return out
}

// results runs a command with --json, and returns the objects that it prints. There is at least one.
func (c *taskCluster) results(t *testing.T, args ...string) []rowAnswer {
	t.Helper()
	all := jsonLines(t, c.mustRun(t, slices.Concat(args, []string{"--json"})...))
	if len(all) == 0 {
		t.Fatalf("tidemill %s printed nothing", strings.Join(args, " "))
	}
	return all
}

// produce appends rows to a topic.
func (c *taskCluster) produce(t *testing.T, topic string, rows []shopRow) {
	t.Helper()
	c.mustRun(t, "produce", topic, tempTextFile(t, "rows.csv", shopCSV(rows)))
}

// submit starts a job or a pipe that finishes at the end of its topic.
func (c *taskCluster) submit(t *testing.T, fileName, text string, flags ...string) {
	t.Helper()
	c.mustRun(t, slices.Concat([]string{"submit", tempTextFile(t, fileName, text), "--until-end"}, flags)...)
}

// awaitJob waits until a job has finished and the gate has decided on its last version. It returns the job's status.
func (c *taskCluster) awaitJob(t *testing.T, job string) rowAnswer {
	t.Helper()
	return c.results(t, "job", job, "wait")[0]
}

func tempTextFile(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// retryUntilNil calls try until it returns nil. It fails the test with the last error after cellTimeout.
func retryUntilNil(t *testing.T, try func() error) {
	t.Helper()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	timeout := time.After(cellTimeout)
	for err := try(); err != nil; err = try() {
		select {
		case <-tick.C:
		case <-timeout:
			t.Fatal(err)
		}
	}
}
