package trainer

import (
	"context"
	"time"
)

// This file has a job of an earlier release converted before it trains another row (tidemill.Assignment.Unconverted). Until then the job
// runs like any other. Its run withholds the first grant of rows and ends, and a new run continues the converted job.

const (
	// convertAgainAfter is the pause after a conversion has failed. The job takes commands meanwhile.
	convertAgainAfter = 10 * time.Second
	// lastDecisionWait limits the wait for the decisions on the old lineage, because a gate may need more rows than the topic has.
	lastDecisionWait = 2 * time.Second
)

// withholdGrant schedules the conversion, unless it is scheduled.
func (r *jobRunner) withholdGrant() {
	if r.converts != nil {
		return
	}
	r.t.mu.Lock()
	failure, hasFailed := r.t.conversionFailures[r.job]
	r.t.mu.Unlock()
	var pause time.Duration
	if hasFailed {
		pause = convertAgainAfter
		r.failures.restore(stepConvert, failure)
	}
	r.converts = time.After(pause)
}

// beginConversion makes commands wait for the job's next run.
func (r *jobRunner) beginConversion() {
	r.t.mu.Lock()
	defer r.t.mu.Unlock()
	r.t.converting[r.job] = true
	r.endsForConversion = true
}

// finishOldLineage waits until the version and the dead letters of the job's last snapshot are stored, and the judge has seen that version.
func (r *jobRunner) finishOldLineage(ctx context.Context, offered, lettered <-chan struct{}) {
	r.offer.finish()
	r.dead.finish()
	r.discardEventsUntil(offered)
	r.discardEventsUntil(lettered)
	ctx, stop := context.WithTimeout(ctx, lastDecisionWait)
	defer stop()
	go func() {
		defer stop()
		r.awaitDecisions(ctx)
	}()
	r.discardEventsUntil(ctx.Done())
}

// convert has the job converted. The run must have ended.
func (r *jobRunner) convert(ctx context.Context) {
	err := r.t.cfg.Convert(ctx, r.job, r.parent.Load())
	if err != nil && ctx.Err() == nil {
		r.log.Error("will try again", "what", stepConvert, "err", err)
	}
	r.t.mu.Lock()
	defer r.t.mu.Unlock()
	if err == nil {
		delete(r.t.conversionFailures, r.job)
	} else {
		r.t.conversionFailures[r.job] = r.t.conversionFailures[r.job].repeated(err)
	}
}
