package main

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench"
	"github.com/tidemill/tidemill/internal/cli/benchrun"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/parse"
)

func newBenchDiskCommand(a *app) *cobra.Command {
	var (
		cfg        bench.SmallDiskConfig
		seconds    int
		disk, rate string
		keep       bool
	)
	cmd := &cobra.Command{
		Use:   "disk",
		Short: "Check that a node keeps working on a nearly full disk, also after a kill",
		Long: `Start a node with a small disk limit, a topic that grows continuously, a job that trains on it, and
a client that requests one prediction per second. The node is killed at peak disk usage and
restarted. At the end every acknowledged row must have been counted exactly once.

The exit code is 1 if the node exceeds its disk limit or exits unexpectedly; if training, new
versions or predictions stop; or if a row is lost or counted twice. In that case the node's log is
kept.`,
		Example: `  tidemill bench disk
  tidemill bench disk --disk 1GB --seconds 1800 --kills 3 --json`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if seconds < 1 || cfg.Kills < 0 {
				return tidemill.Invalid("--seconds must be above 0, and --kills must not be negative", "leave them out for their defaults")
			}
			if cfg.Disk, err = parse.Bytes(disk); err != nil {
				return err
			}
			if rate != "" {
				if cfg.Rate, err = parse.Bytes(rate); err != nil {
					return err
				}
			}
			cfg.Lasts = time.Duration(seconds) * time.Second
			cfg.Events = a.printBenchEvent
			res, err := benchrun.RunSmallDiskTest(cmd.Context(), a.console(), cfg, keep)
			if err != nil {
				return err
			}
			if err := a.printResult(res, func(w io.Writer) { printDiskBenchResult(w, res) }); err != nil {
				return err
			}
			if !res.Passed() {
				return fmt.Errorf("the run has failed; see the problems above: %w", tidemill.ErrCorrupt)
			}
			return nil
		},
	}
	fl := cmd.Flags()
	fl.StringVar(&disk, "disk", "128MiB", "disk limit of the node")
	fl.IntVar(&seconds, "seconds", 30, "minimum seconds to produce rows; production also lasts until the rows would fill the disk twice")
	fl.StringVar(&rate, "rate", "", "bytes of rows produced per second, such as 10MB (default as fast as the node accepts them)")
	fl.IntVar(&cfg.Kills, "kills", 1, "number of times the node is killed")
	fl.StringVar(&cfg.Dir, "dir", "", "new directory for data and logs (default a temporary one)")
	fl.BoolVar(&keep, "keep", false, "keep the directory even if the run passes")
	_ = cmd.MarkFlagDirname("dir")
	return cmd
}

func printDiskBenchResult(w io.Writer, r *bench.SmallDiskResult) {
	fmt.Fprintf(w, "a disk of %s, %s of rows in %.0f s: %s rows acknowledged, %s appends refused and retried\n",
		display.Size(r.Disk), display.Size(r.Produced), r.Seconds, display.Count(r.Rows), display.Count(r.Refused))
	fmt.Fprintf(w, "  disk use  %s at most, %s on average once the disk had filled, %s at the end\n", display.Size(r.Most), display.Size(r.Mean), display.Size(r.Last))
	fmt.Fprintf(w, "  requests  %s, answered by %s versions; the longest took %.2f s\n", display.Count(r.Requests), display.Count(int64(r.Versions)), r.LongestAnswer)
	fmt.Fprintf(w, "  pauses    at most %.2f s in training, and %.2f s between serving versions\n", r.LongestTraining, r.LongestVersion)
	for _, k := range r.Kills {
		fmt.Fprintf(w, "  killed    with %s in use: ready after %.1f s, training after %.1f s, answered with a newer version after %.1f s\n", display.Size(k.Used), k.Ready, k.Trained, k.Version)
	}
	for _, p := range r.Problems {
		fmt.Fprintf(w, "  PROBLEM   %s\n", p)
	}
	if r.LedgerExact {
		fmt.Fprintln(w, "  the ledger is exact")
	} else {
		fmt.Fprintln(w, "  THE LEDGER IS NOT EXACT")
	}
	if r.Dir != "" {
		fmt.Fprintf(w, "  log and data are in %s\n", r.Dir)
	}
}
