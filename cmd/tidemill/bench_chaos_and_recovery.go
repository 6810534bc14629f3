package main

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench"
	"github.com/tidemill/tidemill/internal/cli/benchrun"
	"github.com/tidemill/tidemill/internal/cli/display"
)

func newBenchChaosCommand(a *app) *cobra.Command {
	var (
		seconds, runs, rate int
		seed                uint64
		dir, store, stream  string
		kinds               []string
		every               time.Duration
		keep                bool
	)
	cmd := &cobra.Command{
		Use:   "chaos",
		Short: "Inject faults into a cluster and check that each row is trained exactly once",
		Long: `Start a cluster of processes on this machine: a stream, two trainers, parameter servers, workers and
two serving replicas. A producer appends rows, a job counts them, and clients request predictions from
a second job. The seed determines the counting job's staleness, batch size, lanes and order. A job of
each other kind runs on the same rows: auto, windowed aggregates, a rival, a score column and a pipe.

Meanwhile faults are injected in an order that the seed determines. Processes are killed, paused and
stopped; their network is cut, slowed or made lossy; machines are lost with their disks. Afterwards
the producer and the job finish, and every snapshot is compared row by row with the acknowledged
rows.

Five faults take longer, and are drawn only in runs of 60 seconds or more or when --faults names
them: block (a firewall between two nodes), copy (a second node starts on a copy of the stream),
move (the stream gets another address), restore (the stream is replaced by its backup) and expire
(retention deletes rows on a full disk).

The exit code is 1 if a row is lost or counted twice, a job failed, no replica answered a request, or a
process exited unexpectedly. In that case the logs of all processes are kept.`,
		Example: `  tidemill bench chaos --seconds 60
  tidemill bench chaos --seconds 90 --runs 30 --json
  tidemill bench chaos --seconds 90 --seed 17`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if seconds < 1 || runs < 1 || rate < 1 || every <= 0 {
				return tidemill.Invalid("--seconds, --runs, --rate and --every must be above 0", "leave them out for their defaults")
			}
			for _, k := range kinds {
				if !slices.Contains(bench.FaultKinds(), k) {
					return tidemill.Invalid("unknown fault %q", "use "+strings.Join(bench.FaultKinds(), ", "), k)
				}
			}
			if !cmd.Flags().Changed("seed") {
				var b [8]byte
				_, _ = rand.Read(b[:])
				seed = uint64(binary.LittleEndian.Uint32(b[:])) // 32 bits, so that the seed is short enough to type
			}
			failed := 0
			for i := range runs {
				cfg := bench.ChaosConfig{
					Seed: seed + uint64(i), Kinds: kinds, Every: every, Lasts: time.Duration(seconds) * time.Second, Rate: rate, Store: store, Stream: stream,
					Events: a.printBenchEvent,
				}
				res, err := benchrun.RunChaosTest(cmd.Context(), a.console(), cfg, dir, keep)
				if err != nil {
					return err
				}
				if err := a.printResult(res, func(w io.Writer) { printChaosBenchResult(w, res) }); err != nil {
					return err
				}
				if !res.Passed() {
					failed++
				}
			}
			if failed > 0 {
				return fmt.Errorf("%d of %d runs have failed; see the problems above: %w", failed, runs, tidemill.ErrCorrupt)
			}
			return nil
		},
	}
	fl := cmd.Flags()
	fl.IntVar(&seconds, "seconds", 60, "seconds during which faults are injected")
	fl.IntVar(&runs, "runs", 1, "number of runs, each with its own seed")
	fl.IntVar(&rate, "rate", 300, "rows per second")
	fl.DurationVar(&every, "every", 2500*time.Millisecond, "mean time between two faults")
	fl.Uint64Var(&seed, "seed", 0, "seed of the first run (default a random one, which is printed)")
	fl.StringSliceVar(&kinds, "faults", nil, "inject only these kinds of fault: "+strings.Join(bench.FaultKinds(), ", ")+" (default all)")
	fl.StringVar(&store, "store", "", "URL of an object store that all processes access directly, such as s3://BUCKET (default: the store on the stream's node)")
	fl.StringVar(&stream, "stream", "", "nats://HOST:PORT of an external NATS cluster for the rows (default: the embedded stream)")
	fl.StringVar(&dir, "dir", "", "new directory for data and logs (default a temporary one)")
	fl.BoolVar(&keep, "keep", false, "keep the directory even if the run passes")
	_ = cmd.MarkFlagDirname("dir")
	return cmd
}

func printChaosBenchResult(w io.Writer, r *bench.ChaosResult) {
	fmt.Fprintf(w, "seed %d: %s examples in %d snapshots (%d compared row by row), %d generations, staleness %d, batches of %d\n",
		r.Seed, display.Count(r.Examples), r.Snapshots, r.SnapshotsChecked, r.Generations, r.Staleness, r.Batch)
	rounds := "a batch of each partition"
	if r.Lanes > 0 {
		rounds = fmt.Sprintf("in time order, lanes: %d", r.Lanes)
	}
	if r.SharedRounds > 0 {
		rounds += fmt.Sprintf("; %s had several pushes", display.Count(r.SharedRounds))
	}
	fmt.Fprintf(w, "  rounds    %s\n", rounds)
	var faults []string
	for role, kinds := range r.Kills {
		for kind, n := range kinds {
			faults = append(faults, fmt.Sprintf("%s %s %d", role, kind, n))
		}
	}
	slices.Sort(faults)
	fmt.Fprintf(w, "  faults    %s\n", strings.Join(faults, ", "))
	fmt.Fprintf(w, "  requests  %s, %d retried on the second replica, %d failed; %d versions answered\n",
		display.Count(r.Requests), r.RequestsRetried, r.RequestsFailed, r.Versions)
	if r.RequestsDuringRestore > 0 {
		fmt.Fprintf(w, "            %d got no answer while the replicas loaded a restored store\n", r.RequestsDuringRestore)
	}
	for _, role := range slices.Sorted(maps.Keys(r.RecoverySeconds)) {
		s := r.RecoverySeconds[role]
		fmt.Fprintf(w, "  %s killed: trains again after %.2f s (median of %d, at most %.2f s)\n", role, s.Median, s.Count, s.Max)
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
		fmt.Fprintf(w, "  logs and data are in %s\n", r.Dir)
	}
}

func newBenchRecoveryCommand(a *app) *cobra.Command {
	var cfg bench.RecoveryConfig
	var dir string
	cmd := &cobra.Command{
		Use:   "recovery",
		Short: "Kill each role repeatedly and measure the time until training resumes",
		Long: `Start a cluster of processes on this machine, with the stream on its own node, and fill a model.
Then repeatedly kill a worker, a parameter server, the leading trainer, and all roles but serving.

The result is the time from each kill to the first batch that is applied without the killed
processes. Clients request predictions throughout.`,
		Example: `  tidemill bench recovery
  tidemill bench recovery --role ps --repeat 3 --json`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if cfg.Rows < 1 || cfg.Repeat < 1 || cfg.Rate < 1 {
				return tidemill.Invalid("--rows, --repeat and --rate must be at least 1", "leave them out for their defaults")
			}
			known := []string{"worker", "ps", "trainer", bench.RoleAll}
			for _, r := range cfg.Roles {
				if !slices.Contains(known, r) {
					return tidemill.Invalid("unknown role %q", "use "+strings.Join(known, ", "), r)
				}
			}
			cfg.Events = a.printBenchEvent
			res, err := benchrun.MeasureRecoveryTimes(cmd.Context(), a.console(), cfg, dir)
			if err != nil {
				return err
			}
			return a.printResult(res, func(w io.Writer) { printRecoveryBenchResult(w, res, cfg.Roles) })
		},
	}
	fl := cmd.Flags()
	fl.StringSliceVar(&cfg.Roles, "role", []string{"worker", "ps", "trainer", bench.RoleAll}, "roles to kill")
	fl.IntVar(&cfg.Repeat, "repeat", 10, "kills of each role")
	fl.IntVar(&cfg.Rows, "rows", 2_000_000, "rows of 16 floats in the model's table")
	fl.IntVar(&cfg.Rate, "rate", 500, "rows appended per second")
	fl.StringVar(&dir, "dir", "", "new directory for data and logs (default a temporary one)")
	_ = cmd.MarkFlagDirname("dir")
	return cmd
}

func printRecoveryBenchResult(w io.Writer, r *bench.RecoveryResult, roles []string) {
	fmt.Fprintf(w, "time to train again, %s rows of 16 floats\n", display.Count(int64(r.Rows)))
	for _, role := range roles {
		s := r.RecoverySeconds[role]
		fmt.Fprintf(w, "  %-8s median %.2f s of %d, at most %.2f s\n", role, s.Median, s.Count, s.Max)
	}
	fmt.Fprintf(w, "  serving  %s requests, %d retried, %d failed\n", display.Count(r.Requests), r.RequestsRetried, r.RequestsFailed)
	for _, p := range r.Problems {
		fmt.Fprintf(w, "  PROBLEM  %s\n", p)
	}
}
