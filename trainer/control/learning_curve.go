package control

import (
	"context"
	"time"

	"github.com/tidemill/tidemill/internal/model/incident"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/jobs"
)

// LearningCurve returns the job's progressive validation curve so far.
func (svc *Service) LearningCurve(ctx context.Context, job string) (progress.Curve, error) {
	state, err := svc.Validation(ctx, job)
	if err != nil || state == nil {
		return progress.Curve{Windows: []progress.Window{}}, err
	}
	return state.Curve(), nil
}

// Incidents returns the newest incidents of a job without a label, the newest first.
func (svc *Service) Incidents(ctx context.Context, job string) ([]incident.Incident, error) {
	state, err := svc.Validation(ctx, job)
	return state.Incidents(), err
}

// Now converts a job's status into a sample for the model's history.
func Now(j *jobs.Status) history.Now {
	n := history.Now{At: time.Now().UnixMilli(), Examples: j.Examples, Alerts: j.Alerts, IsRegression: j.Regression, Zone: j.Zone}
	if j.Served != nil { // a history goes into reports, so it must not have the keys of series
		served := *j.Served
		served.Series = nil
		n.Served = &served
	}
	for _, rows := range j.Behind {
		n.Behind += rows
	}
	if j.Live != nil {
		n.Live = &history.Losses{Version: j.Live.Version, Rows: j.Live.Rows, Loss: j.Live.Loss, Constant: j.Live.Constant}
	}
	for _, d := range j.Notices {
		if d.Kind == jobs.NoticeDrift || d.Column != "" && d.Kind != jobs.NoticeNumber && !d.OfInputs() {
			n.Drift = append(n.Drift, history.Drift{Column: d.Column, What: d.What})
		}
	}
	return n
}
