package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/chart"
	"github.com/tidemill/tidemill/internal/history"
	"github.com/tidemill/tidemill/internal/replay"
	"github.com/tidemill/tidemill/jobs"
)

// summaryPage is what a report is made of.
type summaryPage struct {
	Model      string             `json:"model"`
	Serves     string             `json:"serves"`
	History    *history.Model     `json:"history"`
	Evaluation *replay.Evaluation `json:"evaluation,omitempty"`
	Figures    []chart.Figure     `json:"figures"`        // what the page draws
	HTML       string             `json:"html,omitempty"` // the file that was written
}

func newReport(a *app) *cobra.Command {
	var (
		p    peer
		f    evaluateFlags
		page string
	)
	cmd := &cobra.Command{
		Use:   "report MODEL[@V] [FILE|TOPIC]",
		Short: "Write an HTML report with charts about a model",
		Long: `Write one HTML file about a model: its loss over time next to a constant baseline, its calibration,
lag and freshness. Given a file or topic of labelled rows, the report also has the metrics of
tidemill evaluate, the precision-recall and ROC curves, and the importance of each column.

The file is self-contained and has no scripts. It contains the names of columns and classes, the
job's condition and the values of the --by column, but no other data from the rows.`,
		Example: `  tidemill report churn --html churn.html
  tidemill report churn last-month.csv --by country --html churn.html
  tidemill report churn --json`,
		Args: args(1, 2, "MODEL[@V]", "FILE|TOPIC"),
		RunE: func(cmd *cobra.Command, given []string) error {
			if len(given) > 1 {
				f.path = given[1]
			}
			if page == "" && !a.json {
				return tidemill.Invalid("no file to write the report to", "name one with --html FILE")
			}
			if err := f.check(cmd); err != nil {
				return err
			}
			if f.path == "" && (f.By != "" || f.All || f.Label != "" || len(f.Goals) > 0) {
				return tidemill.Invalid("--by, --all, --label and the flags for thresholds are about labelled rows", "name a file or topic that has them")
			}
			f.Importance = true
			return a.report(cmd.Context(), &p, &f, given[0], page)
		},
	}
	f.add(cmd, &p)
	cmd.Flags().StringVar(&page, "html", "", "file to write the page to")
	return cmd
}

func (a *app) report(ctx context.Context, p *peer, f *evaluateFlags, of, page string) error {
	model, _, err := parseAnswering(of)
	if err != nil {
		return err
	}
	c, err := p.connect()
	if err != nil {
		return err
	}
	defer c.close()
	out := summaryPage{Model: model, HTML: page}
	if out.History, out.Serves, err = c.history(ctx, model); err != nil {
		return err
	}
	if f.path != "" {
		if out.Evaluation, err = a.evaluate(ctx, p, f, of); err != nil {
			return err
		}
	}
	drawn := out.page(f.path)
	rows, past := drawn.Figures()
	out.Figures = slices.Concat(rows, past)
	if page != "" {
		if err := write(page, drawn); err != nil {
			return err
		}
	}
	return a.result(out, func(w io.Writer) { fmt.Fprintf(w, "the report on %s is in %s\n", model, page) })
}

// history asks how a model has done so far, and what serves.
func (c *cluster) history(ctx context.Context, model string) (*history.Model, string, error) {
	judged, err := history.Ask(ctx, commander{c}, model, nil)
	if err != nil {
		return nil, "", err
	}
	m := &history.Model{Judged: *judged, Now: history.Now{At: time.Now().UnixMilli()}}
	var list []jobs.Status
	if err := c.do(ctx, "", jobs.VerbJobs, nil, &list); err != nil {
		return nil, "", err
	}
	serves := "No version serves"
	for i := range list {
		j := &list[i]
		if j.Model != model || j.Pipe != nil {
			continue
		}
		switch {
		case len(j.Constant) > 0:
			serves = "A constant answers, since no version does better"
		case j.Champion > 0:
			serves = fmt.Sprintf("Version %d serves", j.Champion)
		}
		m.Now = jobs.Now(j)
		m.Learned, err = history.AskLearned(ctx, commander{c}, j.Job)
		return m, serves, err
	}
	if len(m.Versions) == 0 {
		return nil, "", fmt.Errorf("there is no model %q: %w", model, tidemill.ErrNotFound)
	}
	return m, "No job trains it", nil
}

// commander gives commands, and explains what nobody answers.
type commander struct{ c *cluster }

func (a commander) Command(ctx context.Context, job, verb string, args map[string]string) ([]byte, error) {
	var raw json.RawMessage
	err := a.c.do(ctx, job, verb, args, &raw)
	return raw, err
}

// page returns what is drawn; rows is where labelled ones are from.
func (r *summaryPage) page(rows string) *chart.Report {
	page := &chart.Report{Model: r.History, Serves: r.Serves, Zone: time.Local}
	if e := r.Evaluation; e != nil {
		page.Evaluation = &chart.Evaluation{
			Of: filepath.Base(rows), Version: e.Version, Result: e.Result, LowThresholds: e.LowThresholds, Curve: e.Curve, Choices: e.Choices,
			By: e.By, Slices: e.Slices[:min(len(e.Slices), mostReported)], Importance: e.Importance, Remarks: e.Remarks(count),
			Diagnostics: e.Diagnostics,
		}
	}
	return page
}

// write makes the page whole before it has its name, so that no half of one is sent to anybody.
func write(name string, page interface{ WriteHTML(io.Writer) error }) error {
	f, err := os.Create(name + ".part")
	if err != nil {
		return inputFile(name, err)
	}
	if err := errors.Join(page.WriteHTML(f), f.Close()); err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return os.Rename(f.Name(), name)
}

// mostReported is how many values of a column a report has.
const mostReported = 50
