package backtest

import (
	"math"

	"github.com/tidemill/tidemill"
)

// A pace decides how many labels are collected for one update of the served model: the step.
//
// On a slow stream a node trains on each label as it arrives, and clients get the update before the next row. Doing the same in a backtest
// costs several times as much as training in full batches, and on many streams changes nothing. So the step grows for as long as an update
// hardly changes the predictions. To measure that, the rows after some updates are also predicted with the old state: a probe. The
// divergence of the two predictions is the loss that waiting one step adds, if the newer one is right. A row waits half a step on average.
//
// A larger step never uses a label early. It does make the rounds larger, and the probes do not see how that changes the learner.
type pace struct {
	step  int64
	fixed bool
	// updates counts the updates, and labels the labels in them.
	updates, labels int64
	// The probes since the last decision, their rows, and the sum of their divergences.
	probes, rows int64
	divergence   float64
	// loss is the mean loss of the answers whose labels have arrived, over about the last lossRows of them.
	loss   float64
	losses int64
}

const (
	// The step doubles if the divergence is below lowCost of the loss, and halves if it is above highCost.
	lowCost, highCost = 0.008, 0.02
	// decisionProbes is the number of probes for one decision.
	decisionProbes = 48
	lossRows       = 4096
	// The step is at least the rows of one delay, divided by delaySteps. That lengthens the delay by 3 % on average.
	delaySteps = 16
)

// next returns the step, where waiting rows have no label yet and the job's rounds have at most round rows.
func (p *pace) next(waiting, round int64) int64 {
	if p.fixed {
		return p.step
	}
	return min(round, max(p.step, waiting/delaySteps))
}

// probeRows returns the number of rows to probe at an update of step labels, or 0. most is the job's largest round.
func (p *pace) probeRows(step, waiting, most int64) int64 {
	if p.fixed || waiting/delaySteps >= most || p.updates%3 != 0 {
		return 0
	}
	return (step + 3) / 4
}

// observe takes the losses of answers whose labels have arrived. unit converts them to the unit of lossOf.
func (p *pace) observe(losses []float32, unit float64) {
	for _, loss := range losses {
		if loss-loss == 0 {
			p.losses++
			p.loss += (unit*float64(loss) - p.loss) / float64(min(p.losses, lossRows))
		}
	}
}

// probed takes the summed divergence of a probe of so many rows.
func (p *pace) probed(divergence float64, rows, step, most int64) {
	if divergence-divergence != 0 || p.losses == 0 {
		return
	}
	if p.probes, p.rows, p.divergence = p.probes+1, p.rows+rows, p.divergence+divergence; p.probes < decisionProbes {
		return
	}
	switch mean := p.divergence / float64(p.rows); {
	case mean <= lowCost*p.loss:
		p.step = min(most, 2*step)
	case mean > highCost*p.loss:
		p.step = max(1, step/2)
	}
	p.probes, p.rows, p.divergence = 0, 0, 0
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
