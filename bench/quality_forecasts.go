package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/peerenv"
	"github.com/tidemill/tidemill/internal/node/backtest"
)

// ForecastResult holds the mean squared errors and the scaled errors on one set of series.
type ForecastResult struct {
	Set   string             `json:"set"`
	Delay string             `json:"delay"` // the horizon
	Rows  int64              `json:"rows"`  // number of scored rows
	Loss  float64            `json:"loss"`  // of the answers that clients would have got from Tidemill
	Naive float64            `json:"seasonal_naive"`
	Peers map[string]float64 `json:"peers"`
	// Coverage holds the shares of the labels in Tidemill's intervals of 80 and 95 %.
	Coverage []float64 `json:"coverage"`
	// ScaledError and PeersScaledError are like Loss and Peers, but each series counts equally (tidemill.SeriesErrors).
	ScaledError      float64            `json:"scaled_error"`
	PeersScaledError map[string]float64 `json:"peers_scaled_error"`
}

// Forecasts backtests a job that states only its label and delay on public series, and has statsforecast, LightGBM
// and a moving average forecast the same rows. Of cfg, it uses Binary, Dir, Venv, Python, Sets and Say.
func Forecasts(ctx context.Context, cfg QualityConfig) ([]ForecastResult, error) {
	var sets []struct {
		ForecastResult
		File, From string
	}
	if err := cfg.runPeers(ctx, "forecast", cfg.Venv+"-forecast", "forecast", &sets); err != nil {
		return nil, err
	}

	var out []ForecastResult
	for _, s := range sets {
		job := filepath.Join(cfg.Dir, "forecast.yaml")
		text := fmt.Appendf(nil, "model: forecast\nstream: {topic: rows}\nlabel: {column: y, type: regression, delay: %s}\n", s.Delay)
		if err := os.WriteFile(job, text, 0o600); err != nil {
			return nil, err
		}
		var got backtest.Result
		if err := runAndDecodeJSON(ctx, &got, cfg.Binary, "backtest", job, s.File, "--from", s.From, "--json"); err != nil {
			return nil, err
		}
		if got.All.Rows != s.Rows || got.All.SeasonalNaive == nil || got.All.Contenders[0].Series == nil {
			return nil, fmt.Errorf("%s: the backtest did not score %d rows as series", s.Set, s.Rows)
		}
		own := got.All.Contenders[0]
		s.Loss, s.Naive = own.Loss, *got.All.SeasonalNaive
		s.ScaledError = own.Series.ScaledError
		if own.Quantiles != nil {
			for _, in := range own.Quantiles.Intervals {
				s.Coverage = append(s.Coverage, in.Coverage)
			}
		}
		out = append(out, s.ForecastResult)
	}
	return out, nil
}

// runPeers runs the script of a protocol that brings its own data, and decodes its result into out. The script writes its
// sets to cfg.Dir. It runs in the environment venv, with the packages of the named lock file, and gets the flags as further arguments.
func (cfg *QualityConfig) runPeers(ctx context.Context, protocol, venv, lock string, out any, flags ...string) error {
	if cfg.File != "" {
		return tidemill.Invalid("the protocol %s has its own data", "to measure on a file, use tidemill backtest or tidemill evaluate", protocol)
	}
	env, err := setUpPythonEnv(ctx, venv, cfg.Python, filepath.Join(cfg.Dir, "scripts"), []string{lock}, cfg.Say)
	if err != nil {
		return err
	}
	if err := env.missing[lock]; err != nil {
		return err
	}
	args := append([]string{filepath.Join(env.scripts, protocol+".py"), cfg.Dir}, flags...)
	if len(cfg.Sets) > 0 {
		args = append(append(args, "--sets"), cfg.Sets...)
	}
	return runAndDecodeJSON(ctx, out, env.python, args...)
}

// runAndDecodeJSON runs a program on one thread, and decodes the JSON that it prints into out.
func runAndDecodeJSON(ctx context.Context, out any, program string, args ...string) error {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env, cmd.Stderr = append(os.Environ(), "OMP_NUM_THREADS=1", "OPENBLAS_NUM_THREADS=1"), &stderr
	text, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("%s: %w: %s", filepath.Base(args[0]), err, peerenv.LastLine(stderr.String()))
	}
	return json.Unmarshal(text, out)
}
