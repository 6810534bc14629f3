package gate

import (
	"fmt"

	"github.com/tidemill/tidemill"
)

// This file words the reasons and evidence of a Line's decisions.

// Names of a Line's checks.
const (
	CheckLine        = "line"           // the versions before it did better than a constant prediction
	CheckPredecessor = "vs_predecessor" // on the newest rows it is not far behind the version before it
	CheckServed      = "vs_served"      // a version from outside the line is better than what served
)

// stood returns the losses of the line's versions and of the baseline since the last takeover.
func (l *Line) stood() string {
	m := &l.s.Means
	if m.Rows == 0 {
		return "no new rows have arrived yet"
	}
	return fmt.Sprintf("mean loss %.4g over %s rows, each predicted by the newest version at the time%s; a constant prediction had %.4g", m.Newest, number(m.Rows), l.undelayed(), m.Constant)
}

// undelayed returns words that mark a loss as measured without the job's label delay, or "" if the job has none.
func (l *Line) undelayed() string {
	if l.cfg.Delay.IsZero() {
		return ""
	}
	return ", without the label delay"
}

// joins returns the reason for a version that serves because its predecessors do.
func (l *Line) joins() string {
	return "newest version of a job whose versions have passed the gate: " + l.stood()
}

// takeoverCheck returns the evidence for a takeover by predictor next: the rows in its account, and the losses on them. It is called before
// the takeover.
func (l *Line) takeoverCheck(next int) tidemill.Check {
	s := &l.s
	r, lead, limit := s.Stretch[next], s.Lost[next].Owed(), l.limit(next)
	champion, other := l.name(s.Serves), l.name(next)
	c := tidemill.Check{Status: Passed, Values: map[string]float64{"rows": float64(r.Rows), "nats": lead, "nats_needed": limit}}
	detail := func(first, verb, second string, loss, against float64) string {
		return fmt.Sprintf("over the last %s rows %s %s %s: mean loss %.4g against %.4g, or %.1f nats where %.1f decide", number(r.Rows), first, verb, second, loss, against, lead, limit)
	}
	switch next {
	case byConstant:
		c.Name, c.Status, c.Values["loss"], c.Values["constant_loss"] = CheckPrior, Failed, r.Served, r.Other
		c.Detail = detail(champion, "did worse than", other, r.Served, r.Other) + ". The constant serves until the newest versions do better"
	case byKept:
		c.Name, c.Values["loss"], c.Values["served_loss"] = "vs_newest", r.Other, r.Served
		c.Detail = detail(champion, "did worse than", other, r.Served, r.Other) + ". That version serves until the newest ones catch up"
	default:
		verb, against := "did better than", "constant_loss"
		if s.Serves == byKept {
			if against = "served_loss"; !s.Outside {
				verb = fmt.Sprintf("were at most %g %% worse than", 100*slackShare)
			}
		}
		c.Name, c.Values["loss"], c.Values[against] = CheckLine, r.Other, r.Served
		c.Detail = detail(other, verb, champion, r.Other, r.Served) + ". No version was trained on the rows that it predicted"
		if !l.cfg.Delay.IsZero() {
			c.Detail += ", but these losses are without the label delay"
		}
	}
	return c
}

// name returns the words for a predictor.
func (l *Line) name(who int) string {
	return [answerers]string{"a constant prediction", "version " + number(l.s.Kept), "the newest versions"}[who]
}

// wholeCheck returns the evidence of judgeWhole.
func (l *Line) wholeCheck(lead float64, withoutWorst bool, p parts) tidemill.Check {
	than := l.name(byConstant)
	if l.s.Serves == byKept {
		than += " and " + l.name(byKept)
	}
	detail := fmt.Sprintf("over %s rows, each predicted by the newest version that was not trained on it, the job's versions did better than %s by %.1f nats, where %.1f decide",
		number(l.s.Judged), than, lead, l.baseLimit())
	if withoutWorst {
		detail += fmt.Sprintf(". %d of %d versions beat the constant; the worst %d, which lost %.1f nats, are left out", p.Won, p.Won+p.Lost, min(p.Lost, len(p.Worst)), -p.Worst[0]-p.Worst[1])
	}
	return tidemill.Check{Name: CheckLine, Status: Passed, Detail: detail, Values: map[string]float64{"rows": float64(l.s.Judged), "nats": lead, "nats_needed": l.baseLimit()}}
}

// frozenCheck returns the evidence of judgeFrozen.
func (l *Line) frozenCheck(lead float64, m means) tidemill.Check {
	return tidemill.Check{
		Name: CheckLine, Status: Passed,
		Detail: fmt.Sprintf("over the last %s scored rows, the job's versions did better than the constant of the same age: mean loss %.4g against %.4g, or %.1f nats where %.1f decide",
			number(m.Rows), m.Newest, m.Constant, lead, l.baseLimit()),
		Values: map[string]float64{"rows": float64(m.Rows), "nats": lead, "nats_needed": l.baseLimit(), "loss": m.Newest, "constant_loss": m.Constant},
	}
}

// missing says why the newest version does not serve.
func (l *Line) missing() string {
	s := &l.s
	switch {
	case s.ByHand:
		return fmt.Sprintf("version %d serves because it was chosen by hand; `tidemill promote %s --newest` returns to the newest version", s.Kept, l.cfg.Model)
	case s.Label.Stands:
		return l.standingStill()
	case s.vetoed(byNewest):
		return l.vetoReason()
	case s.Serves == byKept && l.incomparable:
		return fmt.Sprintf("version %d, which serves, predicts another label or reads other columns, so the two cannot be compared", s.Kept)
	case s.Judged < l.least():
		return fmt.Sprintf("%s labelled rows have arrived to test versions on, %s are needed", number(s.Judged), number(l.least()))
	}
	limit, than := l.limit(byNewest), l.name(s.Serves)
	if s.Serves == byKept {
		than += ", which serves"
	}
	lead, rows := s.Lost[byNewest].Owed(), s.Stretch[byNewest].Rows
	if lead < 1 {
		return fmt.Sprintf("no evidence yet that the newest versions are better than %s (%s)", than, l.stood())
	}
	why := fmt.Sprintf("over the last %s rows the newest versions have gained %.1f nats on %s; %.1f are needed", number(rows), lead, than, limit)
	if lead < limit {
		why += fmt.Sprintf(", at this pace about %s more rows", number(roughly(float64(rows)*(limit/lead-1))))
	}
	return why + " (" + l.stood() + ")"
}

// trails returns the reason for rejecting a version that trails its predecessor by so many nats.
func (l *Line) trails(e *Offer, nats float64) string {
	return fmt.Sprintf("on the newest %s rows, which it may have been trained on, its mean loss is %.4g, while the previous version %d has %.4g; on the last of them it trails by %.0f nats, and %d are allowed: it is broken, or was trained on broken rows",
		number(int64(len(e.Worse))), e.Loss, l.s.Newest, e.Before, nats, trailLimit)
}

func (l *Line) standingStill() string {
	b := &l.s.Label
	who := "the constant"
	if v := l.version(); v != 0 {
		who = "version " + number(v)
	}
	return fmt.Sprintf("the last %s labels are all %g, and the longest such run before was %s: the labels look stuck, so %s keeps serving", number(b.Run), b.Last, number(b.Longest), who)
}

// lineCheck is how the line stands, as evidence.
func (l *Line) lineCheck(status string) tidemill.Check {
	m := &l.s.Means
	c := tidemill.Check{Name: CheckLine, Status: status, Detail: l.stood(), Values: map[string]float64{"rows": float64(m.Rows)}}
	if m.Rows > 0 {
		c.Values["loss"], c.Values["constant_loss"] = m.Newest, m.Constant
	}
	return c
}

// beside returns the comparison of a version with the one before it, as evidence. Its text leaves out the losses, because they may be
// on trained rows and say nothing about quality.
func (l *Line) beside(e *Offer, status string) tidemill.Check {
	c := tidemill.Check{
		Name: CheckPredecessor, Status: status, Values: map[string]float64{"rows": float64(len(e.Worse))},
		Detail: fmt.Sprintf("a sanity check on the newest %s rows, which this version may have been trained on: it trails the previous version by %.1f nats, and may trail by %d",
			number(int64(len(e.Worse))), max(0, trailing(e.Worse)), trailLimit),
	}
	for name, x := range map[string]float64{"loss": e.Loss, "predecessor_loss": e.Before} {
		if finite(x) { // evidence is JSON, which has no others
			c.Values[name] = x
		}
	}
	return c
}
