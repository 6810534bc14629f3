package main

import (
	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/start"
	"github.com/tidemill/tidemill/internal/model/scorer"
)

func newScorerCommand() *cobra.Command {
	var lanes int
	var memory int64
	cmd := &cobra.Command{
		Use:    start.ScorerCommand,
		Short:  "Compute predictions for the node that started this process",
		Hidden: true,
		Args:   argCountValidator(0, 0),
		RunE: func(*cobra.Command, []string) error {
			return start.RunScorerSubprocess(lanes, memory)
		},
	}
	cmd.Flags().IntVar(&lanes, "lanes", 0, "connections to the node")
	cmd.Flags().Int64Var(&memory, "memory", 0, "memory limit in bytes")
	return cmd
}

// newTestRunGraphCommand returns the hidden command that a trainer starts to test-run a graph in a separate process.
func newTestRunGraphCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: start.TrialCommand, Short: "Test-run a graph (started by a trainer)", Hidden: true, Args: argCountValidator(0, 0),
		RunE: func(*cobra.Command, []string) error {
			return scorer.ServeModelTestRun(a.in, display.UnwrapEscaper(a.out))
		},
	}
}
