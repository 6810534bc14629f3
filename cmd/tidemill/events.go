package main

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
)

func newEventsCommand(a *app) *cobra.Command {
	var p connect.Target
	cmd := &cobra.Command{
		Use:   "events JOB",
		Short: "List a job's events, oldest first",
		Long: `List a job's events: when it was submitted, paused, resumed and ended, why it restarted from a
snapshot, when its rows filled the stream, its newest snapshots and savepoints, and the gate's
decisions on its newest versions.`,
		Example: `  tidemill events clicks
  tidemill events clicks --json | jq 'select(.kind == "generation")'`,
		Args: argCountValidator(1, 1, "JOB"),
		RunE: func(cmd *cobra.Command, given []string) error {
			c, err := p.Connect()
			if err != nil {
				return err
			}
			defer c.Close()
			all, err := connect.CallJobService(cmd.Context(), c, given[0], c.Jobs.Events)
			if err != nil {
				return err
			}
			if a.json {
				return printJSONLines(a, all)
			}
			listEvents(a.textWriter(), all)
			return nil
		},
	}
	addTargetNodeFlags(cmd, &p)
	cmd.ValidArgsFunction = jobNameCompleter(&p)
	return cmd
}

func listEvents(w io.Writer, all []jobrecord.Event) {
	var rows [][]string
	for _, h := range all {
		rows = append(rows, []string{display.Time(h.At), h.Kind, h.What})
	}
	display.Table(w, "TIME EVENT DETAILS", rows)
}
