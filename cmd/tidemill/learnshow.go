package main

import (
	"fmt"
	"io"
	"math"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/learn"
)

// printLearned prints the result of learn.
func (a *app) printLearned(r *learn.Result, label string) error {
	r.Reason = a.commands.rewrite(r.Reason)
	for i := range r.Notes {
		r.Notes[i] = a.commands.rewrite(r.Notes[i])
	}
	return a.result(r, func(w io.Writer) {
		showChoice(w, r.Status.Choice)
		for _, n := range r.RunNotes {
			fmt.Fprintf(w, "  note: %s\n", n)
		}
		showFigures(w, r, label)
		showServing(w, r)
		if r.JobFile != "" {
			fmt.Fprintf(w, "\nThe job, with every choice written out, is in %s\n", r.JobFile)
		}
	})
}

// showFigures prints the served loss, and below it the progressive loss.
func showFigures(w io.Writer, r *learn.Result, label string) {
	fmt.Fprintf(w, "\n%s: %s rows learned, %s a second\n", r.Model, display.Count(r.Rows), display.Count(int64(r.RowsPerSecond)))
	if r.Served != nil {
		fmt.Fprintf(w, "  served       %s\n", r.Served)
	}
	p := r.Status.Progress
	fmt.Fprintf(w, "  progressive  loss %s, baseline %s (ratio %.3f), on all rows, each predicted just before it was learned\n", display.Short(r.Loss), display.Short(r.ConstantLoss), p.NE)
	if r.Task != tidemill.Regression {
		fmt.Fprintf(w, "               accuracy %s; repeating the last label has %s\n", display.Percent(p.Accuracy), display.Percent(p.NoChangeAccuracy))
	}
	fmt.Fprintf(w, "\n%s\n", r.Verdict)
	if s := r.Served; s != nil && r.Task == tidemill.Regression {
		fmt.Fprintf(w, "Predictions of %q are off by %s (root mean square), and the mean is off by %s.\n", label, display.Short(math.Sqrt(2*learn.ModelLoss(s))), display.Short(math.Sqrt(2*s.Baseline)))
	}
	fmt.Fprint(w, r.LeakWarning)
}

// showServing prints the champion, its evidence and example requests. If no version serves, it prints the reason.
func showServing(w io.Writer, r *learn.Result) {
	st, v := &r.Status, r.Version
	switch {
	case v == nil:
		fmt.Fprintf(w, "\nNo version was made: %s rows are too few for one.\n", display.Count(st.Examples))
		return
	case !v.Serves:
		fmt.Fprintf(w, "\nNo version serves yet. Version %d is %s: %s\n", v.Number, v.Decision, v.Reason)
		if !strings.Contains(v.Reason, "tidemill promote") {
			fmt.Fprintf(w, "To serve it anyway: tidemill promote %s@%d\n", st.Model, v.Number)
		}
		return
	}
	fmt.Fprintf(w, "\nVersion %d serves: %s\n", v.Number, v.Reason)
	var rows [][]string
	for _, e := range v.Evidence {
		rows = append(rows, []string{"  " + e.Name, e.Status, e.Detail})
	}
	if len(rows) > 0 {
		display.Table(w, "  CHECK STATUS FINDING", rows)
	}
	predict, curl, err := r.Example.Predict, r.Example.Curl, r.Example.Err
	if err != nil {
		fmt.Fprintf(w, "\nIt cannot be asked yet: %v\n", err)
		return
	}
	if r.NodeStops {
		fmt.Fprintf(w, "\nServe it and ask it:\n  tidemill start\n  %s\n", predict)
		return // omit the curl command, because the next node may have another address
	}
	fmt.Fprintf(w, "\nAsk it:\n  %s\n", predict)
	if curl != "" {
		fmt.Fprintf(w, "  %s\n", curl)
	}
}
