package main

import (
	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill/bench"
)

func newBenchCommand(a *app) *cobra.Command {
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
	cmd.AddCommand(newBenchAllCommand(a), newBenchStreamCommand(a), newBenchPSCommand(a), newBenchKernelCommand(a), newBenchSnapshotCommand(a), newBenchServeCommand(a), newBenchSwapCommand(a), newBenchOverloadCommand(a), newBenchFreshnessCommand(a), newBenchScaleCommand(a), newBenchNetworkCommand(a), newBenchLargeCommand(a), newBenchPeersCommand(a), newBenchQualityCommand(a))
	cmd.AddCommand(newBenchChaosCommand(a), newBenchDiskCommand(a), newBenchRecoveryCommand(a), newBenchStalenessCommand(a), newBenchTrainCommand(a), newBenchGateCommand(a), newBenchIdleCommand(a))
	cmd.AddCommand(newBenchJobsCommand(a), newBenchBackupCommand(a), newBenchPartitionsCommand(a), newBenchSequencerCommand(a), newBenchLearnCommand(a), newBenchFeaturesCommand(a))
	return cmd
}

// printBenchEvent prints an event of a benchmark run with its time.
func (a *app) printBenchEvent(e bench.Event) { a.notef("%7.2f s  %s", e.At.Seconds(), e.Text) }
