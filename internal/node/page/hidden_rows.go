package page

import (
	"net/http"
	"slices"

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

// hideRowValues removes the keys of series, and the texts that can quote a row, from a job's entry and its problems.
func hideRowValues(m *Model, problems []Problem) {
	if m.Reason != "" {
		m.Reason = rowsAreHidden
	}
	m.Windows = ""
	if m.Served != nil && m.Served.Series != nil {
		series := *m.Served.Series
		series.Worst = nil
		m.Served.Series = &series
	}
	for i := range problems {
		problems[i].What, problems[i].Do = capitalize(rowsAreHidden)+".", ""
	}
}
