package line

import (
	"context"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/quality/evidence"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/trainer/judge/gate"
	"github.com/tidemill/tidemill/trainer/judge/internal/rows"
)

// This file scores the initial backlog: the rows that were in the topic when a job was submitted. Each model version is tested on the first
// rows that follow it, until these hold enough evidence.
//
// If the job's labels arrive late (a label delay), a sample of the rows up to the next version is scored as well. Each sampled row is
// scored by a version that predates the row by the label delay. The test and the sample share one pass over the topic, so that windowed
// aggregates are restored and computed only once.

const (
	// sampleRows sets the sampling rate for the backlog. At this rate, a sample of the whole backlog would have about sampleRows rows.
	sampleRows = 120_000
	// If evidence is scarce, that sample is enlarged until it has as much as testsPerSample tests of a version.
	testsPerSample = 9
	// earlyShare is the fraction of the backlog, from its start, that is too old to count in the final reported loss. This part is
	// sampled at a tenth of the rate.
	earlyShare = 0.55
)

// backlogSample says which of the rows between two consecutive model versions are scored to simulate late labels. Each such row is scored
// by an older version, which has seen only the labels that would have arrived by then.
type backlogSample struct {
	earlierVersionPosition      int64            // stream position of the earlier of the two versions, as the sum of its partition offsets
	offsetsBetweenModelVersions []tidemill.Range // the offsets of all rows between the two versions, by partition
	rowsBetweenModelVersions    int64            // number of rows in offsetsBetweenModelVersions
	// For each partition, the first part of its range in offsetsBetweenModelVersions; the sample is drawn from these rows.
	sampledRanges              []tidemill.Range
	samplingRate               float64 // share of the rows in sampledRanges that are scored
	inverseSamplingProbability float64 // number of rows in offsetsBetweenModelVersions that each scored row represents
	// fallbackScoringVersion is the model version that scores a row if no version predates the row by the full label delay. If it is 0,
	// such rows are left out.
	fallbackScoringVersion int64
}

// scoreInitialBacklog tests a model version on rows that were trained between that version and the following one. The arguments by and next
// are these two versions. Only rows that were already in the topic when the job began are used.
func (p *Driver) scoreInitialBacklog(ctx context.Context, by gate.Serving, next *gate.Offer) error {
	if by.Cut == nil {
		return nil
	}
	whole := make([]tidemill.Range, p.rows.Parts)
	for i, first := range p.rows.PadCutToPartitionCount(by.Cut) {
		// Leave out the rows that arrived after the first version. They are scored as they are read from the stream.
		whole[i] = tidemill.Range{First: first, Next: max(first, min(next.Cut[i], rows.PartitionOffsetInCut(p.line.Began(), i)))}
	}
	testRows := p.cfg.ProofRows
	if !p.cfg.Gate.FewVersions {
		testRows = jobrecord.DefaultProofRows
	}
	want := evidence.ForTest(&p.rows.Spec, jobrecord.DefaultProofRows)
	offsets, found := p.rows.SearchEvidence(ctx, whole, want, p.budget().RowsToScore(evidence.Offsets(whole)))
	offsets = max(offsets, testRows)
	tested := evidence.Heads(whole, offsets)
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
	if sample := p.planBacklogSample(by, next, whole, max(sampleRows, testsPerSample*found.OffsetsFor(want))); sample != nil {
		delayed, err = p.scanBacklog(ctx, sample, tested, test)
	} else {
		err = p.readRowRanges(ctx, tested, test)
	}
	if err == nil && testRows < p.cfg.ProofRows {
		tested, err = p.testFurther(ctx, whole, tested, min(offsets*(p.cfg.ProofRows-testRows)/testRows, evidence.MaxTestOffsets)/2, test)
	}
	if err != nil {
		return err
	}
	end := make(tidemill.Cut, len(tested))
	for i, r := range tested {
		end[i] = r.Next
	}
	// Tell the gate, which picks the serving version, about long runs of identical labels before sending it the losses. Such a run suggests
	// a broken label source, and the gate ignores the losses while it lasts.
	if err := p.reportEqualLabelRuns(ctx, end); err != nil {
		return err
	}
	return p.sendDelayedLossEvents(ctx, delayed)
}

// testFurther makes up for the tests that a job with few of them lacks, as long as the newest version does not serve. It passes n
// offsets after the tested ones to test, because the version's lead may be small. It then passes the last n offsets of whole, because the
// first rows may have been a bad stretch. It returns the ranges that were tested last.
func (p *Driver) testFurther(ctx context.Context, whole, tested []tidemill.Range, n int64, test func(tidemill.Batch) error) ([]tidemill.Range, error) {
	for _, atEnd := range []bool{false, true} {
		if !p.line.Frozen() {
			break
		}
		rest := slices.Clone(whole)
		for i := range rest {
			rest[i].First = tested[i].Next
			if atEnd {
				rest[i].First = max(rest[i].First, rest[i].Next-n/int64(len(rest)))
			}
		}
		tested = evidence.Heads(rest, n)
		if err := p.readRowRanges(ctx, tested, test); err != nil {
			return nil, err
		}
	}
	return tested, nil
}

// countUnscoredRows passes the number of trained rows, scored or not, to the meters of forecast errors and task metrics. The meters use the
// number to size their windows of recent rows. They then cover the same rows as the reported loss of the serving model.
func (p *Driver) countUnscoredRows(trained int64) {
	p.series.recent.CountUnscoredRows(trained)
	// The task metrics keep a sample of limited size. Tell them to expect only three quarters of the rows that will be scored, so that the
	// sample fills up even if some rows get no prediction.
	p.taskMeter.SpreadOver(min(p.cfg.ProofRows*int64(p.cfg.Proofs-1), trained/3) * 3 / 4)
}

// planBacklogSample chooses a sample of rows on which to measure the loss that the model would have if labels arrived late. whole holds the
// offsets of all rows between two consecutive model versions, by and next. size takes the place of sampleRows. It returns nil if the job has no
// label delay, or there are no rows.
func (p *Driver) planBacklogSample(by gate.Serving, next *gate.Offer, whole []tidemill.Range, size int64) *backlogSample {
	d, delay := &p.delayed, p.cfg.Gate.Delay
	if delay.IsZero() || !p.rows.IsTopicUsable() {
		return nil
	}
	first, end := tidemill.Cut(p.rows.Spec.Stream.Offsets).Rows(), p.line.Began().Rows()
	if stop := p.rows.Spec.Train.End; stop != nil {
		end = min(end, stop.Rows())
	}
	all := float64(end - first)
	// d.tenth is the fallback version, which scores a row if no version predates the row by the full label delay. Advance it to the current
	// version after about each tenth of the backlog. The threshold is 8 %, because versions are not made at exact tenths.
	if d.tenth.Version == 0 || float64(by.Cut.Rows()-d.tenth.Cut.Rows()) >= 0.08*all {
		d.tenth = by
	}
	s := &backlogSample{
		earlierVersionPosition:      by.Cut.Rows(),
		offsetsBetweenModelVersions: whole,
		sampledRanges:               slices.Clone(whole),
		fallbackScoringVersion:      d.tenth.Version,
	}
	for _, r := range whole {
		s.rowsBetweenModelVersions += r.Next - r.First
	}
	if s.rowsBetweenModelVersions == 0 {
		return nil
	}
	if served := p.line.Served(); served != nil && served.AtDelay && !delay.Forever {
		s.fallbackScoringVersion = 0
	}
	near := p.shareNearCut(by, next, s.rowsBetweenModelVersions)
	for i, r := range whole {
		s.sampledRanges[i].Next = r.First + int64(math.Ceil(near*float64(r.Next-r.First)))
	}
	s.samplingRate = float64(size) / (near * all)
	if float64(s.earlierVersionPosition-first) < earlyShare*all {
		s.samplingRate /= 10
	}
	s.samplingRate = min(1, s.samplingRate)
	s.inverseSamplingProbability = 1 / (near * s.samplingRate)
	return s
}

// shareNearCut returns the fraction of the rows between two consecutive versions on which the loss with late labels is measured. Only rows
// soon after the earlier version are used, because that version is too stale for later rows. The argument by is the earlier version, next
// is the later version, and span is the number of rows between them.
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

// scanBacklog reads the topic once for two purposes. First, it calls the function test with the rows whose offsets are listed in tested.
// That function takes ownership of the rows. Second, it scores the rows of the sample s as if labels arrived late, and returns their
// losses.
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
		// Split the sampled rows where the tested rows end. The first part can then reuse the losses from the call of test above.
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
	err := p.scanRowRanges(ctx, ranges, func(b tidemill.Batch) error {
		defer b.Rows.Release()
		return score(b)
	})
	return out, err
}

// headOfBatch returns the offset range of b, truncated at the end of ranges[b.Partition].
func headOfBatch(b tidemill.Batch, ranges []tidemill.Range) tidemill.Range {
	return tidemill.Range{First: b.Range.First, Next: max(b.Range.First, min(b.Range.Next, ranges[b.Partition].Next))}
}

// scoreBacklogSample scores the rows of b that belong to a sample, and releases b.
func (p *Driver) scoreBacklogSample(ctx context.Context, s *backlogSample, b tidemill.Batch) ([]gate.Delayed, error) {
	defer b.Rows.Release()
	sample := p.rows.KeepUsableRows(p.rows.SampleBlocks(b, s.samplingRate))
	defer sample.Rows.Release()
	r := s.offsetsBetweenModelVersions[b.Partition]
	position := func(offset int64) int64 {
		return s.earlierVersionPosition + int64(float64(offset-r.First)*float64(s.rowsBetweenModelVersions)/float64(r.Next-r.First))
	}
	events, err := p.scoreAtLabelDelay(ctx, sample, position, gate.Delayed{Stride: s.inverseSamplingProbability}, s.fallbackScoringVersion)
	if len(events) == 1 && p.cfg.Gate.FewVersions && p.cfg.Gate.Delay.Forever { // with this delay, one version scores all rows of a batch
		err = p.measureAgeing(sample, &events[0])
	}
	return events, err
}

// batchLossesOfVersion caches a stored version's loss on each row of one batch. The zero value has no rows.
type batchLossesOfVersion struct {
	version int64
	batch   tidemill.Batch // only its offsets are read, because its rows have been released
	losses  []float32
}

// lookUp returns the cached losses of a version on the rows of b. It returns nil if the cache lacks the loss of any of these rows.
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
