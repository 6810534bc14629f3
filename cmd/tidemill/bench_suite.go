package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill/bench"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/internal/cli/benchrun"
)

// addBenchSuiteFlags adds the flags that all benchmarks of the suite have.
func addBenchSuiteFlags(cmd *cobra.Command, f *benchrun.SuiteOptions) {
	fl := cmd.Flags()
	fl.StringVar(&f.Dir, "dir", "", "directory on the disk to measure; files written there are removed afterwards (default the temporary directory)")
	fl.StringVar(&f.HTML, "html", "", "write a self-contained HTML report with plots to this file")
	fl.IntVar(&f.Runs, "runs", 3, "repetitions of each measurement")
	fl.Uint64Var(&f.Seed, "seed", 1, "seed for rows and ids")
	_ = cmd.MarkFlagDirname("dir")
	_ = cmd.MarkFlagFilename("html", "html")
}

// runBenchmark runs one benchmark in a temporary directory, and prints its report as Go benchmark lines or as one line of JSON.
func (a *app) runBenchmark(f *benchrun.SuiteOptions, run func(dir string) (*report.Report, error)) error {
	return a.runBenchmarks(f, func(dir string, done func(*report.Report) error) error {
		r, err := run(dir)
		if err != nil {
			return err
		}
		return done(r)
	})
}

const suiteOutput = `

The output is Go benchmark lines, which benchstat reads. With --json it is one object; --html writes
a page with plots.`

func newBenchAllCommand(a *app) *cobra.Command {
	var (
		f     benchrun.SuiteOptions
		quick bool
		only  []string
	)
	cmd := &cobra.Command{
		Use:   "all",
		Short: "Run the whole suite",
		Long: `Run every benchmark of the suite that needs no Python, one after the other. --quick uses tiny sizes
and ends within a minute; it only checks that the benchmarks work.` + suiteOutput,
		Example: `  tidemill bench all --html bench.html > new.txt
  benchstat old.txt new.txt
  tidemill bench all --quick --json`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.runBenchmarks(&f, func(dir string, done func(*report.Report) error) error {
				binary, err := benchrun.Executable()
				if err != nil {
					return err
				}
				runs := 0
				if cmd.Flags().Changed("runs") {
					runs = f.Runs
				}
				return bench.All(cmd.Context(), bench.AllConfig{Dir: dir, Binary: binary, Seed: f.Seed, Runs: runs, Quick: quick, Only: only, Events: a.printBenchEvent, Done: done})
			})
		},
	}
	addBenchSuiteFlags(cmd, &f)
	fl := cmd.Flags()
	fl.BoolVar(&quick, "quick", false, "use tiny sizes, to check within a minute that the benchmarks work")
	fl.StringSliceVar(&only, "only", nil, "run only these benchmarks: "+strings.Join(bench.SuiteNames(), ", "))
	return cmd
}

// runBenchmarks runs several benchmarks, and prints each report as Go benchmark lines or as one line of JSON.
func (a *app) runBenchmarks(f *benchrun.SuiteOptions, run func(dir string, done func(*report.Report) error) error) error {
	return benchrun.Suite(f, run, func(r *report.Report) error {
		if a.json {
			return a.printJSON(r)
		}
		if err := report.GoLines(a.out, r); err != nil {
			return err
		}
		for _, n := range r.Notes {
			if _, err := fmt.Fprintf(a.out, "# %s\n", n); err != nil {
				return err
			}
		}
		return nil
	})
}
