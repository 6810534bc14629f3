package backtest

import (
	"context"
	"math"
	"slices"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/store/delta"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/tasks"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// A contenderRun replays the history for one job or model file. It numbers only the rows that it can use, from 0, as its
// queue does.
type contenderRun struct {
	measured *tidemill.Spec // has the contender's label, and the loss by which all contenders are compared
	*preparedContender
	r         *backtestRun
	objective task.Objective
	plan      *feature.Plan
	windows   *rowset.Windows
	learner   *learner       // trains the job; nil if the contender is a model file
	fixed     *predict.Model // the model of a contender that is a model file
	updates   bool           // true if the job's replicas would get live updates
	q         rowQueue
	judge     judge
	pace      labelBatchSizer

	measure evalmetrics.TaskMeasure // nil unless the job's task has metrics of its own
	near    shortRangeSample
	// fixedBaseline is the baseline of a model file whose objective has no constant to answer before its first version.
	fixedBaseline *predict.Scorer

	caughtUp  bool  // true once the whole backlog is learned
	stuck     bool  // true from when the gate finds that the labels have stopped changing, until a version is made after they change again
	copied    int64 // number of rows that the last copy of the model was trained on
	learned   int64 // number of rows that the gate and the trainer have seen
	predicted int64 // the first row that was predicted
	tenths    int64 // number of tenths of the backlog after which a version was made
	// The fields now and rank are the event time of the next row to predict and its position in the history. updatedAt
	// and versionAt are the event times of the last update and the last version.
	now, rank, updatedAt, versionAt int64

	out       chunkLosses
	report    rowset.Report // counts the rows in the scored range that the job cannot use
	takeovers []ChampionChange
	changes   int64 // total number of changes of the serving predictor, including those that the result does not list

	in            engine.Inputs
	newest, other modelOutputs
	baseline      modelOutputs
	probe         predictionsAroundUpdate // the latest predictions before and after an update, kept until the labels of their rows arrive
}

// chunkLosses holds the rows of one chunk that a contenderRun can use, and their losses.
type chunkLosses struct {
	ranks           []int64
	labels, weights []float32
	scored          []rowLosses // losses of the chunk's last rows, those in the scored range
}

// A rowLosses holds the losses on one row, in the unit of the result.
type rowLosses struct {
	served, ungated float64
	by              int // predictor that served: byConstant, byAnchor or byNewest
	// forecast is the served prediction of a regression or a binary label. quantiles has its quantiles at
	// evaluate.DefaultQuantileLevels, or is nil.
	forecast     float64
	classes      []float32 // the served probabilities of several classes; set only for Config.Output
	quantiles    []float64
	baseline     float64                 // the prediction of the baseline that the job's task supplies, or NaN
	baselineLoss float64                 // its loss; used only if the objective has no constant
	observation  evalmetrics.Observation // nil unless the row is in the sample for the task's metrics
	near         []shortRangeForecast    // for each of shortRangeSample.stepsAheadToMeasure; nil unless the row is in that sample
}

// The predictors that can serve.
const (
	byConstant = iota
	byAnchor
	byNewest
)

const (
	// mostTakeovers limits how many changes of the serving predictor a result lists.
	mostTakeovers = 200
	// The gate ignores a model's answers if the model has learned less than 1/maxGrowth of the preceding rows. It
	// applies the same limit to the versions that it scores at the label delay.
	maxGrowth = 4
	// fileRound is the number of labels that the gate of a model file gets at a time, once it has seen many.
	fileRound = 256
)

func newContenderRun(ctx context.Context, r *backtestRun, e *preparedContender, store *blob.Bucket) (_ *contenderRun, err error) {
	p := &contenderRun{preparedContender: e, r: r, measured: e.spec, objective: task.ObjectiveOf(e.spec), pace: labelBatchSizer{step: max(1, r.cfg.Step), fixed: r.cfg.Step > 0}, predicted: math.MaxInt64}
	var plan *windowed.Plan
	if p.plan, plan, err = model.CompileFeaturesAndWindows(e.spec, r.schema); err != nil {
		return nil, err
	}
	p.windows = rowset.NewWindows(e.spec, plan, r.history.Set(r.cfg.Rows.Name), &p.report)
	schema := r.schema
	if plan != nil {
		schema = plan.Schema()
		p.windows.Pages.Trains, p.near.stepsAheadToMeasure = true, series.SimpleForecastsOf(e.spec).ReportedDistances()
	}
	if e.file != nil {
		p.fixed, err = predict.Load(e.file)
	} else {
		p.learner, err = newLearner(ctx, e.spec, schema, store)
		p.updates, p.pace.exact = delta.GateAllowsLiveUpdates(&e.spec.Gate), e.spec.Architecture.Kind == tidemill.Auto && r.until-r.from <= exactRows
	}
	if err != nil {
		return nil, err
	}
	p.measure = tasks.MeasureOf(e.spec)
	if p.fixed != nil && !p.objective.HasConstant() {
		p.fixedBaseline = p.fixed.NewScorer().Baseline()
	}
	p.judge = judge{q: &p.q, constant: newConstantBaseline(e.spec), versions: map[int64]*frozenVersion{}, decided: p.recordChampionChange}
	if p.learner != nil {
		p.judge.delay = e.spec.Label.Delay
	}
	if e.spec.Gate.Mode != tidemill.GateOff {
		cfg := gate.Config{Model: e.spec.Model, Partitions: 1, Gate: e.spec.Gate, Delay: p.judge.delay, Regression: engine.ShowsRMSE(e.spec), OwnBaseline: p.objective.OwnBaselineName}
		loss := engine.Loss(e.spec)
		p.judge.line, err = gate.NewLine(cfg, loss == engine.LossLogistic || loss == engine.LossSoftmax, nil)
	}
	return p, err
}

func (p *contenderRun) close() {
	if p.learner != nil {
		p.learner.Model.Close()
	} else {
		p.fixed.Close()
	}
}

// runChunk replays the next chunk of the history, and stores the answers in p.out.
func (p *contenderRun) runChunk(ctx context.Context, c *pastRowChunk) error {
	if len(c.times) == 0 {
		_, _, err := p.windows.Add(c.all.rows, c.all.verdicts)
		return err
	}
	p.q.dropBlocksBefore(p.learned - compareRows)
	if p.caughtUp && p.r.delay.Forever {
		p.q.dropBlocksBefore(p.q.end)
	}
	if err := p.enqueueChunk(c); err != nil {
		return err
	}
	if span := c.times[len(c.times)-1] - c.times[0]; span > 0 && p.r.history.timeColumn() != "" {
		p.pace.least = int64(len(c.times)) * p.spec.Train.Linger.Milliseconds() / span
	}
	p.now, p.rank = c.times[0], c.first
	if !p.caughtUp {
		if err := p.trainOnBacklogRows(ctx, c.end() >= p.r.backlog); err != nil {
			return err
		}
	}
	for row := p.q.countRowsBeforeRank(max(p.r.from, c.first)); row < p.q.end; {
		if err := ctx.Err(); err != nil {
			return err
		}
		p.predicted, p.rank = min(p.predicted, row), p.q.rankAmongAllPastRows(row)
		p.now = c.times[p.rank-c.first]
		next, err := p.learnAndPredict(ctx, c, row)
		if err != nil {
			return err
		}
		row = next
	}
	return nil
}

// enqueueChunk computes the windowed aggregates of a chunk, and appends its usable rows to the queue.
func (p *contenderRun) enqueueChunk(c *pastRowChunk) error {
	ranks := c.all.appendRanks(p.out.ranks[:0], c.first)
	drop := func(bad []feature.BadRow) {
		for _, b := range bad {
			if ranks[b.Row] >= p.r.from {
				p.report.LeaveOut(b.Cause, 1)
			}
			ranks[b.Row] = -1
		}
		ranks = slices.DeleteFunc(ranks, func(rank int64) bool { return rank < 0 })
	}
	rows, omitted, err := p.windows.Add(c.all.rows, c.all.verdicts)
	if err != nil {
		return err
	}
	drop(omitted)
	unusable := p.plan.Check(rows, true)
	drop(unusable)
	rows = feature.DropRows(rows, unusable)
	if err := p.prepareNearRows(rows, ranks); err != nil {
		return err
	}
	if p.windows.Plan != nil && p.spec.Time.Column == p.r.history.timeColumn() {
		p.windows.Pages.Expire(c.times[len(c.times)-1])
	}
	if err := p.plan.Labels(&p.in, rows); err != nil {
		return err
	}
	first, times := p.q.end, make([]int64, len(ranks))
	for i, rank := range ranks {
		times[i] = c.times[rank-c.first]
	}
	p.q.add(rows, ranks, times, p.in.Labels[:len(ranks)], p.in.Weights)
	p.out = chunkLosses{ranks, p.q.sliceRows(p.q.labels, first, p.q.end), p.q.sliceRows(p.q.weights, first, p.q.end), p.out.scored[:0]}
	return nil
}

// maxRoundSize returns the maximum number of rows in the next round.
func (p *contenderRun) maxRoundSize() int64 {
	if p.learner == nil {
		return min(fileRound, 1+p.learned/64)
	}
	return p.learner.roundSizeAt(p.learned)
}

// trainOnBacklogRows trains on the rows of the backlog in full rounds, and makes a version after each tenth of it. The
// argument complete is true if the queue contains the backlog's last row.
func (p *contenderRun) trainOnBacklogRows(ctx context.Context, complete bool) error {
	for end := p.q.countRowsBeforeRank(p.r.backlog); p.learned < end; {
		next := min(end, p.learned+p.maxRoundSize())
		last := next == end
		if last && !complete {
			return nil
		}
		if err := p.trainRound(ctx, next, last && p.r.delay.Forever); err != nil {
			return err
		}
		if tenths := 10 * (p.q.rankAmongAllPastRows(next-1) + 1) / p.r.backlog; tenths > p.tenths && p.judge.line != nil || last {
			if err := p.makeVersion(last); err != nil {
				return err
			}
			p.tenths = tenths
		}
	}
	p.caughtUp = complete
	if complete && p.r.delay.Forever && p.judge.line != nil {
		return p.judge.step(gate.End{})
	}
	return nil
}

// learnAndPredict learns the labels that have arrived by the time of row, and predicts the rows up to the next update. It
// returns the first row that it did not predict.
func (p *contenderRun) learnAndPredict(ctx context.Context, c *pastRowChunk, row int64) (next int64, err error) {
	if p.r.delay.Forever {
		return p.q.end, p.predictAsServed(row, p.q.end)
	}
	if p.isModelUpdateDue(c, row, p.labelCountForNextUpdate()) {
		if err := p.trainArrivedLabels(ctx, p.q.countRowsBeforeRank(c.known[p.rank-c.first])); err != nil {
			return 0, err
		}
	}
	next = row + 1
	for step := p.labelCountForNextUpdate(); next < p.q.end && !p.isModelUpdateDue(c, next, step); {
		next++
	}
	return next, p.predictAsServed(row, next)
}

// labelCountForNextUpdate returns the number of labels that the next update waits for.
func (p *contenderRun) labelCountForNextUpdate() int64 {
	if !p.updates && !p.pace.fixed {
		return p.maxRoundSize()
	}
	return p.pace.labelCountForNextUpdate(p.maxRoundSize())
}

// isModelUpdateDue reports whether the model must be updated before the given row is predicted. That requires the given number of
// new labels, and the interval serve.every must have passed since the last update.
func (p *contenderRun) isModelUpdateDue(c *pastRowChunk, row, step int64) bool {
	i, last := p.q.rankAmongAllPastRows(row)-c.first, p.learned+step-1
	if every := p.spec.Serve.Every.Milliseconds(); every > 0 && p.pace.updates > 0 && p.r.history.timeColumn() != "" && c.times[i] < p.updatedAt+every {
		return false
	}
	return last < row && p.q.rankAmongAllPastRows(last) < c.known[i]
}

// trainArrivedLabels trains on the rows whose labels have arrived, which are those numbered below the argument known. If p.pace
// wants to measure the update's effect, it also predicts the following rows before and after training.
func (p *contenderRun) trainArrivedLabels(ctx context.Context, known int64) error {
	o, step, most := &p.probe, p.labelCountForNextUpdate(), order.MaxRoundRows(&p.spec.Train)
	if o.first < o.next && o.next <= known {
		p.pace.recordUpdateEffect(&p.spec.Label, o, p.q.sliceRows(p.q.labels, o.first, o.next), most)
	}
	o.first, o.next, o.step = known, known, step
	if p.updates {
		o.next = min(p.q.end, known+p.pace.rowsToMeasureUpdateEffect(step, most))
	}
	if err := p.q.scoreRowRange(&o.stale, p.learner, o.first, o.next); err != nil {
		return err
	}
	p.pace.updates, p.pace.labels, p.updatedAt = p.pace.updates+1, p.pace.labels+known-p.learned, p.now
	for p.learned < known {
		if err := p.trainRound(ctx, min(known, p.learned+p.maxRoundSize()), false); err != nil {
			return err
		}
		if err := p.makeVersionIfDue(); err != nil {
			return err
		}
	}
	return p.q.scoreRowRange(&o.fresh, p.learner, o.first, o.next)
}

// hasLiveUpdates reports whether the newest accepted version receives live updates. Live updates stop while the gate rejects
// new versions.
func (p *contenderRun) hasLiveUpdates() bool {
	return p.updates && p.judge.newestAccepted() == p.judge.made && !p.stuck
}

// trainRound passes the rows up to next to the gate and to the trainer, as one round. The argument last is true if these are
// the job's final rows.
func (p *contenderRun) trainRound(ctx context.Context, next int64, last bool) (err error) {
	first, updated := p.learned, p.caughtUp && p.hasLiveUpdates()
	var losses []float32
	switch {
	case p.judge.line == nil:
	case (p.learner == nil || updated && p.r.delay.IsZero()) && !math.IsNaN(float64(p.q.sliceRows(p.q.answered, first, next)[0])):
		// The model has not changed since the rows were predicted, so the recorded losses still apply.
		losses = p.q.sliceRows(p.q.answered, first, next)
	case updated && !p.learner.trainingLossEqualsServedLoss():
		p.other.levels = nil
		if err := p.q.scoreRowRange(&p.other, p.learner, first, next); err != nil {
			return err
		}
		losses = p.other.losses
	}
	p.learned = next
	if p.learner != nil {
		trained, err := p.learner.trainRound(ctx, &p.q, first, next, last)
		if err != nil {
			return err
		}
		p.pace.updateMeanLoss(&p.spec.Label, trained)
		if updated && losses == nil {
			losses = trained
			if int64(len(trained)) < next-first { // training skipped some bad rows, so the newest version is scored instead
				losses, updated = nil, false
			}
		}
	}
	if err := p.judge.feedGateLosses(first, next, p.caughtUp, losses, updated); err != nil {
		return err
	}
	switch {
	case p.judge.line == nil || gate.Lag(p.judge.delay) == 0 || p.judge.newestAccepted() == 0:
		return nil
	case first >= p.predicted && p.usesJobLabelDelay():
		return p.judge.feedGatePredictionTimeLosses(first, next)
	case p.caughtUp || p.q.rankAmongAllPastRows(first) >= p.r.backlog/2: // The loss under the label delay is measured only from the second half of the backlog on.
		return p.judge.feedGateLabelDelayLosses(first, next, p.caughtUp)
	}
	return nil
}

// usesJobLabelDelay reports whether the replay's delay equals the job's label.delay. With a label join, the replay's delay may
// also include time.max_out_of_order.
func (p *contenderRun) usesJobLabelDelay() bool {
	own, delay := p.spec.Label.Delay, p.r.delay
	return own == delay || p.r.join != nil && own.Time > 0 && own.Time+p.spec.Time.MaxOutOfOrder == delay.Time
}
