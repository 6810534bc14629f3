package backtest

import (
	"math"

	"github.com/tidemill/tidemill"
)

// A pace chooses the step: the number of labels that are collected for one round of training and one update of the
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
// With a label delay, the rows that clients are requesting would be the wrong probe, because one round hardly changes
// their predictions. Yet a model that is trained label by label learns to rely on the labels just before a row, and so
// becomes a different model.
type pace struct {
	step  int64
	fixed bool // true if the user has chosen the step
	exact bool // true if the step must not grow beyond the step that a node would use
	// least is the number of labels that arrive within train.linger. It is the smallest step, because a node also waits
	// that long.
	least int64
	// updates counts the updates, and labels the labels in them.
	updates, labels int64
	// Totals since the last decision: the number of probes and of their rows, the sum of their divergences, and the sum
	// and the sum of squares of their gains.
	probes, rows              int64
	divergence, gain, squares float64
	// loss is the mean progressive loss of about the last lossRows rows, in the unit of lossOf.
	loss   float64
	losses int64
}

const (
	// The step doubles if a round changes the loss by less than lowCost, and halves if it changes it by more than highCost.
	lowCost, highCost = 0.01, 0.025
	// A decision needs at least decisionProbes probes. In classification their rows must also have a total loss of
	// decisionNats, so that they include a rare class. A test that is undecided after mostProbes probes starts again.
	decisionProbes, decisionNats, mostProbes = 48, 16, 3000
	lossRows                                 = 4096
	// exactRows is the number of scored rows up to which architecture auto uses the same step as a node. Its solvers
	// learn differently from very small rounds, and probes cannot detect that.
	exactRows = 100_000
)

// next returns the step for the next update. round is the size of the job's largest possible round at this point.
func (p *pace) next(round int64) int64 {
	if p.fixed {
		return p.step
	}
	return min(round, max(p.step, p.least))
}

// probeRows returns the number of rows to probe at an update of step labels, or 0 for no probe. most is the size of the
// job's largest round.
func (p *pace) probeRows(step, most int64) int64 {
	if p.fixed || p.exact || p.least >= most || p.losses == 0 || p.updates%3 != 0 {
		return 0
	}
	return (step + 3) / 4
}

// observe adds the losses of a round to the moving mean p.loss.
func (p *pace) observe(l *tidemill.LabelSpec, losses []float32) {
	unit := 1.0
	if l.Type == tidemill.Regression {
		unit = 2 // the engines' squared loss is half the squared error
	}
	for _, loss := range losses {
		p.losses++
		p.loss += (unit*float64(loss) - p.loss) / float64(min(p.losses, lossRows))
	}
}

// A probe has the predictions for some rows before and after an update.
type probe struct {
	stale, fresh outputs
	first, next  int64 // range of the probed rows
	step         int64 // number of labels in the probed update
}

// probed records a probe whose labels have arrived, and adjusts the step if the probes so far allow a decision. most is
// the size of the job's largest round.
func (p *pace) probed(l *tidemill.LabelSpec, o *probe, labels []float32, most int64) {
	var change, gain float64
	for i, label := range labels {
		change += divergence(l, o.fresh.of(i), o.stale.of(i))
		gain += lossOf(l, o.stale.of(i), label) - lossOf(l, o.fresh.of(i), label)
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

// divergence returns the expected extra loss of the prediction stale, assuming that the prediction fresh is the true
// distribution.
func divergence(l *tidemill.LabelSpec, fresh, stale []float32) (sum float64) {
	term := func(p, q float32) float64 {
		a, b := max(float64(p), leastProbability), max(float64(q), leastProbability)
		return a * math.Log(a/b)
	}
	switch l.Type {
	case tidemill.Regression:
		return lossOf(l, stale, fresh[0])
	case tidemill.Multiclass:
		for k, p := range fresh {
			sum += term(p, stale[k])
		}
		return sum
	}
	return term(fresh[0], stale[0]) + term(1-fresh[0], 1-stale[0])
}
