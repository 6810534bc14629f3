package gate

import (
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// This file builds the reasons and evidence texts of a Line's decisions.

// Names of a Line's checks.
const (
	CheckLine        = "line"           // the job's earlier versions beat the constant baseline
	CheckPredecessor = "vs_predecessor" // the version is not far behind its predecessor on the newest rows
	CheckServed      = "vs_served"      // an import or a rival job's version is better than the champion
)

// lossSummary describes the losses of the job's versions and of the baseline since the last takeover.
func (l *Line) lossSummary() string {
	m := &l.s.Means
	if m.Rows == 0 {
		return "no new rows have arrived yet"
	}
	u, baseline := l.cfg.lossUnit(), "the baseline's constant prediction"
	if l.cfg.OwnBaseline != "" {
		baseline = l.cfg.baselineName()
	}
	return fmt.Sprintf("%s %s over %s rows, each scored before the job trained on it%s; %s had %s",
		u.Mean(), numtext.Short(u.LossForDisplay(m.Newest)), formatThousands(m.Rows), l.labelDelayCaveat(), baseline, numtext.Short(u.LossForDisplay(m.Constant)))
}

// labelDelayCaveat returns a clause that marks a loss as measured without the job's label delay, or "" if the job has none.
func (l *Line) labelDelayCaveat() string {
	if l.cfg.Delay.IsZero() {
		return ""
	}
	return ", without the label delay"
}

// routinePublishReason returns the reason for a version that serves because its predecessors have passed the gate.
func (l *Line) routinePublishReason() string {
	return "the job has passed the gate: " + l.lossSummary()
}

// takeoverEvidence returns the evidence for replacing the champion by the given predictor: the number of rows on which the
// champion fell behind, and the losses on them. It is called before the takeover.
func (l *Line) takeoverEvidence(next int) tidemill.Check {
	s := &l.s
	r, lead, limit := s.Stretch[next], s.Lost[next].Owed(), l.excessLossForTakeover(next)
	champion, other := l.predictorDisplayName(s.Serves), l.predictorDisplayName(next)
	c := tidemill.Check{Status: Passed, Values: map[string]float64{"rows": float64(r.Rows), "nats": lead, "nats_needed": limit}}
	detail := func(first, verb, second string, loss, against float64) string {
		return fmt.Sprintf("over the last %s rows %s %s %s: %s, a total difference of %.1f nats (threshold %.1f)", formatThousands(r.Rows), first, verb, second, l.describeLosses(loss, against), lead, limit)
	}
	switch next {
	case byConstant:
		c.Name, c.Status, c.Values["loss"], c.Values["constant_loss"] = CheckPrior, Failed, r.Served, r.Other
		c.Detail = detail(champion, "did worse than", other, r.Served, r.Other) + ". The baseline serves until the newest versions do better"
	case byKept:
		c.Name, c.Values["loss"], c.Values["served_loss"] = "vs_newest", r.Other, r.Served
		c.Detail = detail(champion, "did worse than", other, r.Served, r.Other) + ". That version serves until the newest versions catch up"
	default:
		verb, against := "did better than", "constant_loss"
		if s.Serves == byKept {
			against = "served_loss"
			if !s.Outside {
				verb = fmt.Sprintf("were at most %s %% worse than", numtext.Exact(100*slackShare))
			}
		}
		c.Name, c.Values["loss"], c.Values[against] = CheckLine, r.Other, r.Served
		c.Detail = detail(other, verb, champion, r.Other, r.Served) + ". Each row was scored before the job trained on it"
		if s.Serves == byKept && s.Outside && l.atLabelDelay() != "" {
			c.Detail += "," + l.atLabelDelay()
		} else if !l.cfg.Delay.IsZero() {
			c.Detail += ", but without the label delay"
		}
	}
	return c
}

// describeLosses describes two mean losses.
func (l *Line) describeLosses(loss, other float64) string {
	u := l.cfg.lossUnit()
	return fmt.Sprintf("%s %s against %s", u.Mean(), numtext.Short(u.LossForDisplay(loss)), numtext.Short(u.LossForDisplay(other)))
}

// predictorDisplayName returns the name of a predictor, for messages.
func (l *Line) predictorDisplayName(who int) string {
	return [numPredictors]string{l.cfg.baselineName(), "version " + formatThousands(l.s.Kept), newestVersions}[who]
}

// wholeBacklogEvidence returns the evidence that the job's versions won in total over the initial backlog (see judgeOnWholeBacklog).
func (l *Line) wholeBacklogEvidence(lead float64, withoutWorst bool, p backlogLeads) tidemill.Check {
	than := l.predictorDisplayName(byConstant)
	if l.s.Serves == byKept {
		than += " and " + l.predictorDisplayName(byKept)
	}
	detail := fmt.Sprintf("over %s rows, each scored before the job trained on it, the job's versions did better than %s by a total of %.1f nats (threshold %.1f)",
		formatThousands(l.s.Judged), than, lead, l.leastLimit)
	if withoutWorst {
		detail += fmt.Sprintf(". %d of %d versions beat the baseline; the total leaves out the worst %d, which trailed it by %s nats", p.Won, p.Won+p.Lost, min(p.Lost, len(p.Worst)), numtext.Fixed(-p.Worst[0]-p.Worst[1], 1))
	}
	return tidemill.Check{Name: CheckLine, Status: Passed, Detail: detail, Values: map[string]float64{"rows": float64(l.s.Judged), "nats": lead, "nats_needed": l.leastLimit}}
}

// infiniteLabelDelayEvidence returns the evidence that the versions of a job with label.delay: forever beat the baseline (see
// judgeWithInfiniteLabelDelay).
func (l *Line) infiniteLabelDelayEvidence(lead float64, m lossVersusBaseline) tidemill.Check {
	return tidemill.Check{
		Name: CheckLine, Status: Passed,
		Detail: fmt.Sprintf("over the last %s scored rows, the job's versions did better than a constant baseline computed from the same training rows: %s, a total difference of %.1f nats (threshold %.1f)",
			formatThousands(m.Rows), l.describeLosses(m.Newest, m.Constant), lead, l.leastLimit),
		Values: map[string]float64{"rows": float64(m.Rows), "nats": lead, "nats_needed": l.leastLimit, "loss": m.Newest, "constant_loss": m.Constant},
	}
}

// notServingReason returns the reason why the newest version does not serve.
func (l *Line) notServingReason() string {
	s := &l.s
	switch {
	case s.ByHand:
		return fmt.Sprintf("version %d serves because an operator chose it; `tidemill promote %s --newest` returns to the newest version", s.Kept, l.cfg.Model)
	case s.Label.Stands:
		return l.stuckLabelsReason()
	case l.isBlockedByMissingColumns(byNewest):
		return missingColumnsReason(s.Lacks, l.cfg.Model+" --newest")
	case s.isVetoedByDelayedLoss(byNewest):
		return l.delayedLossVetoReason()
	case s.Serves == byKept && l.incomparable:
		return fmt.Sprintf("the serving version %d predicts another label or reads other columns, so the two cannot be compared", s.Kept)
	case s.Judged < l.minScoredRowsToServe():
		return fmt.Sprintf("%s labelled rows have been scored, and %s are needed", formatThousands(s.Judged), formatThousands(l.minScoredRowsToServe()))
	}
	limit, than := l.excessLossForTakeover(byNewest), l.predictorDisplayName(s.Serves)
	if s.Serves == byKept {
		than += ", which serves"
		if s.Outside && l.atLabelDelay() != "" {
			than += "," + l.atLabelDelay()
		}
	}
	lead, rows := s.Lost[byNewest].Owed(), s.Stretch[byNewest].Rows
	if s.isBlockedBySlices(byNewest) && (lead >= limit || s.Slices.RolledBack) {
		return fmt.Sprintf("the newest version must be no worse than version %d on every large slice; %s", s.Kept, l.describeObstacle(newestVersions))
	}
	if lead < 1 {
		return fmt.Sprintf("no evidence yet that the newest versions are better than %s (%s)", than, l.lossSummary())
	}
	why := fmt.Sprintf("over the last %s rows the newest versions have gained %.1f nats on %s; they need %.1f to serve", formatThousands(rows), lead, than, limit)
	if lead < limit && rows >= l.minScoredRowsToServe() { // fewer rows say nothing about the rate
		why += fmt.Sprintf(", which at this rate takes about %s more rows", formatThousands(roundUpTwoDigits(float64(rows)*(limit/lead-1))))
	}
	return why + " (" + l.lossSummary() + ")"
}

// trailsPredecessorReason returns the reason for rejecting a version that trails its predecessor.
func (l *Line) trailsPredecessorReason(e *Offer) string {
	u := l.cfg.lossUnit()
	return fmt.Sprintf("failed the sanity check on the newest %s rows (which it may have been trained on): its %s is %s, while version %d has %s and the baseline %s, and it trails by %.0f nats (limit %d). It is probably broken or was trained on bad data",
		formatThousands(int64(len(e.Worse))), u.Mean(), numtext.Short(u.LossForDisplay(e.Loss)), l.s.Newest, numtext.Short(u.LossForDisplay(e.Before)), numtext.Short(u.LossForDisplay(e.Baseline)), worstSuffixExcessLoss(e.Worse), trailLimit)
}

// lineLossEvidence returns the losses of the job's versions since the last takeover, as evidence.
func (l *Line) lineLossEvidence(status string) tidemill.Check {
	m := &l.s.Means
	c := tidemill.Check{Name: CheckLine, Status: status, Detail: l.lossSummary(), Values: map[string]float64{"rows": float64(m.Rows)}}
	if m.Rows > 0 {
		c.Values["loss"], c.Values["constant_loss"] = m.Newest, m.Constant
	}
	return c
}

// predecessorEvidence returns the comparison of a version with its predecessor, as evidence. The text omits the losses,
// because they may be on trained rows and so do not measure quality.
func (l *Line) predecessorEvidence(e *Offer, status string) tidemill.Check {
	c := tidemill.Check{
		Name: CheckPredecessor, Status: status, Values: map[string]float64{"rows": float64(len(e.Worse))},
		Detail: fmt.Sprintf("sanity check on the newest %s rows (which it may have been trained on): it trails the previous version by %.1f nats (limit %d)",
			formatThousands(int64(len(e.Worse))), max(0, worstSuffixExcessLoss(e.Worse)), trailLimit),
	}
	for name, x := range map[string]float64{"loss": e.Loss, "predecessor_loss": e.Before} {
		if isFinite(x) { // evidence is stored as JSON, which cannot hold NaN or Inf
			c.Values[name] = x
		}
	}
	return c
}
