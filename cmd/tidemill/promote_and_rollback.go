package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/parse"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/trainer/judge"
)

func newPromoteCommand(a *app) *cobra.Command {
	return a.initPromoteOrRollbackCommand(judge.VerbPromote, &cobra.Command{
		Use:   "promote MODEL@V|MODEL --newest --why REASON",
		Short: "Serve a specific version, overriding the gate",
		Long: `Serve a version regardless of the gate's decision on it. The user and the reason are recorded
permanently. A version with damaged files is still refused.

The version serves until another one is promoted. --newest returns control to the gate, which then
serves the newest version again. If the job sets gate.prove to not_worse or harm, the version serves
only until the gate publishes a newer one.`,
		Example: `  tidemill promote clicks@12 --why "holiday traffic, agreed with the team"
  tidemill promote clicks --newest --why "the holidays are over"`,
		Args: argCountValidator(1, 1, "MODEL@V"),
	})
}

func newRollbackCommand(a *app) *cobra.Command {
	return a.initPromoteOrRollbackCommand(judge.VerbRollback, &cobra.Command{
		Use:   "rollback MODEL[@V] --why REASON",
		Short: "Roll back to an earlier version",
		Long: `Serve an earlier version again: the given one, or by default the one that served before the current
one. The user and the reason are recorded permanently.

Training continues. The earlier version serves until you run ` + "`tidemill promote MODEL --newest`" + `.
If the job sets gate.prove to not_worse or harm, it serves until the gate publishes a newer version.`,
		Example: `  tidemill rollback clicks --why "complaints since noon"`,
		Args:    argCountValidator(1, 1, "MODEL"),
	})
}

// initPromoteOrRollbackCommand adds the flags and the action of promote or rollback to cmd.
func (a *app) initPromoteOrRollbackCommand(verb string, cmd *cobra.Command) *cobra.Command {
	var (
		p      connect.Target
		why    string
		newest bool
	)
	cmd.RunE = func(cmd *cobra.Command, given []string) error {
		model, version, err := parse.Model(given[0])
		if err != nil {
			return err
		}
		switch {
		case newest && version != "":
			return tidemill.Invalid("version %s and --newest cannot be combined", "give one of them", version)
		case verb == judge.VerbPromote && version == "" && !newest:
			return tidemill.Invalid("promote needs a version", fmt.Sprintf("name one of `tidemill versions %s`, as %s@N, or give --newest", model, model))
		}
		if strings.TrimSpace(why) == "" {
			return tidemill.Invalid("--why is missing", "give a reason; it is recorded with the decision")
		}
		c, err := p.Connect()
		if err != nil {
			return err
		}
		defer c.Close()
		n, err := registry.ParseVersion(version)
		if err != nil {
			return err
		}
		order := judge.Order{Kind: verb, Model: model, Version: n, By: connect.UserName(), Why: why}
		rec, err := connect.CallWithRetry(cmd.Context(), c, func(ctx context.Context) (tidemill.Champion, error) { return c.Judge.ByHand(ctx, order) })
		if err != nil {
			return err
		}
		return a.printResult(rec, func(w io.Writer) {
			fmt.Fprintf(w, "version %d of %s serves now: %s\n", rec.Version, rec.Model, describeChampionChange(&rec))
		})
	}
	addTargetNodeFlags(cmd, &p)
	if verb == judge.VerbPromote {
		cmd.Flags().BoolVar(&newest, "newest", false, "undo a manual choice: let the gate serve the newest version again")
	}
	cmd.Flags().StringVar(&why, "why", "", "reason to record (required)")
	cmd.ValidArgsFunction = jobNameCompleter(&p)
	return cmd
}
