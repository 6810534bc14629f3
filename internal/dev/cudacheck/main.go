// Cudacheck runs the checks that need a real NVIDIA GPU: the engine's tests on the device, the same tests under NVIDIA's
// compute-sanitizer, a speed measurement, and a click-prediction job and a Keras job, each compared with the same job on the CPU.
// It writes one JSON file that can be attached to a bug report.
//
//	go run ./internal/dev/cudacheck [-out cuda-check.json] [-rows 1000000]
//
// For machines without Go, make cuda-check-bundle builds a directory with this program and the engine's tests.
//
// compute-sanitizer is part of the CUDA toolkit. If it is missing, that check is skipped, and the file records this.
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
	"github.com/tidemill/tidemill/internal/model/engines/cuda"
	"github.com/tidemill/tidemill/internal/model/engines/cuda/cudatest"
)

// checkResult is the result of one check.
type checkResult struct {
	Name    string  `json:"name"`
	Passed  bool    `json:"passed"`
	Skipped string  `json:"skipped,omitempty"` // reason why the check was skipped
	Seconds float64 `json:"seconds"`
	Output  string  `json:"output,omitempty"` // end of the check's output, if it failed
}

// outputReport is the content of the output file.
type outputReport struct {
	Devices []string             `json:"devices"`
	CUDA    string               `json:"cuda"` // CUDA version that the driver supports
	Numeric []string             `json:"profiles"`
	Machine report.Machine       `json:"machine"`
	Parts   []checkResult        `json:"parts"`
	Speed   *report.Report       `json:"speed,omitempty"`
	Jobs    []*bench.TrainResult `json:"jobs,omitempty"` // results of the job on the GPU, then on the CPU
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
	rows := flags.Int64("rows", 1_000_000, "number of rows for the click-prediction job")
	batch := flags.Int("batch", 8192, "batch size for the speed measurement")
	built := flags.String("tests", "", "compiled test binary of the engine (default: build it, which needs Go)")
	if err := flags.Parse(args); err != nil {
		return err
	}
	d := cuda.Driver()
	if d.Err != nil {
		return d.Err
	}
	res := &outputReport{Devices: d.Devices, CUDA: d.Version, Numeric: d.Profiles, Machine: report.ThisMachine()}
	fmt.Fprintf(out, "%s\n", strings.Join(d.Devices, "\n"))
	do := func(name string, f func() error) {
		began := time.Now()
		err := f()
		p := checkResult{Name: name, Passed: err == nil, Seconds: time.Since(began).Seconds()}
		var left skipError
		switch {
		case errors.As(err, &left):
			p.Skipped = string(left)
			fmt.Fprintf(out, "%-10s skipped: %s\n", name, p.Skipped)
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
			if err := runWithRealGPU(ctx, "go", "test", "-c", "-o", tests, "./internal/model/engines/cuda"); err != nil {
				return err
			}
		}
		return runWithRealGPU(ctx, tests, "-test.timeout=30m")
	})
	do("sanitizer", func() error {
		if _, err := exec.LookPath("compute-sanitizer"); err != nil {
			return skipError("compute-sanitizer, which is part of the CUDA toolkit, is not installed")
		}
		for _, tool := range []string{"memcheck", "racecheck", "initcheck", "synccheck"} {
			// The sanitizer must follow child processes, because the tests run the driver in one.
			if err := runWithRealGPU(ctx, "compute-sanitizer", "--tool", tool, "--target-processes", "all", "--error-exitcode", "1", tests, "-test.run", "TestAgreesWithNative", "-test.timeout=30m"); err != nil {
				return fmt.Errorf("%s: %w", tool, err)
			}
		}
		return nil
	})
	do("speed", func() (err error) {
		res.Speed, err = bench.GPU(ctx, bench.GPUConfig{Batch: *batch, Least: time.Second, Runs: 3})
		return err
	})
	do("clicks", func() error { return compareDeepFMAUC(ctx, res, dir, *rows) })
	do("keras", func() error { return runKerasJobs(ctx, dir) })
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

// compareDeepFMAUC trains DeepFM on the GPU and on the CPU, and checks that the AUCs differ by at most 0.001.
func compareDeepFMAUC(ctx context.Context, res *outputReport, dir string, rows int64) error {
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
		return fmt.Errorf("the AUC is %.4f on the GPU, but %.4f on the CPU", a, b)
	}
	return nil
}

// runKerasJobs installs the Python package with its extra for GPUs into dir, which downloads 3 GB, and runs the tests of Keras jobs
// with its program.
func runKerasJobs(ctx context.Context, dir string) error {
	sources, err := filepath.Abs("python")
	if err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(sources, "pyproject.toml")); err != nil {
		return skipError("it needs a clone, Go, a C compiler and Python")
	}
	bin := filepath.Join(dir, "venv", "bin")
	for _, command := range [][]string{
		{"python3", "-m", "venv", filepath.Dir(bin)},
		{"env", "TIDEMILL_PROGRAM=tensorflow", filepath.Join(bin, "pip"), "install", "--quiet", sources + "[keras-cuda]"},
		{"env", "TIDEMILL_TEST_TENSORFLOW=" + filepath.Join(bin, "tidemill"), "TIDEMILL_TEST_GPU=real",
			"go", "test", "-count=1", "-timeout=30m", "-run", "^TestGPU", "github.com/tidemill/tidemill/internal/dev/e2e/machines"},
	} {
		if err := runWithRealGPU(ctx, command[0], command[1:]...); err != nil {
			return err
		}
	}
	return nil
}

// skipError is an error that gives the reason why a check was skipped.
type skipError string

func (s skipError) Error() string { return string(s) }

// runWithRealGPU runs a program with the real GPU enabled. If the program fails, the error includes the end of its output.
func runWithRealGPU(ctx context.Context, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, name, args...)
	// TIDEMILL_TEST_LONG enables all test cases
	cmd.Env = append(os.Environ(), cudatest.RealEnvironment+"=1", "TIDEMILL_TEST_LONG=1")
	sources := filepath.Join("internal", "model", "engines", "cuda")
	if filepath.Base(name) != "go" {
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
