package line

import (
	"context"
	"errors"
	"time"

	"github.com/tidemill/tidemill"
	arrowrows "github.com/tidemill/tidemill/internal/source/rows"
	"github.com/tidemill/tidemill/judge/gate"
	"github.com/tidemill/tidemill/judge/internal/rows"
)

const (
	// existingRows is the number of rows after each version's cut that count, of those that existed before the job.
	existingRows = 1000
	// While the newest version knows fewer than youngRows, rows wait for the next one if they exceed a quarter of those, and minWaiting.
	// They wait for at most nextWithin.
	minWaiting = 20
	youngRows  = 10_000
	nextWithin = 3 * time.Second
)

// hold is the state of rows that wait for the next version.
type hold struct {
	batch *tidemill.Batch // the first of them; nil if none wait
	since time.Time       // when rows first waited for this version; zero if none have
}

// mustWait reports whether a batch has to wait for the next version.
func (p *Policy) mustWait(b *tidemill.Batch) bool {
	r, cut := p.rows, p.line.Newest().Cut
	known := cut.Rows() - tidemill.Cut(r.Spec.Stream.Offsets).Rows()
	quarter := max(minWaiting, known/4)
	if r.End != nil || r.Spec.Gate.Every > 0 || known >= youngRows || b.Range.Next <= rows.At(cut, b.Partition)+quarter/int64(r.Parts) {
		return false
	}
	if p.hold.since.IsZero() {
		p.hold.since = time.Now()
	}
	return time.Since(p.hold.since) < nextWithin
}

// resume counts the held batch, unless it has to wait longer.
func (p *Policy) resume(ctx context.Context) error {
	b := p.hold.batch
	if b == nil || p.mustWait(b) {
		return nil
	}
	p.hold.batch = nil
	return p.countLive(ctx, *b)
}

// countExisting counts rows that existed before the job: at most existingRows between a version's cut and the next one's.
func (p *Policy) countExisting(ctx context.Context, by gate.Serving, next tidemill.Cut) error {
	if by.Cut == nil {
		return nil
	}
	ranges := make([]tidemill.Range, p.rows.Parts)
	for i := range ranges {
		// Rows that arrived after the first version count as they are read.
		ranges[i] = tidemill.Range{First: by.Cut[i], Next: min(next[i], by.Cut[i]+int64(max(1, existingRows/len(ranges))), rows.At(p.line.Began(), i))}
	}
	return p.readAndCount(ctx, ranges, by.Version, false)
}

// countHeld counts at most maxRecent of the rows before the next version's cut, and reports whether it has skipped others.
func (p *Policy) countHeld(ctx context.Context, by gate.Serving, next tidemill.Cut) (skipped bool, err error) {
	ranges := make([]tidemill.Range, p.rows.Parts)
	for i := range ranges {
		from := rows.At(p.line.Counted(), i)
		ranges[i] = tidemill.Range{First: from, Next: max(from, min(next[i], from+int64(max(1, maxRecent/len(ranges)))))}
	}
	if err := p.readAndCount(ctx, ranges, by.Version, true); err != nil {
		return false, err
	}
	for i := range ranges {
		if from := rows.At(p.line.Counted(), i); from < next[i] {
			skipped = true
			if err := p.apply(ctx, gate.Answered{Partition: i, Range: tidemill.Range{First: from, Next: next[i]}, By: by.Version, Live: true}); err != nil {
				return true, err
			}
		}
	}
	return skipped, nil
}

// readAndCount reads one range of each partition, and counts the rows as answered by a version.
func (p *Policy) readAndCount(ctx context.Context, ranges []tidemill.Range, by int64, live bool) error {
	if !p.rows.Readable() {
		return nil
	}
	batches, err := p.rows.Read(ctx, ranges)
	if err != nil {
		rows.Release(batches)
		if errors.Is(err, tidemill.ErrUnavailable) || ctx.Err() != nil {
			return err
		}
		p.cfg.Logger.Warn("rows that came before the next version do not count", "after_version", by, "err", err)
		return nil
	}
	for i, b := range batches {
		// The rows will be kept. Without a copy they would pin their whole message, which is fetched anew for each version.
		if own, err := arrowrows.Copy(b.Rows, nil); err == nil {
			b.Rows.Release()
			b.Rows = own
		}
		if err := p.count(ctx, b, by, live); err != nil {
			rows.Release(batches[i+1:])
			return err
		}
	}
	return nil
}
