package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
)

// showBadRowCounts prints the counts of a job's skipped rows, bad rows and dead letters.
func showBadRowCounts(row func(name, format string, args ...any), st jobs.Status) {
	b := st.Bad
	if deleted, updated := b.Counts[tidemill.Deleted], b.Counts[tidemill.Updated]; deleted+updated > 0 {
		row("skipped", "%s deletes and tombstones, %s updates", display.Count(deleted), display.Count(updated))
	}
	if n := b.Counts[tidemill.OtherType]; n > 0 {
		row("skipped", "%s records of other types than stream.kafka.message", display.Count(n))
	}
	if n := b.Counts[tidemill.Repeated]; n > 0 {
		row("skipped", "%s repeats of an earlier id", display.Count(n))
	}
	if n := b.Counts[tidemill.Earlier]; n > 0 {
		row("skipped", "%s rows before stream.from_event_time or the end of the history", display.Count(n))
	}
	if n := b.Counts[tidemill.Unsampled]; n > 0 {
		row("skipped", "%s negatives that train.negatives leaves out", display.Count(n))
	}
	if st.BadRows == 0 {
		return
	}
	var by []string
	for _, cause := range tidemill.BadCauses() {
		if n := b.Counts[cause]; n > 0 {
			by = append(by, fmt.Sprintf("%s %s", cause, display.Count(n)))
		}
	}
	what := strings.Join(by, ", ")
	if st.Pipe == nil {
		what += fmt.Sprintf("; the job pauses beyond %s", b.Max)
	}
	if b.Accepted > 0 {
		what += fmt.Sprintf(", not counting %s that were accepted", display.Count(b.Accepted))
	}
	row("bad rows", "%s", what)
	where := "none yet"
	if b.Topic != "" {
		where = fmt.Sprintf("%s in topic %s", display.Count(b.Letters), b.Topic)
	}
	if b.Waiting > 0 {
		where += fmt.Sprintf(", %s not yet written", display.Count(int64(b.Waiting)))
	}
	if b.Trouble != "" {
		where += ": " + b.Trouble
	}
	row("dead rows", "%s", where)
}

// showPipe prints the input, the output and the counts of a pipe, a SQL job that reads one topic and fills another.
func showPipe(row func(name, format string, args ...any), st jobs.Status) {
	row("reads", "topic %s, %s rows", st.Topic, display.Count(st.Examples))
	if rows, seconds := totalLag(st.Lag); rows > 0 {
		row("behind", "%s rows; the oldest has waited %.0f s", display.Count(rows), seconds)
	}
	row("fills", "topic %s, %s rows (approximate: a crash loses counts, but no rows)", st.Pipe.Into, display.Count(st.Pipe.Written))
	if st.Pipe.Labels != "" {
		row("labels", "topic %s", st.Pipe.Labels)
	}
	for i := range st.Pipe.Joins {
		showJoin(row, &st.Pipe.Joins[i])
	}
	if n := st.Bad.Counts[tidemill.Excluded]; n > 0 {
		row("skipped", "%s rows that the statement's conditions exclude", display.Count(n))
	}
	showBadRowCounts(row, st)
	showWaitingAndLeftOut(row, st.Pipe.Waiting, st.Pipe.LeftOut, st.Pipe.OddLabels)
	for _, column := range slices.Sorted(maps.Keys(st.Pipe.NotNumbers)) {
		row("missing", "%s values of %s, because the computed value is not a number", display.Count(st.Pipe.NotNumbers[column]), expr.QuoteIdentifier(column))
	}
	for _, model := range slices.Sorted(maps.Keys(st.Pipe.Versions)) {
		by := display.Version(st.Pipe.Versions[model])
		if st.Pipe.Versions[model] == 0 {
			by = "the baseline, since no version does better"
		}
		row("scores", "by %s: %s", model, by)
	}
	if len(st.Partitions) > 0 {
		row("runs", "on %s", st.Partitions[0])
	}
}

// showLabelJoins prints the counts of the label joins that feed a job.
func showLabelJoins(row func(name, format string, args ...any), joins []jobs.LabelJoinStatus) {
	for _, j := range joins {
		row("label join", "pipe %s is %s; it has written %s rows of topic %s with labels from %s", j.Pipe, j.State, display.Count(j.Written), j.Topic, j.Labels)
		showWaitingAndLeftOut(row, j.Waiting, j.LeftOut, j.OddLabels)
	}
}

// showWaitingAndLeftOut prints the rows that a pipe has not written, and the labels that had no effect.
func showWaitingAndLeftOut(row func(name, format string, args ...any), waiting int64, leftOut, oddLabels map[string]int64) {
	if waiting > 0 {
		row("waiting", "%s rows, whose labels may still arrive, or that wait for later labels to rule out an outage", display.Count(waiting))
	}
	for _, text := range wire.DescribeOmittedRows(leftOut) {
		row("left out", "%s", text)
	}
	for _, text := range wire.DescribeOddLabels(oddLabels) {
		row("odd labels", "%s", text)
	}
}
