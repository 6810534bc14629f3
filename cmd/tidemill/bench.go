package main

import (
	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill/bench"
)

func newBench(a *app) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Run benchmarks and fault-injection tests",
		Example: `  tidemill bench chaos --seconds 60
  tidemill bench recovery --role ps --json
  tidemill bench staleness
  tidemill bench train`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newBenchAll(a), newBenchStream(a), newBenchPS(a), newBenchKernel(a), newBenchSnapshot(a), newBenchServe(a), newBenchSwap(a), newBenchOverload(a), newBenchFreshness(a), newBenchScale(a), newBenchNetwork(a), newBenchLarge(a), newBenchPeers(a), newBenchQuality(a))
	cmd.AddCommand(newBenchChaos(a), newBenchDisk(a), newBenchRecovery(a), newBenchStaleness(a), newBenchTrain(a), newBenchGate(a), newBenchIdle(a))
	cmd.AddCommand(newBenchJobs(a), newBenchBackup(a), newBenchPartitions(a), newBenchSequencer(a), newBenchLearn(a))
	return cmd
}

// printBenchEvent prints an event of a benchmark run with its time.
func (a *app) printBenchEvent(e bench.Event) { a.notef("%7.2f s  %s", e.At.Seconds(), e.Text) }
