package line

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"unique"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/trainer/judge/gate"
	"github.com/tidemill/tidemill/trainer/judge/internal/rows"
)

// This file scores each row with a version that is about one label delay older than the row. The gate chooses these
// versions, which are called marked versions.

const (
	// At most maxLoaded versions are loaded to score rows at the label delay. Two are needed, because rows near the
	// switch from one to the next may arrive in any order. A version that was not used for idleRows rows is freed.
	maxLoaded = 2
	idleRows  = 20_000
	// A version's time is taken from its last timeRows rows in each of at most timePartitions partitions.
	timeRows       = 32
	timePartitions = 4
)

// labelDelayScoring is the state of scoring at the label delay.
type labelDelayScoring struct {
	loaded []labelDelayCacheEntry // the versions loaded to score rows at the label delay; the most recently used is last
	rows   int64                  // number of rows scored so far
	lost   []int64                // versions that should score rows at the label delay but cannot be read
	// tenth is the version that scores backlog rows for which no version is a label delay older. It is replaced after
	// each tenth of the backlog.
	tenth gate.Serving
	// tested holds the losses of the last batch that the gate has got. Rows of the backlog's sample may be among its rows.
	// predicted and hits hold its gate.Answers in the same way.
	tested, predicted, hits batchLossesOfVersion
	// The field newest is the last version whose event time was read, and time caches that event time.
	newest, time int64
}

type labelDelayCacheEntry struct {
	version int64
	usedAt  int64 // number of rows that had been scored when the version was last used
}

// versionsToKeepLoaded returns the versions that have to stay loaded.
func (d *labelDelayScoring) versionsToKeepLoaded() []int64 {
	out := []int64{d.tenth.Version}
	for _, m := range d.loaded {
		out = append(out, m.version)
	}
	return out
}

// scorerForLabelDelay returns the scorer of a marked version, and loads it if necessary. It returns nil if the version's files are lost.
func (p *Driver) scorerForLabelDelay(ctx context.Context, version int64) (*predict.Scorer, error) {
	d := &p.delayed
	if slices.Contains(d.lost, version) {
		return nil, nil
	}
	d.loaded = slices.DeleteFunc(d.loaded, func(m labelDelayCacheEntry) bool { return m.version == version || d.rows-m.usedAt > idleRows })
	d.loaded = append(d.loaded[max(0, len(d.loaded)+1-maxLoaded):], labelDelayCacheEntry{version, d.rows})
	if s := p.models.Scorer(version); s != nil {
		return s, nil
	}
	p.freeModels()
	damage, err := p.models.ReadAndLoad(ctx, version)
	if err != nil {
		return nil, err
	}
	if damage != nil {
		p.cfg.Logger.Warn("a version cannot be read, so some rows are not scored at the label delay", "version", version, "err", damage)
		d.lost = append(d.lost[max(0, len(d.lost)-gate.MaxMarks):], version)
	}
	return p.models.Scorer(version), nil
}

// newestTrainedEventTime returns the event time of the newest rows that a version was trained on, or gate.NoTime. It reads them from the partitions
// that have had the most rows since the previous version. The version's watermark is used only if the topic no longer has them.
func (p *Driver) newestTrainedEventTime(ctx context.Context, v *tidemill.Version, cut tidemill.Cut) (int64, error) {
	before := p.line.Newest().Cut
	if cut.Rows() <= before.Rows() {
		before = nil
	}
	gained := func(i int) int64 { return cut[i] - rows.PartitionOffsetInCut(before, i) }
	busiest := make([]int, len(cut))
	for i := range busiest {
		busiest[i] = i
	}
	slices.SortStableFunc(busiest, func(a, b int) int { return cmp.Compare(gained(b), gained(a)) })
	ranges := make([]tidemill.Range, len(cut))
	for _, i := range busiest[:min(len(busiest), timePartitions)] {
		if 4*gained(i) >= gained(busiest[0]) {
			ranges[i] = tidemill.Range{First: max(0, cut[i]-timeRows), Next: cut[i]}
		}
	}
	times, err := p.rows.ReadEventTimes(ctx, ranges)
	if err = p.keepOnlyTransientError(ctx, err, "the time of a version's last rows cannot be read"); err != nil {
		return 0, err
	}
	if at := gate.VersionTime(times, p.cfg.Gate.Delay); at != gate.NoTime || v.Watermark == 0 {
		return at, nil
	}
	return v.Watermark, nil
}

// scoreAtLabelDelay scores each usable row with the version that the gate has chosen (marked) as about one label delay
// older. Rows without such a version are scored with the fallback version, unless that is 0. If the delay is counted in
// rows, the callback position must return a row's position in the topic. e holds the fields that all resulting events
// share.
func (p *Driver) scoreAtLabelDelay(ctx context.Context, b tidemill.Batch, position func(offset int64) int64, e gate.Delayed, fallback int64) ([]gate.Delayed, error) {
	n, at := int(b.Rows.NumRows()), p.positionsOfRows(b, position)
	marked := make([]int64, n)
	for i := range at {
		marked[i] = p.line.Marked(b.Partition, b.Offset(i), at[i])
	}
	p.delayed.rows += int64(n)
	var out []gate.Delayed
	for _, version := range slices.Compact(slices.Sorted(slices.Values(marked))) {
		var (
			s   *predict.Scorer
			err error
		)
		if e.By, e.Early = version, version == 0; e.Early {
			e.By, s = fallback, p.models.Scorer(fallback)
		} else if s, err = p.scorerForLabelDelay(ctx, version); err != nil {
			return nil, err
		}
		if s == nil {
			continue
		}
		own := rows.FilterBatch(b, func(i int) bool { return marked[i] == version })
		err = p.fillVersionLosses(s, own, &e)
		if err == nil {
			err = p.addSeriesErrors(own.Rows, &e)
		}
		own.Rows.Release()
		if err != nil {
			return nil, err
		}
		out = append(out, e)
	}
	return out, nil
}

// positionsOfRows returns the positions of a batch's rows, as for gate.Line.Marked. position is as for scoreAtLabelDelay.
func (p *Driver) positionsOfRows(b tidemill.Batch, position func(offset int64) int64) (at []int64) {
	if p.cfg.Gate.Delay.Time > 0 {
		return p.rows.EventTimesOfBatch(b)
	}
	for i := range int(b.Rows.NumRows()) {
		at = append(at, position(b.Offset(i)))
	}
	return at
}

// livePosition returns the function that gives the position in the topic of a partition's new rows.
func (p *Driver) livePosition(partition int) func(offset int64) int64 {
	counted := p.line.Counted()
	others := counted.Rows() - rows.PartitionOffsetInCut(counted, partition)
	return func(offset int64) int64 { return others + offset }
}

// fillVersionLosses fills in the losses of a version and of its baseline on a batch.
func (p *Driver) fillVersionLosses(s *predict.Scorer, b tidemill.Batch, e *gate.Delayed) error {
	labels, weights, err := p.rows.LabelsAndWeights(s, b.Rows)
	if err != nil {
		return err
	}
	baseline := cmp.Or(predict.BaselineOfVersion(&p.rows.Spec, new(s.Model().Version())), p.rows.Baseline)
	e.Labels, e.Weights, e.Times = labels, weights, p.reportedEventTimes(b)
	if len(weights) == 0 {
		e.Weights = nil
	}
	if e.Prior, e.Typical, err = baseline.LossesOn(s, b.Rows, labels, weights, len(labels)); err != nil {
		return err
	}
	if e.Prior, err = p.discountTrainingOnlyColumns(&p.delayedOffsets, baseline, b.Rows, labels, weights, e.Prior); err != nil {
		return err
	}
	if e.Slices, err = p.rows.Slices(b.Rows); err != nil {
		return err
	}
	for _, values := range e.Slices { // the event outlives the batch
		for i := range values {
			values[i] = unique.Make(values[i]).Value()
		}
	}
	if !e.Live {
		e.Weights = withoutNewSeries(s.Model(), b.Rows, e.Weights)
	}
	ranked := p.rankedLosses(&p.delayedOffsets, s, b.Rows, labels, weights)
	if e.Loss = p.delayed.tested.lookUp(e.By, b); e.Loss != nil {
		e.Answers = gate.Answers{Predicted: p.delayed.predicted.lookUp(e.By, b), Ranked: ranked, Hits: p.delayed.hits.lookUp(e.By, b)}
		return nil
	}
	var predictions []float32
	predictions, e.Loss, err = p.rows.Evaluate(s, b.Rows)
	e.Answers = p.answersOf(slices.Clone(predictions), ranked, labels) // the event outlives the scorer's next call
	return err
}

// reportedEventTimes returns the event times of a batch if the gate reports them, and otherwise nil.
func (p *Driver) reportedEventTimes(b tidemill.Batch) []int64 {
	if !p.cfg.Gate.Binary {
		return nil
	}
	return p.rows.EventTimesOfBatch(b)
}

// scoreNewRowsAtLabelDelay scores newly arrived rows at the label delay. The gate must not have counted these rows yet.
func (p *Driver) scoreNewRowsAtLabelDelay(ctx context.Context, b tidemill.Batch) ([]gate.Delayed, error) {
	if len(p.line.Marks()) == 0 {
		return nil, nil
	}
	return p.scoreAtLabelDelay(ctx, b, p.livePosition(b.Partition), gate.Delayed{Live: true}, 0)
}

// sendDelayedLossEvents passes events to the gate.
func (p *Driver) sendDelayedLossEvents(ctx context.Context, events []gate.Delayed) error {
	for _, e := range events {
		if err := p.stepGateIgnoringOutcomes(ctx, e); err != nil {
			return err
		}
	}
	return nil
}

// keepOnlyTransientError returns err if a retry may succeed. It logs any other error with the message, and returns nil.
func (p *Driver) keepOnlyTransientError(ctx context.Context, err error, message string) error {
	if err == nil || errors.Is(err, tidemill.ErrUnavailable) || ctx.Err() != nil {
		return err
	}
	p.cfg.Logger.Warn(message, "err", err)
	return nil
}
