package trainer

import (
	"context"
	"errors"
	"fmt"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/text/errtext"
	"github.com/tidemill/tidemill/trainer/core"
)

// deferDamageReport delays a report of a damaged snapshot until recovery advice is available, and returns true if it did. The
// advice names an intact snapshot. Finding one reads much data, so one background search serves all reports that arrive
// meanwhile. Some of the reports may be out of date when the search ends.
func (r *jobRunner) deferDamageReport(ctx context.Context, ev *core.Event) bool {
	if ev.Kind != core.ReportIn || !errtext.ReportsDamage(ev.Report.Fault) {
		return false
	}
	r.damaged = append(r.damaged, *ev)
	if len(r.damaged) == 1 {
		r.enqueueStoreOp(ctx, func(ctx context.Context) { r.advice <- recoveryAdvice(ctx, r.t.cfg.Bucket, r.job) })
	}
	return true
}

// sendDamageReports adds the advice to the held reports of damage, and passes them to the core. The job then fails, unless all
// reports are out of date.
func (r *jobRunner) sendDamageReports(ctx context.Context, advice string) {
	for _, ev := range r.damaged {
		if tidemill.JobOver(r.core.Assignment().State) {
			break
		}
		ev.Report.Fault += "; " + advice
		r.step(ctx, &ev)
	}
	r.damaged = nil
}

// recoveryAdvice returns a message that names a job's newest intact snapshot and the command to resume from it.
func recoveryAdvice(ctx context.Context, b *blob.Bucket, job string) string {
	m, _, err := snapshot.NewestIntactSnapshot(ctx, b, job)
	switch {
	case err == nil:
		return fmt.Sprintf("the newest intact snapshot is %d, with %d examples: resume from it with \"tidemill submit JOB.yaml --from %s/%d\"", m.Number, m.Examples, job, m.Number)
	case errors.Is(err, tidemill.ErrNotFound):
		return "no snapshot is intact: submit the job again without --from, and it trains from the beginning of the stream"
	default:
		return fmt.Sprintf("cannot determine which snapshot is intact: %v", err)
	}
}
