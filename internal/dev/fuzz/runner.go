package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"time"
)

const (
	// baselineLimit is the time allowed for gathering baseline coverage, which runs every input of a target's corpus.
	baselineLimit = 10 * time.Minute
	// stopLimit is the time that an interrupted target has to finish its last input.
	stopLimit = time.Minute
	// minimizeLimit limits the attempts to minimize each interesting input. Go's default is a minute per input, and a
	// manifest of 2,600 bytes uses all of it. In 15 s, 18 inputs were tried with the default and 21,000 with a limit.
	minimizeLimit = "100x"
)

// runner fuzzes one target at a time.
//
// Go's flag -fuzztime includes the baseline, so a target with a large corpus can pass without trying a new input. The
// runner therefore starts the test binary itself, and interrupts it when it has fuzzed for long enough.
type runner struct {
	fuzzTime     time.Duration // counted from the end of the baseline
	baselineTime time.Duration // counted from the end of the build
	parallel     int           // number of worker processes; 0 means one per core
	cache        string        // directory in which go test keeps the interesting inputs of all packages
	binary       string        // path of the test binary
	built        string        // package whose tests the binary holds
}

// fuzz builds a target's package if necessary, and runs the target. The build has no time limit.
func (r *runner) fuzz(ctx context.Context, t target) result {
	if r.built != t.pkg {
		r.built = ""
		if _, err := runGoCommand(ctx, "test", "-c", "-fuzz", "^"+t.name+"$", "-o", r.binary, t.pkg); err != nil {
			return result{failed: true, output: err.Error()}
		}
		r.built = t.pkg
	}
	args := []string{
		"-test.paniconexit0", "-test.run", "^$", "-test.fuzz", "^" + t.name + "$", "-test.fuzzminimizetime", minimizeLimit,
		"-test.fuzzcachedir", filepath.Join(r.cache, t.pkg),
	}
	if r.parallel > 0 {
		args = append(args, fmt.Sprintf("-test.parallel=%d", r.parallel))
	}
	ctx, interrupt := context.WithCancel(ctx)
	defer interrupt()
	out := &fuzzOutputWatcher{timer: time.AfterFunc(r.baselineTime, interrupt), fuzzTime: r.fuzzTime}
	defer out.timer.Stop()
	cmd := exec.CommandContext(ctx, r.binary, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = t.dir, out, out
	// An interrupt lets the test binary stop its worker processes and report its result.
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = stopLimit
	began := time.Now()
	err := cmd.Run()
	if errors.Is(err, context.Canceled) { // the binary exited with status 0 after the interrupt
		err = nil
	}
	res := parseResult(out.text.String(), err)
	res.took = time.Since(began)
	return res
}

// These patterns match the progress lines of a test binary. The count of executions includes the baseline's inputs.
var (
	baselineDone = regexp.MustCompile(`(\d+) completed, now fuzzing`)
	counted      = regexp.MustCompile(`execs: (\d+) \(.*?\)(?:, new interesting: (\d+))?`)
)

// fuzzOutputWatcher collects the output of a test binary, and resets the timer to fuzzTime when the baseline is complete.
type fuzzOutputWatcher struct {
	timer    *time.Timer
	fuzzTime time.Duration
	text     bytes.Buffer
	fuzzing  bool
}

func (p *fuzzOutputWatcher) Write(b []byte) (int, error) {
	p.text.Write(b)
	if !p.fuzzing && baselineDone.Match(p.text.Bytes()) {
		p.fuzzing = true
		p.timer.Reset(p.fuzzTime)
	}
	return len(b), nil
}

// result is the outcome of fuzzing one target.
type result struct {
	tried, interesting int64 // numbers of generated inputs, and of those among them that increased the coverage
	failed             bool
	output             string
	took               time.Duration // excludes the build
}

func (r result) statusText() string {
	if r.failed {
		return "FAILED"
	}
	return "clean"
}

// parseResult derives a target's result from the output and the exit error of its test binary. A target that tried no input
// beyond its corpus has failed.
func parseResult(output string, err error) result {
	r := result{output: output}
	if baseline := baselineDone.FindStringSubmatch(output); baseline != nil {
		for _, m := range counted.FindAllStringSubmatch(output, -1) {
			r.tried, r.interesting = parseDigits(m[1])-parseDigits(baseline[1]), parseDigits(m[2])
		}
	}
	if err == nil && r.tried <= 0 {
		err = errors.New("the target tried no input beyond its corpus")
	}
	if err != nil {
		r.failed = true
		r.output += err.Error()
	}
	return r
}

// parseDigits returns the value of a string of digits, or 0 if the string is empty.
func parseDigits(digits string) int64 {
	n, _ := strconv.ParseInt(digits, 10, 64)
	return n
}
