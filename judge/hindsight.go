package judge

import (
	"context"
	"errors"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/source/rows"
	"github.com/tidemill/tidemill/judge/gate"
)

// This file has rows count that came before the versions which are to be judged by them: those that were there before the job, and those of
// which so many come at once that the versions follow.

// waits reports whether rows that have come are not to count yet. Where many come at once, the versions that the trainer makes after each
// quarter more follow within a second or two. Whoever asked meanwhile was answered by one that is too old to say how well they do, so each
// row counts for the newest version that had not learned it.
func (r *run) waits(b *tidemill.Batch) bool {
	cut := r.line.Newest().Cut
	known := cut.Rows() - tidemill.Cut(r.spec.Stream.Offsets).Rows()
	quarter := max(leastQuarter, known/4)
	if r.end != nil || r.spec.Gate.Every > 0 || known >= youngRows || b.Range.Next <= lower(cut, b.Partition)+quarter/int64(r.parts) {
		return false
	}
	if r.line.since.IsZero() {
		r.line.since = time.Now()
	}
	return time.Since(r.line.since) < nextWithin
}

// came takes a piece that has come, to count at once or when the next version has come.
func (r *run) came(ctx context.Context, b tidemill.Batch) error {
	if r.waits(&b) {
		r.line.held = &b
		return nil
	}
	return r.answered(ctx, b)
}

// resume has the piece that waited count, unless it has to wait on.
func (r *run) resume(ctx context.Context) error {
	if r.line == nil || r.line.held == nil || r.waits(r.line.held) {
		return nil
	}
	b := *r.line.held
	r.line.held = nil
	return r.answered(ctx, b)
}

// countPast has rows count that were there before the job: those after a version's cut and before the next one's, at most pastRows.
func (r *run) countPast(ctx context.Context, by gate.Serving, next tidemill.Cut) error {
	if by.Cut == nil {
		return nil
	}
	over := make([]tidemill.Range, r.parts)
	for p := range over {
		over[p] = tidemill.Range{First: by.Cut[p], Next: min(next[p], by.Cut[p]+int64(max(1, pastRows/r.parts)))}
		over[p].Next = min(over[p].Next, lower(r.line.Began(), p)) // what came later counts as it comes
	}
	return r.countRead(ctx, over, by.Version, false)
}

// countHeld has the rows count that waited for a version, up to its cut: at most mostCompared. It reports whether more were left out.
func (r *run) countHeld(ctx context.Context, by gate.Serving, next tidemill.Cut) (left bool, err error) {
	over := make([]tidemill.Range, r.parts)
	for p := range over {
		from := lower(r.line.Counted(), p)
		over[p] = tidemill.Range{First: from, Next: max(from, min(next[p], from+int64(max(1, mostCompared/r.parts))))}
	}
	if err := r.countRead(ctx, over, by.Version, true); err != nil {
		return false, err
	}
	for p := range over {
		if from := lower(r.line.Counted(), p); from < next[p] {
			left = true
			if err := r.apply(ctx, gate.Answered{Partition: p, Range: tidemill.Range{First: from, Next: next[p]}, By: by.Version, Live: true}); err != nil {
				return left, err
			}
		}
	}
	return left, nil
}

// countRead reads rows and has them count as answered by a version.
func (r *run) countRead(ctx context.Context, over []tidemill.Range, by int64, live bool) error {
	if r.plan == nil {
		return nil
	}
	batches, err := r.read(ctx, over)
	if err != nil {
		release(batches)
		if errors.Is(err, tidemill.ErrUnavailable) || ctx.Err() != nil {
			return err
		}
		r.log.Warn("rows that came before the next version do not count", "after_version", by, "err", err)
		return nil
	}
	for i, b := range batches {
		// The rows will be kept. As they are they would keep their whole message, which is fetched anew for each version.
		if own, err := rows.Copy(b.Rows, nil); err == nil {
			b.Rows.Release()
			b.Rows = own
		}
		if err := r.count(ctx, b, by, live); err != nil {
			release(batches[i+1:])
			return err
		}
	}
	return nil
}
