package backtest

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// This file computes the predictions that a serving replica would have returned during the replay.

// predictAsServed predicts the rows from first up to next with the model that the gate lets serve, and appends the losses to
// p.out.
func (p *contenderRun) predictAsServed(first, next int64) error {
	q, j := &p.q, &p.judge
	// ungated holds the outputs of the job's newest model state. The variable line holds the outputs of the newest
	// state that the gate has accepted. Each is nil until such a state exists.
	var ungated, line, served *modelOutputs
	var levels []float64
	if engine.CanPredictQuantiles(p.spec) {
		levels = evalmetrics.DefaultQuantileLevels()
	}
	score := func(out *modelOutputs, by rowScorer) (*modelOutputs, error) {
		out.levels = levels
		return out, q.scoreRowRange(out, by, first, next)
	}
	var err error
	if p.updates && p.learned > 0 {
		if ungated, err = score(&p.newest, p.learner); err != nil {
			return err
		}
	}
	line = ungated
	if !p.hasLiveUpdates() {
		line = nil
		if j.versions[j.newestAccepted()] != nil {
			line, err = score(&p.other, j.versions[j.newestAccepted()])
		}
		if err != nil {
			return err
		}
	}
	if !p.updates {
		ungated = line
	}
	if line != nil {
		copy(q.sliceRows(q.answered, first, next), line.losses)
		labels := q.sliceRows(q.labels, first, next)
		if gate.Lag(j.delay) > 0 && p.learned*maxGrowth >= first {
			copy(q.sliceRows(q.prior, first, next), j.constant.Losses(labels, nil, len(labels)))
		}
	}
	by := byConstant
	if champion, head := j.champion(); head {
		by, served = byNewest, line
	} else if champion != 0 {
		by = byAnchor
		if served, err = score(new(modelOutputs), j.versions[champion]); err != nil {
			return err
		}
	}
	own := p.ownBaseline()
	answering := own
	if served != nil {
		answering = p.championScorer()
	}
	if !p.objective.HasConstant() && served != nil && by == byNewest { // an older baseline would know fewer outcomes, and flatter the model
		own = answering.Baseline()
	}
	var baseline *modelOutputs
	if own != nil {
		baseline, p.baseline.levels = &p.baseline, nil
		if served == nil {
			served, baseline.levels = baseline, levels
		}
		if err := q.scoreRowRange(baseline, own, first, next); err != nil {
			return err
		}
	}
	var constant []float32
	loss := func(out *modelOutputs, i int, label float32) float64 {
		if out != nil && p.objective.Loss == task.OutcomeLogLoss { // the probability of a rare outcome can be far below leastProbability
			return float64(out.losses[i])
		}
		if out != nil {
			if loss := reportedLoss(p.measured, out.predictionsAt(i), label); loss-loss == 0 {
				return loss
			}
		}
		if constant == nil { // without a finite prediction, clients are assumed to fall back on the constant baseline
			constant = j.constant.Values()
		}
		return reportedLoss(p.measured, constant, label)
	}
	var quantiles []float64
	if served != nil && levels != nil {
		quantiles = slices.Clone(served.quantiles)
	}
	for i, label := range q.sliceRows(q.labels, first, next) {
		a := rowLosses{served: loss(served, i, label), by: by, forecast: p.spec.Label.Offset}
		if quantiles != nil {
			a.quantiles = quantiles[i*len(levels):][:len(levels)]
		}
		answer := constant // set by loss if no model has a finite answer
		if served != nil && (constant == nil || !math.IsNaN(float64(served.predictionsAt(i)[0]))) {
			answer = served.predictionsAt(i)
		}
		a.forecast += float64(answer[0])
		if p.r.cfg.Output != nil && len(answer) > 1 {
			a.classes = slices.Clone(answer)
		}
		a.ungated, a.baseline = a.served, math.NaN()
		if baseline != nil {
			a.baseline = p.spec.Label.Offset + float64(baseline.predictionsAt(i)[0])
			a.baselineLoss = float64(baseline.losses[i])
		}
		if ungated != served && (ungated != nil || p.objective.HasConstant()) {
			a.ungated = loss(ungated, i, label)
		}
		p.out.scored = append(p.out.scored, a)
	}
	scored := p.out.scored[len(p.out.scored)-int(next-first):]
	if err := p.answerNearRows(answering, own, first, scored); err != nil {
		return err
	}
	return p.observeAnswers(answering, first, scored)
}

// championScorer returns the Scorer of the version that serves, with its live updates. Some version must serve.
func (p *contenderRun) championScorer() *predict.Scorer {
	champion, head := p.judge.champion()
	switch {
	case head && p.hasLiveUpdates():
		return &p.learner.Live.Scorer
	case head:
		champion = p.judge.newestAccepted()
	}
	return p.judge.versions[champion].Scorer
}

// ownBaseline returns the baseline that the job's task supplies, as of the newest version. It returns nil if the job has the
// constant baseline.
func (p *contenderRun) ownBaseline() *predict.Scorer {
	if v := p.judge.versions[p.judge.newestAccepted()]; v != nil {
		return v.Baseline()
	}
	if p.learner == nil {
		return p.fixedBaseline
	}
	return p.learner.Live.Baseline()
}

// recordChampionChange records a change of the champion if it happens during the scored range.
func (p *contenderRun) recordChampionChange(c *tidemill.Champion) {
	if !p.caughtUp || p.r.delay.Forever {
		return
	}
	p.changes++
	if len(p.takeovers) == mostTakeovers {
		return
	}
	serves := map[string]string{gate.KindWithdraw: ServesConstant, gate.KindRollback: ServesEarlier, gate.KindGate: ServesNewest}[c.Kind]
	p.takeovers = append(p.takeovers, ChampionChange{RowNumberAndTime: p.r.rowNumberAndTime(p.rank, p.now), Serves: serves, Why: c.Why})
}
