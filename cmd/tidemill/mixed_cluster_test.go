package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/dev/launch/launchtest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/system/retry"
)

const mixedJob = `model: %s
stream: {topic: rows}
label: {column: y}
features: [{column: user}, {column: item}, {column: x}]
architecture: {kind: deepfm}
train: {lanes: 4, batch: 16, round: 64, first_batch: 64}
gate: {mode: "off"}
`

// Workers and parameter servers of this program and of the last release train a job together, in both directions. The
// result has the bits that the release gives alone. The release shows no tokens, so the nodes have to be open.
func TestMixedCluster(t *testing.T) {
	testrun.SkipUnlessLong(t, "it builds an earlier release from the git history")
	const rows = 6400
	old := releaseProgram(t, lastRelease())
	s := &site{t: t, dir: t.TempDir(), program: old}
	join := ""
	start := func(program, dir, roles string) *launch.ChildNode {
		flags := []string{"--role", roles, "--id", filepath.Base(dir), "--join", join}
		if join == "" {
			flags[4], flags[5] = "--lease", "1m"
		}
		n := launchtest.StartChild(t, launch.Command{Program: program, DataDir: dir, Name: dir, Flags: append(flags, "--insecure")})
		launchtest.WaitReady(t, n)
		join = n.Info().Gossip
		return n
	}
	train := func(job string) map[string]any {
		s.run("submit", s.write(job+".yaml", fmt.Sprintf(mixedJob, job)), "--until-end")
		s.run("job", job, "wait", "--state", "finished", "--timeout", "5m")
		return s.run("job", job)
	}
	start(old, s.data(), "stream,trainer")
	nodes := []*launch.ChildNode{start(old, filepath.Join(s.dir, "old"), "ps,worker")}
	var csv strings.Builder
	csv.WriteString("user,item,x,y\n")
	r := rand.New(rand.NewPCG(1, 0))
	for range rows {
		x := r.Float64()
		fmt.Fprintf(&csv, "u%d,i%d,%.3f,%d\n", r.IntN(500), r.IntN(50), x, int(x+r.Float64()))
	}
	s.run("produce", "rows", s.write("rows.csv", csv.String()), "--partitions", "4")
	want := train("alone")

	for _, name := range []string{"new1", "new2"} {
		nodes = append(nodes, start("tidemill", filepath.Join(s.dir, name), "ps,worker")) // TestMain puts the program under test on PATH
	}
	got := train("mixed")
	if got["digest"] != want["digest"] || want["digest"] == nil || got["examples"] != float64(rows) || got["generation"] != want["generation"] {
		t.Errorf("the mixed cluster ends with\n%v\nand the release alone with\n%v", got, want)
	}
	// Workers send the sums of their metrics only to a server of this program, so the losses may differ by rounding.
	gotMetrics, wantMetrics := got["progress"].(map[string]any), want["progress"].(map[string]any)
	for name, value := range wantMetrics {
		if math.Abs(gotMetrics[name].(float64)-value.(float64)) > 1e-9 {
			t.Errorf("the mixed cluster has %s %v, and the release alone %v", name, gotMetrics[name], value)
		}
	}
	for _, n := range nodes {
		answer, err := http.Get("http://" + n.Info().HTTP + "/metrics")
		if err != nil {
			t.Fatal(err)
		}
		metrics, err := io.ReadAll(answer.Body)
		answer.Body.Close()
		if err != nil || !regexp.MustCompile(`tidemill_worker_rows_total\{.*"mixed".*\} [1-9]`).Match(metrics) {
			t.Errorf("node %s has trained no rows of the mixed job: %v", n.Info().ID, err)
		}
	}
}

// Single events are stored once through nodes of both programs, and through a restart of the stream. The topic becomes compact only
// after the last node was upgraded, and the release then refuses it.
func TestSingleEventsInAMixedCluster(t *testing.T) {
	testrun.SkipUnlessLong(t, "it builds an earlier release from the git history")
	const withoutCompact = "d24762f"
	old := releaseProgram(t, withoutCompact)
	s := &site{t: t, dir: t.TempDir(), program: old}
	start := func(program, dir string, flags ...string) *launch.ChildNode {
		n := launchtest.StartChild(t, launch.Command{Program: program, DataDir: dir, Name: dir, Flags: append(flags, "--insecure")})
		launchtest.WaitReady(t, n)
		return n
	}
	stream := start("tidemill", s.data(), "--role", "stream,trainer")
	at := stream.Info()
	replica := func(program string) *launch.ChildNode {
		return start(program, filepath.Join(s.dir, "replica"), "--role", "serving", "--join", at.Gossip)
	}
	other := replica(old)
	send := func(from, to int) {
		var g errgroup.Group
		g.SetLimit(16)
		for i := 2 * from; i < 2*to; i++ {
			g.Go(func() error { return postEvent(t.Context(), []*launch.ChildNode{stream, other}[i%2].Info().HTTP, i/2) })
		}
		if err := g.Wait(); err != nil {
			t.Fatal(err)
		}
	}
	countRows := func(program string) (int, error) {
		out, err := exec.CommandContext(t.Context(), program, "topic", "t", "--json", "--head", "100000", "--data-dir", s.data()).CombinedOutput()
		if err != nil {
			err = fmt.Errorf("%w: %s", err, out)
		}
		return bytes.Count(out, []byte("\n")), err
	}
	send(0, 200)
	stream.Kill()
	stream = start("tidemill", s.data(), "--role", "stream,trainer", "--gossip", at.Gossip, "--stream-listen", strings.TrimPrefix(at.Stream, "nats://"))
	send(100, 400)
	if n, err := countRows(old); n != 400 || err != nil {
		t.Fatalf("the release reads %d rows: %v", n, err)
	}

	other.Kill()
	other = replica("tidemill")
	sent := 400
	for _, err := countRows(old); err == nil || !strings.Contains(err.Error(), "need a newer release"); _, err = countRows(old) {
		if sent > 20_000 {
			t.Fatalf("the release does not refuse the topic: %v", err)
		}
		send(sent-10, sent+10)
		sent += 10
	}
	send(0, sent+200)
	if n, err := countRows("tidemill"); n != sent+200 || err != nil {
		t.Errorf("the topic has %d rows of %d: %v", n, sent+200, err)
	}
}

// postEvent sends an event to topic t until the node at addr acknowledges it.
func postEvent(ctx context.Context, addr string, id int) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+addr+"/v1/topics/t/rows", strings.NewReader(fmt.Sprintf(`{"id":%d}`, id)))
		if err != nil {
			return err
		}
		req.Header.Set("Idempotency-Key", fmt.Sprint(id))
		resp, err := http.DefaultClient.Do(req)
		if err == nil {
			resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				return nil
			}
			err = errors.New(resp.Status)
		}
		if !retry.Sleep(ctx, 50*time.Millisecond) {
			return fmt.Errorf("event %d: %w", id, err)
		}
	}
}
