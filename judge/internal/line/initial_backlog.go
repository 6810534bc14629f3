package line

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/judge/gate"
	"github.com/tidemill/tidemill/judge/internal/rows"
)

// This file scores the rows that existed when a job was submitted. Of the rows between two versions, the first ones test the
// earlier version. With a label delay, a sample of all of them is scored at that delay too. One pass over the topic serves
// both, so that the windowed columns are restored and computed once.

// The initial backlog is sampled at a rate that would give sampleRows rows in total. The first part of the backlog, a
// fraction of earlyShare, does not count in the final served loss, and is sampled at a tenth of that rate.
const (
	sampleRows = 120_000
	earlyShare = 0.55
)

// backlogSample describes the rows between two versions that are scored at the label delay.
type backlogSample struct {
	first  int64            // sum of the offsets of the earlier version's cut
	whole  []tidemill.Range // all rows between the two versions, by partition
	span   int64            // number of rows in whole
	near   []tidemill.Range // the part of whole that is close enough to the cut for the delay
	rate   float64          // share of the rows of near that are scored
	stride float64          // number of rows of whole that each scored row represents
	// fallback is the version that scores the rows for which no version is a delay older; 0 leaves them out.
	fallback int64
}

// scoreInitialBacklog scores the rows of the initial backlog between the cut of the version by and that of the next one.
func (p *Driver) scoreInitialBacklog(ctx context.Context, by gate.Serving, next *gate.Offer) error {
	if by.Cut == nil {
		return nil
	}
	whole := make([]tidemill.Range, p.rows.Parts)
	tested := make([]tidemill.Range, p.rows.Parts)
	end := p.rows.PadCutToPartitionCount(by.Cut)
	for i, first := range end {
		// Rows that arrived after the first version count as they are read.
		whole[i] = tidemill.Range{First: first, Next: max(first, min(next.Cut[i], rows.PartitionOffsetInCut(p.line.Began(), i)))}
		end[i] = min(whole[i].Next, first+max(1, p.cfg.ProofRows/int64(len(end))))
		tested[i] = tidemill.Range{First: first, Next: end[i]}
	}
	version := p.models.Scorer(by.Version).Model().Version()
	p.rows.NoteSnapshotOf(&version)
	if p.cfg.Gate.FewVersions {
		p.countUnscoredRows(version.Examples)
	}
	test := func(b tidemill.Batch) error {
		return p.scoreAndFeedGate(ctx, b, versionScoringTurn{version: by.Version}, false)
	}
	var delayed []gate.Delayed
	var err error
	if sample := p.planBacklogSample(by, next, whole); sample != nil {
		delayed, err = p.scanBacklog(ctx, sample, tested, test)
	} else {
		err = p.readRowRanges(ctx, tested, test)
	}
	if err != nil {
		return err
	}
	// The gate ignores losses at the label delay while it takes the labels for stuck, so it gets the true runs first.
	if err := p.reportEqualLabelRuns(ctx, end); err != nil {
		return err
	}
	return p.sendDelayedLossEvents(ctx, delayed)
}

// countUnscoredRows tells the measurements beside the served loss that a job with few versions has trained rows that were not
// scored. They then cover the same rows as the served loss.
func (p *Driver) countUnscoredRows(trained int64) {
	p.series.recent.CountUnscoredRows(trained)
	// The sample is spread over somewhat fewer rows than will be scored, so that it fills although some rows have no answer.
	p.taskMeter.SpreadOver(min(p.cfg.ProofRows*int64(p.cfg.Proofs-1), trained/3) * 3 / 4)
}

// planBacklogSample returns the sample of the rows in whole, which lie between the cuts of by and next. It returns nil if the
// job has no label delay, or there are no rows.
func (p *Driver) planBacklogSample(by gate.Serving, next *gate.Offer, whole []tidemill.Range) *backlogSample {
	d, delay := &p.delayed, p.cfg.Gate.Delay
	if delay.IsZero() || !p.rows.IsTopicUsable() {
		return nil
	}
	first, end := tidemill.Cut(p.rows.Spec.Stream.Offsets).Rows(), p.line.Began().Rows()
	if stop := p.rows.Spec.Train.End; stop != nil {
		end = min(end, stop.Rows())
	}
	all := float64(end - first)
	// accept a step of a little less than a tenth of the backlog, because versions are made only at the ends of batches
	if d.tenth.Version == 0 || float64(by.Cut.Rows()-d.tenth.Cut.Rows()) >= 0.08*all {
		d.tenth = by
	}
	s := &backlogSample{first: by.Cut.Rows(), whole: whole, near: slices.Clone(whole), fallback: d.tenth.Version}
	for _, r := range whole {
		s.span += r.Next - r.First
	}
	if s.span == 0 {
		return nil
	}
	if served := p.line.Served(); served != nil && served.AtDelay && !delay.Forever {
		s.fallback = 0
	}
	near := p.shareNearCut(by, next, s.span)
	for i, r := range whole {
		s.near[i].Next = r.First + int64(math.Ceil(near*float64(r.Next-r.First)))
	}
	s.rate = sampleRows / (near * all)
	if float64(s.first-first) < earlyShare*all {
		s.rate /= 10
	}
	s.rate = min(1, s.rate)
	s.stride = 1 / (near * s.rate)
	return s
}

// shareNearCut returns the share of the span rows between by and next that are close enough to the cut of by to be scored at
// the label delay.
func (p *Driver) shareNearCut(by gate.Serving, next *gate.Offer, span int64) float64 {
	d, delay := &p.delayed, p.cfg.Gate.Delay
	gap := float64(span)
	if delay.Time > 0 {
		gap = 0
		if d.newest == by.Version && d.time != gate.NoTime && next.Time != gate.NoTime {
			gap = float64(next.Time) - float64(d.time)
		}
	}
	return float64(gate.Scored(delay, span, gap)) / float64(span)
}

// scanBacklog reads the rows of a sample and those in tested. It passes the latter to test, which takes ownership of them,
// and returns the sample's losses at the label delay.
func (p *Driver) scanBacklog(ctx context.Context, s *backlogSample, tested []tidemill.Range, test func(tidemill.Batch) error) ([]gate.Delayed, error) {
	ranges := slices.Clone(tested)
	for i := range ranges {
		ranges[i].Next = max(ranges[i].Next, s.near[i].Next)
	}
	var out []gate.Delayed
	score := func(b tidemill.Batch) error {
		head, near := headOfBatch(b, tested), headOfBatch(b, s.near)
		if !head.Empty() {
			if err := test(detachFromMessage(b.Slice(head))); err != nil {
				return err
			}
		}
		// The tested rows are sampled apart from the others, so that their losses can be reused.
		split := min(head.Next, near.Next)
		for _, part := range []tidemill.Range{{First: near.First, Next: split}, {First: split, Next: near.Next}} {
			if part.Empty() {
				continue
			}
			events, err := p.scoreBacklogSample(ctx, s, b.Slice(part))
			if err != nil {
				return err
			}
			out = append(out, events...)
		}
		return nil
	}
	var failed error // holds a scoring error, to tell it apart from a read error
	err := p.rows.Scan(ctx, ranges, func(b tidemill.Batch) error {
		defer b.Rows.Release()
		failed = score(b)
		return failed
	})
	return out, cmp.Or(failed, p.keepOnlyTransientError(ctx, err, "rows from before the job cannot be scored"))
}

// headOfBatch returns the offsets of b that lie before the end of its partition's range.
func headOfBatch(b tidemill.Batch, ranges []tidemill.Range) tidemill.Range {
	return tidemill.Range{First: b.Range.First, Next: max(b.Range.First, min(b.Range.Next, ranges[b.Partition].Next))}
}

// scoreBacklogSample scores the rows of b that belong to a sample, and releases b.
func (p *Driver) scoreBacklogSample(ctx context.Context, s *backlogSample, b tidemill.Batch) ([]gate.Delayed, error) {
	defer b.Rows.Release()
	sample := p.rows.KeepUsableRows(rows.SampleBatch(b, s.rate))
	defer sample.Rows.Release()
	r := s.whole[b.Partition]
	position := func(offset int64) int64 {
		return s.first + int64(float64(offset-r.First)*float64(s.span)/float64(r.Next-r.First))
	}
	return p.scoreAtLabelDelay(ctx, sample, position, gate.Delayed{Stride: s.stride}, s.fallback)
}

// batchLossesOfVersion holds a stored version's loss on each row of a batch. The zero value has no rows.
type batchLossesOfVersion struct {
	version int64
	batch   tidemill.Batch // only its offsets are read, because its rows have been released
	losses  []float32
}

// lookUp returns a version's losses on the rows of b, or nil unless it has all of them.
func (c *batchLossesOfVersion) lookUp(version int64, b tidemill.Batch) []float32 {
	if version != c.version || b.Partition != c.batch.Partition {
		return nil
	}
	n := int(b.Rows.NumRows())
	out := make([]float32, 0, n)
	for i, loss := range c.losses {
		if len(out) < n && c.batch.Offset(i) == b.Offset(len(out)) {
			out = append(out, loss)
		}
	}
	if len(out) < n {
		return nil
	}
	return out
}
