package jobs

import (
	"context"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/jobrecord"
	"github.com/tidemill/tidemill/internal/skew"
	"github.com/tidemill/tidemill/internal/wire"
)

// CheckInputs reports how the inputs of requests differ from those of training, by model. Jobs whose records cannot be
// read are omitted.
func (svc *Service) CheckInputs(ctx context.Context) map[string]skew.Result {
	records, _ := jobrecord.List(ctx, svc.cfg.Records)
	judges, _ := jobrecord.Judges(ctx, svc.cfg.Sessions)
	all := map[string]skew.Result{}
	for i := range records {
		if a, err := svc.decode(&records[i]); err == nil {
			all[a.Spec.Model] = svc.checkInputs(ctx, &a, judges[a.Spec.Model], true)
		}
	}
	return all
}

// checkInputs returns the findings for one job, with the columns that the judge waits for. judging may be nil. listed is
// set if the caller checks all jobs.
func (svc *Service) checkInputs(ctx context.Context, a *tidemill.Assignment, judging *wire.Judging, listed bool) skew.Result {
	r := svc.inputs.Check(ctx, a, listed)
	if judging == nil {
		return r
	}
	for _, n := range judging.Awaited {
		if !slices.ContainsFunc(r.Notices, func(other wire.Notice) bool { return other.Kind == n.Kind && other.Column == n.Column }) {
			r.Notices = append(r.Notices, n)
		}
	}
	return r
}
