package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/registry"
	"github.com/tidemill/tidemill/internal/rpc"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/timetext"
	"github.com/tidemill/tidemill/judge"
)

// parseModel reads MODEL or MODEL@V; version is "" for the champion.
func parseModel(s string) (model, version string, err error) {
	model, version, has := strings.Cut(s, "@")
	if err := snapshot.CheckName("model", model); err != nil {
		return "", "", err
	}
	if !has {
		return model, "", nil
	}
	version = strings.TrimPrefix(version, "v")
	if version == "champion" {
		return model, "", nil
	}
	if n, err := strconv.ParseInt(version, 10, 64); err != nil || n < 1 {
		return "", "", tidemill.Invalid("%q names no version", "write MODEL@N with N from 1 on", s)
	}
	return model, version, nil
}

// parseAnswering reads MODEL, MODEL@V or MODEL@LABEL, for requests.
func parseAnswering(s string) (model, version string, err error) {
	if model, name, has := strings.Cut(s, "@"); has && (name == "previous" || registry.CheckLabel(name) == nil) {
		return model, name, snapshot.CheckName("model", model)
	}
	return parseModel(s)
}

func newVersions(a *app) *cobra.Command {
	var (
		p        peer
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
			model, version, err := parseModel(given[0])
			if err != nil {
				return err
			}
			if version != "" {
				return tidemill.Invalid("versions takes a model without a version", "for one version: tidemill explain "+given[0])
			}
			c, err := p.connect()
			if err != nil {
				return err
			}
			defer c.close()
			if watch {
				return a.watchModel(cmd.Context(), c, model)
			}
			all, err := c.versions(cmd.Context(), model, evidence)
			if err != nil {
				return err
			}
			if a.json {
				for _, v := range all {
					if err := a.line(v); err != nil {
						return err
					}
				}
				return nil
			}
			more := max(0, len(all)-shownVersions)
			if more > 0 {
				a.say("the newest %d; all with: tidemill versions %s --json", shownVersions, model)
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
	p.flags(cmd)
	cmd.Flags().BoolVar(&evidence, "evidence", false, "with --json: include the checks behind each decision")
	cmd.Flags().BoolVar(&watch, "watch", false, "print the serving version and the status of candidates, then every change, until Ctrl-C")
	cmd.ValidArgsFunction = p.completeModel
	return cmd
}

// watchModel tells how judging a model goes on, a line for all that has changed.
func (a *app) watchModel(ctx context.Context, c *cluster, model string) error {
	told := map[string]string{}
	err := c.near.Watch(ctx, model, func(st *judge.State) error {
		if a.json {
			return a.line(st)
		}
		say := func(about, what string) {
			if what != told[about] {
				fmt.Fprintf(a.text(), "%s  %s\n", stamp(time.Now()), what)
			}
			told[about] = what
		}
		switch s := st.Serves; {
		case s == nil:
			say("serves", "nothing serves yet")
		case len(s.Constant) > 0:
			say("serves", fmt.Sprintf("%s answers in the place of version %d: %s", constant(s.Constant), s.Version, s.Why))
		default:
			say("serves", fmt.Sprintf("version %d serves: %s", s.Version, s.Why))
		}
		for _, v := range slices.Sorted(maps.Keys(st.Waits)) {
			say(fmt.Sprint(v), fmt.Sprintf("version %d is under test: %s", v, st.Waits[v]))
		}
		if st.Trouble != "" {
			say("trouble", st.Trouble)
		}
		return nil
	})
	var wire *rpc.Error
	switch {
	case ctx.Err() != nil:
		return nil
	case errors.As(err, &wire) && wire.Code == codes.Unimplemented:
		return tidemill.Invalid("the node at %s is older than this program and cannot be watched", "ask it again and again: tidemill versions "+model, c.addr)
	}
	return c.explain(ctx, err)
}

// shownVersions is how many versions the table has.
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
			reason += fmt.Sprintf("; in its place %s answers", constant(v.Constant))
		}
		rows = append(rows, []string{version(v.Number) + serves, decision, version(v.Parent), count(v.Examples), stamp(v.Created), reason})
	}
	table(w, "VERSION DECISION PARENT EXAMPLES CREATED WHY", rows)
}

// listFollowed prints how imported and labelled versions do on the newest rows.
func listFollowed(w io.Writer, all []judge.VersionStatus) {
	var rows [][]string
	for _, v := range all {
		if v.Recent != nil {
			rows = append(rows, append([]string{version(v.Number)}, qualityCells(v.Recent)...))
		}
	}
	if len(rows) > 0 {
		fmt.Fprint(w, "\nOn the newest labelled rows\n")
		table(w, "VERSION "+qualityHead, rows)
	}
}

// constant writes what answers where no version does better.
func constant(values []float32) string {
	words := make([]string, len(values))
	for i, v := range values {
		words[i] = strconv.FormatFloat(float64(v), 'g', 4, 32)
	}
	return "the constant " + strings.Join(words, " ")
}

// stamp formats a time so that flags accept it, or returns a dash for the zero time.
func stamp(t time.Time) string {
	if t.IsZero() {
		return "–"
	}
	return timetext.Format(t)
}

// completeModel completes the first argument with the models that are being trained.
func (p *peer) completeModel(cmd *cobra.Command, given []string, _ string) ([]string, cobra.ShellCompDirective) {
	return p.names(cmd.Context(), len(given)), cobra.ShellCompDirectiveNoFileComp
}

func newExplain(a *app) *cobra.Command {
	var (
		p peer
		r rowFlags
	)
	cmd := &cobra.Command{
		Use:   "explain MODEL[@V]",
		Short: "Explain the gate's decision on a version, or a prediction",
		Long: `Explain a version: the decision on it, who made the decision and on what evidence, the part of the
stream it was trained on, and its parent version. Without @V this is the serving version, or the
newest one if none serves.

With --row or --file, explain a prediction instead. The rows are sent to serving, as with tidemill
predict. For each row, the first table shows the columns that the model computed (such as a card's
number of payments in the last hour), the time up to which windowed aggregates are current, and the
prediction.

The second table shows each column's contribution to the prediction (Shapley values). The base value
is the mean output on a sample of the topic's recent rows. The base value and the contributions add
up to the log-odds of the named class, or to the predicted number. A third table shows the words of
a text that change the prediction the most.`,
		Example: `  tidemill explain clicks
  tidemill explain clicks@12 --json
  tidemill explain fraud --row '{"card": "c0441", "shop": "s03", "country": "home", "amount": 80}'`,
		Args: args(1, 1, "MODEL[@V]"),
		RunE: func(cmd *cobra.Command, given []string) error {
			if len(r.typed) > 0 || r.path != "" {
				return a.about(cmd.Context(), &p, &r, given[0], true)
			}
			for _, name := range []string{"serving", "format"} {
				if cmd.Flags().Changed(name) {
					return tidemill.Invalid("--%s without rows", "add --row or --file to name the rows to explain", name)
				}
			}
			model, version, err := parseModel(given[0])
			if err != nil {
				return err
			}
			c, err := p.connect()
			if err != nil {
				return err
			}
			defer c.close()
			n, err := registry.ParseVersion(version)
			if err != nil {
				return err
			}
			if n == 0 {
				if n, err = c.current(cmd.Context(), model); err != nil {
					return err
				}
			}
			e, err := judged(cmd.Context(), c, judge.VerbExplain, map[string]string{"model": model, "version": strconv.FormatInt(n, 10)},
				func(ctx context.Context) (judge.Explanation, error) { return c.near.Explain(ctx, model, n) })
			if err != nil {
				return err
			}
			return a.result(e, func(w io.Writer) { tell(w, e) })
		},
	}
	p.flags(cmd)
	r.flags(cmd)
	cmd.ValidArgsFunction = p.completeModel
	return cmd
}

// current returns the version of a model that serves, or the newest where none does.
func (c *cluster) current(ctx context.Context, model string) (int64, error) {
	versions, err := c.versions(ctx, model, false)
	if err != nil {
		return 0, err
	}
	for _, v := range versions {
		if v.Serves {
			return v.Number, nil
		}
	}
	if len(versions) == 0 {
		return 0, fmt.Errorf("model %q has no version: %w", model, tidemill.ErrNotFound)
	}
	return versions[len(versions)-1].Number, nil
}

// tell writes a version's story.
func tell(w io.Writer, e judge.Explanation) {
	fmt.Fprintf(w, "%s, version %d: ", e.Model, e.Number)
	switch {
	case e.Serves && e.Provisional:
		fmt.Fprint(w, "it serves provisionally: it is not proven yet.\n")
	case e.Serves:
		fmt.Fprint(w, "it serves.\n")
	case len(e.Constant) > 0:
		fmt.Fprintf(w, "it was withdrawn, and %s answers in its place until a version does better.\n", constant(e.Constant))
	case e.Withdrawn:
		fmt.Fprint(w, "it was withdrawn, and another version serves now.\n")
	case e.Decision == tidemill.Published:
		fmt.Fprint(w, "it was published, and another version serves now.\n")
	default:
		fmt.Fprintf(w, "it does not serve; it is %s.\n", e.Decision)
	}
	if e.Served != nil {
		fmt.Fprintf(w, "Served: %s.\n", e.Served)
	}
	if len(e.Labels) > 0 {
		fmt.Fprintf(w, "Requests can select it by label: %s.\n", strings.Join(e.Labels, ", "))
	}
	fmt.Fprintf(w, "\nWhy\n  %s", e.Decision)
	if e.By != "" {
		fmt.Fprintf(w, " by %s", e.By)
	}
	if n := len(e.Decisions); n > 0 {
		fmt.Fprintf(w, " on %s", stamp(e.Decisions[n-1].At))
	}
	fmt.Fprintf(w, ": %s\n", e.Reason)
	if e.Waits != "" {
		fmt.Fprintf(w, "  %s\n", e.Waits)
	}
	if c := e.Champion; c != nil {
		fmt.Fprintf(w, "  made live by %s (%s) on %s, champion record %d", c.By, c.Kind, stamp(c.At), c.Seq)
		if c.Why != "" && c.Why != e.Reason {
			fmt.Fprintf(w, ": %s", c.Why)
		}
		fmt.Fprintln(w)
	}
	fmt.Fprint(w, "\nOrigin\n")
	row := func(name, format string, args ...any) {
		fmt.Fprintf(w, "  %-10s %s\n", name, fmt.Sprintf(format, args...))
	}
	row("examples", "%s, up to offsets %v", count(e.Examples), []int64(e.Cut))
	if e.Watermark > 0 {
		row("watermark", "every event up to %s", stamp(time.UnixMilli(e.Watermark)))
	}
	if e.Parent > 0 {
		row("parent", "version %d was serving when this one was created", e.Parent)
	} else {
		row("parent", "no version was serving when this one was created")
	}
	if e.Imported() {
		row("import", "a model file, imported %s", stamp(e.Created))
	} else {
		row("snapshot", "%d of job %s, lineage %s, made %s", e.Snapshot, e.Job, e.Lineage, stamp(e.Created))
	}
	row("spec", "%s", e.SpecHash)
	row("digest", "%s", e.Digest)
	if e.Profile != "" {
		row("numerics", "%s", e.Profile)
	}
	showChoice(w, e.Choice)
	if len(e.Evidence) > 0 {
		fmt.Fprint(w, "\nEvidence\n")
		var rows [][]string
		for _, c := range e.Evidence {
			rows = append(rows, []string{"  " + c.Name, c.Status, c.Detail})
		}
		table(w, "  CHECK STATUS FINDING", rows)
	}
	if n := len(e.Decisions); n > 1 {
		fmt.Fprint(w, "\nEarlier decisions\n")
		for _, d := range e.Decisions[:n-1] {
			fmt.Fprintf(w, "  %s  %s by %s: %s\n", stamp(d.At), d.Decision, d.By, d.Reason)
		}
	}
}
