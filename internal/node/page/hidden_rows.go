package page

import (
	"net/http"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/jobs"
)

// This file keeps the values of stored rows from viewers who may see only jobs.

// rowsAreHidden takes the place of a chart or text that can show values of rows.
const rowsAreHidden = "this can show stored rows, so only the node's owner or a token with the permission read may see it"

// hidesRows reports whether the viewer may not see the values of a topic.
func (r ViewerRights) hidesRows(topic string) bool { return r.Rows != nil && !r.Rows(topic) }

// needsRows returns a handler that refuses viewers who may not see the rows of the model in the path.
func (p *Page) needsRows(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		rights, model, topic := p.cfg.Sees(r), r.PathValue("model"), ""
		if rights.hidesRows(topic) { // the viewer may still have the right to some topics
			all, _ := p.jobStatuses(r.Context()) // without the list, the topic stays unknown
			if i := slices.IndexFunc(all, func(j jobs.Status) bool { return j.Job == model }); i >= 0 {
				topic = all[i].Topic
			}
		}
		if rights.hidesRows(topic) {
			writeError(w, http.StatusForbidden, rowsAreHidden)
			return
		}
		next(w, r)
	}
}

// kindsWithoutValues lists the problems whose texts never quote a row.
var kindsWithoutValues = []string{
	jobs.ProblemWaits, jobs.ProblemBlocked, jobs.ProblemBehind, jobs.ProblemSkips, jobs.ProblemHeld, jobs.ProblemPinned,
	jobs.ProblemBaseline, jobs.ProblemWorse, jobs.ProblemOutput, jobs.ProblemUnserved, jobs.ProblemReplica, jobs.ProblemReleases,
	jobs.ProblemSpace, jobs.ProblemLeftOut, jobs.NoticeLoss, jobs.NoticeMemory, jobs.NoticeGap, jobs.NoticeRequests,
	jobs.NoticeOutputs, jobs.NoticeOldWindows,
}

// hideRowValues removes the keys of series, the slices, and the texts that can quote a row, from a job's entry and its problems.
func hideRowValues(m *Model, problems []Problem) {
	if m.Reason != "" {
		m.Reason = rowsAreHidden
	}
	m.Windows = ""
	if m.served != nil {
		served := *m.served
		served.Slices = slices.DeleteFunc(slices.Clone(served.Slices), func(s tidemill.Slice) bool { return s.Column != "" })
		served.Series, m.served = nil, &served
	}
	for i := range problems {
		if !slices.Contains(kindsWithoutValues, problems[i].kind) {
			problems[i].What, problems[i].Do = capitalize(rowsAreHidden)+".", ""
		}
	}
}
