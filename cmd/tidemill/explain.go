package main

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/parse"
	"github.com/tidemill/tidemill/internal/cli/predict"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/stream/source/file/parquet"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/trainer/judge"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

func newExplainCommand(a *app) *cobra.Command {
	var r predict.Options
	cmd := &cobra.Command{
		Use:   "explain MODEL[@V]",
		Short: "Explain the gate's decision on a version, or a prediction",
		Long: `Explain a version: the decision on it, who made the decision and on what evidence, the part of the
stream it was trained on, and its parent version. Without @V this is the serving version, or the
newest one if none serves.

With --row or --file, explain a prediction instead. The rows are sent to serving, as with tidemill
predict. For each row, the first part shows the columns that the model computed (such as a card's
number of payments in the last hour), the time up to which windowed aggregates are current, and the
prediction.

A row that is no newer than the topic's newest event is a past event. It is found in the topic by its
time and its other columns, and gets the aggregates and joined columns that it had there. The command
fails if the topic no longer holds the rows that these need.

The second part shows each column's contribution to the prediction (Shapley values). The base value
is the mean output on a sample of the topic's recent rows. The base value and the contributions add
up to the log-odds of the named class, or to the predicted number. A third part shows the words of
a text that change the prediction the most.`,
		Example: `  tidemill explain clicks
  tidemill explain clicks@12 --json
  tidemill explain fraud --row '{"card": "c0441", "shop": "s03", "country": "home", "amount": 80}'`,
		Args: argCountValidator(1, 1, "MODEL[@V]"),
		RunE: func(cmd *cobra.Command, given []string) error {
			if len(r.Rows) > 0 || r.Path != "" {
				r.Model, r.Stdin, r.Console, r.Read.Parquet = given[0], a.in, a.console(), parquet.Open
				return predict.Explain(cmd.Context(), r, a.printExplainedRow)
			}
			for _, name := range []string{"serving", "format"} {
				if cmd.Flags().Changed(name) {
					return tidemill.Invalid("--%s needs rows to explain", "add --row or --file to name the rows to explain", name)
				}
			}
			model, version, err := parse.Model(given[0])
			if err != nil {
				return err
			}
			c, err := r.Target.Connect()
			if err != nil {
				return err
			}
			defer c.Close()
			n, err := registry.ParseVersion(version)
			if err != nil {
				return err
			}
			if n == 0 {
				if n, err = c.ChampionOrNewestVersion(cmd.Context(), model); err != nil {
					return err
				}
			}
			e, err := c.Explain(cmd.Context(), model, n)
			if err != nil {
				return err
			}
			return a.printResult(e, func(w io.Writer) { showVersionDecision(w, e) })
		},
	}
	addTargetNodeFlags(cmd, &r.Target)
	addStreamFlags(cmd, &r.Target, &r.StreamURL)
	addPredictRequestFlags(cmd, &r)
	cmd.ValidArgsFunction = jobNameCompleter(&r.Target)
	return cmd
}

// showVersionDecision prints the decision on a version, its origin and the evidence.
func showVersionDecision(w io.Writer, e judge.Explanation) {
	fmt.Fprintf(w, "%s, version %d: ", e.Model, e.Number)
	switch {
	case e.Serves && e.Provisional:
		fmt.Fprint(w, "it serves provisionally: it is not proven yet.\n")
	case e.Serves:
		fmt.Fprint(w, "it serves.\n")
	case len(e.Constant) > 0 && !e.Withdrawn:
		fmt.Fprint(w, "it has not passed the gate, and the baseline serves in its place until a version does.\n")
	case len(e.Constant) > 0:
		fmt.Fprintf(w, "it was withdrawn, and %s serves in its place until a version does better.\n", describeBaseline(&e.VersionStatus))
	case e.Withdrawn:
		fmt.Fprint(w, "it was withdrawn, and another version serves now.\n")
	case e.Decision == tidemill.Published:
		fmt.Fprint(w, "it was published, and another version serves now.\n")
	default:
		fmt.Fprintf(w, "it does not serve; it is %s.\n", e.Decision)
	}
	if e.Served != nil {
		display.PrintParagraph(w, "Served: ", e.Served.WithCertainty()+".")
	}
	if len(e.Labels) > 0 {
		fmt.Fprintf(w, "Requests can select it by label: %s.\n", strings.Join(e.Labels, ", "))
	}
	fmt.Fprint(w, "\nWhy\n")
	why := e.Decision
	if e.By != "" {
		why += " by " + e.By
	}
	if n := len(e.Decisions); n > 0 {
		why += " on " + display.Time(e.Decisions[n-1].At)
	}
	display.PrintParagraph(w, "  ", why+": "+e.Reason)
	if e.Waits != "" {
		display.PrintParagraph(w, "  ", e.Waits)
	}
	if c := e.Champion; c != nil {
		text := describeChampionChange(c) + " on " + display.Time(c.At)
		if c.Why != "" && c.Why != e.Reason {
			text += ": " + c.Why
		}
		display.PrintParagraph(w, "  ", text)
	}

	fmt.Fprint(w, "\nOrigin\n")
	row := newNameValuePrinter(w, 10)
	row("examples", "%s, up to offsets %v", display.Count(e.Examples), []int64(e.Cut))
	if e.Watermark > 0 {
		row("watermark", "every event up to %s", display.Time(time.UnixMilli(e.Watermark)))
	}
	if e.Parent > 0 {
		row("parent", "version %d was serving when this one was created", e.Parent)
	} else {
		row("parent", "no version was serving when this one was created")
	}
	if e.Imported() {
		row("import", "a model file, imported %s", display.Time(e.Created))
	} else {
		row("snapshot", "%d of job %s, lineage %s, taken %s", e.Snapshot, e.Job, e.Lineage, display.Time(e.Created))
	}
	row("spec", "%s", e.SpecHash)
	row("digest", "%s", e.Digest)
	if e.Profile != "" {
		row("numerics", "%s", e.Profile)
	}
	showInferredColumnUses(w, e.Choice)
	if len(e.Evidence) > 0 {
		fmt.Fprint(w, "\nEvidence\n")
		var rows [][]string
		for _, c := range e.Evidence {
			rows = append(rows, []string{"  " + c.Name, c.Status, c.Detail})
		}
		display.Table(w, "  CHECK STATUS FINDING", rows)
	}
	if n := len(e.Decisions); n > 1 {
		fmt.Fprint(w, "\nEarlier decisions\n")
		for _, d := range e.Decisions[:n-1] {
			display.PrintParagraph(w, "  "+display.Time(d.At)+"  ", fmt.Sprintf("%s by %s: %s", d.Decision, d.By, d.Reason))
		}
	}
}

// describeBaseline describes the baseline that serves in place of a version. The values are left out for a regression and for
// a task with its own metrics, whose baselines need not be constant.
func describeBaseline(v *judge.VersionStatus) string {
	if v.Served != nil && (v.Served.Regression || v.Served.Metrics != nil) || !v.Withdrawn {
		return "the baseline"
	}
	words := make([]string, len(v.Constant))
	for i, x := range v.Constant {
		words[i] = numtext.Short(x)
	}
	return "the baseline (" + strings.Join(words, " ") + ")"
}

// describeChampionChange describes in words how a record changed the serving version, for example by a promotion or a rollback.
func describeChampionChange(c *tidemill.Champion) string {
	switch c.Kind {
	case registry.ChampionGate:
		return "made champion by the gate"
	case judge.VerbPromote:
		return "promoted to champion by " + c.By
	case judge.VerbRollback:
		return "made champion in a rollback by " + c.By
	case gate.KindWithdraw:
		return "withdrawn by " + c.By
	}
	return fmt.Sprintf("made champion by %s (%s)", c.By, c.Kind)
}
