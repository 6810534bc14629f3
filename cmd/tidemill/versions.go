package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/parse"
	"github.com/tidemill/tidemill/internal/rpc"
	"github.com/tidemill/tidemill/judge"
)

func newVersions(a *app) *cobra.Command {
	var (
		p        connect.Target
		evidence bool
		watch    bool
	)
	cmd := &cobra.Command{
		Use:   "versions MODEL",
		Short: "List a model's versions with the gate's decision on each",
		Long: `List the newest 50 versions of a model with the gate's decision on each; --json lists all versions.
For versions retired long ago, only a summary line without evidence is kept.`,
		Example: `  tidemill versions clicks
  tidemill versions clicks --watch
  tidemill versions clicks --json --evidence | jq 'select(.serves)'`,
		Args: args(1, 1, "MODEL"),
		RunE: func(cmd *cobra.Command, given []string) error {
			model, version, err := parse.Model(given[0])
			if err != nil {
				return err
			}
			if version != "" {
				return tidemill.Invalid("versions takes a model without a version", "for one version: tidemill explain "+given[0])
			}
			c, err := p.Connect()
			if err != nil {
				return err
			}
			defer c.Close()
			if watch {
				return a.watchModel(cmd.Context(), c, model)
			}
			all, err := c.Versions(cmd.Context(), model, evidence)
			if err != nil {
				return err
			}
			if a.json {
				return printEach(a, all)
			}
			more := max(0, len(all)-shownVersions)
			if more > 0 {
				a.notef("the newest %d; all with: tidemill versions %s --json", shownVersions, model)
			}
			for _, v := range all {
				if v.Served != nil {
					fmt.Fprintf(a.text(), "served: %s\n\n", v.Served)
				}
			}
			listVersions(a.text(), all[more:])
			listFollowed(a.text(), all)
			return nil
		},
	}
	targetFlags(cmd, &p)
	cmd.Flags().BoolVar(&evidence, "evidence", false, "with --json: include the checks behind each decision")
	cmd.Flags().BoolVar(&watch, "watch", false, "print the serving version and the status of candidates, then every change, until Ctrl-C")
	cmd.ValidArgsFunction = completeModel(&p)
	return cmd
}

// watchModel prints a line for each change of a model's champion or of a candidate's status, until ctx ends.
func (a *app) watchModel(ctx context.Context, c *connect.Cluster, model string) error {
	printed := map[string]string{}
	err := c.Judge.Watch(ctx, model, func(st *judge.State) error {
		if a.json {
			return a.printJSON(st)
		}
		show := func(about, what string) {
			if what != printed[about] {
				fmt.Fprintf(a.text(), "%s  %s\n", display.Time(time.Now()), what)
			}
			printed[about] = what
		}
		switch s := st.Serves; {
		case s == nil:
			show("serves", "nothing serves yet")
		case len(s.Constant) > 0:
			show("serves", fmt.Sprintf("%s answers in the place of version %d: %s", baselineText(s.Constant), s.Version, s.Why))
		default:
			show("serves", fmt.Sprintf("version %d serves: %s", s.Version, s.Why))
		}
		for _, v := range slices.Sorted(maps.Keys(st.Waits)) {
			show(fmt.Sprint(v), fmt.Sprintf("version %d is under test: %s", v, st.Waits[v]))
		}
		if st.Trouble != "" {
			show("trouble", st.Trouble)
		}
		return nil
	})
	var wire *rpc.Error
	switch {
	case ctx.Err() != nil:
		return nil
	case errors.As(err, &wire) && wire.Code == codes.Unimplemented:
		return tidemill.Invalid("the node at %s is older than this program and cannot be watched", "ask it again and again: tidemill versions "+model, c.Addr)
	}
	return c.AddRemedy(ctx, err)
}

// shownVersions is the maximum number of versions in the table.
const shownVersions = 50

func listVersions(w io.Writer, all []judge.VersionStatus) {
	var rows [][]string
	for _, v := range all {
		serves, decision, reason := "", v.Decision, v.Reason
		if len(v.Labels) > 0 {
			serves = " " + strings.Join(v.Labels, " ")
		}
		if v.Serves {
			serves += "←"
		}
		switch {
		case v.Provisional:
			decision += ", provisional"
		case v.Withdrawn:
			decision = "withdrawn"
		}
		if v.Waits != "" {
			reason += ": " + v.Waits
		}
		if len(v.Constant) > 0 {
			reason += fmt.Sprintf("; in its place %s answers", baselineText(v.Constant))
		}
		rows = append(rows, []string{display.Version(v.Number) + serves, decision, display.Version(v.Parent), display.Count(v.Examples), display.Time(v.Created), reason})
	}
	display.Table(w, "VERSION DECISION PARENT EXAMPLES CREATED WHY", rows)
}

// listFollowed prints the quality of imported and labelled versions on the newest rows.
func listFollowed(w io.Writer, all []judge.VersionStatus) {
	var rows [][]string
	for _, v := range all {
		if v.Recent != nil {
			rows = append(rows, append([]string{display.Version(v.Number)}, qualityCells(v.Recent)...))
		}
	}
	if len(rows) > 0 {
		fmt.Fprint(w, "\nOn the newest labelled rows\n")
		display.Table(w, "VERSION "+qualityHead, rows)
	}
}
