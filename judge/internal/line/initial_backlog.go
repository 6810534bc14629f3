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

// This file scores the initial backlog: the rows that were in the topic when a job was submitted. Each version is tested on
// the first rows that follow it. If the job has a label delay, a sample of the rows up to the next version is also scored,
// each row by a version that is one delay older. Both use the same pass over the topic, so that windowed aggregates are
// restored and computed only once.

// The initial backlog is sampled at a rate that would give sampleRows rows in total. earlyShare is the share of the backlog,
// from its start, that is too old to count in the final reported loss. That part is sampled at a tenth of the rate.
const (
	sampleRows = 120_000
	earlyShare = 0.55
)

// backlogSample describes which of the rows between two consecutive versions are scored to measure the loss with late labels, that is, by
// a version one label delay older than the row. Each of sampledRanges is a prefix of the same partition's range in rangesBetweenVersions.
type backlogSample struct {
	startOffsetSum        int64            // stream position of the earlier of the two versions, as the sum of its partition offsets
	rangesBetweenVersions []tidemill.Range // the offsets of all rows between the two versions, by partition
	rowsBetweenVersions   int64            // number of rows in rangesBetweenVersions
	sampledRanges         []tidemill.Range // the rows that are close enough to the earlier version to be scored, by partition
	samplingRate          float64          // share of the rows in sampledRanges that are scored
	rowsPerSampledRow     float64          // number of rows in rangesBetweenVersions that each scored row represents
	// fallbackVersion is the model version that scores a row if no version is older than the row by the time that labels take to arrive.
	// If it is 0, such rows are left out.
	fallbackVersion int64
}

// scoreInitialBacklog tests the version by on the rows between it and the version next. It takes only rows that were already in the topic
// when the job began.
func (p *Driver) scoreInitialBacklog(ctx context.Context, by gate.Serving, next *gate.Offer) error {
	if by.Cut == nil {
		return nil
	}
	whole := make([]tidemill.Range, p.rows.Parts)
	tested := make([]tidemill.Range, p.rows.Parts)
	end := p.rows.PadCutToPartitionCount(by.Cut)
	for i, first := range end {
		// Leave out the rows that arrived after the first version. They are scored as they are read from the stream.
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
	// Report the stretches of identical labels before the losses. The gate, which picks the serving version, ignores these losses for as
	// long as it believes that the labels are stuck at one value.
	if err := p.reportEqualLabelRuns(ctx, end); err != nil {
		return err
	}
	return p.sendDelayedLossEvents(ctx, delayed)
}

// countUnscoredRows tells the per-series errors and the task metrics how many rows the job has trained, including those that were not
// scored. They then cover the same rows as the reported loss of the serving model.
func (p *Driver) countUnscoredRows(trained int64) {
	p.series.recent.CountUnscoredRows(trained)
	// Spread the sample over three quarters of the rows that will be scored, so that it fills up even if some rows get no
	// prediction.
	p.taskMeter.SpreadOver(min(p.cfg.ProofRows*int64(p.cfg.Proofs-1), trained/3) * 3 / 4)
}

// planBacklogSample chooses which rows to score to measure the loss with late labels. whole holds the offsets of the rows trained after
// the version by and up to the version next. It returns nil if the job has no label delay, or there are no rows.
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
	// d.tenth is the version that scores rows for which no version is old enough. Replace it after each tenth of the rows that existed at
	// submit. Accept a little less, because versions are made only at the ends of batches.
	if d.tenth.Version == 0 || float64(by.Cut.Rows()-d.tenth.Cut.Rows()) >= 0.08*all {
		d.tenth = by
	}
	s := &backlogSample{startOffsetSum: by.Cut.Rows(), rangesBetweenVersions: whole, sampledRanges: slices.Clone(whole), fallbackVersion: d.tenth.Version}
	for _, r := range whole {
		s.rowsBetweenVersions += r.Next - r.First
	}
	if s.rowsBetweenVersions == 0 {
		return nil
	}
	if served := p.line.Served(); served != nil && served.AtDelay && !delay.Forever {
		s.fallbackVersion = 0
	}
	near := p.shareNearCut(by, next, s.rowsBetweenVersions)
	for i, r := range whole {
		s.sampledRanges[i].Next = r.First + int64(math.Ceil(near*float64(r.Next-r.First)))
	}
	s.samplingRate = sampleRows / (near * all)
	if float64(s.startOffsetSum-first) < earlyShare*all {
		s.samplingRate /= 10
	}
	s.samplingRate = min(1, s.samplingRate)
	s.rowsPerSampledRow = 1 / (near * s.samplingRate)
	return s
}

// shareNearCut returns the share of the rows between two versions that are close enough to the earlier one, by, to be used for measuring
// the loss with late labels. span is the number of rows between the two.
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

// scanBacklog reads the rows of the sample s and those in the ranges tested, in one pass. It passes the tested rows to test, which takes
// ownership of them. It returns the losses of the sampled rows, each scored by a version one label delay older.
func (p *Driver) scanBacklog(ctx context.Context, s *backlogSample, tested []tidemill.Range, test func(tidemill.Batch) error) ([]gate.Delayed, error) {
	ranges := slices.Clone(tested)
	for i := range ranges {
		ranges[i].Next = max(ranges[i].Next, s.sampledRanges[i].Next)
	}
	var out []gate.Delayed
	score := func(b tidemill.Batch) error {
		head, near := headOfBatch(b, tested), headOfBatch(b, s.sampledRanges)
		if !head.Empty() {
			if err := test(detachFromMessage(b.Slice(head))); err != nil {
				return err
			}
		}
		// Score the sampled rows that were also passed to test as a separate part, so that the losses that test has just computed can be
		// reused.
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
	sample := p.rows.KeepUsableRows(rows.SampleBatch(b, s.samplingRate))
	defer sample.Rows.Release()
	r := s.rangesBetweenVersions[b.Partition]
	position := func(offset int64) int64 {
		return s.startOffsetSum + int64(float64(offset-r.First)*float64(s.rowsBetweenVersions)/float64(r.Next-r.First))
	}
	return p.scoreAtLabelDelay(ctx, sample, position, gate.Delayed{Stride: s.rowsPerSampledRow}, s.fallbackVersion)
}

// batchLossesOfVersion caches a stored version's loss on each row of one batch. The zero value has no rows.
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
