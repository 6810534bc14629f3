package jobctl

import (
	"context"

	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/model/incident"
	"github.com/tidemill/tidemill/jobs"
)

// NewestIncidents returns the incidents that a job still lists, the newest first.
func NewestIncidents(ctx context.Context, c *connect.Cluster, st *jobs.Status) ([]incident.Incident, error) {
	if st.Alerts == nil || st.Alerts.AllIncidents == 0 {
		return nil, nil
	}
	return connect.CallJobService(ctx, c, st.Job, c.Jobs.Incidents)
}
