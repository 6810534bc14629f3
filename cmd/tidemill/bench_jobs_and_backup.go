package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench"
	"github.com/tidemill/tidemill/internal/cli/benchrun"
	"github.com/tidemill/tidemill/internal/cli/display"
)

func newBenchJobsCommand(a *app) *cobra.Command {
	var cfg bench.ManyJobsConfig
	var dir string
	cmd := &cobra.Command{
		Use:   "jobs",
		Short: "Measure a cluster that runs many small jobs",
		Long: `Start one process per role on this machine, and submit many jobs, each on its own topic. Then
measure in several rounds how long tidemill jobs takes, how soon new rows in all topics are trained,
and how much memory each process needs.`,
		Example: `  tidemill bench jobs
  tidemill bench jobs --jobs 500 --json`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if cfg.Jobs < 1 || cfg.Rows < 1 || cfg.Rounds < 1 {
				return tidemill.Invalid("--jobs, --rows and --rounds must be at least 1", "leave them out for their defaults")
			}
			cfg.Events = a.printBenchEvent
			res, err := benchrun.MeasureManyJobs(cmd.Context(), a.console(), cfg, dir)
			if err != nil {
				return err
			}
			return a.printResult(res, func(w io.Writer) { printManyJobsBenchResult(w, res) })
		},
	}
	f := cmd.Flags()
	f.IntVar(&cfg.Jobs, "jobs", 200, "number of jobs and topics")
	f.IntVar(&cfg.Rows, "rows", 200, "rows appended to each topic in a round")
	f.IntVar(&cfg.Rounds, "rounds", 3, "number of measurements")
	f.StringVar(&dir, "dir", "", "new directory for data and logs (default a temporary one)")
	_ = cmd.MarkFlagDirname("dir")
	return cmd
}

func printManyJobsBenchResult(w io.Writer, r *bench.ManyJobsResult) {
	fmt.Fprintf(w, "%s jobs, median of %d rounds\n", display.Count(int64(r.Jobs)), r.ListSeconds.Count)
	fmt.Fprintf(w, "  listing        %.2f s, at most %.2f s; %.2f s of CPU\n", r.ListSeconds.Median, r.ListSeconds.Max, r.ListCPU.Median)
	fmt.Fprintf(w, "  training       %.2f s, at most %.2f s; %.2f s of CPU, for %s new rows in each topic\n",
		r.TrainSeconds.Median, r.TrainSeconds.Max, r.TrainCPU.Median, display.Count(int64(r.Rows)))
	for _, role := range slices.Sorted(maps.Keys(r.Bytes)) {
		fmt.Fprintf(w, "  %-14s %.0f MB\n", role, float64(r.Bytes[role])/1e6)
	}
}

func newBenchBackupCommand(a *app) *cobra.Command {
	var cfg bench.BackupConfig
	var dir string
	cmd := &cobra.Command{
		Use:   "backup",
		Short: "Measure what backups cost a training cluster, and check a restore",
		Long: `Start one process per role on this machine, and train a steady stream of rows. Periods without a
backup alternate with periods that begin with one. The result compares their speed and CPU time.

Then the stream's node is killed, and the last backup is restored at another address. The exit code
is 1 if a restored snapshot has another digest than its original, or if the finished job has lost a
row or counted one twice.`,
		Example: `  tidemill bench backup
  tidemill bench backup --rate 20000 --json`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if cfg.Rate < 1 || cfg.Pairs < 1 || cfg.Period <= 0 {
				return tidemill.Invalid("--rate, --backups and --period must be above 0", "leave them out for their defaults")
			}
			cfg.Events = a.printBenchEvent
			res, err := benchrun.MeasureBackups(cmd.Context(), a.console(), cfg, dir)
			if err != nil {
				return err
			}
			return a.printResult(res, func(w io.Writer) { printBackupBenchResult(w, res) })
		},
	}
	f := cmd.Flags()
	f.IntVar(&cfg.Rate, "rate", 5000, "rows appended per second")
	f.IntVar(&cfg.Pairs, "backups", 4, "number of backups")
	f.DurationVar(&cfg.Period, "period", 5*time.Second, "duration of each measurement")
	f.StringVar(&dir, "dir", "", "new directory for data and logs (default a temporary one)")
	_ = cmd.MarkFlagDirname("dir")
	return cmd
}

func printBackupBenchResult(w io.Writer, r *bench.BackupResult) {
	fmt.Fprintf(w, "%d backups at %s rows/s: %.2f s each (median), %.1f MiB in all\n", r.Backups, display.Count(int64(r.Rate)), r.BackupSeconds.Median, float64(r.Bytes)/(1<<20))
	period := func(name string, p bench.BackupPeriods) {
		fmt.Fprintf(w, "  %-9s %s rows/s trained, %.1f %% of a core\n", name, display.Count(int64(p.RowsPerSecond())), 100*p.CPUSeconds/p.Seconds)
	}
	period("without", r.Without)
	period("with", r.With)
	fmt.Fprintf(w, "  speed     %.1f %% of that without backups\n", 100*r.With.RowsPerSecond()/r.Without.RowsPerSecond())
	fmt.Fprintf(w, "  restored  %d snapshots with equal digests; the job finished with each of %s rows counted once\n", r.Restored, display.Count(r.Run.Examples))
}
