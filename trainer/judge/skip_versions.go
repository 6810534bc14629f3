package judge

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/trainer/judge/gate"
	"github.com/tidemill/tidemill/trainer/judge/internal/rows"
)

// This file lets a judge that is behind skip to the newest version.
//
// # Skipped versions
//
// A judge that is behind skips to the newest version, and tidemill job says so. That happens when more than 16 versions wait, or several
// that would take over 10 s.

const (
	// The judge is behind if more than mostWaiting versions wait, or if several do and would take longer than longestWait.
	mostWaiting = 16
	longestWait = 10 * time.Second
	// reportSkipsFor is how long skipped versions are reported.
	reportSkipsFor = time.Minute
)

// versionBacklog tracks the versions that wait for a run.
type versionBacklog struct {
	cost     time.Duration // time that the last version took
	skipping bool          // versions are skipped up to the newest one
	skipped  int           // number of versions that were skipped recently
	at       time.Time     // when the last one was skipped
}

// shouldSkip reports whether to skip the first of a number of waiting versions.
func (b *versionBacklog) shouldSkip(waiting int) bool {
	b.skipping = waiting > 1 && (b.skipping || waiting > mostWaiting || time.Duration(waiting)*b.cost > longestWait)
	return b.skipping
}

// countSkipped counts a skipped version.
func (b *versionBacklog) countSkipped(now time.Time) {
	if now.Sub(b.at) > reportSkipsFor {
		b.skipped = 0
	}
	b.skipped, b.at = b.skipped+1, now
}

// describe returns a sentence about the versions that were skipped recently, or "".
func (b *versionBacklog) describe(now time.Time) string {
	if b.skipped == 0 || now.Sub(b.at) > reportSkipsFor {
		return ""
	}
	return fmt.Sprintf("the judge is behind, and has skipped %d versions in favour of newer ones; the last one that it judged took %v", b.skipped, b.cost.Round(time.Millisecond))
}

// offerOrSkipVersion carries out the operators' orders, and then offers or skips a version. waiting counts that version and the newer
// ones.
func (r *modelJudge) offerOrSkipVersion(ctx context.Context, n int64, waiting int, offer func(context.Context, int64) error) error {
	if err := r.runQueuedOperatorOrders(ctx); err != nil {
		return err
	}
	if r.backlog.shouldSkip(waiting) {
		if skipped, err := r.supersedeUnreadVersion(ctx, n, waiting); skipped || err != nil {
			return err
		}
	}
	began := time.Now()
	r.offering = true
	defer func() { r.offering, r.backlog.cost = false, time.Since(began) }()
	return offer(ctx, n)
}

// supersedeUnreadVersion supersedes a version without reading it, and reports whether it did. It does not supersede a
// version that already has a decision, was trained elsewhere, or was made in the job's initial backlog, which the gate must score.
func (r *modelJudge) supersedeUnreadVersion(ctx context.Context, n int64, waiting int) (bool, error) {
	if g := &r.rows.Spec.Gate; !g.Lined() && g.Mode != tidemill.GateOff { // such a gate limits its candidates itself
		return false, nil
	}
	b := r.j.cfg.Bucket
	v, err := registry.ReadVersionMetadata(ctx, b, r.model, n)
	if err != nil || v.Outside() || v.Lineage != r.job.lineage || rows.IsPretrained(&v, &r.rows.Spec) {
		return false, ctx.Err() // offering the version reports any other error
	}
	previous := v.Cut.Rows()
	if before, err := registry.ReadVersionMetadata(ctx, b, r.model, n-1); err == nil && before.Lineage == v.Lineage {
		previous = before.Cut.Rows()
	}
	if jobrecord.IsEvaluationCut(r.job.proofs, previous, v.Cut.Rows()) {
		return false, ctx.Err()
	}
	next, err := registry.ReadVersionMetadata(ctx, b, r.model, n+1)
	if err != nil || next.Outside() || next.Lineage != v.Lineage {
		return false, ctx.Err()
	}
	if _, err := registry.ReadDecision(ctx, b, r.model, n); !errors.Is(err, tidemill.ErrNotFound) {
		return false, ctx.Err()
	}
	r.backlog.countSkipped(time.Now())
	r.report.amendLastStatus(func(s *wire.JudgeStatus) { s.Behind = r.backlog.describe(time.Now()) })
	d := tidemill.Decision{
		Model: r.model, Version: n, Decision: tidemill.Superseded, By: "gate",
		Reason: fmt.Sprintf("skipped, because the judge was behind, with %d versions waiting", waiting),
	}
	return true, r.records.Store(ctx, r.policy.Rule(), []gate.Outcome{{Decision: d, Routine: true}}, r.rows.Baseline)
}
