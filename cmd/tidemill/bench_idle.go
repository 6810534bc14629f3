package main

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench"
	"github.com/tidemill/tidemill/internal/cli/benchrun"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

func newBenchIdleCommand(a *app) *cobra.Command {
	var cfg bench.IdleConfig
	var dir, profile, memory string
	cmd := &cobra.Command{
		Use:   "idle",
		Short: "Measure the CPU and memory of an idle node with many models and jobs",
		Long: `Start one process with all roles that serves models and runs jobs, each job on its own topic. Wait
until all rows are trained and the gate has decided on every version. Then measure the CPU time and
memory of the idle process.`,
		Example: `  tidemill bench idle
  tidemill bench idle --models 1000 --jobs 100 --json
  tidemill bench idle --models 100 --jobs 10 --cpu-profile idle.prof`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if cfg.Models < 1 || cfg.Jobs < 0 || cfg.Jobs > cfg.Models || cfg.Lasts <= 0 {
				return tidemill.Invalid("--models %d --jobs %d --lasts %v", "give at least one model, no more jobs than models, and a time above 0", cfg.Models, cfg.Jobs, cfg.Lasts)
			}
			if cfg.Dir, err = benchrun.Dir(dir, "idle"); err != nil {
				return err
			}
			defer os.RemoveAll(cfg.Dir)
			for _, p := range []struct {
				name string
				to   *io.Writer
			}{{profile, &cfg.Profile}, {memory, &cfg.Memory}} {
				if p.name == "" {
					continue
				}
				f, err := os.Create(p.name)
				if err != nil {
					return errtext.WithoutPath(err)
				}
				defer f.Close()
				*p.to = f
			}
			cfg.Events = a.printBenchEvent
			res, err := bench.Idle(cmd.Context(), cfg)
			if err != nil {
				return err
			}
			return a.printResult(res, func(w io.Writer) { printIdleBenchResult(w, res) })
		},
	}
	f := cmd.Flags()
	f.IntVar(&cfg.Models, "models", 100, "number of models, including those of the jobs; the rest are only served")
	f.IntVar(&cfg.Jobs, "jobs", 10, "number of running jobs")
	f.StringVar(&cfg.Architecture, "model", tidemill.Logistic, "model type of the jobs: "+strings.Join(bench.ClicksModels(), " or "))
	f.DurationVar(&cfg.Lasts, "lasts", 30*time.Second, "duration of the measurement")
	f.StringVar(&dir, "dir", "", "new directory for the data, removed afterwards (default a temporary one)")
	f.StringVar(&profile, "cpu-profile", "", "write a CPU profile of the idle period to this file")
	f.StringVar(&memory, "memory-profile", "", "write a profile of the memory in use to this file")
	_ = cmd.MarkFlagDirname("dir")
	return cmd
}

func printIdleBenchResult(w io.Writer, r *bench.IdleResult) {
	fmt.Fprintf(w, "%s models, %s jobs, idle for %.0f s\n", display.Count(int64(r.Models)), display.Count(int64(r.Jobs)), r.Seconds)
	fmt.Fprintf(w, "  CPU      %.2f %% of a core\n", r.CPUPercent)
	fmt.Fprintf(w, "  memory   %.0f MB, %.2f MB per model; %.0f MB without models\n", float64(r.Bytes)/1e6, r.BytesPerModel/1e6, float64(r.EmptyBytes)/1e6)
	fmt.Fprintf(w, "  threads  %s goroutines\n", display.Count(int64(r.Goroutines)))
}
