package jobctl

import (
	"context"

	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/model/incident"
	"github.com/tidemill/tidemill/jobs"
)

// NewestIncidents returns the incidents that a job still lists, the newest first.
func NewestIncidents(ctx context.Context, c *connect.Cluster, st *jobs.Status) (all []incident.Incident, err error) {
	if st.Alerts == nil || st.Alerts.AllIncidents == 0 {
		return nil, nil
	}
	err = c.Command(ctx, st.Job, incident.Verb, nil, &all)
	return all, err
}
