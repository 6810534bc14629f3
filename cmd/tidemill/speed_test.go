package main

import (
	"encoding/json"
	"flag"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/bench"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/dev/launch/launchtest"
	"github.com/tidemill/tidemill/internal/dev/learnbench"
	"github.com/tidemill/tidemill/internal/stream/source/file/parquet"
	"github.com/tidemill/tidemill/internal/system/process"
)

var speedPairs = flag.Int("pairs", 0, "number of pairs of runs in TestSpeed; 0 skips that test")

// maxSlowdown is the limit for the median ratio of this program's CPU time to that of the last release.
const maxSlowdown = 1.15

// A timedCommand is a command line whose speed matters. DIR stands for an empty directory.
type timedCommand struct {
	name string
	line string
	// The command has to run beside a node in DIR, whose CPU time is not counted.
	needsNode bool
}

// timedCommands writes the input files, and returns the commands that read them.
func timedCommands(t testing.TB) []timedCommand {
	dir := t.TempDir()
	write := func(table, format string, rows int64) string {
		name := filepath.Join(dir, table+"."+format)
		tab, err := learnbench.GeneratedTableByName(table)
		if err == nil {
			err = tab.Write(name, 1, 0, rows, parquet.NewWriter)
		}
		if err != nil {
			t.Fatal(err)
		}
		return name
	}
	clicks := write("clicks", "csv", 100_000)
	const learn = " --exit --no-job-file --data-dir DIR"
	return []timedCommand{
		{name: "learn clicks", line: "learn " + clicks + " --label clicked" + learn},
		{name: "learn reviews", line: "learn " + write("reviews", "csv", 20_000) + " --label liked" + learn},
		{name: "learn catalog", line: "learn " + write("catalog", "parquet", 3000) + " --label department" + learn},
		{name: "produce csv", line: "produce t " + clicks + " --data-dir DIR", needsNode: true},
		{name: "produce parquet", line: "produce t " + write("clicks", "parquet", 100_000) + " --partitions 4 --data-dir DIR", needsNode: true},
		{name: "train auto", line: "bench train --model auto --rows 200000 --dir DIR"},
		{name: "train ftrl", line: "bench train --optimizer ftrl --partitions 8 --rows 500000 --dir DIR"},
		{name: "train deepfm", line: "bench train --model deepfm --rows 200000 --dir DIR"},
	}
}

// args returns the arguments of the command, for a directory of its own.
func (w timedCommand) args(dir string) []string {
	args := append(strings.Fields(w.line), "--json")
	args[slices.Index(args, "DIR")] = dir
	return args
}

// cpuSeconds runs the command with a program, and returns the CPU time.
func (w timedCommand) cpuSeconds(t *testing.T, program string) float64 {
	dir := t.TempDir()
	defer os.RemoveAll(dir)
	if w.needsNode {
		n := launchtest.StartChild(t, launch.Command{Program: program, DataDir: dir})
		defer n.Kill()
		launchtest.WaitReady(t, n)
	}
	out, used, err := process.RunAndMeasure(t.Context(), program, w.args(dir)...)
	result := struct {
		CPUSeconds float64 `json:"cpu_seconds"` // bench train reports its time without that of generating the rows
	}{used.CPUSeconds}
	if err == nil {
		err = json.Unmarshal(out, &result)
	}
	if err != nil {
		t.Fatal(err)
	}
	return result.CPUSeconds
}

// No command takes much more CPU time than with the last release. `make full-speed` runs this test.
func TestSpeed(t *testing.T) {
	if *speedPairs == 0 {
		t.Skip("it needs an idle machine for ten minutes; give -pairs 9 to run it")
	}
	old, now := releaseProgram(t, lastRelease()), thisProgram(t)
	for _, w := range timedCommands(t) {
		t.Run(w.name, func(t *testing.T) {
			var ratios []float64
			for range *speedPairs {
				before := w.cpuSeconds(t, old)
				ratios = append(ratios, w.cpuSeconds(t, now)/before)
			}
			median := report.Median(ratios)
			t.Logf("%.2f (%.2f, %.2f) times the CPU time of %s", median, slices.Min(ratios), slices.Max(ratios), lastRelease())
			if !(median <= maxSlowdown) {
				t.Errorf("the limit is %v", maxSlowdown)
			}
		})
	}
}

// No feature takes much more CPU time than with the last release, or grows much faster than its input. `make full-speed` runs this test.
func TestSpeedOfFeatures(t *testing.T) {
	const maxGrowth, leastSeconds = 13, 0.2 // shorter runs are mostly the start of a process
	if *speedPairs == 0 {
		t.Skip("it needs an idle machine for an hour; give -pairs 9 to run it")
	}
	old := t.TempDir()
	unpack := exec.CommandContext(t.Context(), "sh", "-c", `git -C ../.. archive "$0" python/src | tar -xC "$1"`, lastRelease(), old)
	if out, err := unpack.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	r, err := bench.Features(t.Context(), bench.FeaturesConfig{
		Binary: thisProgram(t), Package: "../../python/src", Against: releaseProgram(t, lastRelease()), AgainstPackage: filepath.Join(old, "python/src"),
		Dir: t.TempDir(), Venv: t.TempDir(), Scale: 1, Runs: (*speedPairs + 2) / 3, Seed: 1, Say: func(s string) { t.Log(s) },
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, x := range slices.CompactFunc(slices.Clone(r.Results), func(a, b report.Result) bool { return a.Name == b.Name }) {
		name := strings.TrimPrefix(x.Name, r.Bench+"/")
		cpu, ratio, growth := r.Median(name, "cpu-s"), r.Median(name, "of-other"), r.Median(name, "growth")
		t.Logf("%s: %.2f s, %.2f of %s, %.2f of the peer, growth %.1f", name, cpu, ratio, lastRelease(), r.Median(name, "of-peer"), growth)
		if cpu >= leastSeconds && (ratio > maxSlowdown || growth > maxGrowth) {
			t.Errorf("%s exceeds the limit of %v times the release, or of a growth by %d", x.Name, maxSlowdown, maxGrowth)
		}
	}
}

// thisProgram builds the program.
func thisProgram(t *testing.T) string {
	program := filepath.Join(t.TempDir(), "tidemill")
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", program, ".").CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	return program
}

// BenchmarkTimedCommands runs the commands of TestSpeed in this process, for a CPU profile.
func BenchmarkTimedCommands(b *testing.B) {
	all := timedCommands(b)
	for b.Loop() {
		for _, w := range all {
			if w.needsNode { // learn runs the same code
				continue
			}
			var errs strings.Builder
			if code := run(b.Context(), w.args(b.TempDir()), nil, io.Discard, &errs); code != exitOK {
				b.Fatalf("%s: exit code %d: %s", w.name, code, &errs)
			}
		}
	}
}
