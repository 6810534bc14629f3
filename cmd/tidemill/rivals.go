package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

func newRivalsCommand(a *app) *cobra.Command {
	var p connect.Target
	cmd := &cobra.Command{
		Use:   "rivals MODEL",
		Short: "Compare a model's job with its rivals, imports and labelled versions",
		Long: `Compare everything that competes for a model in one table: its own job, rival jobs (submit --rival-of),
imported files (tidemill import) and labelled versions. The arrow marks the champion.

The figures are measured on the newest 5,000 labelled rows, without those that a contender was trained
on. LOSS is the log loss, or the RMSE of a regression. BASELINE is the loss of the best constant
prediction for the same rows.`,
		Example: `  tidemill submit deeper.yaml --rival-of fraud
  tidemill rivals fraud`,
		Args: argCountValidator(1, 1, "MODEL"),
		RunE: func(cmd *cobra.Command, given []string) error {
			model := given[0]
			if err := snapshot.CheckName("model", model); err != nil {
				return err
			}
			c, err := p.Connect()
			if err != nil {
				return err
			}
			defer c.Close()
			all, err := connect.CallJobService(cmd.Context(), c, model, c.History.Rivals)
			if err != nil {
				return err
			}
			if !a.json {
				listContenders(a.textWriter(), model, all)
				return nil
			}
			return printJSONLines(a, all)
		},
	}
	addTargetNodeFlags(cmd, &p)
	cmd.ValidArgsFunction = jobNameCompleter(&p)
	return cmd
}

func listContenders(w io.Writer, model string, all []wire.Contender) {
	if len(all) == 0 {
		fmt.Fprintf(w, "model %s has no rivals; add one with: tidemill submit JOB.yaml --rival-of %[1]s, or tidemill import %[1]s FILE\n", model)
		return
	}
	var rows [][]string
	for _, c := range all {
		if c.Serves {
			c.Name += " ←"
		}
		rows = append(rows, append(append([]string{c.Name, c.Kind, display.Version(c.Version)}, modelQualityTableCells(c.Recent)...), c.State))
	}
	display.Table(w, "NAME KIND VERSION "+qualityHead+" STATE", rows)
}

const qualityHead = "ROWS LOSS BASELINE ACCURACY AUC"

// modelQualityTableCells formats a model's row count, loss, baseline loss, accuracy and AUC as table cells.
func modelQualityTableCells(q *wire.Quality) []string {
	if q == nil {
		return []string{"0", "–", "–", "–", "–"}
	}
	cells := []string{display.Count(q.Rows)}
	for _, x := range []*float64{&q.Loss, &q.Baseline, q.Accuracy, q.AUC} {
		if x == nil {
			cells = append(cells, "–")
		} else {
			cells = append(cells, numtext.Short(*x))
		}
	}
	if q.Unit != (numtext.LossUnit{}).Metric() {
		cells[1] = q.Unit + " " + cells[1]
	}
	return cells
}
