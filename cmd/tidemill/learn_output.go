package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/learn"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// printLearnResult prints the result of learn.
func (a *app) printLearnResult(r *learn.Result, label string) error {
	r.Reason = a.commands.rewrite(r.Reason)
	for i := range r.Notes {
		r.Notes[i] = a.commands.rewrite(r.Notes[i])
	}
	return a.printResult(r, func(w io.Writer) {
		showInferredColumnUses(w, r.Status.Choice)
		for _, n := range r.RunNotes {
			display.PrintParagraph(w, "  note: ", n)
		}
		if r.Alerts != nil {
			showUnusualRows(w, r)
		} else {
			showServedAndProgressiveLoss(w, r, label)
		}
		showChampionAndExampleRequests(w, r)
		if r.JobFile != "" {
			fmt.Fprintf(w, "\nThe job file with all inferred settings is %s\n", r.JobFile)
		}
	})
}

// showServedAndProgressiveLoss prints the served loss, and below it the progressive loss.
func showServedAndProgressiveLoss(w io.Writer, r *learn.Result, label string) {
	fmt.Fprintf(w, "\n%s: trained on %s rows, %s rows/s\n", r.Model, display.Count(r.Rows), display.Count(int64(r.RowsPerSecond)))
	if r.Served != nil {
		display.PrintParagraph(w, "  served       ", r.Served.String())
	}
	showTaskMetrics(w, 12, r.Served)
	showSeriesErrors(w, 12, r.Served)
	p, u := r.Status.Progress, r.Status.ProgressiveUnit()
	f := p.Figure(u)
	fmt.Fprintf(w, "  progressive  %s %s, baseline %s (ratio %.3f), on all rows, each predicted just before it was trained on\n", u.Name(), f.Text, f.BaselineText, u.LossRatioForDisplay(p.Ratio()))
	if r.Progressive.Accuracy != nil {
		fmt.Fprintf(w, "               accuracy %s; repeating the last label: %s\n", display.Percent(p.Accuracy), display.Percent(p.NoChangeAccuracy))
	}
	display.PrintParagraph(w, "", "\n"+r.Verdict)
	if s := r.Served; s.HasLosses() && r.Task == tidemill.Regression && s.Name == "" {
		baseline := "which predicts the mean"
		if r.OwnBaseline != "" {
			baseline = "a " + r.OwnBaseline
		}
		fmt.Fprintf(w, "The RMSE of %q is %s; the baseline, %s, has %s.\n", label, display.Short(u.LossForDisplay(learn.ModelLoss(s))), baseline, display.Short(u.LossForDisplay(s.Baseline)))
	}
	fmt.Fprint(w, r.LeakWarning)
}

// showChampionAndExampleRequests prints the champion, its evidence and example requests. If no version serves, it prints the reason.
func showChampionAndExampleRequests(w io.Writer, r *learn.Result) {
	st, v := &r.Status, r.Version
	switch {
	case v == nil:
		fmt.Fprintf(w, "\nNo version was created: %s rows are too few.\n", display.Count(st.Examples))
		return
	case len(v.Constant) > 0 && r.OwnBaseline != "":
		display.PrintParagraph(w, "", fmt.Sprintf("\nThe baseline serves: requests get the %s. Version %d is %s: %s", r.OwnBaseline, v.Number, v.Decision, v.Reason))
		return
	case !v.Serves:
		display.PrintParagraph(w, "", fmt.Sprintf("\nNo version serves yet. Version %d is %s: %s", v.Number, v.Decision, v.Reason))
		if !strings.Contains(v.Reason, "tidemill promote") {
			fmt.Fprintf(w, "To serve it anyway: tidemill promote %s@%d\n", st.Model, v.Number)
		}
		return
	}
	if v.Provisional || v.By != registry.ChampionGate || baselineComparisonEvidence(v.Evidence) == nil {
		display.PrintParagraph(w, "", fmt.Sprintf("\nVersion %d serves: %s", v.Number, v.Reason))
	} else {
		display.PrintParagraph(w, "", fmt.Sprintf("\nVersion %d serves: it passed the gate. For the evidence, run: tidemill explain %s", v.Number, st.Model))
	}
	predict, curl, err := r.Example.Predict, r.Example.Curl, r.Example.Err
	if err != nil {
		fmt.Fprintf(w, "\nThe model does not answer requests yet: %s\n", errtext.StripErrorKinds(err.Error()))
		return
	}
	if r.NodeStops {
		fmt.Fprintf(w, "\nServe it and request a prediction:\n  tidemill start\n  %s\n", predict)
		return // omit the curl command, because the next node may have another address
	}
	fmt.Fprintf(w, "\nRequest a prediction:\n  %s\n", predict)
	if curl != "" {
		fmt.Fprintf(w, "  %s\n", curl)
	}
}
