package line

import (
	"context"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/trainer/judge/gate"
	"github.com/tidemill/tidemill/trainer/judge/internal/rows"
)

// Rows takes ownership of a batch from the reader. The batch is scored at once, or held until the next version.
func (p *Driver) Rows(ctx context.Context, b tidemill.Batch) error {
	b, err := p.rows.Take(b)
	if err != nil {
		return err
	}
	p.cfg.Relay.SetJudgeReadOffset(b.Partition, b.Range.Next)
	p.hold.batch = &b
	if err := p.reportBackfill(ctx, b); err != nil { // detect old events before the batch is held, so that live updates stop at once
		return err
	}
	return p.scoreWaitingBatch(ctx)
}

// backfillRowThreshold returns the number of old rows that make the gate hold versions back. It grows with the job's age, so that a device which
// delivers a few old events does not stop the updates of a large job.
func (p *Driver) backfillRowThreshold() int64 {
	return min(2000, max(100, p.rows.Present.Cut.Rows()/1000))
}

// reportBackfill sends the gate a History event if a batch shows that old events are being appended.
func (p *Driver) reportBackfill(ctx context.Context, b tidemill.Batch) error {
	if e, found := p.rows.DetectBackfill(b, p.line.Counted(), p.backfillRowThreshold()); found {
		return p.stepGateIgnoringOutcomes(ctx, e)
	}
	return nil
}

// scoreNewRows scores the rows of a batch that the gate has not seen yet, passes their losses to the gate, and releases
// the batch.
func (p *Driver) scoreNewRows(ctx context.Context, b tidemill.Batch) error {
	defer b.Rows.Release()
	if err := p.reportBackfill(ctx, b); err != nil {
		return err
	}
	counted := p.line.Counted()[b.Partition]
	if again := (tidemill.Range{First: max(b.Range.First, rows.PartitionOffsetInCut(p.hold.passed, b.Partition)), Next: min(counted, b.Range.Next)}); again.First < again.Next {
		if err := p.refillRecentRows(&p.recent, b.Slice(again)); err != nil { // these rows were counted before a restart
			return err
		}
	}
	for rest := (tidemill.Range{First: max(counted, b.Range.First), Next: b.Range.Next}); rest.First < rest.Next; {
		h, rng := p.heads[0], rest
		for _, next := range p.heads {
			if from := next.from[b.Partition]; from <= rng.First {
				h = next
			} else {
				rng.Next = min(rng.Next, from)
			}
		}
		rng.Next = p.cfg.Relay.EndOfRowsWithSameModel(b.Partition, rng)
		if err := p.scoreAndFeedGate(ctx, b.Slice(rng), h, true); err != nil {
			return err
		}
		rest.First = rng.Next
	}
	p.dropFinishedScoringTurns()
	return nil
}

// refillRecentRows adds rows to a list of recent rows without counting them, and releases them.
func (p *Driver) refillRecentRows(to *recentRows, b tidemill.Batch) error {
	b = p.rows.KeepUsableRows(b)
	defer b.Rows.Release()
	s := p.models.Scorer(p.line.Newest().Version)
	if b.Rows.NumRows() == 0 || s == nil {
		return nil
	}
	labels, weights, err := p.rows.LabelsAndWeights(s, b.Rows)
	if err != nil {
		return err
	}
	baseline, typical, err := p.rows.Baseline.LossesOn(s, b.Rows, labels, weights, len(labels))
	if err == nil {
		p.keepRecentBatch(to, labelledBatch{Batch: b, labels: labels, weights: weights, baseline: baseline, typical: typical, answers: map[contender][]float32{}})
	}
	return err
}

// keepRecentBatch adds a batch to a list of recent rows.
func (p *Driver) keepRecentBatch(to *recentRows, s labelledBatch) {
	to.add(s, p.rows.Spec.Label.Type == tidemill.Regression)
	p.quality.stale = p.quality.stale || p.hasContenders()
}

// batchLosses returns the losses on a batch for the gate. The argument by is the version of the job that answers these rows,
// and live is false for rows that existed before the first version.
func (p *Driver) batchLosses(ctx context.Context, in *scoringInputs, by versionScoringTurn, live bool) (e gate.Answered, err error) {
	b := in.Batch
	e = gate.Answered{Partition: b.Partition, Range: b.Range, By: by.version, Live: live, Gap: !live}
	stored := p.models.Scorer(by.version)
	if stored == nil || b.Rows.NumRows() == 0 {
		return e, nil // without losses, the gate skips this range of rows
	}
	if e.Labels, e.Weights, err = p.rows.LabelsAndWeights(stored, b.Rows); err != nil {
		return e, err
	}
	if len(e.Weights) == 0 {
		e.Weights = nil
	}
	e.Times = p.reportedEventTimes(b)
	if e.Slices, err = p.rows.Slices(b.Rows); err != nil {
		return e, err
	}
	answers := map[contender][]float32{}
	newestServes := p.newestServes()
	if newestServes {
		p.onTrial = 0
	} else if live {
		p.onTrial += b.Rows.NumRows()
	}
	scoreNewest := func(s *predict.Scorer) {
		var predictions []float32
		predictions, e.Newest, err = p.rows.Evaluate(s, b.Rows)
		e.OfNewest = p.answersOf(predictions, p.rankedLosses(&p.newestOffsets, s, b.Rows, e.Labels, e.Weights), e.Labels)
		if err == nil && newestServes {
			err = p.measureTask(s, in, live)
		}
		if live && p.hasChallengers() {
			answers[contender{job: p.rows.Job}] = in.predict(s)
		}
	}
	e.Updated = live && p.cfg.Relay.WithModelAtOffset(p.cfg.Lineage, b.Partition, b.Range.First, func(state *predict.Scorer, cut tidemill.Cut) {
		if rows.CutCovers(cut, by.cut) { // use the live state only if the stored version is not newer and so has not replaced it
			scoreNewest(state)
		}
	})
	var known versionLosses
	if e.Newest == nil && err == nil {
		scoreNewest(stored)
		known = versionLosses{by.version, e.Newest}
		if p.line.Anchor().Version == by.version {
			e.Kept, e.OfKept = e.Newest, e.OfNewest
		}
	}
	if e.Kept == nil && err == nil {
		err = p.scoreAnchor(in, &e)
	}
	if err == nil && !newestServes {
		err = p.measureTaskWithoutNewest(stored, in, &e)
	}
	if before := p.models.Scorer(p.line.BeforeRun()); before != nil && err == nil {
		e.Before, err = in.losses(before)
	}
	if err != nil {
		return e, err
	}
	if live {
		e.Prior, e.Typical, err = p.rows.BaselineLosses(stored, b, e.Labels, e.Weights)
		p.rows.MonitorLabelDrift(b, e.Newest)
		p.predictWithImportsOwnWindows(in, answers)
	} else {
		e.Prior, e.Typical, err = p.rows.Baseline.LossesOn(stored, b.Rows, e.Labels, e.Weights, 0)
	}
	if err != nil {
		return e, err
	}
	if e.Prior, err = p.discountTrainingOnlyColumns(&p.newestOffsets, p.rows.Baseline, b.Rows, e.Labels, e.Weights, e.Prior); err != nil {
		return e, err
	}
	if err := p.scoreContenders(ctx, in, stored, &e, answers); err != nil {
		return e, err
	}
	p.keepRecentBatch(&p.recent, labelledBatch{Batch: b, labels: e.Labels, weights: e.Weights, baseline: e.Prior, typical: e.Typical, answers: answers, known: known})
	return e, nil
}

// scoreAndFeedGate scores a batch, passes the losses to the gate, and releases the batch.
func (p *Driver) scoreAndFeedGate(ctx context.Context, b tidemill.Batch, by versionScoringTurn, live bool) error {
	newest := p.line.Newest().Version
	defer b.Rows.Release()
	share := 1.0
	if live {
		share = p.rows.SampleRate(b, p.line.LacksEvidence())
	}
	sample := p.rows.SampleBlocks(b, share)
	if live {
		p.rows.MonitorInputDrift(sample)
	}
	if err := p.measureFurtherOutputs(sample, by); err != nil {
		sample.Rows.Release()
		return err
	}
	in, err := p.scoringInputsForSample(ctx, b, sample, live)
	defer in.release()
	if err != nil {
		return err
	}
	e, err := p.batchLosses(ctx, in, by, live)
	if err == nil && share < 1 && len(e.Labels) == int(in.Rows.NumRows()) {
		e.Unscored, err = p.rows.LabelsOutsideSample(b, in.Batch)
	}
	if err != nil {
		return err
	}
	var delayed []gate.Delayed
	if live {
		if delayed, err = p.scoreNewRowsAtLabelDelay(ctx, in.Batch); err != nil {
			return err
		}
	} else {
		p.delayed.tested = batchLossesOfVersion{version: by.version, batch: in.Batch, losses: e.Newest}
		p.delayed.predicted = batchLossesOfVersion{version: by.version, batch: in.Batch, losses: e.OfNewest.Predicted}
		p.delayed.hits = batchLossesOfVersion{version: by.version, batch: in.Batch, losses: e.OfNewest.Hits}
	}
	if err := p.stepGateIgnoringOutcomes(ctx, e); err != nil {
		return err
	}
	// Pass the losses at the label delay after the ordinary losses, so that a restart cannot count the rows twice.
	if err := p.sendDelayedLossEvents(ctx, delayed); err != nil {
		return err
	}
	if live {
		if err := p.reportEqualLabelRuns(ctx, p.line.Counted()); err != nil {
			return err
		}
	}
	p.handleStuckLabels(newest)
	return nil
}

// reportEqualLabelRuns tells the gate the true runs of equal labels before a cut, if it asks for them.
func (p *Driver) reportEqualLabelRuns(ctx context.Context, end tidemill.Cut) error {
	if !p.line.NeedsRuns() {
		return nil
	}
	runs, err := p.rows.MeasureEqualLabelRuns(ctx, end)
	if err = p.keepOnlyTransientError(ctx, err, "cannot read the earlier labels, so they may be taken for stuck"); err != nil {
		return err
	}
	newest := p.line.Newest().Version
	defer p.handleStuckLabels(newest)
	return p.stepGateIgnoringOutcomes(ctx, runs)
}

// handleStuckLabels updates the policy if the gate has found the labels stuck. newest is the job's newest version before that.
func (p *Driver) handleStuckLabels(newest int64) {
	if p.line.Stuck() { // rows with stuck labels are useless for checking the next version
		p.recent.trim(0)
	}
	if p.line.Newest().Version != newest { // the gate has gone back to the version from before the labels got stuck
		p.scoreWithNewestVersionFrom(p.line.Counted().Clone())
	}
}

// scoreAnchor fills in the anchor's losses, unless it was trained on the rows.
func (p *Driver) scoreAnchor(in *scoringInputs, e *gate.Answered) (err error) {
	anchor := p.line.Anchor()
	s := p.models.Scorer(anchor.Version)
	if s == nil || in.Range.First < rows.PartitionOffsetInCut(anchor.Cut, in.Partition) {
		return nil
	}
	if p.rows.IsComparable(s.Model().Spec()) {
		var predictions []float32
		predictions, e.Kept, err = in.evaluate(s)
		e.OfKept = p.answersOf(predictions, p.rankedLosses(&p.keptOffsets, s, in.rowsForScorer(s), e.Labels, e.Weights), e.Labels)
	}
	e.Incomparable = e.Kept == nil
	return err
}

// predictWithImportsOwnWindows adds the predictions of the imports with windows of their own to answers. predictRecentRows cannot do that
// later, because the recent rows lack these windows.
func (p *Driver) predictWithImportsOwnWindows(in *scoringInputs, answers map[contender][]float32) {
	for _, s := range p.importsWithOwnWindows() {
		if v := s.Model().Version(); in.Range.First >= rows.PartitionOffsetInCut(v.Cut, in.Partition) {
			answers[contender{version: v.Number}] = in.predict(s)
		}
	}
}
