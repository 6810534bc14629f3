package control

import (
	"context"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/quality/skew"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
)

// checkInputSkew returns the findings for one job, with the columns that the judge waits for. judging may be nil. listed is
// set if the caller checks all jobs.
func (svc *Service) checkInputSkew(ctx context.Context, a *tidemill.Assignment, judging *wire.JudgeStatus, listed bool) skew.Result {
	r := svc.inputs.Check(ctx, a, listed)
	if judging == nil {
		return r
	}
	for _, n := range judging.Awaited {
		if !slices.ContainsFunc(r.Notices, func(other jobs.Notice) bool { return other.Kind == n.Kind && other.Column == n.Column }) {
			r.Notices = append(r.Notices, n)
		}
	}
	return r
}
