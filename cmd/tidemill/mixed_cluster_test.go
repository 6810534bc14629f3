package main

import (
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/dev/launch/launchtest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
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
// result has the bits that the release gives alone.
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
		n := launchtest.StartChild(t, launch.Command{Program: program, DataDir: dir, Name: dir, Flags: flags})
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
