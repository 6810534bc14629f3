package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// limit is the most seconds that a test of the default run should take.
const limit = 5

// testEvent is one line of go test -json. "go doc test2json" describes the fields.
type testEvent struct {
	Action, Package, Test, Output, Key string
	Elapsed                            float64
}

// report follows the events of one go test command.
type report struct {
	out            io.Writer
	output         map[string][]testEvent // by package, the output that is printed if the package fails
	results        map[string]int         // number of tests and subtests, by the action that ended them
	failedPackages int
	overLimit      []testEvent
	slowTests      map[string]bool // top-level tests that do more in the slow tier
	slowPackages   map[string]bool
}

func newReport(out io.Writer) *report {
	return &report{out: out, output: map[string][]testEvent{}, results: map[string]int{}, slowTests: map[string]bool{}, slowPackages: map[string]bool{}}
}

// readEvents processes all events. It prints lines that are not JSON unchanged.
func (r *report) readEvents(in io.Reader) error {
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, 64<<20)
	for lines.Scan() {
		var e testEvent
		if json.Unmarshal(lines.Bytes(), &e) != nil {
			fmt.Fprintln(r.out, lines.Text())
			continue
		}
		r.addEvent(e)
	}
	return lines.Err()
}

func (r *report) addEvent(e testEvent) {
	switch e.Action {
	case "build-output":
		fmt.Fprint(r.out, e.Output)
	case "output":
		r.output[e.Package] = append(r.output[e.Package], e)
	case "attr":
		if e.Key == testrun.SlowAttribute {
			top, _, _ := strings.Cut(e.Test, "/")
			r.slowTests[top] = true
			r.slowPackages[e.Package] = true
		}
	case "pass", "fail", "skip":
		if e.Test == "" {
			r.endPackage(e)
		} else {
			r.endTest(e)
		}
	}
}

// endTest counts a result, and discards the test's output unless it failed.
func (r *report) endTest(e testEvent) {
	r.results[e.Action]++
	if e.Elapsed > limit {
		r.overLimit = append(r.overLimit, e)
	}
	if e.Action != "fail" {
		r.output[e.Package] = slices.DeleteFunc(r.output[e.Package], func(o testEvent) bool { return o.Test == e.Test })
	}
}

// endPackage prints a package's closing line. If the package failed, it also prints the output of the tests that failed
// or never ended, and that of the package itself.
func (r *report) endPackage(e testEvent) {
	output := r.output[e.Package]
	delete(r.output, e.Package)
	if e.Action == "fail" {
		r.failedPackages++
	} else {
		output = output[max(0, len(output)-1):]
	}
	for _, o := range output {
		fmt.Fprint(r.out, o.Output)
	}
}

// summarize lists the tests over the limit, longest first, and prints the counts.
func (r *report) summarize() {
	slices.SortStableFunc(r.overLimit, func(a, b testEvent) int { return cmp.Compare(b.Elapsed, a.Elapsed) })
	fmt.Fprintf(r.out, "\ntests that took over %d s: %d\n", limit, len(r.overLimit))
	for _, e := range r.overLimit {
		fmt.Fprintf(r.out, "%7.1f s  %s %s\n", e.Elapsed, e.Package, e.Test)
	}
	fmt.Fprintf(r.out, "%d passed, %d failed, %d skipped\n", r.results["pass"], r.results["fail"], r.results["skip"])
}

// slowTestPatternAndPackages returns a line with a pattern for go test -run, and a line with packages. The pattern selects whole top-level
// tests, because a subtest may depend on those before it.
func (r *report) slowTestPatternAndPackages() string {
	tests := strings.Join(slices.Sorted(maps.Keys(r.slowTests)), "|")
	packages := strings.Join(slices.Sorted(maps.Keys(r.slowPackages)), " ")
	return "^(" + tests + ")$\n" + packages + "\n"
}
