package backtest

import "math"

// A pace decides how many labels are collected for one update of the served model.
//
// On a slow stream a node trains on each label as it arrives, and clients get the update before the next row. Doing the same in a backtest
// costs several times as much as training in full batches, and on most streams changes nothing. So the step between two updates grows for
// as long as that costs next to no loss. Before some updates the next rows are also scored with the old state: a probe. The difference to
// their loss after the update is the cost of waiting one step, and a row waits half a step on average.
//
// A larger step only makes the served model older. It never uses a label early.
type pace struct {
	step  int64
	fixed bool
	// updates counts the updates, and labels the labels in them.
	updates, labels int64

	// The probes since the last decision: their number, the sum and the sum of squares of their differences, and the sum of the losses
	// after the update.
	probes              int
	sum, squares, fresh float64
}

const (
	// The step doubles if one step adds less than lowCost to the loss, and halves if it adds more than highCost.
	lowCost, highCost = 0.02, 0.04
	// A decision needs leastProbes. After mostProbes it is made on the estimate alone, without its standard error.
	leastProbes, mostProbes = 24, 400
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

// probeRows returns the number of rows to probe at the update that is due, or 0. full says that the delay alone allows full rounds.
func (p *pace) probeRows(step int64, full bool) int64 {
	if p.fixed || full || p.updates%2 == 1 {
		return 0
	}
	return (step + 3) / 4
}

// probed takes the summed losses of a probe before and after an update of step labels. most bounds the step.
func (p *pace) probed(stale, fresh float64, step, most int64) {
	d := stale - fresh
	if d-d != 0 {
		return
	}
	p.probes++
	p.sum, p.squares, p.fresh = p.sum+d, p.squares+d*d, p.fresh+fresh
	if p.probes < leastProbes {
		return
	}
	margin := 0.0
	if p.probes < mostProbes {
		margin = math.Sqrt(max(0, p.squares-p.sum*p.sum/float64(p.probes)))
	}
	switch {
	case p.sum+margin <= lowCost*p.fresh:
		p.step = min(most, 2*max(p.step, step))
	case p.sum-margin > highCost*p.fresh:
		p.step = max(1, min(p.step, step)/2)
	case p.probes < mostProbes:
		return
	}
	p.probes, p.sum, p.squares, p.fresh = 0, 0, 0, 0
}
