package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/doctor"
	"github.com/tidemill/tidemill/internal/cli/topicctl"
	"github.com/tidemill/tidemill/internal/stream/refusals"
)

func newDoctorCommand(a *app) *cobra.Command {
	var p connect.Target
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Check this machine and the cluster for problems",
		Long: `Check the data directory, its disk, the default ports, the clock, and the certificate if --tls-cert
names one. If a node runs in the data directory or --server names one, also check the leader, the
members and the nodes assigned to each job, and report the appends that the cluster refused within
the last day.

Each check reports ok, warn or fail, with a remedy. The exit code is 1 if a check fails.`,
		Example: `  tidemill doctor
  tidemill doctor --server 10.0.0.5:7947 --json`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := p.Security.Validate(); err != nil {
				return err
			}
			cfg := doctor.Config{DataDir: connect.DataDir(p.DataDir), RPC: p.Server, Dial: p.Dial, Security: p.Security}
			cfg.Refusals = func(ctx context.Context) ([]refusals.Count, error) { return topicctl.Refusals(ctx, &p) }
			found := doctor.Examine(cmd.Context(), cfg)
			fails := 0
			for _, f := range found {
				if f.Status == doctor.Fail {
					fails++
				}
				if a.json {
					if err := a.printJSON(f); err != nil {
						return err
					}
				}
			}
			if !a.json {
				showDoctorFindings(a.textWriter(), found)
			}
			if fails > 0 {
				return fmt.Errorf("%d checks failed: %w", fails, errReported)
			}
			return nil
		},
	}
	addTargetNodeFlags(cmd, &p)
	return cmd
}

func showDoctorFindings(w io.Writer, found []doctor.Finding) {
	for _, f := range found {
		display.PrintParagraph(w, fmt.Sprintf("%-4s  ", f.Status), f.Check+": "+f.Detail)
		if f.Remedy != "" {
			display.PrintParagraph(w, "      → ", f.Remedy)
		}
	}
}
