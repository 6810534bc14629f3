package gate

import (
	"fmt"
	"math"

	"github.com/tidemill/tidemill"
)

// This file puts what a Line decides into sentences.

// Names of a Line's checks.
const (
	CheckLine        = "line"           // the versions before it did better than a constant prediction
	CheckPredecessor = "vs_predecessor" // on the newest rows it is not far behind the version before it
	CheckServed      = "vs_served"      // a version from outside the line is better than what served
)

// odds says how likely somebody is to be better who has saved so many nats.
func odds(owed float64) string {
	if owed >= math.Log(1e9) {
		return "over a billion to 1"
	}
	return number(roughly(math.Exp(max(0, owed)))) + " to 1"
}

// stood says how the line's versions and a constant did, each on the rows that it answered or would have.
func (l *Line) stood() string {
	m := &l.s.Means
	if m.Rows == 0 {
		return "no new rows have arrived yet"
	}
	return fmt.Sprintf("mean loss %.4g over %s rows, each predicted by the newest version at the time; a constant prediction had %.4g", m.Newest, number(m.Rows), m.Constant)
}

// joins says why a version serves that has joined a line that does.
func (l *Line) joins() string {
	why := "newest version of a job whose versions have passed the gate: " + l.stood()
	if l.open != nil && len(l.open.Worse) > 0 {
		why += fmt.Sprintf(". On the newest %s rows this version has %.4g and the previous one %.4g", number(int64(len(l.open.Worse))), l.open.Loss, l.open.Before)
	}
	return why
}

// owes says why somebody else serves from now on. It is asked before that happens.
func (l *Line) owes(next int) string {
	m, by := l.s.Means, odds(l.s.Lost[next].Owed())
	switch next {
	case byConstant:
		who := "version " + number(l.version())
		if l.s.Serves == byNewest {
			who = "the newest versions"
		}
		return fmt.Sprintf("over the last %s rows %s did worse than a constant prediction, with odds of %s: the constant serves until the newest versions do better", number(m.Rows), who, by)
	case byKept:
		return fmt.Sprintf("over the last %s rows the newest versions did worse than version %d, with odds of %s: that version serves until they do better", number(m.Rows), l.s.Kept, by)
	}
	than := "a constant prediction"
	if l.s.Serves == byKept {
		than = "version " + number(l.s.Kept)
	}
	return fmt.Sprintf("the newest versions did better than %s on rows they were not trained on, with odds of %s (%s)", than, by, l.stood())
}

// missing says why the newest version does not serve.
func (l *Line) missing() string {
	s := &l.s
	switch {
	case s.ByHand:
		return fmt.Sprintf("version %d serves because it was chosen by hand; `tidemill promote %s --newest` returns to the newest version", s.Kept, l.cfg.Model)
	case s.Label.Stands:
		return l.standingStill()
	case s.Serves == byKept && l.incomparable:
		return fmt.Sprintf("version %d, which serves, predicts another label or reads other columns, so the two cannot be compared", s.Kept)
	case s.Judged < l.least():
		return fmt.Sprintf("%s labelled rows have arrived to test versions on, %s are needed", number(s.Judged), number(l.least()))
	}
	limit, than := l.limit(), "a constant prediction"
	if s.Serves == byConstant {
		limit += debtShare * s.Debt
	} else {
		than = "version " + number(s.Kept) + ", which serves"
	}
	owed := s.Lost[byNewest].Owed()
	if owed < 1 {
		return fmt.Sprintf("no evidence yet that the newest versions are better than %s (%s)", than, l.stood())
	}
	why := fmt.Sprintf("the odds are %s that the newest versions are better than %s; odds of %s are needed", odds(owed), than, odds(limit))
	if s.Serves == byKept && s.Lost[byNewest] == (Account{}) && s.Means.Rows == 0 {
		return fmt.Sprintf("version %d serves, and no rows have arrived that it was not trained on", s.Kept)
	}
	if owed < limit {
		why += fmt.Sprintf("; at this pace about %s more rows", number(roughly(float64(s.Means.Rows)*(limit/owed-1))))
	}
	return why + " (" + l.stood() + ")"
}

// trails says why a version is rejected for its predecessor.
func (l *Line) trails(e *Offer) string {
	return fmt.Sprintf("on the newest %s rows its mean loss is %.4g, while the previous version %d has %.4g: it is broken, or was trained on broken rows",
		number(int64(len(e.Worse))), e.Loss, l.s.Newest, e.Before)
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

// beside is how a version did beside the one before it, as evidence.
func (l *Line) beside(e *Offer, status string) tidemill.Check {
	c := tidemill.Check{
		Name: CheckPredecessor, Status: status, Values: map[string]float64{"rows": float64(len(e.Worse))},
		Detail: fmt.Sprintf("mean loss %.4g on the newest %s rows; the previous version has %.4g", e.Loss, number(int64(len(e.Worse))), e.Before),
	}
	for name, x := range map[string]float64{"loss": e.Loss, "predecessor_loss": e.Before} {
		if finite(x) { // evidence is JSON, which has no others
			c.Values[name] = x
		}
	}
	return c
}
