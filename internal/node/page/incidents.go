package page

import (
	"context"
	"net/http"

	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// serveIncidents responds with the newest incidents of a model's job, as JSON. The browser filters them.
func (p *Page) serveIncidents(w http.ResponseWriter, r *http.Request) {
	job := r.PathValue("model")
	if err := snapshot.CheckName("job", job); err != nil {
		writeUnavailable(w, err)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), fetchTimeout)
	defer cancel()
	all, err := p.cfg.Incidents(ctx, job)
	if err != nil {
		writeUnavailable(w, err)
		return
	}
	writeJSON(w, all)
}
