package page

import (
	"fmt"
	"unicode"
	"unicode/utf8"

	"github.com/tidemill/tidemill/internal/quality/columnstats"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/text/errtext"
	"github.com/tidemill/tidemill/internal/text/numtext"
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
}

func unreachableProblem(err error) Problem {
	return Problem{
		Title: "No trainer",
		What:  "The trainer does not answer: " + errorText(err),
		Do:    "Loaded versions keep serving. Check that a node with role trainer is running, and read its log.",
	}
}

// jobProblems returns the problems of a job or pipe. model is the name under which the page lists it.
func jobProblems(j *jobs.Status, model string) []Problem {
	var out []Problem
	for _, p := range j.ListProblems() {
		out = append(out, Problem{
			Model: model, Title: p.Title, What: capitalize(p.What), Do: p.Remedy, Minor: p.Severity == wire.SeverityNotice,
			Drift: p.Kind == wire.NoticeDrift || p.Kind == columnstats.Column,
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
	if loadError != "" {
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
