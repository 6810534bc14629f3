package backtest

import (
	"math"

	"github.com/tidemill/tidemill"
)

// A labelBatchSizer chooses the step: the number of labels that are collected for one round of training and one update of the
// served model.
//
// On a slow stream a node trains on each label as it arrives, and clients get the update before the next row. Doing the
// same in a backtest costs several times as much as training in full batches, and on many streams changes nothing. So
// the step grows for as long as a round hardly changes the predictions for the rows that are trained next.
//
// A probe measures this by predicting some of these rows before and after a round. Both the divergence of the two
// predictions and the difference of their losses must be small. The divergence quickly detects rare large changes. The
// loss difference detects small changes that are all improvements.
//
// A probe uses the rows that are trained next, even if a label delay means that clients are requesting later rows. One
// round hardly changes the predictions for those later rows, so probing them would let the step grow. But the step
// still matters: a model that is trained label by label learns to rely on the labels just before a row, and so becomes
// a different model.
type labelBatchSizer struct {
	step  int64
	fixed bool // true if the user has chosen the step
	exact bool // true if the number of labels per update must not exceed the number that a running node would use
	// least is the minimum number of labels per update: the number that arrive within train.linger, the time that a
	// node waits to fill a batch.
	least int64
	// updates is the number of model updates so far, and labels is the total number of labels in those updates.
	updates, labels int64
	// These are totals since the last decision on the step size. They cover the probes, which predict rows before and
	// after an update: the number of probes and of their rows, the sum of the divergences between the two predictions,
	// and the sum and the sum of squares of the loss reductions.
	probes, rows              int64
	divergence, gain, squares float64
	// loss is the mean progressive loss of about the last lossRows rows, in the unit of squaredErrorOrLogLoss.
	loss   float64
	losses int64
}

const (
	// The number of labels per update doubles if a training round changes the loss by less than the share lowCost, and
	// halves if a round changes the loss by more than highCost.
	lowCost, highCost = 0.01, 0.025
	// Changing the number of labels per update needs at least decisionProbes probes of an update's effect. In
	// classification the probed rows must also have a total loss of decisionNats, so that they include a rare class. If
	// mostProbes probes bring no decision, the count starts again.
	decisionProbes, decisionNats, mostProbes = 48, 16, 3000
	lossRows                                 = 4096
	// Architecture auto updates as often as in a running node if at most exactRows rows are scored. Its solvers learn
	// differently from very small rounds, and comparing predictions before and after a round cannot detect that.
	exactRows = 100_000
)

// labelCountForNextUpdate returns the number of labels to collect for the next update. The argument round is the size of the job's largest
// possible training round at this point.
func (p *labelBatchSizer) labelCountForNextUpdate(round int64) int64 {
	if p.fixed {
		return p.step
	}
	return min(round, max(p.step, p.least))
}

// rowsToMeasureUpdateEffect returns how many rows to predict before and after an update to measure its effect, or 0 for none. The
// argument step is the number of labels in the update, and most is the size of the job's largest training round.
func (p *labelBatchSizer) rowsToMeasureUpdateEffect(step, most int64) int64 {
	if p.fixed || p.exact || p.least >= most || p.losses == 0 || p.updates%3 != 0 {
		return 0
	}
	return (step + 3) / 4
}

// updateMeanLoss adds the losses of a round to the moving mean p.loss.
func (p *labelBatchSizer) updateMeanLoss(l *tidemill.LabelSpec, losses []float32) {
	unit := 1.0
	if l.Type == tidemill.Regression {
		unit = 2 // the engines' squared loss is half the squared error
	}
	for _, loss := range losses {
		p.losses++
		p.loss += (unit*float64(loss) - p.loss) / float64(min(p.losses, lossRows))
	}
}

// A predictionsAroundUpdate has the predictions for some rows before and after an update.
type predictionsAroundUpdate struct {
	stale, fresh modelOutputs
	first, next  int64 // range of the probed rows
	step         int64 // number of labels in the probed update
}

// recordUpdateEffect records the measured effect of one update, once the labels of the probed rows have arrived. It adjusts the
// number of labels per update if the probes so far allow a decision. The argument most is the size of the job's largest
// training round.
func (p *labelBatchSizer) recordUpdateEffect(l *tidemill.LabelSpec, o *predictionsAroundUpdate, labels []float32, most int64) {
	var change, gain float64
	for i, label := range labels {
		change += extraLossOfStalePrediction(l, o.fresh.predictionsAt(i), o.stale.predictionsAt(i))
		gain += squaredErrorOrLogLoss(l, o.stale.predictionsAt(i), label) - squaredErrorOrLogLoss(l, o.fresh.predictionsAt(i), label)
	}
	if sum := change + gain; sum-sum != 0 {
		return
	}
	p.probes, p.rows = p.probes+1, p.rows+int64(len(labels))
	p.divergence, p.gain, p.squares = p.divergence+change, p.gain+gain, p.squares+gain*gain
	loss, margin := p.loss*float64(p.rows), math.Sqrt(p.squares)
	switch {
	case p.probes < decisionProbes, l.Type != tidemill.Regression && loss < decisionNats && p.divergence < highCost*decisionNats:
		return
	case max(p.divergence, p.gain+margin) <= lowCost*loss:
		p.step = min(most, 2*o.step)
	case max(p.divergence, p.gain-margin) > highCost*loss:
		p.step = max(1, o.step/2)
	case p.probes < mostProbes:
		return
	}
	p.probes, p.rows, p.divergence, p.gain, p.squares = 0, 0, 0, 0, 0
}

// extraLossOfStalePrediction returns the expected extra loss of the prediction stale, assuming that the prediction fresh is the true
// distribution.
func extraLossOfStalePrediction(l *tidemill.LabelSpec, fresh, stale []float32) (sum float64) {
	term := func(p, q float32) float64 {
		a, b := max(float64(p), leastProbability), max(float64(q), leastProbability)
		return a * math.Log(a/b)
	}
	switch l.Type {
	case tidemill.Regression:
		return squaredErrorOrLogLoss(l, stale, fresh[0])
	case tidemill.Multiclass:
		for k, p := range fresh {
			sum += term(p, stale[k])
		}
		return sum
	}
	return term(fresh[0], stale[0]) + term(1-fresh[0], 1-stale[0])
}
