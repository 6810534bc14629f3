package main

import (
	"fmt"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/jobs"
)

// showBad shows the rows that a job has skipped, and what became of its bad rows.
func showBad(row func(name, format string, args ...any), st jobs.Status) {
	b := st.Bad
	if deleted, updated := b.Counts[tidemill.Deleted], b.Counts[tidemill.Updated]; deleted+updated > 0 {
		row("skipped", "%s deletes and tombstones, %s updates", count(deleted), count(updated))
	}
	if n := b.Counts[tidemill.Repeated]; n > 0 {
		row("skipped", "%s repeats of an earlier id", count(n))
	}
	if n := b.Counts[tidemill.Earlier]; n > 0 {
		row("skipped", "%s rows before stream.from_event_time", count(n))
	}
	if st.BadRows == 0 {
		return
	}
	var by []string
	for _, cause := range tidemill.BadCauses() {
		if n := b.Counts[cause]; n > 0 {
			by = append(by, fmt.Sprintf("%s %s", cause, count(n)))
		}
	}
	what := fmt.Sprintf("%s; the job pauses beyond %s", strings.Join(by, ", "), b.Max)
	if b.Accepted > 0 {
		what += fmt.Sprintf(", not counting %s that were accepted", count(b.Accepted))
	}
	row("bad rows", "%s", what)
	where := "none yet"
	if b.Topic != "" {
		where = fmt.Sprintf("%s in topic %s", count(b.Letters), b.Topic)
	}
	if b.Waiting > 0 {
		where += fmt.Sprintf(", %s to come", count(int64(b.Waiting)))
	}
	if b.Trouble != "" {
		where += ": " + b.Trouble
	}
	row("dead rows", "%s", where)
}
