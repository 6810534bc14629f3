package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/text/errtext"
	"github.com/tidemill/tidemill/jobs"
)

func showJob(w io.Writer, st jobs.Status) {
	fmt.Fprintf(w, "job %s is %s", st.Job, st.State)
	if st.Reason != "" {
		fmt.Fprintf(w, ": %s", errtext.StripErrorKinds(st.Reason))
	}
	fmt.Fprintln(w)
	row := newNameValuePrinter(w, 11)
	problems := st.Problems
	showJobProblems(w, problems)
	if st.Pipe != nil {
		showPipe(row, st)
		return
	}
	row("model", "%s, live %s", st.Model, display.Version(st.Champion))
	if st.Served != nil {
		row("served", "%s", st.Served)
	}
	showTaskMetrics(w, 11, st.Served)
	showSlices(w, 11, st.Served)
	showSeriesErrors(w, 11, st.Served)
	if st.Alerts != nil {
		showAlerts(row, st.Alerts)
	} else {
		showProgressiveLosses(row, st)
	}
	for _, s := range st.Gate {
		if !slices.ContainsFunc(problems, func(p jobs.Problem) bool { return strings.HasSuffix(p.What, s) }) {
			row("gate", "%s", s)
		}
	}
	if st.Windows != nil {
		row("windows", "%s", st.Windows)
	}
	row("topic", "%s, partitions: %d", st.Topic, max(len(st.Cut), len(st.Partitions))) // st.Cut is empty before the first snapshot
	showLabelJoins(row, st.LabelJoins)
	if rows, seconds := totalLag(st.Lag); rows > 0 {
		row("behind", "%s rows; the oldest has waited %.0f s", display.Count(rows), seconds)
	}
	for _, b := range st.Bounds {
		row("bound", "%s", b.What)
	}
	if st.Gradients != "" {
		row("gradients", "%s", st.Gradients)
	}
	row("examples", "%s, bad rows: %s", display.Count(st.Examples), display.Count(st.BadRows))
	showBadRowCounts(row, st)
	taken := ""
	if !st.SnapshotAt.IsZero() {
		taken = ", taken " + display.Time(st.SnapshotAt)
	}
	row("snapshot", "%d of %s examples, generation %d%s", st.Snapshot, display.Count(st.SnapshotExamples), st.Generation, taken)
	if st.Digest != "" {
		row("digest", "%s", st.Digest)
	}
	var lanes, partitions []string
	for i, m := range st.Lanes {
		lanes = append(lanes, fmt.Sprintf("%d on %s", i, m))
	}
	for i, m := range st.Partitions {
		if len(lanes) == 0 || i < len(st.Origins) && st.Origins[i].Topic != "" && st.Origins[i].Topic != st.Topic {
			partitions = append(partitions, fmt.Sprintf("%d%s on %s", i, partitionSourceName(st, i), m))
		}
	}
	if len(lanes) > 0 {
		row("lanes", "%s", strings.Join(lanes, ", "))
	}
	if len(partitions) > 0 {
		row("partitions", "%s", strings.Join(partitions, ", "))
	}
	if len(st.PSLoads) > 0 {
		showParameterServerLoad(w, st.PSLoads)
		return
	}
	var on []string
	for _, m := range slices.Sorted(maps.Keys(st.Shards)) {
		on = append(on, fmt.Sprintf("%d on %s", st.Shards[m], m))
	}
	if len(on) > 0 {
		row("shards", "%s", strings.Join(on, ", "))
	}
}

// showProgressiveLosses shows the losses of progressive validation, in which each row is predicted just before it is trained on.
func showProgressiveLosses(row func(name, format string, args ...any), st jobs.Status) {
	u := st.ProgressiveUnit()
	if p := st.Progress; p.Examples > 0 {
		f := p.Figure(u)
		s := u.Name() + " " + f.Text
		if p.BaselineLoss != 0 { // only the gate fits the baseline of a graph's own loss
			s += fmt.Sprintf(" (baseline %s)", f.BaselineText)
		}
		if p.Accuracy > 0 {
			s += ", accuracy " + display.Number(p.Accuracy)
		}
		if p.Accuracy > 0 && p.NoChangeAccuracy > 0 {
			s += fmt.Sprintf(" (repeating the last label %s)", display.Number(p.NoChangeAccuracy))
		}
		row("progressive", "%s%s over all examples", s, aucSuffix(p))
	}
	if p := st.Recent; p.Examples > 0 {
		s := u.Name() + " " + p.Figure(u).Text
		if p.Accuracy > 0 {
			s += ", accuracy " + display.Number(p.Accuracy)
		}
		row("", "%s%s over the last %s", s, aucSuffix(p), display.Count(p.Examples))
	}
}

// showParameterServerLoad prints each parameter server's shards and rows, and its rate of pulled and pushed rows.
func showParameterServerLoad(w io.Writer, all []jobs.PSLoad) {
	var rows [][]string
	for _, p := range all {
		rate := "–"
		if p.RowsPerSecond != nil {
			rate = display.Count(int64(*p.RowsPerSecond))
		}
		rows = append(rows, []string{"  " + p.PS, fmt.Sprint(p.Shards), display.Count(p.Rows), rate})
	}
	display.Table(w, "  PS SHARDS ROWS ROWS/S", rows)
}

// jobStatusLine summarizes a job's status in one line.
func jobStatusLine(st jobs.Status) string {
	if p := st.Pipe; p != nil {
		s := fmt.Sprintf("%s %s  %s rows read, %s written to %s", st.Job, st.State, display.Count(st.Examples), display.Count(p.Written), p.Into)
		for _, text := range wire.DescribeOmittedRows(p.LeftOut) {
			s += "; left out " + text
		}
		if st.BadRows > 0 {
			s += fmt.Sprintf("; %s bad rows are in %s", display.Count(st.BadRows), st.Bad.Topic)
		}
		return s
	}
	s := fmt.Sprintf("%s %s  %s examples  snapshot %d  live %s", st.Job, st.State, display.Count(st.Examples), st.Snapshot, display.Version(st.Champion))
	if st.Alerts != nil {
		return s + "  alerts " + st.Alerts.String()
	}
	if f := tidemill.FindFigure(st.Figures, tidemill.FigureServedLoss); f != nil && f.Value != nil {
		s += fmt.Sprintf("  served %s %s, baseline %s", st.Served.Unit().Name(), f.Text, f.BaselineText)
		if !st.Served.AtDelay {
			s += " (not at the label delay)"
		}
	}
	if r := st.Recent; r.Examples > 0 {
		s += "  progressive " + st.ProgressiveUnit().Name() + " " + r.Figure(st.ProgressiveUnit()).Text
		if r.Accuracy > 0 {
			s += "  accuracy " + display.Number(r.Accuracy)
		}
	}
	return s
}

// aucSuffix formats a report's AUC as a suffix, or returns "" if the label is not binary.
func aucSuffix(p jobs.Report) string {
	if p.AUC == 0 {
		return ""
	}
	return ", AUC " + display.Number(p.AUC)
}

// totalLag returns a job's lag in rows, summed over its partitions, and the largest lag in seconds.
func totalLag(all []jobs.Lag) (rows int64, seconds float64) {
	for _, l := range all {
		rows, seconds = rows+l.Rows, max(seconds, l.Seconds)
	}
	return rows, seconds
}

// partitionSourceName names the source of a job's partition. It returns "" if that is the partition with the same number in the
// job's topic.
func partitionSourceName(st jobs.Status, partition int) string {
	if partition >= len(st.Origins) {
		return ""
	}
	switch o := st.Origins[partition]; {
	case o.Topic == "" || o.Topic == st.Topic && o.Partition == partition:
		return ""
	case o.Topic == st.Topic:
		return fmt.Sprintf(" (the topic's %d)", o.Partition)
	default:
		return fmt.Sprintf(" (topic %s)", o.Topic)
	}
}
