package bench

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/tidemill/tidemill/bench/report"
)

// FeaturesConfig configures Features. Binary, Dir and Venv are required.
type FeaturesConfig struct {
	Binary       string // path of the tidemill program
	Dir          string // directory for the inputs and the nodes
	Venv, Python string // as in QualityConfig
	// Package is the folder python/src of the program's source. Without it, the cases for Python and gRPC are left out.
	Package string
	// Against and AgainstPackage name another program to measure, and its Python package. They may be empty.
	Against, AgainstPackage string
	Only                    []string // features to measure; default all
	Scale                   float64  // factor for the rows of all inputs
	Runs                    int
	Seed                    uint64
	Say                     func(string)
}

// Features measures the CPU time of each feature through each interface, as peers/features.py describes.
func Features(ctx context.Context, cfg FeaturesConfig) (*report.Report, error) {
	r := report.New("features", "CPU time of each feature through each interface, on a small input and on tenfold ones, beside a peer.")
	flags := []string{"--only", strings.Join(cfg.Only, ","), "--scale", fmt.Sprint(cfg.Scale), "--runs", fmt.Sprint(cfg.Runs), "--seed", fmt.Sprint(cfg.Seed)}
	for flag, path := range map[string]string{"--program": cfg.Binary, "--package": cfg.Package, "--against": cfg.Against, "--against-package": cfg.AgainstPackage} {
		if path == "" {
			continue
		}
		path, err := filepath.Abs(path)
		if err != nil {
			return nil, err
		}
		flags = append(flags, flag, path)
	}
	var runs []struct {
		Name, Peer string
		Rows       int64
		CPU        float64
		PeerCPU    float64 `json:"peer_cpu"`
		OtherCPU   float64 `json:"other_cpu"`
	}
	env := QualityConfig{Dir: cfg.Dir, Python: cfg.Python, Say: cfg.Say}
	if err := env.runPeers(ctx, "features", cfg.Venv, "features", &runs, flags...); err != nil {
		return nil, err
	}
	for _, run := range runs {
		metrics := map[string]float64{"cpu-s": run.CPU, "rows": float64(run.Rows)}
		if run.PeerCPU > 0 {
			metrics[run.Peer+"-cpu-s"], metrics["of-peer"] = run.PeerCPU, run.CPU/run.PeerCPU
		}
		if run.OtherCPU > 0 {
			metrics["of-other"] = run.CPU / run.OtherCPU
		}
		if feature, dimension, _ := strings.Cut(run.Name, "tenfold="); dimension != "none" {
			metrics["growth"] = run.CPU / r.Median(feature+"tenfold=none", "cpu-s")
		}
		r.Add(run.Name, 1, metrics)
	}
	if cfg.Package == "" {
		r.Note("the cases for Python and gRPC need --package, the folder python/src of a clone")
	}
	return r.Done(), nil
}
