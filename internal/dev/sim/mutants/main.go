// Command mutants runs mutation tests that show that the simulator detects protocol bugs. It builds each deliberately
// broken variant of the product from a table, and runs random schedules on it. A variant is a set of small, exact
// source replacements, applied with go build -overlay so that the tree is not modified.
//
//	go run ./internal/dev/sim/mutants            all variants
//	go run ./internal/dev/sim/mutants -quick     the four that CI runs
//	go run ./internal/dev/sim/mutants -run fence those whose name contains "fence"
//
// Only a failed assertion of the simulator catches a variant. The command exits with status 1 if a variant survives its
// schedules, panics, times out or does not build, or if a replacement no longer matches the source.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/tidemill/tidemill/internal/dev/overlay"
)

func main() { os.Exit(run(os.Args[1:], os.Stdout)) }

func run(args []string, out io.Writer) int {
	f := flag.NewFlagSet("mutants", flag.ContinueOnError)
	n := f.Int("schedules", 100, "number of schedules within which a variant must be caught")
	few := f.Bool("quick", false, "test only the four variants that CI runs")
	name := f.String("run", "", "test only the variants whose name contains this text")
	if f.Parse(args) != nil {
		return 2
	}
	root, err := overlay.ModuleRoot()
	if err != nil {
		fmt.Fprintln(out, err)
		return 1
	}
	tmp, err := os.MkdirTemp("", "mutants")
	if err != nil {
		fmt.Fprintln(out, err)
		return 1
	}
	defer os.RemoveAll(tmp)
	survived, tried := 0, 0
	for _, m := range mutants {
		if !strings.Contains(m.name, *name) || *few && !slices.Contains(quick, m.name) {
			continue
		}
		tried++
		how, err := buildAndRun(root, tmp, m, *n)
		switch {
		case err != nil:
			survived++
			fmt.Fprintf(out, "ERROR    %-44s %v\n", m.name, err)
		case how == "":
			survived++
			fmt.Fprintf(out, "SURVIVED %-44s %d schedules\n", m.name, *n)
		default:
			fmt.Fprintf(out, "caught   %-44s %s\n", m.name, how)
		}
	}
	fmt.Fprintf(out, "%d of %d broken variants were caught\n", tried-survived, tried)
	if survived > 0 || tried == 0 {
		return 1
	}
	return 0
}

// buildAndRun builds a variant and runs it. It returns the assertion that caught the variant, or "" if it survived.
func buildAndRun(root, tmp string, m mutant, n int) (string, error) {
	list, err := overlay.Write(root, tmp, m.overlayEdits())
	if err != nil {
		return "", err
	}
	bin := filepath.Join(tmp, "schedules.exe")
	build := exec.Command("go", "build", "-ldflags=-s -w", "-overlay", list, "-o", bin, "./internal/dev/sim/schedules")
	how := append([]string{"-n", fmt.Sprint(n)}, m.args...)
	if m.roles {
		build = exec.Command("go", "test", "-c", "-overlay", list, "-o", bin, "./internal/dev/sim/roles")
		// the test runs this many schedules for each job, at each of three stalenesses
		how = []string{"-schedules", fmt.Sprint((n + 2) / 3), "-test.timeout", "5m"}
		if m.args != nil {
			how = append([]string{"-schedules", fmt.Sprint(n), "-test.timeout", "10m"}, m.args...)
		}
	}
	build.Dir = root
	if output, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("it does not build: %w\n%s", err, output)
	}
	run := exec.Command(bin, how...)
	run.Env = append(os.Environ(), "GOGC=400") // collect less often, because a schedule allocates mostly short-lived objects
	output, err := run.CombinedOutput()
	var exit *exec.ExitError
	if err == nil {
		return "", nil
	}
	if !errors.As(err, &exit) {
		return "", err
	}
	return failedAssertion(string(output))
}

// failure matches output that begins with a failed assertion, as command schedules or the tests of package roles print
// it. The runtime reports a panic or a timeout without such a line.
var failure = regexp.MustCompile(`\A(?:(schedule \d+, staleness -?\d+: .*)|(?:\s*--- FAIL: .*\n)+\s+(\w+_test\.go:\d+: .*))`)

// failedAssertion returns the failed assertion in the output of a failed run. It returns an error if the run failed in
// another way, because a crash does not show that the simulator would notice the bug.
func failedAssertion(output string) (string, error) {
	m := failure.FindStringSubmatch(output)
	if m == nil {
		lines := strings.Split(strings.TrimSpace(output), "\n")
		return "", fmt.Errorf("it failed without an assertion of the simulator:\n%s", strings.Join(lines[:min(len(lines), 20)], "\n"))
	}
	line := m[1] + m[2]
	if r := []rune(line); len(r) > 160 {
		line = string(r[:160]) + "…"
	}
	return line, nil
}

// overlayEdits returns the edits of a variant.
func (m mutant) overlayEdits() (out []overlay.Edit) {
	for _, e := range m.edits {
		out = append(out, overlay.Edit{File: e.file, Old: e.old, New: e.new})
	}
	return out
}
