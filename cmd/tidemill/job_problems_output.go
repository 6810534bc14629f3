package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/tidemill/tidemill/internal/text/errtext"
	"github.com/tidemill/tidemill/jobs"
)

// showJobProblems prints a job's problems. They are not wrapped, so that grep finds each one whole.
func showJobProblems(w io.Writer, problems []jobs.Problem) {
	for _, p := range problems {
		if p.Kind == jobs.ProblemFailed || p.Kind == jobs.ProblemPaused { // the first line has the reason
			fmt.Fprintf(w, "  %s\n", p.Remedy)
			continue
		}
		fmt.Fprintf(w, "  %-11s %s\n", p.Severity, p.What)
		if p.Severity != jobs.SeverityNotice && p.Remedy != "" {
			fmt.Fprintf(w, "  %-11s %s\n", "", p.Remedy)
		}
	}
}

// printAllJobProblems prints the problems of all jobs, one per line.
func printAllJobProblems(w io.Writer, list []jobs.Status) {
	gap := "\n"
	for i := range list {
		for _, p := range list[i].Problems {
			fmt.Fprintf(w, "%s%s in %s: %s\n", gap, p.Severity, list[i].Job, p.What)
			gap = ""
		}
	}
}

// jobStateReasonText returns the entry of a job in the column REASON.
func jobStateReasonText(j *jobs.Status) string {
	if j.Reason == "" && len(j.Problems) > 0 {
		return strings.ToLower(j.Problems[0].Title)
	}
	return errtext.StripErrorKinds(j.Reason)
}
