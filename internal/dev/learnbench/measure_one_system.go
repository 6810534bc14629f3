package learnbench

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/system/process"
)

// systemRunResult is the outcome of one run of one system. whole_file.py prints it as JSON.
type systemRunResult struct {
	Seconds    float64          `json:"seconds"`
	CPUSeconds float64          `json:"cpu_seconds"`
	PeakBytes  int64            `json:"max_rss_bytes"`
	Loss       float64          `json:"loss"`
	Stages     []learnStageJSON `json:"stages"`
}

// learnStageJSON is a stage as `tidemill learn --json` prints it.
type learnStageJSON struct {
	Name       string  `json:"name"`
	Seconds    float64 `json:"seconds"`
	CPUSeconds float64 `json:"cpu_seconds"`
}

// Units of the wall time and the CPU time of a run. A stage's units have its name as a prefix.
const (
	wallUnit = "wall-s"
	cpuUnit  = "cpu-s"
)

// metrics returns the figures of a run on the given number of rows, by unit.
func (m *systemRunResult) metrics(rows int64) map[string]float64 {
	out := map[string]float64{
		"ns/op": 1e9 * m.Seconds / float64(rows), wallUnit: m.Seconds, cpuUnit: m.CPUSeconds, "peak-MB": float64(m.PeakBytes) / 1e6, "loss": m.Loss,
	}
	for _, s := range m.Stages {
		out[s.Name+"-"+wallUnit], out[s.Name+"-"+cpuUnit] = s.Seconds, s.CPUSeconds
	}
	return out
}

// measureSystem runs one system once.
func (b *benchmark) measureSystem(ctx context.Context, system string, in generatedFiles) (*systemRunResult, error) {
	if system == Own {
		return b.timeLearnCommand(ctx, in)
	}
	script := filepath.Join(b.env.Scripts, "whole_file.py")
	out, _, err := process.RunAndMeasure(ctx, b.env.Python, script, system, in.train, in.test, "--label", in.Label, "--texts", strings.Join(in.Texts, ","))
	if err != nil {
		return nil, err
	}
	out = bytes.TrimSpace(out)
	var m systemRunResult
	return &m, json.Unmarshal(out[bytes.LastIndexByte(out, '\n')+1:], &m)
}

// timeLearnCommand times `tidemill learn` from the start of its process to the end, on an empty data directory.
func (b *benchmark) timeLearnCommand(ctx context.Context, in generatedFiles) (_ *systemRunResult, err error) {
	dir, err := os.MkdirTemp(b.Dir, "node")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	out, used, err := process.RunAndMeasure(ctx, b.Binary, "learn", in.train, "--label", in.Label, "--exit", "--no-job-file", "--json", "--data-dir", dir)
	if err != nil {
		return nil, err
	}
	var result struct {
		Model  string           `json:"model"`
		Stages []learnStageJSON `json:"stages"`
	}
	if err := json.Unmarshal(out, &result); err != nil {
		return nil, fmt.Errorf("the output of learn: %w", err)
	}
	m := &systemRunResult{Seconds: used.Seconds, CPUSeconds: used.CPUSeconds, PeakBytes: used.PeakBytes, Stages: result.Stages}
	m.Loss, err = b.measureServedLogLoss(ctx, dir, result.Model, in.test)
	return m, err
}

// measureServedLogLoss starts a node on the data directory dir, and returns the log loss of its answers for the rows of a file.
func (b *benchmark) measureServedLogLoss(ctx context.Context, dir, model, rows string) (_ float64, err error) {
	n, err := launch.StartChild(launch.Command{Program: b.Binary, DataDir: dir})
	if err != nil {
		return 0, err
	}
	defer n.Kill()
	if err := n.Ready(ctx); err != nil {
		return 0, err
	}
	out, err := process.Run(ctx, b.Binary, "evaluate", model, rows, "--json", "--data-dir", dir)
	if err != nil {
		return 0, err
	}
	var result struct {
		Loss *float64 `json:"log_loss"`
	}
	if err := json.Unmarshal(out, &result); err != nil || result.Loss == nil {
		return 0, errors.Join(errors.New("evaluate printed no log loss"), err)
	}
	return *result.Loss, nil
}
