// Package anomaly holds the code that only jobs with the key anomalies need: the inference of their features
// (infer_features.go, infer_steps.go), their evaluation (meter.go), their status (this file) and their charts (charts.go).
//
// Package detector is their engine and computes their outputs. Package scan scores a whole table for tidemill learn.
package anomaly

import (
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/jobs"
)

// Task implements the interfaces of package tasks.
type Task struct{}

// Status returns the recent alerts of a job, and the notices that follow from them. state is nil before the job has trained.
func (Task) Status(s *tidemill.Spec, state *progress.State) (alerts *jobs.AnomalyAlertStats, notices []jobs.Notice) {
	alerts = state.RecentAnomalyAlerts(s)
	if what := alerts.HighRateWarning(); what != "" {
		notices = append(notices, jobs.Notice{Kind: jobs.NoticeAlerts, What: what})
	}
	if alerts.Full {
		what := fmt.Sprintf("a table has reached train.max_rows, which is %d, so new values and keys are not counted and add nothing to scores", s.Train.MaxRows)
		notices = append(notices, jobs.Notice{Kind: jobs.NoticeFull, What: what})
	}
	return alerts, notices
}
