package page

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/quality/columnstats"
	"github.com/tidemill/tidemill/internal/text/errtext"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/internal/text/timetext"
	"github.com/tidemill/tidemill/jobs"
)

// Problem is a problem and its remedy.
type Problem struct {
	Model string `json:"model,omitempty"`
	Title string `json:"title"` // title of one or two words, shown in the overview
	What  string `json:"what"`
	Do    string `json:"do"`
	// Minor is set for warnings, which stop neither training nor serving.
	Minor bool `json:"minor,omitempty"`
	// Drift is set for drift alarms. The model's page shows their distributions.
	Drift bool `json:"drift,omitempty"`

	kind string // the jobs.Problem.Kind of a job's problem
}

// trainerProblems returns the reason why the trainer cannot be asked, if there is one. listErr is the error of the list of jobs, and
// leaderErr that of the leader's lease.
func trainerProblems(listErr, leaderErr error) []Problem {
	const serving = "Loaded versions keep serving. "
	switch {
	case listErr == nil && leaderErr == nil:
		return nil
	case leaderErr != nil && !errors.Is(leaderErr, tidemill.ErrNotReady):
		return []Problem{{Title: "No stream", What: "The stream does not answer, so the state of the jobs is unknown.",
			Do: serving + "Check that the node with role stream, or the servers that --stream names, are running."}}
	case leaderErr == nil && errors.Is(listErr, context.DeadlineExceeded):
		return []Problem{{Title: "No job list", What: "A trainer leads, but has not listed the jobs in time.",
			Do: serving + "Check the object store, and the load and the log of the leading trainer."}}
	}
	return []Problem{{Title: "No trainer", What: "The trainer does not answer: " + errorText(cmp.Or(leaderErr, listErr)),
		Do: serving + "Check that a node with role trainer is running, and read its log."}}
}

// certificateProblems returns a problem if the node has a certificate, and that expires soon.
func certificateProblems(expiry time.Time, has bool) []Problem {
	if !has || time.Until(expiry) >= rpc.Soon {
		return nil
	}
	what := "This node's certificate is valid only until " + timetext.Format(expiry) + "."
	return []Problem{{Title: "Certificate", What: what, Do: capitalize(rpc.RenewalAdvice) + ".", Minor: true}}
}

// jobProblems returns the problems of a job or pipe. model is the name under which the page lists it.
func jobProblems(j *jobs.Status, model string) []Problem {
	var out []Problem
	for _, p := range j.Problems {
		out = append(out, Problem{
			kind: p.Kind, Model: model, Title: p.Title, What: capitalize(p.What), Do: p.Remedy, Minor: p.Severity == jobs.SeverityNotice,
			Drift: p.Kind == jobs.NoticeDrift || p.Kind == columnstats.Column,
		})
	}
	return out
}

// capitalize returns a sentence with its first letter in upper case.
func capitalize(s string) string {
	first, size := utf8.DecodeRuneInString(s)
	return string(unicode.ToUpper(first)) + s[size:]
}

// servingProblems returns the problems with a model's requests on this node. loadError is the reason why its champion cannot be loaded, or "".
func servingProblems(m *Model, loadError string) []Problem {
	var out []Problem
	switch {
	case errtext.ReportsUnreadStore(loadError):
		out = append(out, Problem{Model: m.Name, Title: "No store", What: "This node " + loadError, Do: errtext.UnreadStoreRemedy})
	case loadError != "":
		out = append(out, Problem{Model: m.Name, Title: "Load failed", What: "This node cannot load the champion: " + loadError, Do: errtext.LoadFailureRemedy(m.Name, loadError)})
	}
	t := m.Traffic
	if t == nil || t.Seconds == 0 {
		return out
	}
	if all := t.Answered + t.Refused + t.Failed; t.Refused > all/100 {
		out = append(out, Problem{Model: m.Name, Title: "Overload", What: fmt.Sprintf("%.0f %% of the requests are refused because their deadline cannot be met.", 100*t.Refused/all), Do: "Add a replica (tidemill start --role serving --join ADDRESS), or give requests a longer deadline."})
	}
	if t.Failed > 0 {
		out = append(out, Problem{Model: m.Name, Title: "Errors", What: fmt.Sprintf("%s requests per second fail.", numtext.Rounded(t.Failed, 2)), Do: "See this node's log for the cause."})
	}
	if t.Wrong > 0 {
		out = append(out, Problem{Model: m.Name, Title: "Bad requests", What: fmt.Sprintf("%s requests per second are malformed.", numtext.Rounded(t.Wrong, 2)), Do: "Each client gets an error that names the problem. Try the same row in the model's prediction form.", Minor: true})
	}
	return out
}
