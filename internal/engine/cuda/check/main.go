// Check runs on a machine with an NVIDIA GPU what no other can: the engine's tests on the device, NVIDIA's compute-sanitizer over
// them, its speed, and a job over clicks beside the same job on the processor. It writes one JSON file, to be attached to an
// issue.
//
//	go run ./internal/engine/cuda/check [-out cuda-check.json] [-rows 1000000]
//
// make cuda-check-bundle puts it into a folder with the engine's tests, for machines without Go.
//
// compute-sanitizer comes with the CUDA toolkit; without it that part is left out, and the file says so.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"time"

	"github.com/tidemill/tidemill/bench"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/internal/engine/cuda"
	"github.com/tidemill/tidemill/internal/engine/cuda/cudatest"
)

// part is one of the checks.
type part struct {
	Name    string  `json:"name"`
	Passed  bool    `json:"passed"`
	Skipped string  `json:"skipped,omitempty"` // why it was left out
	Seconds float64 `json:"seconds"`
	Output  string  `json:"output,omitempty"` // the end of what it said, where it failed
}

// result is the file.
type result struct {
	Devices []string             `json:"devices"`
	CUDA    string               `json:"cuda"` // that the driver is for
	Numeric []string             `json:"profiles"`
	Machine report.Machine       `json:"machine"`
	Parts   []part               `json:"parts"`
	Speed   *report.Report       `json:"speed,omitempty"`
	Jobs    []*bench.TrainResult `json:"jobs,omitempty"` // on the GPU, then on processors
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "cuda-check:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out io.Writer) error {
	flags := flag.NewFlagSet("check", flag.ContinueOnError)
	file := flags.String("out", "cuda-check.json", "file to write")
	rows := flags.Int64("rows", 1_000_000, "of the job over clicks")
	batch := flags.Int("batch", 8192, "rows of a batch whose speed is measured")
	built := flags.String("tests", "", "the engine's tests as a program (default: they are built, which needs Go)")
	if err := flags.Parse(args); err != nil {
		return err
	}
	d := cuda.Driver()
	if d.Err != nil {
		return d.Err
	}
	res := &result{Devices: d.Devices, CUDA: d.Version, Numeric: d.Profiles, Machine: report.ThisMachine()}
	fmt.Fprintf(out, "%s\n", strings.Join(d.Devices, "\n"))
	do := func(name string, f func() error) {
		began := time.Now()
		err := f()
		p := part{Name: name, Passed: err == nil, Seconds: time.Since(began).Seconds()}
		var left skipped
		switch {
		case errors.As(err, &left):
			p.Skipped = string(left)
			fmt.Fprintf(out, "%-10s left out: %s\n", name, p.Skipped)
		case err != nil:
			p.Output = err.Error()
			fmt.Fprintf(out, "%-10s FAILED after %.0f s\n%s\n", name, p.Seconds, p.Output)
		default:
			fmt.Fprintf(out, "%-10s passed in %.0f s\n", name, p.Seconds)
		}
		res.Parts = append(res.Parts, p)
	}
	do("kernels", func() error { return errors.Join(d.Probe()...) })
	dir, err := os.MkdirTemp("", "tidemill-cuda-check-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	tests := *built
	do("tests", func() error {
		if tests == "" {
			tests = filepath.Join(dir, "cuda.test")
			if err := command(ctx, "go", "test", "-c", "-o", tests, "./internal/engine/cuda"); err != nil {
				return err
			}
		}
		return command(ctx, tests, "-test.timeout=30m")
	})
	do("sanitizer", func() error {
		if _, err := exec.LookPath("compute-sanitizer"); err != nil {
			return skipped("there is no compute-sanitizer, which comes with the CUDA toolkit")
		}
		for _, tool := range []string{"memcheck", "racecheck", "initcheck", "synccheck"} {
			// The driver is in a process that the tests start.
			if err := command(ctx, "compute-sanitizer", "--tool", tool, "--target-processes", "all", "--error-exitcode", "1", tests, "-test.run", "TestAgreesWithNative", "-test.timeout=30m"); err != nil {
				return fmt.Errorf("%s: %w", tool, err)
			}
		}
		return nil
	})
	do("speed", func() (err error) {
		res.Speed, err = bench.GPU(ctx, bench.GPUConfig{Batch: *batch, Least: time.Second, Runs: 3})
		return err
	})
	do("clicks", func() error { return clicks(ctx, res, dir, *rows) })
	b, err := json.MarshalIndent(res, "", "  ")
	if err != nil {
		return err
	}
	if err := os.WriteFile(*file, append(b, '\n'), 0o644); err != nil {
		return err
	}
	fmt.Fprintf(out, "results are in %s\n", filepath.Base(*file))
	for _, p := range res.Parts {
		if !p.Passed && p.Skipped == "" {
			return fmt.Errorf("%s failed", p.Name)
		}
	}
	return nil
}

// clicks trains DeepFM on the GPU and on the processor, whose AUC may differ by a thousandth.
func clicks(ctx context.Context, res *result, dir string, rows int64) error {
	for _, device := range []string{"cuda", "cpu"} {
		job, err := bench.ClicksJob(bench.ClicksJobConfig{Model: "deepfm", Batch: 2048, Device: device})
		if err != nil {
			return err
		}
		r, err := bench.Train(ctx, bench.TrainConfig{Dir: dir, Rows: rows, Seed: 1, Partitions: 2, Slots: 2, Job: job})
		if err != nil {
			return err
		}
		res.Jobs = append(res.Jobs, r)
	}
	const most = 0.001
	if a, b := res.Jobs[0].AUC, res.Jobs[1].AUC; a-b > most || b-a > most {
		return fmt.Errorf("the AUC is %.4f, and %.4f on the processor", a, b)
	}
	return nil
}

// skipped is why a check was left out.
type skipped string

func (s skipped) Error() string { return string(s) }

// command runs a program on the device, and returns the end of what it says where it fails.
func command(ctx context.Context, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = append(os.Environ(), cudatest.RealEnvironment+"=1", "TIDEMILL_TEST_LONG=1") // all cases of the tests
	if sources := filepath.Join("internal", "engine", "cuda"); filepath.Base(name) != "go" {
		if _, err := os.Stat(sources); err == nil {
			cmd.Dir = sources
		}
	}
	out, err := cmd.CombinedOutput()
	if err == nil {
		return nil
	}
	const most = 8 << 10
	out = bytes.TrimSpace(out)
	return fmt.Errorf("%s: %w\n%s", filepath.Base(name), err, out[max(0, len(out)-most):])
}
