package backtest

import (
	"math"

	"github.com/tidemill/tidemill"
)

// A pace decides how many labels are collected for one round of training and one update of the served model: the step.
//
// On a slow stream a node trains on each label as it arrives, and clients get the update before the next row. Doing the same in a backtest
// costs several times as much as training in full batches, and on many streams changes nothing. So the step grows for as long as a round
// hardly changes the predictions for the rows that are trained next. To measure that, some of these rows are predicted before and after a
// round: a probe. Both the divergence of the two predictions and the difference of their losses have to be small. The first shows rare
// large changes soon, and the second shows small changes that all go the right way.
//
// With a label delay the clients' own rows would be the wrong probe. They hardly notice a round, but a model that is trained label by
// label learns to rely on the labels just before a row, and is then another model.
type pace struct {
	step  int64
	fixed bool // the user has chosen the step
	exact bool // the step stays that of a node
	// least is the number of labels that arrive within train.linger. A node waits for them too.
	least int64
	// updates counts the updates, and labels the labels in them.
	updates, labels int64
	// The probes since the last decision, their rows, the sum of their divergences, and the sum and the sum of squares of their gains.
	probes, rows              int64
	divergence, gain, squares float64
	// loss is the mean progressive loss of about the last lossRows rows, in the unit of lossOf.
	loss   float64
	losses int64
}

const (
	// The step doubles if a round changes the loss by less than lowCost, and halves if it changes it by more than highCost.
	lowCost, highCost = 0.01, 0.025
	// A decision needs decisionProbes. If the label is a class, their rows must also have decisionNats of loss, so that a rare class
	// is among them. After mostProbes an undecided test starts again.
	decisionProbes, decisionNats, mostProbes = 48, 16, 3000
	lossRows                                 = 4096
	// exactRows is the number of scored rows up to which architecture auto keeps the step of a node. Its solvers learn differently from
	// rounds of a few rows, which no probe shows.
	exactRows = 100_000
)

// next returns the step, where the job's rounds have at most round rows.
func (p *pace) next(round int64) int64 {
	if p.fixed {
		return p.step
	}
	return min(round, max(p.step, p.least))
}

// probeRows returns the number of rows to probe at an update of step labels, or 0. most is the job's largest round.
func (p *pace) probeRows(step, most int64) int64 {
	if p.fixed || p.exact || p.least >= most || p.losses == 0 || p.updates%3 != 0 {
		return 0
	}
	return (step + 3) / 4
}

// observe takes the losses of a round.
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
	first, next  int64 // the rows
	step         int64 // of the update
}

// probed takes a probe once its labels have arrived. most is the job's largest round.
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

// divergence returns how much greater lossOf is expected to be for the prediction stale, if fresh is the truth.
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
