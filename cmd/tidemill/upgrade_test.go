package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/dev/launch/launchtest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// With one partition and batches of one row, this job's state depends on the rows alone and not on their timing.
const upgradedJob = `model: %s
stream: {topic: payments}
label: {column: fraud}
time: {column: ts}
columns:
  - {name: seen, count: "*", by: [card], within: 1d}
  - {name: spent, sum: amount, by: [card], within: 1d}
features: [{column: shop}, {column: amount}, {column: seen}, {column: spent}]
architecture: {kind: logistic}
train: {batch: 1, snapshot: {every: 200 rows}}
gate: {mode: "off"}
`

// Three nodes of the last release are upgraded one at a time, while clients append rows and ask for predictions. No request fails or is
// repeated, and each row is trained once. The release shows no tokens, so the nodes have to be open.
func TestUpgradeNodeByNode(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it builds the last release from the git history")
	old := releaseProgram(t, lastRelease())
	for _, order := range [][]string{{"first", "second", "third"}, {"third", "second", "first"}} {
		t.Run(strings.Join(order, "-"), func(t *testing.T) {
			t.Parallel()
			upgradeInOrder(t, old, order)
		})
	}
}

func upgradeInOrder(t *testing.T, old string, order []string) {
	c := &upgradedCluster{site: &site{t: t, dir: t.TempDir(), program: old}, nodes: map[string]*launch.ChildNode{}, r: rand.New(rand.NewPCG(1, 0))}
	for _, name := range []string{"first", "second", "third"} {
		c.start(name, old)
	}
	for range 300 {
		c.appendRow()
	}
	c.run("submit", c.write("current.yaml", fmt.Sprintf(upgradedJob, "current")))
	c.run("submit", c.write("earlier.yaml", fmt.Sprintf(upgradedJob, "earlier")+"rules: 3\n"))
	c.run("submit", c.write("copy.sql", "INSERT INTO copy SELECT id, COUNT(*) OVER (PARTITION BY card ORDER BY ts RANGE INTERVAL '1' DAY PRECEDING) AS n FROM payments"))
	c.awaitPredictions("second")
	c.awaitPredictions("third")

	ctx, stop := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	for _, request := range []func(){c.appendRow, c.predict} {
		clients.Go(func() {
			for retry.Sleep(ctx, 20*time.Millisecond) {
				request()
			}
		})
	}
	for _, name := range order {
		c.awaitMoreRows()
		began := time.Now()
		c.replace(name)
		t.Logf("%s was replaced in %v, at %d rows", name, time.Since(began).Round(time.Millisecond), c.rows.Load())
	}
	c.program = "tidemill" // TestMain puts the program under test on PATH
	c.await(map[string]any{"name": "before-upgrade"}, "job", "earlier", "savepoints")
	c.awaitMoreRows()
	stop()
	clients.Wait()
	t.Logf("%d appends and %d predictions", c.rows.Load(), c.predictions.Load())
	c.checkTrainedOnce()

	for _, name := range []string{"third", "second", "first"} {
		c.stop(name)
	}
	err := launchtest.StartChild(t, launch.Command{Program: old, DataDir: c.data()}).Ready(t.Context())
	if err == nil || !strings.Contains(err.Error(), "has format 2") {
		t.Errorf("the release does not refuse the upgraded store: %v", err)
	}
}

// An upgradedCluster has one node with the stream and the store, and two that train and serve.
type upgradedCluster struct {
	*site

	r                 *rand.Rand // belongs to the client that appends
	rows, predictions atomic.Int64

	mu    sync.RWMutex // clients hold it during a request, so that a node is stopped only once a load balancer would have let go of it
	nodes map[string]*launch.ChildNode
	ready []string // HTTP addresses of the replicas that take requests
}

func (c *upgradedCluster) start(name, program string) {
	dir, flags := filepath.Join(c.dir, name), []string{"--insecure", "--id", name, "--drain-timeout", "3s"}
	switch first := c.nodes["first"]; {
	case name != "first":
		flags = append(flags, "--role", "trainer,ps,worker,serving", "--join", first.Info().Gossip)
	case first == nil:
		dir, flags = c.data(), append(flags, "--role", "stream,trainer")
	default:
		at := first.Info()
		dir, flags = c.data(), append(flags, "--role", "stream,trainer", "--gossip", at.Gossip, "--stream-listen", strings.TrimPrefix(at.Stream, "nats://"))
	}
	n := launchtest.StartChild(c.t, launch.Command{Program: program, DataDir: dir, Name: name, Flags: flags})
	launchtest.WaitReady(c.t, n)
	c.nodes[name] = n
	if name != "first" && program != "tidemill" {
		c.ready = append(c.ready, n.Info().HTTP)
	}
}

func (c *upgradedCluster) stop(name string) {
	if err := c.nodes[name].Stop(c.t.Context()); err != nil {
		c.t.Errorf("node %s ended with: %v", name, err)
	}
}

// replace restarts a node with this program.
func (c *upgradedCluster) replace(name string) {
	c.mu.Lock()
	c.ready = slices.DeleteFunc(c.ready, func(addr string) bool { return addr == c.nodes[name].Info().HTTP })
	c.mu.Unlock()
	c.stop(name)
	c.start(name, "tidemill")
	if name != "first" {
		c.awaitPredictions(name)
		c.mu.Lock()
		c.ready = append(c.ready, c.nodes[name].Info().HTTP)
		c.mu.Unlock()
	}
}

func (c *upgradedCluster) awaitPredictions(name string) {
	c.until(func() error { return askBothModels(c.nodes[name].Info().HTTP) })
}

func (c *upgradedCluster) awaitMoreRows() {
	want := c.rows.Load() + 50
	c.until(func() error {
		if c.rows.Load() < want {
			return fmt.Errorf("%d rows of %d are appended", c.rows.Load(), want)
		}
		return nil
	})
}

func (c *upgradedCluster) appendRow() {
	c.mu.RLock()
	defer c.mu.RUnlock()
	id, amount := int(c.rows.Load()), 300*c.r.Float64()
	row := fmt.Sprintf(`{"id":%d,"ts":%q,"card":"c%d","shop":"s%d","amount":%.2f,"fraud":%d}`,
		id, time.Date(2026, 5, 1, 0, 0, id, 0, time.UTC).Format(time.RFC3339), c.r.IntN(20), c.r.IntN(5), amount, int(amount/300+c.r.Float64()))
	if err := postJSON(c.ready[id%len(c.ready)], "/v1/topics/payments/rows", row); err != nil {
		c.t.Errorf("append %d: %v", id, err)
	}
	c.rows.Add(1)
}

func (c *upgradedCluster) predict() {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if err := askBothModels(c.ready[int(c.predictions.Add(1))%len(c.ready)]); err != nil {
		c.t.Errorf("prediction: %v", err)
	}
}

// checkTrainedOnce compares the jobs and the pipe with the topic, and a job with one that trains all rows without an upgrade.
func (c *upgradedCluster) checkTrainedOnce() {
	rows := float64(c.rows.Load())
	c.run("submit", c.write("anew.yaml", fmt.Sprintf(upgradedJob, "anew")), "--until-end")
	for _, job := range []string{"anew", "current", "earlier"} {
		c.await(map[string]any{"examples": rows}, "job", job)
	}
	c.await(map[string]any{"state": "finished"}, "job", "anew")
	for _, job := range []string{"current", "earlier"} {
		c.run("job", job, "finish")
		c.await(map[string]any{"snapshot_examples": rows, "cut": []any{rows}}, "job", job)
	}
	c.await(map[string]any{"digest": c.run("job", "anew")["digest"]}, "job", "current")
	for _, topic := range []string{"payments", "copy"} {
		c.until(func() error {
			out, err := exec.CommandContext(c.t.Context(), c.program, "topic", topic, "--json", "--head", "100000", "--data-dir", c.data()).Output()
			if n := bytes.Count(out, []byte("\n")); err == nil && n != int(rows) {
				err = fmt.Errorf("topic %s has %d rows of %v", topic, n, rows)
			}
			return err
		})
	}
}

func askBothModels(addr string) error {
	for _, model := range []string{"current", "earlier"} {
		const request = `{"instances":[{"ts":"2026-05-01T01:00:00Z","card":"c1","shop":"s1","amount":20}]}`
		if err := postJSON(addr, "/v1/models/"+model+":predict", request); err != nil {
			return fmt.Errorf("model %s: %w", model, err)
		}
	}
	return nil
}

func postJSON(addr, path, body string) error {
	client := http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}
	answer, err := client.Post("http://"+addr+path, "application/json", strings.NewReader(body))
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err == nil && answer.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", answer.Status, text)
	}
	return err
}
