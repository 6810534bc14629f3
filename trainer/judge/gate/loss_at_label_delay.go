package gate

import (
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
)

// This file measures a job's loss at its label delay: each row is also scored by a version that is about one delay
// older than the row (a marked version, see label_delay_scorers.go). If these versions fall behind the baseline, a veto stops the
// job's versions from serving. This test reacts only one delay later, so it supplements the tests on the newest
// version, which catch a broken version at once.
//
// # Late labels
//
// The marked versions have an account of their own against the baseline. It starts a veto at a limit of 50 to 150 nats, if the marked
// versions also trail the baseline over the last two delays as a whole. During a veto the baseline serves in place of any version of the
// line. The veto ends when the marked versions have gained 8 nats and a quarter of what they had lost.
//
// Rejected:
//   - A veto on the account alone. By the time that its labels arrive, a short bad stretch is over. On hotel prices with a delay of 30
//     days, clients then got 0.34 of the baseline's loss, where the versions had 0.29.
//   - Scoring every row, however old the nearest version. Where versions are many delays apart, the figure would describe a staleness that
//     live updates remove.
//
// Limits. A sudden and lasting change counts against the marked versions for one more delay, although the newest version has learned it.
// prove: not_worse and harm ignore the delay. With gate.every longer than the delay, few rows are scored at the delay.

// CheckDelayed names the evidence from rows that were scored at the label delay.
const CheckDelayed = "at_delay"

// Delayed holds the losses of a version on unseen rows, for a Line with a label delay. The rows are either live rows
// that the preceding Answered event has counted, or a sample of the rows that existed before the first version.
type Delayed struct {
	By int64 // the scoring version, as returned by Line.Marked
	// Early is true if the rows were scored by the newest version that was not trained on them, instead of a version
	// that is one label delay older. This happens in the initial backlog while no version is old enough, and throughout
	// it if the delay is forever. Such rows do not count towards a veto.
	Early bool
	Live  bool // the rows arrived after the first version was ready to serve
	// Loss holds the scoring version's loss on each row. Prior holds the loss of the constant baseline as of that
	// version's cut, so both lack the same labels.
	Loss, Prior []float32
	Typical     []float32  // as in Answered
	Weights     []float32  // row weights; nil means 1 for all rows
	Labels      []float32  // may be nil; all labels then count as rare
	Slices      [][]string // as in Answered
	Answers
	Times  []int64 // as in Answered
	Stride float64 // number of stream rows that each sampled row represents; 0 means 1
}

func (Delayed) event() {}

// delayedLossState is the part of a LineState that only a job with a label delay has.
type delayedLossState struct {
	Marks    []Mark `json:"marks,omitempty"`
	Examples int64  `json:"examples,omitempty"` // rows that the newest version was trained on
	By       int64  `json:"by,omitempty"`       // the version that last scored rows at the label delay
	// Veto is true while the losses at the label delay show that the job's versions are worse than the baseline. None
	// of these versions serves then.
	Veto bool `json:"veto,omitempty"`
	// Lost sums the excess loss of the job's versions over the baseline at the label delay. During a veto it sums the
	// baseline's excess loss instead. Stretch, High, Record and Debt have the same meaning as in LineState.
	Lost    Account              `json:"lost,omitzero"`
	Stretch meanLossesSinceReset `json:"stretch,omitzero"`
	High    float64              `json:"high,omitempty"`
	Record  float64              `json:"record,omitempty"`
	Debt    float64              `json:"debt,omitempty"`
	// Leads holds by how many nats the job's versions beat the baseline at the label delay, for each interval between
	// two entries of Marks, newest first. It covers two delays.
	Leads [2 * marksPerDelay]float64 `json:"leads,omitzero"`
	// Credit is the same lead over a longer time, in a job whose task supplies its baseline. Such a baseline is nearly as good as the
	// model, and the rows of one step share their luck, so it wins for a while by chance. It takes over only once the
	// credit is used up.
	Credit float64 `json:"credit,omitempty"`
}

// mostCredit limits the Credit, in nats, and with it the harm that a broken model can do.
const mostCredit = 500

// beatsBaseline reports whether the job's versions, scored at the label delay, have beaten the baseline in total over the last
// two delays. These losses come from versions that are one delay old, so a veto for a shorter bad period would start
// only after that period is over.
func (d *delayedLossState) beatsBaseline() bool {
	var sum float64
	for _, lead := range d.Leads {
		sum += lead
	}
	return sum > 0 || d.Credit > 0
}

// setVeto sets whether the job's versions are barred from serving because of their loss at the label delay. It restarts
// the sum of excess loss.
func (d *delayedLossState) setVeto(veto bool) {
	d.Veto, d.Lost, d.Stretch, d.High, d.Record = veto, Account{}, meanLossesSinceReset{}, 0, 0
}

// dropScorersAfterVersion stops using the versions after the given one to score rows at the label delay. They have been discarded.
func (d *delayedLossState) dropScorersAfterVersion(version int64) {
	d.Marks = slices.DeleteFunc(slices.Clone(d.Marks), func(m Mark) bool { return m.Version > version })
}

// isVetoedByDelayedLoss reports whether a predictor must not serve because of the losses at the label delay.
func (s *LineState) isVetoedByDelayedLoss(who int) bool {
	return s.Delayed.Veto && (who == byNewest || who == byKept && !s.Outside)
}

// delayedLossVetoThreshold returns the loss difference at the label delay, in nats, that starts or ends a veto on the job's
// versions. One version scores many neighbouring rows, so their losses are correlated. Starting a veto therefore needs
// at least updatedLimit, as does replacing a version that gets live updates.
func (l *Line) delayedLossVetoThreshold() float64 {
	d := &l.s.Delayed
	if d.Veto {
		return l.leastLimit + debtShare*d.Debt
	}
	return max(l.leastLimit, updatedLimit, min(mostLimit, l.leastLimit+d.Record))
}

func (l *Line) addLossesAtLabelDelay(e *Delayed) error {
	n := len(e.Loss)
	switch {
	case l.cfg.Delay.IsZero():
		return tidemill.Invalid("got losses at the label delay for model %s", "the model has no label.delay", l.cfg.Model)
	case e.By == 0 || len(e.Prior) != n || e.Typical != nil && len(e.Typical) != n || e.Weights != nil && len(e.Weights) != n:
		return tidemill.Invalid("got %d delayed losses of version %d, but %d baseline losses and %d weights", "give one per row", n, e.By, len(e.Prior), len(e.Weights))
	case l.s.Label.Stands:
		return nil
	}
	if err := l.checkSlices(e.Slices, min(n, len(e.Labels))); err != nil {
		return err
	}
	s, window := &l.s, &l.s.Figures.Fresh
	if !e.Early {
		s.Delayed.By, window = e.By, &s.Figures.Delayed
	}
	for i, loss := range e.Loss {
		weight, prior, unit := l.addRowToFigures(window, e, i)
		if !e.Early && unit > 0 {
			l.addDelayedRowLosses(cappedLossInNats(loss, prior, unit), unit*prior, weight, unit, e.Live)
		}
	}
	return nil
}

// addRowToFigures adds row i of e to w. It returns the row's weight, the baseline's loss on it, and the nats per unit of loss, which are
// all 0 if the row does not count.
func (l *Line) addRowToFigures(w *recentMeanLosses, e *Delayed, i int) (weight, prior, unit float64) {
	weight, prior = rowWeight(e.Weights, i), float64(e.Prior[i])
	if !(weight > 0) || !isFinite(weight) || !isFinite(prior) {
		return 0, 0, 0
	}
	unit = l.Unit(weight) * RelativeLoss(e.Typical, i)
	if len(e.Labels) == len(e.Loss) {
		if l.cfg.Binary && (!e.Early || Lag(l.cfg.Delay) == 0) {
			w.addPrediction(i, e.ranked(e.Loss), e.Labels, e.Times, weight)
		}
		l.countLabel(w, e.Labels[i])
	}
	w.countHit(&e.Answers, i, weight)
	l.beginRow(e.Slices, e.Labels, i, prior)
	loss := servedRowLoss(e.Loss[i], prior, unit)
	l.addSliceFigures(w, &e.Answers, e.Labels, i, weight, loss, prior, max(1, e.Stride))
	w.add(weight, loss, prior, max(1, e.Stride))
	return weight, prior, unit
}

// addDelayedRowLosses adds one row's losses at the label delay, in nats: that of the scoring version and that of the baseline.
// If their summed difference reaches its threshold, it starts or ends the veto on the job's versions.
func (l *Line) addDelayedRowLosses(marked, constant, weight, unit float64, live bool) {
	s, d := &l.s, &l.s.Delayed
	excess := marked - constant
	d.Leads[0] -= excess
	if l.cfg.OwnBaseline != "" {
		d.Credit = min(max(0, d.Credit-excess), mostCredit)
	}
	if d.Veto {
		excess = -excess
	} else if live {
		d.Debt = max(0, d.Debt+excess)
	}
	d.Lost.Add(excess)
	if d.Lost.Sum == 0 {
		d.Stretch, d.Record = meanLossesSinceReset{}, max(d.Record, d.High)
	} else {
		d.Stretch.add(weight, marked/unit, constant/unit)
		d.High = max(d.High, d.Lost.Sum)
	}
	if d.Lost.Owed() < l.delayedLossVetoThreshold() || !d.Veto && d.beatsBaseline() {
		return
	}
	was, evidence := l.servingVersion(), l.delayedLossVetoEvidence()
	d.setVeto(!d.Veto)
	if !d.Veto || s.ByHand {
		return // after a veto, the tests on the newest version decide when the job's versions serve again
	}
	withdraw := s.isVetoedByDelayedLoss(s.Serves)
	if s.isVetoedByDelayedLoss(byKept) { // drop the anchor, because it would be out of date when the veto ends
		l.setAnchor(0)
	}
	if !withdraw {
		return
	}
	l.switchChampion(byConstant)
	if live {
		l.emitChampionTakeover(was, evidence)
	} else {
		l.pending = &evidence
	}
}

// reviewVetoAfterBacklog is called at the end of the initial backlog. It lifts a veto on the job's versions if their reported mean
// loss at the label delay is below the baseline's. A few bad rows at the end of a table must not decide the outcome.
func (l *Line) reviewVetoAfterBacklog() {
	if m := l.s.Figures.Delayed.means(); l.s.Delayed.Veto && m.Newest < m.Constant {
		l.s.Delayed.setVeto(false)
	}
}

// delayedLossVetoEvidence returns the evidence that the job's versions are worse than the baseline at the label delay. It is called
// just before they are barred from serving.
func (l *Line) delayedLossVetoEvidence() tidemill.Check {
	d := &l.s.Delayed
	r, lead, limit := d.Stretch, d.Lost.Owed(), l.delayedLossVetoThreshold()
	return tidemill.Check{
		Name: CheckDelayed, Status: Failed,
		Detail: fmt.Sprintf("at the label delay of %s, the job's versions did worse than %s over the last %s rows: %s, a total difference of %.1f nats (threshold %.1f). The baseline serves until they do better",
			l.cfg.Delay, l.cfg.baselineName(), formatThousands(r.Rows), l.describeLosses(r.Served, r.Other), lead, limit),
		Values: map[string]float64{"rows": float64(r.Rows), "nats": lead, "nats_needed": limit, "loss": r.Served, "constant_loss": r.Other},
	}
}

// delayedLossVetoReason returns the reason why the newest version does not serve during a veto.
func (l *Line) delayedLossVetoReason() string {
	m := l.s.Figures.Delayed.means()
	return fmt.Sprintf("at the label delay of %s, the job's versions have fallen behind %s (%s over %s rows); they have regained %.1f nats, and need %.1f to serve again",
		l.cfg.Delay, l.cfg.baselineName(), l.describeLosses(m.Newest, m.Constant), formatThousands(m.Rows), l.s.Delayed.Lost.Owed(), l.delayedLossVetoThreshold())
}
