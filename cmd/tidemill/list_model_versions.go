package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/parse"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/trainer/judge"
)

func newVersionsCommand(a *app) *cobra.Command {
	var (
		p        connect.Target
		evidence bool
		watch    bool
	)
	cmd := &cobra.Command{
		Use:   "versions MODEL",
		Short: "List a model's versions with the gate's decision on each",
		Long: `List the newest 50 versions of a model with the gate's decision on each; --json lists all versions.
For versions retired long ago, only a summary line without evidence is kept.

LOSS (RMSE for a regression) and BASELINE are the losses on which the gate decided: that of the job's
newest versions and that of the constant baseline, on ROWS rows that were predicted before they were
trained on. NOTE gives the reason for any decision other than an ordinary publication.
tidemill explain MODEL@V has the details.`,
		Example: `  tidemill versions clicks
  tidemill versions clicks --watch
  tidemill versions clicks --json --evidence | jq 'select(.serves)'`,
		Args: argCountValidator(1, 1, "MODEL"),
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
			all, err := c.Versions(cmd.Context(), model, evidence || !a.json) // the table needs the evidence, which holds the losses
			if err != nil {
				return err
			}
			if a.json {
				return printJSONLines(a, all)
			}
			more := max(0, len(all)-shownVersions)
			if more > 0 {
				a.notef("showing the newest %d versions; list all with: tidemill versions %s --json", shownVersions, model)
			}
			for _, v := range all {
				if v.Served != nil {
					display.PrintParagraph(a.textWriter(), "served: ", v.Served.WithCertainty())
					fmt.Fprintln(a.out)
				}
			}
			// A model may have no job, and the list is complete without its alerts.
			if st, err := connect.CallJobService(cmd.Context(), c, model, c.Jobs.Get); err == nil && st.Alerts != nil {
				fmt.Fprintf(a.textWriter(), "alerts: %s\n\n", st.Alerts)
			}
			listVersions(a.textWriter(), all[more:], lossUnit(all))
			printFollowedVersions(a.textWriter(), all)
			return nil
		},
	}
	addTargetNodeFlags(cmd, &p)
	cmd.Flags().BoolVar(&evidence, "evidence", false, "with --json: include the checks behind each decision")
	cmd.Flags().BoolVar(&watch, "watch", false, "print the serving version and the status of candidates, then every change, until Ctrl-C")
	cmd.ValidArgsFunction = jobNameCompleter(&p)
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
				fmt.Fprintf(a.textWriter(), "%s  %s\n", display.Time(time.Now()), what)
			}
			printed[about] = what
		}
		switch s := st.Serves; {
		case s == nil:
			show("serves", "no version serves yet")
		case len(s.Constant) > 0:
			show("serves", fmt.Sprintf("the baseline serves in place of version %d: %s", s.Version, s.Why))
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
	if ctx.Err() != nil {
		return nil
	}
	return c.AddHintIfUnreachable(ctx, err)
}

// shownVersions is the maximum number of versions in the table.
const shownVersions = 50

// lossUnit returns the unit of a model's losses.
func lossUnit(all []judge.VersionStatus) numtext.LossUnit {
	return numtext.LossUnit{Regression: slices.ContainsFunc(all, func(v judge.VersionStatus) bool { return v.Served != nil && v.Served.Regression })}
}

func listVersions(w io.Writer, all []judge.VersionStatus, u numtext.LossUnit) {
	var rows [][]string
	for _, v := range all {
		serves, decision, reason := "", v.DecisionText(), v.Reason
		if len(v.Labels) > 0 {
			serves = " " + strings.Join(v.Labels, " ")
		}
		if v.Serves {
			serves += "←"
		}
		loss := []string{"–", "–", "–"}
		if values := baselineComparisonEvidence(v.Evidence); values != nil {
			loss = []string{display.Short(u.LossForDisplay(values["loss"])), display.Short(u.LossForDisplay(values["constant_loss"])), display.Count(int64(values["rows"]))}
			if decision == tidemill.Published && v.By == registry.ChampionGate {
				reason = "" // omit the reason, which only restates the losses
			} else if decision == tidemill.Superseded {
				reason, _, _ = strings.Cut(reason, ": ") // drop the text after the colon, which only restates the losses
			}
		}
		if v.Waits != "" {
			reason += ": " + v.Waits
		}
		if len(v.Constant) > 0 {
			reason += fmt.Sprintf("; %s serves in its place", describeBaseline(&v))
		}
		row := []string{display.Version(v.Number) + serves, decision, display.Count(v.Examples), display.Time(v.Created.Truncate(time.Second))}
		rows = append(rows, append(append(row, loss...), strings.TrimLeft(reason, ":; ")))
	}
	display.Table(w, "VERSION DECISION EXAMPLES CREATED "+strings.ToUpper(u.Name())+" BASELINE ROWS NOTE", rows)
}

// baselineComparisonEvidence returns the values of the check that compared a version with the baseline, or nil if the evidence has none.
func baselineComparisonEvidence(evidence []tidemill.Check) map[string]float64 {
	for _, c := range evidence {
		_, hasLoss := c.Values["loss"]
		if _, hasBaseline := c.Values["constant_loss"]; hasLoss && hasBaseline && c.Name != history.CheckServed {
			return c.Values
		}
	}
	return nil
}

// printFollowedVersions prints the quality, on the newest rows, of versions that were imported or have a version label such as
// "canary".
func printFollowedVersions(w io.Writer, all []judge.VersionStatus) {
	var rows [][]string
	for _, v := range all {
		if v.Recent != nil {
			rows = append(rows, append([]string{display.Version(v.Number)}, modelQualityTableCells(v.Recent)...))
		}
	}
	if len(rows) > 0 {
		fmt.Fprint(w, "\nOn the newest labelled rows\n")
		display.Table(w, "VERSION "+qualityHead, rows)
	}
}
