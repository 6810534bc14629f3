package lint

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	shellFunction = regexp.MustCompile(`(?ms)^(\w+)\(\) \{( [^\n]*; \}$|\n.*?^\})`)
	shellComment  = regexp.MustCompile(`(?m) #.*$`)
	// goCommand matches the rest of a line on which the go command builds, or on which packages are added to the inputs.
	goCommand  = regexp.MustCompile(`\b(?:go|compile|packages|tests) .*`)
	packageArg = regexp.MustCompile(`\./[\w/.]+|\$\{concurrent\[@\]\}`)
)

// packagesOf returns the packages that a shell function names, directly or in the functions that it calls.
func packagesOf(functions map[string]string, name string) []string {
	var out []string
	for _, command := range goCommand.FindAllString(functions[name], -1) {
		out = append(out, packageArg.FindAllString(command, -1)...)
	}
	for other := range functions {
		if other != name && regexp.MustCompile(`(?m)(?:^|[|&;]) +`+other+`\b`).MatchString(functions[name]) {
			out = append(out, packagesOf(functions, other)...)
		}
	}
	return out
}

// A step that is skipped for unchanged inputs must list every package that its commands name.
func TestStepsListThePackagesThatTheyBuild(t *testing.T) {
	functions := map[string]string{}
	for _, m := range shellFunction.FindAllStringSubmatch(string(text(t, ".ci/run")), -1) {
		functions[m[1]] = shellComment.ReplaceAllString(m[2], "")
	}
	if !slices.Contains(packagesOf(functions, "step_chaos"), "./cmd/tidemill") {
		t.Fatal("the step chaos does not seem to build the program: mend this test's patterns")
	}
	if _, ok := functions["inputs_test"]; ok {
		t.Error("the step test has inputs, but the README's test command must never be skipped")
	}
	for name := range functions {
		step, ok := strings.CutPrefix(name, "inputs_")
		if !ok {
			continue
		}
		listed := packagesOf(functions, name)
		for _, built := range packagesOf(functions, "step_"+step) {
			covers := func(pattern string) bool {
				dir, tree := strings.CutSuffix(pattern, "/...")
				return pattern == built || tree && under(built, dir)
			}
			if !slices.ContainsFunc(listed, covers) {
				t.Errorf(".ci/run: step_%s builds %s, and %s does not list it", step, built, name)
			}
		}
	}
}

// steps is a script for the runner of .ci/run. Each step prints a line when it runs.
const steps = `set -euo pipefail
. "$RUNNER"
step_always() { echo "ran always"; }
inputs_top() { packages ./top; files '*.txt'; cat tool.version; }
step_top() { echo "ran top"; [ ! -e fail ]; [ ! -e edit ] || echo edited >>data.txt; }
run_steps always top
`

func TestTheRunnerSkipsOnlyWhatHasPassedWithTheSameInputs(t *testing.T) {
	for _, tool := range []string{"bash", "git", "sha256sum", "gcc"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf(".ci/run needs %s, which is not installed", tool)
		}
	}
	runner, err := filepath.Abs(filepath.Join(root, ".ci", "runner.sh"))
	if err != nil {
		t.Fatal(err)
	}
	dir, cache := t.TempDir(), t.TempDir()
	shell := func(script string) (string, error) {
		cmd := exec.CommandContext(t.Context(), "bash", "-c", script)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "RUNNER="+runner, "XDG_CACHE_HOME="+cache, "TIDEMILL_TEST_LONG=")
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	for _, c := range []struct {
		what, change string
		runs, fails  bool
	}{
		{"the first run", `git init -q; mkdir top low other; echo 'module m' >go.mod; touch go.sum data.txt; echo 1 >tool.version
			echo 'package top; import _ "m/low"' >top/a.go; echo 'package low' >low/a.go; echo 'package other' >other/a.go`, true, false},
		{"no change", ":", false, false},
		{"a package that is not imported", "echo // >>other/a.go", false, false},
		{"an imported package", "echo // >>low/a.go", true, false},
		{"a new file in it", "echo 'package low' >low/b.go", true, false},
		{"inputs that passed earlier", "rm low/b.go", false, false},
		{"a named file", "echo x >data.txt", true, false},
		{"a tool's version", "echo 2 >tool.version", true, false},
		{"a variable of the tests", "export TIDEMILL_TEST_SEED=5", true, false},
		{"the long run", "export TIDEMILL_TEST_LONG=1", true, false},
		{"the long run again", "export TIDEMILL_TEST_LONG=1", true, false},
		{"a failure", "echo x >go.sum; touch fail", true, true},
		{"the inputs of that failure", "rm fail", true, false},
		{"a file that changes while the step runs", "echo y >data.txt; touch edit", true, false},
		{"its content before that step", "echo y >data.txt; rm edit", true, false},
		{"inputs that cannot be listed", "rm tool.version", true, false},
		{"these inputs again", ":", true, false},
	} {
		out, err := shell(c.change + "\n" + steps)
		if strings.Contains(out, "ran top") != c.runs || strings.Contains(out, "skipped") == c.runs || (err != nil) != c.fails ||
			!strings.Contains(out, "ran always") || !strings.Contains(out, "== times") {
			t.Fatalf("%s: the step should run: %t, and fail: %t; got %v:\n%s", c.what, c.runs, c.fails, err, out)
		}
	}
}
