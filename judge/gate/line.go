package gate

import (
	"slices"

	"github.com/tidemill/tidemill"
)

// Who can answer requests.
const (
	byConstant = iota // a constant prediction
	byKept            // a version kept from the line
	byNewest          // the newest version of the line
	answerers
)

// Constants of the rule, chosen by replays of eleven streams. A limit of 8 nats is odds of 3,000 to 1; limits of 5 to 12 moved the mean
// served loss by less than 3 %.
const (
	lostLimit    = 8     // nats lost against another, to be replaced by it
	lostShare    = 0.002 // … or this share of what the constant loses between two versions, where that is more
	debtShare    = 0.25  // of its debt that the line has to save as well, before it takes over from the constant again
	deepDebt     = 25    // limits of debt from which on the evidence has to hold for one more row
	trailLimit   = 30    // nats lost against its predecessor on the newest rows, for which a version is rejected
	mostTrailing = 2     // versions in a row that are rejected so: then the learner has changed, or the world, and the accounts tell
	leastJudged  = 100   // rows before a version serves
	leastChanges = 40    // of the label, before one that stands still is noticed
	leastRun     = 50    // equal labels in a row
	runFactor    = 3     // times as many of them as ever before
)

// Line has the newest version serve for as long as the versions before it, each on the rows that it answered or would have, did
// better than a constant prediction and than the best one kept from them. What is judged is the line of versions, so a new one needs
// no rows of its own.
type Line struct {
	cfg   Config
	logs  bool // losses are log losses
	s     LineState
	cuts  map[int64]tidemill.Cut // of the versions that can answer
	open  *Offer                 // the newest version while it waits for its decision
	last  int64                  // the version that the newest champion record has serve; 0: none, or the constant
	why   string                 // somebody else is to serve than it says
	now   means                  // of who serves, as Newest, on the newest rows
	past  means                  // the one before, once that is whole
	out   []Outcome
	tally tally // of what served, for Tell

	incomparable bool // as the last rows said of the kept version
}

// NewLine returns a Line that goes on from what is stored: the state of the newest decision (nil: there is none) and the champion
// record that cfg is made of, which counts where they differ: who judged before may have died between the two.
func NewLine(cfg Config, logs bool, s *LineState) (*Line, error) {
	if cfg.Partitions < 1 {
		return nil, tidemill.Invalid("a gate over %d partitions", "a stream has at least one", cfg.Partitions)
	}
	cfg.Gate = withDefaults(cfg.Gate)
	l := &Line{cfg: cfg, logs: logs, cuts: map[int64]tidemill.Cut{}, last: cfg.Champion.Version}
	if s != nil {
		l.s = *s
		l.s.Counted, l.s.Challengers = s.Counted.Clone(), slices.Clone(s.Challengers)
		for s.Counted != nil && len(l.s.Counted) < cfg.Partitions { // the topic has grown
			l.s.Counted = append(l.s.Counted, 0)
		}
	}
	for _, v := range []Serving{cfg.Champion, cfg.Anchor} {
		if v.Version != 0 {
			l.cuts[v.Version] = v.Cut
		}
	}
	switch c := cfg.Champion.Version; {
	case cfg.ByHand:
		l.s.Kept, l.s.ByHand = c, true
		l.serve(byKept)
	case c == l.version(), l.s.Serves == byNewest && l.s.Newest > c:
		// The newest is put forward once more where no record says yet that it serves.
	case c == 0:
		l.serve(byConstant)
	case c == l.s.Newest:
		l.serve(byNewest)
	default:
		l.s.Kept = c
		l.serve(byKept)
	}
	return l, nil
}

// Step implements Rule. A Line takes Offer, Answered, Rivals, ByHand, Fallback, Release and End.
func (l *Line) Step(e Event) ([]Outcome, error) {
	l.out = nil
	var err error
	switch e := e.(type) {
	case Offer:
		if err = l.offer(&e); err == nil {
			l.settle()
		}
	case Answered:
		err = l.answered(&e)
	case Rivals:
		l.setRivals(e.Names)
	case ByHand:
		err = l.choose(e, e.Kind+" by hand: the gate's tests were skipped")
	case Fallback:
		err = l.choose(ByHand{e.Version, e.Cut, KindRollback, byGate, e.Why, e.Mechanics}, "it has served before, so it was not tested again")
	case Release:
		err = l.release(e)
	case End:
		l.end()
	default:
		err = tidemill.Invalid("unknown event %T", "", e)
	}
	out := l.out
	l.out = nil
	for i := range out { // what a decision is stored with is true after the last of them
		state := l.s
		state.Counted, state.Challengers = l.s.Counted.Clone(), slices.Clone(l.s.Challengers)
		out[i].State = &state
	}
	return out, err
}

// version returns who answers now; 0: the constant.
func (l *Line) version() int64 {
	switch l.s.Serves {
	case byKept:
		return l.s.Kept
	case byNewest:
		return l.s.Newest
	}
	return 0
}

// Champion implements Rule.
func (l *Line) Champion() Serving { return l.serving(l.version()) }

// Anchor implements Rule: it is the kept version.
func (l *Line) Anchor() Serving { return l.serving(l.s.Kept) }

// Newest is the head of the line, whether it serves or not.
func (l *Line) Newest() Serving { return l.serving(l.s.Newest) }

// Answering lists the versions that can answer from now on.
func (l *Line) Answering() []int64 {
	out := []int64{l.s.Newest, l.s.Kept, l.s.Label.Before}
	slices.Sort(out)
	out = slices.Compact(out)
	if out[0] == 0 {
		out = out[1:]
	}
	return out
}

// Unit returns what a row's loss is multiplied by to be in nats, as Offer.Worse has them.
func (l *Line) Unit(weight float64) float64 { return l.s.Units.unit(weight, l.logs) }

// Counted returns, by partition, where the live rows begin that no account has yet; nil: no version has come.
func (l *Line) Counted() tidemill.Cut { return l.s.Counted }

// Began returns, by partition, where the rows began that a version could answer.
func (l *Line) Began() tidemill.Cut { return l.s.Began }

// Caught reports whether the versions have come to the end of the rows that were there before the job.
func (l *Line) Caught() bool { return l.s.Caught }

func (l *Line) serving(version int64) Serving {
	if version == 0 {
		return Serving{}
	}
	return Serving{Version: version, Cut: l.cuts[version]}
}

func (l *Line) offer(e *Offer) error {
	switch {
	case e.Version <= 0:
		return tidemill.Invalid("version %d was offered", "versions count from 1", e.Version)
	case len(e.Cut) != l.cfg.Partitions:
		return tidemill.Invalid("version %d has a cut of %d partitions, the stream has %d", "", e.Version, len(e.Cut), l.cfg.Partitions)
	case l.open != nil && l.open.Version == e.Version, e.Version == l.last:
		return tidemill.Invalid("version %d was offered twice", "a version is offered once", e.Version)
	}
	own := *e
	e = &own
	e.Cut = e.Cut.Clone()
	if l.s.Counted == nil {
		l.s.Counted = e.Ready.Max(e.Cut)
		l.s.Began = l.s.Counted.Clone()
	}
	v, reason, checks := Decide(mechanical(l.cfg.Gate), Facts{Mechanics: e.Mechanics})
	checks = checks[:len(checks)-1] // the last would be evidence
	switch {
	case v.Decision != tidemill.Published:
		l.decide(e.Version, v.Decision, reason, checks)
		return nil
	case e.Elsewhere && e.Rival != "":
		l.copied(e, checks)
		return nil
	case e.Elsewhere:
		l.challenge(e)
		return nil
	case e.Version < l.s.Newest:
		l.decide(e.Version, tidemill.Superseded, "version "+number(l.s.Newest)+" is newer", checks)
		return nil
	case e.Version > l.s.Newest:
		l.s.Since, l.s.Between = 0, l.s.Since
		if l.s.Label.Stands {
			l.decide(e.Version, tidemill.Rejected, l.standingStill(), checks)
			return nil
		}
		worse := trailing(e.Worse)
		if l.s.Newest != 0 && worse >= trailLimit && l.s.Held < mostTrailing {
			l.s.Held++
			l.decide(e.Version, tidemill.Rejected, l.trails(e), append(checks, l.beside(e, Failed)))
			return nil
		}
		if l.open != nil {
			l.supersede(e.Version)
		}
		l.s.Newest, l.s.Held = e.Version, 0
	}
	l.cuts[e.Version] = e.Cut
	l.open = e
	l.forget()
	if e.Last && !l.s.Caught {
		l.s.Caught = true
		if l.wholeLine() {
			l.serve(byNewest)
		}
	}
	if l.s.Serves == byNewest && l.why == "" {
		routine := l.last != 0
		l.publish(l.joins())
		l.out[len(l.out)-1].Routine = routine
	}
	return nil
}

// settle says who serves, if that has changed while rows counted that had come before the job: nobody was answered meanwhile.
func (l *Line) settle() {
	if l.last != l.version() && !l.s.ByHand {
		why := l.why
		if why == "" {
			why = l.joins()
		}
		l.say(l.last, why)
	}
	l.why = ""
}

// wholeLine reports whether the newest versions did better than the constant and than what serves over all rows that were there before
// the job. Accounts that start anew whenever they are even would have an old version serve after a short file.
func (l *Line) wholeLine() bool {
	s := &l.s
	return !s.ByHand && s.Serves != byNewest && s.Judged >= l.least() && min(s.Whole[byConstant], s.Whole[s.Serves]) >= l.limit()
}

// say makes the decision and the record of who serves now, in the place of version was.
func (l *Line) say(was int64, why string) {
	switch l.s.Serves {
	case byConstant:
		l.decide(was, tidemill.Rejected, "withdrawn: "+why, []tidemill.Check{{Name: CheckPrior, Status: Failed, Detail: why}})
		l.out[len(l.out)-1].Decision.Withdrawn = true
		l.crown(KindWithdraw, was, l.s.Kept, why)
	case byKept:
		l.decide(l.s.Kept, tidemill.Published, why, []tidemill.Check{{Name: "vs_newest", Status: Passed, Detail: why}})
		l.crown(KindRollback, l.s.Kept, l.s.Kept, why)
	case byNewest:
		l.publish(why)
	}
}

// publish says that the newest version serves.
func (l *Line) publish(why string) {
	l.decide(l.s.Newest, tidemill.Published, why, l.evidence(Passed))
	l.open = nil
	anchor := l.s.Kept
	if anchor == 0 {
		anchor = l.s.Newest
	}
	l.crown(KindGate, l.s.Newest, anchor, why)
}

// crown gives the last decision its champion record.
func (l *Line) crown(kind string, version, anchor int64, why string) {
	l.out[len(l.out)-1].Champion = &tidemill.Champion{Model: l.cfg.Model, Version: version, Anchor: anchor, Kind: kind, By: byGate, Why: why}
	l.last = l.version()
}

// evidence lists the checks of the newest version. Those of its files are with its first decision.
func (l *Line) evidence(status string) []tidemill.Check {
	if l.open == nil {
		return []tidemill.Check{l.lineCheck(status)}
	}
	_, _, checks := Decide(mechanical(l.cfg.Gate), Facts{Mechanics: l.open.Mechanics})
	checks = append(checks[:len(checks)-1], l.lineCheck(status))
	if len(l.open.Worse) > 0 {
		checks = append(checks, l.beside(l.open, Passed))
	}
	return checks
}

func (l *Line) decide(version int64, decision, reason string, checks []tidemill.Check) {
	l.out = append(l.out, Outcome{Decision: tidemill.Decision{
		Model: l.cfg.Model, Version: version, Decision: decision, Reason: reason, By: byGate, Evidence: checks,
	}})
}

// supersede closes the newest version, which never served, for a newer one.
func (l *Line) supersede(by int64) {
	if l.s.Serves == byNewest {
		l.decide(l.open.Version, tidemill.Superseded, "version "+number(by)+" arrived before this one served", l.evidence(Passed))
		l.open = nil
		return
	}
	l.decide(l.open.Version, tidemill.Superseded, "version "+number(by)+" arrived before this job's versions were allowed to serve: "+l.missing(), l.evidence(Missing))
	l.open = nil
}

// forget drops the cuts of versions that nobody asks about any more.
func (l *Line) forget() {
	for v := range l.cuts {
		if v != l.s.Newest && v != l.s.Kept && v != l.s.Label.Before {
			delete(l.cuts, v)
		}
	}
}

// choose has a version serve because somebody says so, until Release.
func (l *Line) choose(e ByHand, instead string) error {
	o, err := chosen(&l.cfg, e, instead)
	if err != nil {
		return err
	}
	if l.open != nil && l.open.Version == e.Version {
		l.open = nil
	}
	l.out = append(l.out, o)
	l.s.ByHand = e.By != byGate
	l.dropChallenger(e.Version)
	l.cuts[e.Version] = e.Cut.Clone()
	l.s.Kept, l.s.Saved, l.last = e.Version, Account{}, e.Version
	l.serve(byKept)
	l.forget()
	return nil
}

// release ends what ByHand began: the newest version serves, and the accounts tell from now on.
func (l *Line) release(e Release) error {
	switch {
	case e.By == "" || e.Why == "":
		return tidemill.Invalid("a promote without who or why", "both are recorded")
	case l.s.Newest == 0:
		return tidemill.Invalid("model %s has no version that passed its checks", "promote a version by its number", l.cfg.Model)
	}
	l.s.ByHand = false
	l.serve(byNewest)
	l.publish(e.Why)
	o := &l.out[len(l.out)-1]
	o.Decision.By, o.Champion.By = e.By, e.By
	return nil
}

// end closes what waits when no row will come any more.
func (l *Line) end() {
	if !l.s.Caught && l.open != nil && l.wholeLine() {
		l.serve(byNewest)
		l.publish(l.joins())
	}
	l.s.Caught = true
	for _, c := range l.s.single() {
		l.decide(c.Version, tidemill.Held, "more labelled rows are needed: "+l.compared(&c)+". `tidemill promote "+l.cfg.Model+"@"+number(c.Version)+" --why …` serves it anyway", []tidemill.Check{c.check(Missing)})
	}
	if l.open != nil {
		l.decide(l.open.Version, tidemill.Held, l.missing()+". `tidemill promote "+l.cfg.Model+"@"+number(l.open.Version)+" --why …` serves it anyway", l.evidence(Missing))
		l.open = nil
	}
}

// Standings implements Rule: the newest version of the line may wait, and those from outside it.
func (l *Line) Standings() []Standing {
	var out []Standing
	for _, c := range l.s.single() {
		out = append(out, Standing{Version: c.Version, Rows: c.Rows, Reason: "being compared with the champion: " + l.compared(&c), Checks: []tidemill.Check{c.check(Missing)}})
	}
	if l.open != nil {
		out = append(out, Standing{Version: l.open.Version, Rows: l.s.Judged, Reason: l.missing(), Checks: []tidemill.Check{l.lineCheck(Missing)}})
	}
	return out
}

// Watch implements Rule.
func (l *Line) Watch() string {
	if l.s.Label.Stands {
		return l.standingStill()
	}
	return ""
}

// mechanical leaves of a gate the checks that no hand skips.
func mechanical(s tidemill.GateSpec) tidemill.GateSpec {
	s.Mode = tidemill.GateOff
	return s
}
