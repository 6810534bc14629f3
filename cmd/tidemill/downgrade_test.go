package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/dev/launch/launchtest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// Training jobs and pipes (SQL jobs that fill a topic) that an earlier release started keep running after an upgrade to
// this program, and after a downgrade back to that release.
func TestDowngrade(t *testing.T) {
	testrun.SkipUnlessLong(t, "it builds earlier releases from the git history")
	for _, commit := range releases[tidemill.RulesStart:] { // the first release has no windows and no pipes
		t.Run(commit, func(t *testing.T) { downgrade(t, releaseProgram(t, commit)) })
	}
}

// With one partition and batches of one row, this job's state depends on the rows alone and not on their timing.
const windowsJob = `model: %s
stream: {topic: one}
label: {column: fraud}
time: {column: ts}
columns:
  - {name: seen, count: "*", by: [card], within: 1d}
  - {name: spent, sum: amount, by: [card], within: 1d}
  - {name: usual, mean: amount, by: [shop], within: 1h}
features: [{column: shop}, {column: amount}, {column: seen}, {column: spent}, {column: usual}]
architecture: {kind: logistic}
train: {batch: 1, snapshot: {every: 200 rows}}
gate: {mode: "off"}
`

func downgrade(t *testing.T, old string) {
	const rows = 600 // rows produced in each step
	s := &site{t: t, dir: t.TempDir()}
	r, produced := rand.New(rand.NewPCG(1, 0)), 0
	produce := func() {
		text := "ts,card,shop,amount,fraud\n"
		for range rows {
			at, amount := time.Date(2026, 5, 1, 0, 0, produced, 0, time.UTC), 300*r.Float64()
			text += fmt.Sprintf("%s,c%d,s%d,%.2f,%d\n", at.Format(time.RFC3339), r.IntN(20), r.IntN(5), amount, int(amount/300+r.Float64()))
			produced++
		}
		file := s.write(fmt.Sprint(produced, ".csv"), text)
		s.run("produce", "one", file, "--partitions", "1")
		s.run("produce", "several", file, "--partitions", "3", "--key", "card") // a write to several partitions adds the message header Tidemill-Write
	}
	// trained waits until every row has been trained exactly once, and returns the number of the newest version.
	trained := func() string {
		for _, job := range []string{"windows", "auto"} {
			s.await(map[string]any{"state": "running", "examples": float64(produced)}, "job", job)
		}
		s.await(map[string]any{"next": s.run("topic", "several")["next"]}, "topic", "copy")
		s.run("job", "auto", "savepoint")
		s.await(map[string]any{"snapshot_examples": float64(produced)}, "job", "windows")
		s.run("job", "windows", "wait", "--champion", fmt.Sprint(produced/200), "--timeout", "5m")
		return fmt.Sprint(produced / 200)
	}
	predict := []string{"predict", "windows", "--row", "ts=2026-05-01T00:30:00Z,card=c3,shop=s1,amount=120.37"}

	s.start(old)
	produce()
	s.run("submit", s.write("windows.yaml", fmt.Sprintf(windowsJob, "windows")))
	s.run("submit", s.write("auto.yaml", "model: auto\nstream: {topic: several}\nlabel: {column: fraud}\n"))
	s.run("submit", s.write("copy.sql", "INSERT INTO copy SELECT *, SUM(amount) OVER (PARTITION BY card ORDER BY ts RANGE INTERVAL '1' HOUR PRECEDING) AS spent FROM several"))
	trained()
	s.stop()
	began := manifestFormats(t, s.data())

	s.start("tidemill") // TestMain puts the program under test on PATH
	produce()
	version := trained()
	var answer map[string]any
	s.until(func() error {
		var err error
		if answer, err = s.try(predict...); err == nil && (fmt.Sprint(answer["version"]) != version || answer["stale"] != nil) {
			err = fmt.Errorf("the answer is %v, want one of version %s", answer, version)
		}
		return err
	})
	s.stop()
	if now := manifestFormats(t, s.data()); !maps.Equal(now, began) {
		t.Errorf("the jobs began with the formats %v, and now write %v", began, now)
	}

	s.start(old)
	s.await(answer, predict...)
	produce()
	trained()
	s.run("submit", s.write("control.yaml", fmt.Sprintf(windowsJob, "control")))
	s.await(map[string]any{"snapshot_examples": float64(produced)}, "job", "control")
	got, want := s.run("job", "windows")["digest"], s.run("job", "control")["digest"]
	if got != want || want == nil {
		t.Errorf("the job has the digest %v, and one that only the earlier release has trained has %v", got, want)
	}
	s.stop()
	if out, err := exec.Command(old, "inspect", s.data(), "--verify").CombinedOutput(); err != nil {
		t.Errorf("inspect --verify: %v\n%s", err, out)
	}
}

// site is a data directory on which different releases run a node in turn.
type site struct {
	t       *testing.T
	dir     string
	program string // path of the program that runs the node and the commands
	stop    func() // ends the node with SIGTERM
}

func (s *site) data() string { return filepath.Join(s.dir, "data") }

func (s *site) write(name, text string) string {
	name = filepath.Join(s.dir, name)
	if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
		s.t.Fatal(err)
	}
	return name
}

func (s *site) start(program string) {
	s.t.Helper()
	n := launchtest.StartChild(s.t, launch.Command{Program: program, DataDir: s.data(), Name: program})
	launchtest.WaitReady(s.t, n)
	s.program, s.stop = program, func() {
		if err := n.Stop(s.t.Context()); err != nil {
			s.t.Fatalf("%s ended with %v", program, err)
		}
	}
}

// try runs a command and returns the first object that it prints.
func (s *site) try(args ...string) (answer map[string]any, err error) {
	var stderr bytes.Buffer
	cmd := exec.Command(s.program, append(args, "--data-dir", s.data(), "--json")...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err == nil {
		err = json.NewDecoder(bytes.NewReader(out)).Decode(&answer)
	}
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w: %s", s.program, strings.Join(args, " "), err, &stderr)
	}
	return answer, nil
}

func (s *site) run(args ...string) map[string]any {
	s.t.Helper()
	answer, err := s.try(args...)
	if err != nil {
		s.t.Fatal(err)
	}
	return answer
}

// await repeats a command until its JSON output contains all the wanted members.
func (s *site) await(want map[string]any, args ...string) {
	s.t.Helper()
	s.until(func() error {
		got, err := s.try(args...)
		if where := differs(want, got, modelTolerance); err == nil && where != "" {
			err = fmt.Errorf("%s %v: answer%s\n%v", s.program, args, where, got)
		}
		return err
	})
}

func (s *site) until(check func() error) {
	s.t.Helper()
	for end := time.Now().Add(time.Minute); ; retry.Sleep(s.t.Context(), 200*time.Millisecond) {
		if err := check(); err == nil {
			return
		} else if time.Now().After(end) {
			s.t.Fatal(err)
		}
	}
}
