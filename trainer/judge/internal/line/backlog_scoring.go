package line

import (
	"cmp"
	"context"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/quality/evidence"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	arrowrows "github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/trainer/judge/gate"
	"github.com/tidemill/tidemill/trainer/judge/internal/rows"
)

// # Backlogs are scored in hindsight
//
// When many rows arrive at once, the newest state is too old to say how the job does on them. The trainer therefore cuts within a backlog,
// and the rows wait for these versions. They wait for at most 30 s per version.

// This file scores backlogs in hindsight. When many rows arrive at once, the version that was newest then is too old to
// represent the job. The trainer makes versions within such a backlog (trainer/core/backlog_cuts.go). The rows wait for
// these versions, and each row is scored by the newest one that was not trained on it.
//
// # Backlogs are scored in hindsight
//
// Rows that exist at submit count in the same way, as far as each cut's test needs. The baseline starts from that of the cut, so the
// outcome does not depend on how far training has got.
//
// A test counts evidence, not offsets. It covers about 1,000 rows that the job can train on, and 100 rare labels: labels other than the
// most frequent one. It ends sooner at the next cut, or after 500,000 offsets. At a click rate of 0.2 %, 1,000 offsets would hold two
// clicks.
//
// An account forgets earlier gains, so a few bad rows at the end of a short file could leave an old version serving. The gate therefore
// also keeps plain totals over these rows, and the final version serves if the line leads by 8 nats in them.
//
// The two worst versions are left out of the totals if most versions beat the baseline and the final one beats it on the last rows. A burst
// of new labels costs the version before it much, and says nothing against a version that has learned the burst.
//
// A young job makes versions more often: during its first 10,000 rows, whenever its trained rows have grown by 25 %.

const (
	// While the job has trained fewer than youngRows rows, the scoring of untrained rows waits for the next version if
	// their number exceeds both minWaiting and a quarter of the trained rows.
	minWaiting = 20
	youngRows  = 10_000
	// minBacklog is the minimum number of untrained rows that count as a backlog once the job has trained youngRows.
	minBacklog = 2500
	// maxCaughtUp is the maximum number of rows between two versions that are scored when the judge catches up with a
	// backlog, unless the gate lacks evidence.
	maxCaughtUp = 20_000
	// maxReadAtOnce is the maximum number of rows that readRowRanges holds in memory.
	maxReadAtOnce = 50_000
	// Rows wait for the next version for one snapshot interval, within these bounds. The rows of a young job wait for
	// leastWait.
	leastWait = 3 * time.Second
	mostWait  = 30 * time.Second
)

// rowsAwaitingNextVersion is the state of rows that wait for the next version.
type rowsAwaitingNextVersion struct {
	batch *tidemill.Batch // the first waiting batch; nil if no rows wait
	since time.Time       // when rows began to wait for the next version; zero if none have
	// backlogEnd is the sum of the offsets at which the present backlog ends; 0 if there is none.
	backlogEnd int64
	passed     tidemill.Cut // scoreRowsBeforeCandidate has scored or skipped the rows before this cut
	pace       int64        // number of rows between the last two versions
	paceAt     time.Time    // when the last version arrived
}

// countUntrainedRows returns the number of rows that lie before cut but not before trained.
func countUntrainedRows(cut, trained tidemill.Cut) (n int64) {
	for p, next := range cut {
		n += max(0, next-rows.PartitionOffsetInCut(trained, p))
	}
	return n
}

// maxWaitForNextVersion returns how long rows of a backlog wait for the next version.
func (p *Driver) maxWaitForNextVersion() time.Duration {
	return min(mostWait, max(leastWait, p.rows.Spec.Train.Snapshot.Time))
}

// usualRowsPerVersion returns how many rows the job normally trains between two versions.
func (p *Driver) usualRowsPerVersion() int64 {
	every := p.rows.Spec.Train.Snapshot
	if every.Rows == 0 && time.Since(p.hold.paceAt) < 2*max(leastWait, every.Time) {
		return p.hold.pace
	}
	return every.Rows
}

// mustWaitForNextVersion reports whether a batch has to wait for the next version.
func (p *Driver) mustWaitForNextVersion(ctx context.Context, b *tidemill.Batch) (bool, error) {
	r, h, cut := p.rows, &p.hold, p.heads[len(p.heads)-1].cut
	if r.End != nil || r.Spec.Gate.Every > 0 || b.Range.Next <= rows.PartitionOffsetInCut(cut, b.Partition) {
		return false, nil
	}
	wait := p.maxWaitForNextVersion()
	if h.backlogEnd == 0 {
		trained, read := cut.Max(p.cfg.Relay.TrainedCut()), r.PadCutToPartitionCount(p.line.Counted())
		read[b.Partition] = max(read[b.Partition], b.Range.Next)
		ahead, known := countUntrainedRows(read, trained), trained.Rows()-tidemill.Cut(r.Spec.Stream.Offsets).Rows()
		switch {
		case known < youngRows && ahead > max(minWaiting, known/4):
			wait = leastWait
		case ahead > max(minBacklog, 2*p.usualRowsPerVersion()) && p.line.Caught() && p.cfg.Running != "":
			end, err := r.TopicEnd(ctx)
			if err != nil {
				return false, err
			}
			h.backlogEnd = end.Rows()
		default:
			return false, nil
		}
	}
	if h.since.IsZero() {
		h.since = time.Now()
	}
	return time.Since(h.since) < wait, nil
}

// scoreWaitingBatch scores the batch that was waiting for the next version, unless it has to wait longer.
func (p *Driver) scoreWaitingBatch(ctx context.Context) error {
	b := p.hold.batch
	if b == nil {
		return nil
	}
	if wait, err := p.mustWaitForNextVersion(ctx, b); wait || err != nil {
		return err
	}
	p.hold.batch = nil
	return p.scoreNewRows(ctx, *b)
}

// scoreRowsBeforeCandidate is called before the job's next version is offered. If the job or the judge is behind, it scores the
// outstanding rows that this version was trained on, so that the gate gets the rows of all partitions roughly in
// training order. It reports whether it skipped some rows.
func (p *Driver) scoreRowsBeforeCandidate(ctx context.Context, next *gate.Offer) (skipped bool, err error) {
	h, newest := &p.hold, p.heads[len(p.heads)-1]
	h.pace, h.paceAt = countUntrainedRows(next.Cut, newest.cut), time.Now()
	if countUntrainedRows(next.Ready, next.Cut) > max(minBacklog, h.pace) && p.rows.Spec.Gate.Every == 0 {
		h.backlogEnd = max(h.backlogEnd, next.Ready.Rows())
	}
	behind := countUntrainedRows(next.Cut, p.line.Counted())
	// In a live topic, score even a few rows before the version is offered, because they may be old events.
	if behind == 0 || h.batch == nil && h.backlogEnd == 0 && behind <= minBacklog && (p.rows.Present.Time == 0 || behind < p.backfillRowThreshold()) {
		return false, nil
	}
	ranges := make([]tidemill.Range, p.rows.Parts)
	for i := range ranges {
		from := rows.PartitionOffsetInCut(p.line.Counted(), i)
		ranges[i] = tidemill.Range{First: from, Next: max(from, next.Cut[i])}
	}
	most, affordable := int64(maxCaughtUp), p.budget().RowsToScore(behind)
	if affordable > most && p.line.LacksEvidence() {
		needed, _ := p.rows.SearchEvidence(ctx, ranges, evidence.ForTest(&p.rows.Spec, jobrecord.DefaultProofRows), affordable)
		most = max(most, needed)
	}
	most = min(most, affordable)
	p.rows.StartBudget(0) // these rows are within the budget, and Offer starts that of the next version
	for i, r := range ranges {
		if behind > most { // each partition contributes in proportion to its untrained rows
			ranges[i].Next = r.First + int64(float64(r.Next-r.First)*float64(most)/float64(behind))
		}
	}
	if err := p.readRowRanges(ctx, ranges, func(b tidemill.Batch) error { return p.scoreNewRows(ctx, b) }); err != nil {
		return false, err
	}
	for i := range ranges {
		if from := rows.PartitionOffsetInCut(p.line.Counted(), i); from < next.Cut[i] {
			skipped = true
			if err := p.stepGateIgnoringOutcomes(ctx, gate.Answered{Partition: i, Range: tidemill.Range{First: from, Next: next.Cut[i]}, By: newest.version, Live: true, Gap: true}); err != nil {
				return true, err
			}
		}
	}
	h.passed = p.line.Counted().Clone()
	return skipped, nil
}

// detachFromMessage replaces the rows of b with a copy. Rows that are kept would otherwise pin their whole message, which
// is fetched anew for each version.
func detachFromMessage(b tidemill.Batch) tidemill.Batch {
	if own, err := arrowrows.Copy(b.Rows, nil); err == nil {
		b.Rows.Release()
		b.Rows = own
	}
	return b
}

// scanRowRanges is like readRowRanges, but reads one partition after another, and holds only one batch in memory.
func (p *Driver) scanRowRanges(ctx context.Context, ranges []tidemill.Range, f func(tidemill.Batch) error) error {
	var failed error // holds a scoring error, to tell it apart from a read error
	err := p.rows.Scan(ctx, ranges, func(b tidemill.Batch) error {
		failed = f(b)
		return failed
	})
	return cmp.Or(failed, p.keepOnlyTransientError(ctx, err, "cannot read the rows before the next version, so they are not scored"))
}

// readRowRanges passes the rows of one range per partition to f, which takes ownership of them.
func (p *Driver) readRowRanges(ctx context.Context, ranges []tidemill.Range, f func(tidemill.Batch) error) error {
	if !p.rows.IsTopicUsable() {
		return nil
	}
	if evidence.Offsets(ranges) > maxReadAtOnce {
		return p.scanRowRanges(ctx, ranges, f)
	}
	batches, err := p.rows.Read(ctx, ranges)
	if err != nil {
		rows.Release(batches)
		return p.keepOnlyTransientError(ctx, err, "cannot read the rows before the next version, so they are not scored")
	}
	for i, b := range batches {
		if err := cmp.Or(f(detachFromMessage(b)), p.rows.YieldToUrgentWork(ctx)); err != nil {
			rows.Release(batches[i+1:])
			return err
		}
	}
	return nil
}
