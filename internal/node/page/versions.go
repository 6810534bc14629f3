package page

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/trainer/judge"
)

const (
	versionsTTL = 10 * time.Second
	maxVersions = 20
)

// Version is a version with the gate's decision on it.
type Version struct {
	Number   int64            `json:"version"`
	Serves   bool             `json:"serves,omitempty"`
	Decision string           `json:"decision"`
	Reason   string           `json:"reason"`
	Made     int64            `json:"made"` // creation time, in Unix milliseconds
	Examples int64            `json:"examples"`
	Evidence []tidemill.Check `json:"evidence"`
}

func (p *Page) serveVersions(w http.ResponseWriter, r *http.Request) {
	versions, err := p.recentVersions(r.Context(), r.PathValue("model"))
	if err != nil {
		writeUnavailable(w, err)
		return
	}
	writeJSON(w, versions)
}

// recentVersions returns a model's newest versions and its champion, newest first.
func (p *Page) recentVersions(ctx context.Context, model string) ([]Version, error) {
	if err := snapshot.CheckName("model", model); err != nil {
		return nil, err
	}
	key := ""
	for _, j := range p.jobs.lastValueEvenIfExpired() {
		if j.Model == model {
			key = modelFromJobStatus(&j).Key
		}
	}
	all, err := p.versions.forModel(model).get(key, versionsTTL, func() ([]judge.VersionStatus, error) {
		ctx, cancel := detachContext(ctx, fetchTimeout)
		defer cancel()
		all, err := p.cfg.Cluster.Versions(ctx, model, true)
		if errors.Is(err, tidemill.ErrNotFound) {
			return nil, nil // the job has not created a version yet
		}
		return all, err
	})
	if err != nil {
		return nil, err
	}
	out := []Version{}
	for i, v := range slices.Backward(all) {
		if len(all)-i <= maxVersions || v.Serves {
			out = append(out, versionFromStatus(&v))
		}
	}
	return out, nil
}

func versionFromStatus(v *judge.VersionStatus) Version {
	out := Version{Number: v.Number, Serves: v.Serves, Decision: v.DecisionText(), Reason: v.Reason, Made: v.Created.UnixMilli(), Examples: v.Examples, Evidence: v.Evidence}
	if v.Waits != "" {
		out.Decision, out.Reason = "under test", v.Waits
	}
	if len(v.Constant) > 0 {
		out.Reason += "; the baseline serves instead"
	}
	if out.Evidence == nil {
		out.Evidence = []tidemill.Check{}
	}
	return out
}

// serveJobYAML responds with the file of a model's job, as tidemill job --yaml prints it.
func (p *Page) serveJobYAML(w http.ResponseWriter, r *http.Request) {
	job := r.PathValue("model")
	if err := snapshot.CheckName("job", job); err != nil {
		writeUnavailable(w, err)
		return
	}
	ctx, cancel := detachContext(r.Context(), fetchTimeout)
	defer cancel()
	text, err := p.cfg.Cluster.Spec(ctx, job)
	if err != nil {
		writeUnavailable(w, err)
		return
	}
	writeJSON(w, text)
}
