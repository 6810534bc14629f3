package lint

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
)

// CI runs the test command of the README, and vets the build tags of releases.
func TestCIRunsWhatOtherFilesPromise(t *testing.T) {
	script := string(text(t, ".ci/run"))
	for _, c := range []struct{ file, pattern, prefix string }{
		{"README.md", `(?m)^(.*go test .*\./\.\.\.)$`, ""},
		{"Makefile", `(?m)^RELEASE_TAGS := (.*)$`, "vet -tags "},
	} {
		found := regexp.MustCompile(c.pattern).FindSubmatch(text(t, c.file))
		if found == nil {
			t.Fatalf("%s has no line that matches %s", c.file, c.pattern)
		}
		if want := c.prefix + string(found[1]) + " "; !strings.Contains(script, want) {
			t.Errorf(".ci/run lacks %q, which follows from %s", want, c.file)
		}
	}
}

// runnerShell returns a function that runs a script in an empty repository, after sourcing the runner of .ci/run. The
// directory ../bin is on the PATH.
func runnerShell(t *testing.T) func(script string) (string, error) {
	if runtime.GOOS != "linux" {
		t.Skip("the runner of .ci/run keeps records only on Linux")
	}
	runner, err := filepath.Abs(filepath.Join(root, ".ci", "runner.sh"))
	if err != nil {
		t.Fatal(err)
	}
	for _, tool := range []string{"bash", "git", "sha256sum"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf(".ci/run needs %s, which is not installed", tool)
		}
	}
	dir := t.TempDir()
	const start = `set -euo pipefail; mkdir -p bin shared/data; PATH=$PWD/bin:$PATH; git init -q clone; cd clone; . "$RUNNER"` + "\n"
	return func(script string) (string, error) {
		cmd := exec.CommandContext(t.Context(), "bash", "-c", start+script)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "RUNNER="+runner, "XDG_CACHE_HOME="+dir, "TIDEMILL_TEST_LONG=", "TIDEMILL_TEST_DATA=")
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
}

func TestTheRunnerSkipsOnlyWhatHasPassedWithTheSameInputs(t *testing.T) {
	const steps = `
step_top() { echo "ran top"; [ ! -e ../fail ]; [ ! -e ../edit ] || echo edited >>data.txt; [ ! -e random ] || always_runs; }
run_steps top`
	shell := runnerShell(t)
	for _, c := range []struct {
		what, change string
		runs, fails  bool
	}{
		{"the first run", "mkdir low; echo '*.out' >.gitignore; echo 1 >data.txt; echo 1 >../bin/tool", true, false},
		{"no change", "touch data.txt", false, false},
		{"a changed file", "echo 2 >data.txt", true, false},
		{"a new file that git ignores", "touch low/a.out", true, false},
		{"inputs that passed earlier", "rm low/a.out", false, false},
		{"a file's mode", "chmod +x data.txt", true, false},
		{"a file that git now tracks", "git add data.txt", true, false},
		{"outside data", "touch ../shared/data/rows.csv", true, false},
		{"an installed program", "echo 10 >../bin/tool", true, false},
		{"a variable of the tests", "export TIDEMILL_TEST_SEED=5", true, false},
		{"the long run", "export TIDEMILL_TEST_LONG=1", true, false},
		{"the long run again", "export TIDEMILL_TEST_LONG=1", true, false},
		{"a failure", "echo 3 >data.txt; touch ../fail", true, true},
		{"the inputs of that failure", "rm ../fail", true, false},
		{"a file that changes while the step runs", "echo 4 >data.txt; touch ../edit", true, false},
		{"its content before that step", "echo 4 >data.txt; rm ../edit", true, false},
		{"inputs that cannot be listed", "git() { false; }", true, false},
		{"these inputs again", "git() { false; }", true, false},
		{"a step that always runs", "touch random", true, false},
		{"that step again", ":", true, false},
	} {
		out, err := shell(c.change + steps)
		if strings.Contains(out, "ran top") != c.runs || strings.Contains(out, "skipped") == c.runs || (err != nil) != c.fails ||
			!strings.Contains(out, "== times") {
			t.Fatalf("%s: the step should run: %t, and fail: %t; got %v:\n%s", c.what, c.runs, c.fails, err, out)
		}
	}
}

// The steps left and right wait for each other, so they pass only side by side. A failure in any step fails the run.
func TestTheRunnerRunsQueuesSideBySide(t *testing.T) {
	const steps = `
mark() { touch "$tmp/$1.began"; [ "$failing" != "$1" ]; echo "$1 went on"; }
await() { timeout 60 sh -c 'until [ -e "$0" ]; do sleep 0.01; done' "$tmp/$1"; }
step_first() { mark first; }
step_left() { [ -e "$tmp/first.began" ]; touch "$tmp/left"; await right; mark left; }
step_right() { touch "$tmp/right"; await left; mark right; }
step_last() { [ -e "$tmp/left.began" ]; mark last; }
queues=('left last' right)
run_steps left last right first`
	for failing, after := range map[string]string{"": "", "first": "left", "left": "last", "right": "", "last": ""} {
		out, err := runnerShell(t)("failing=" + failing + steps)
		switch {
		case failing == "":
			if err != nil || strings.Count(out, " went on") != 4 || !strings.Contains(out, "all steps passed") {
				t.Errorf("all steps should pass; got %v:\n%s", err, out)
			}
		case err == nil || strings.Contains(out, failing+" went on") || !strings.HasSuffix(out, "step "+failing+" FAILED\n"):
			t.Errorf("the step %s should fail the run; got %v:\n%s", failing, err, out)
		case after != "" && strings.Contains(out, "== "+after):
			t.Errorf("the step %s began after %s had failed:\n%s", after, failing, out)
		}
	}
}
