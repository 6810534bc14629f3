package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/jobs"
)

func newJobsCommand(a *app) *cobra.Command {
	var p connect.Target
	cmd := &cobra.Command{
		Use:   "jobs",
		Short: "List all jobs",
		Long: `List all jobs. SERVED-LOSS is the loss of the served predictions on rows that they were not trained on,
at the job's label delay. BASELINE is the constant baseline's loss on the same rows. PROGRESSIVE and
ACCURACY are measured on the last 5,000 rows, each predicted just before it was trained on.
For a regression, all three losses are the RMSE. A job without a label shows its rate of alerts and
their budget instead. The problems of all jobs follow the table.`,
		Example: `  tidemill jobs
  tidemill jobs --json | jq -r .job`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := p.Connect()
			if err != nil {
				return err
			}
			defer c.Close()
			list, err := connect.CallWithRetry(cmd.Context(), c, c.Jobs.List)
			if err != nil {
				return err
			}
			if a.json {
				return printJSONLines(a, list)
			}
			listJobs(a.textWriter(), list)
			return nil
		},
	}
	addTargetNodeFlags(cmd, &p)
	return cmd
}

func listJobs(w io.Writer, list []jobs.Status) {
	if len(list) == 0 {
		fmt.Fprintln(w, "no jobs yet; submit one with: tidemill submit JOB.yaml")
		return
	}
	var rows [][]string
	early := false // true if some job's loss was measured before its label delay had passed since training
	for _, j := range list {
		if p := j.Pipe; p != nil {
			rows = append(rows, []string{j.Job, j.State, j.Topic + " → " + p.Into, display.Count(j.Examples), "–", "–", "–", "–", "–", jobStateReasonText(&j)})
			continue
		}
		if f := tidemill.FindFigure(j.Figures, tidemill.FigureAlertRate); f != nil {
			rows = append(rows, []string{j.Job, j.State, j.Topic, display.Count(j.Examples), display.Version(j.Champion), "alerts " + f.Text, f.BaselineText, "–", "–", jobStateReasonText(&j)})
			continue
		}
		accuracy := "–" // a regression has no accuracy
		if j.Recent.Accuracy > 0 {
			accuracy = display.Number(j.Recent.Accuracy)
		}
		loss, baseline, progressive := "–", "–", "–"
		if f := tidemill.FindFigure(j.Figures, tidemill.FigureServedLoss); f != nil && f.Value != nil {
			loss, baseline = f.Text, f.BaselineText
			if j.Served.Unit() != (numtext.LossUnit{}) {
				loss = f.Unit + " " + loss
			}
			if !j.Served.AtDelay {
				loss, early = loss+"*", true
			}
		}
		if f := tidemill.FindFigure(j.Figures, tidemill.FigureProgressiveLoss); f != nil {
			progressive = f.Text
		}
		rows = append(rows, []string{j.Job, j.State, j.Topic, display.Count(j.Examples), display.Version(j.Champion), loss, baseline, progressive, accuracy, jobStateReasonText(&j)})
	}
	display.Table(w, "JOB STATE TOPIC EXAMPLES LIVE SERVED-LOSS BASELINE PROGRESSIVE ACCURACY REASON", rows)
	if early {
		fmt.Fprintln(w, "* measured soon after training, not at the job's label delay")
	}
	printAllJobProblems(w, list)
}

// formatMetric formats a metric x that was measured on n examples, or returns a dash if n is 0.
func formatMetric(n int64, x float64) string {
	if n == 0 {
		return "–"
	}
	return display.Number(x)
}
