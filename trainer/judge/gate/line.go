package gate

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill"
)

// # Results
//
// In the simulations, the worst stretch loses more than the bound for a withdrawal. It can contain several takeovers, and one confidently
// wrong prediction can cost tens of nats.
//
// On six real time series, appended in chunks of 50 rows, the gate left the served loss unchanged on four, lowered it by 17 % on one, and
// raised it by 1.5 % on one.
//
// Rejected:
//   - Comparing a version with its predecessor on rows that neither had learned. The excess loss over the baseline was five times as large.
//   - A higher limit on fast streams, separate accounts for rows with live updates, a confirming row after a large debt, and no slack for
//     versions that trail the baseline. No case is worse without them.
//
// Limits. If a new job predicts another label under the name of an existing model, its versions cannot be compared with the one that
// serves. They are held until an operator promotes one, since clients would get answers with another meaning.
//
// The gate's evidence is one label delay old.
//
// The check against the predecessor can still reject a good version of a series that jumps: live-levels has 1.17 times the loss of no gate.
// An outage is noticed later if the model expected many of its labels.

// The predictors that can serve.
const (
	byConstant = iota // the constant baseline
	byKept            // the anchor: an earlier version kept as a fallback, or a challenger that has taken over
	byNewest          // the job's newest version
	numPredictors
)

// Constants of the rule. internal/dev/gatebench/rules has the case that needs each.
const (
	lostLimit    = 8    // nats by which summed excess loss must pass its earlier peak to replace a champion, at the default gate.alpha
	mostLimit    = 150  // upper bound on the threshold for replacing a champion, in nats, before a share of LineState.Debt is added
	updatedLimit = 50   // minimum excess loss, in nats, before a version that gets live updates is replaced
	youngRows    = 300  // number of rows after a takeover during which earlier peaks of excess loss do not raise the withdrawal threshold
	slackShare   = 0.02 // relative loss by which the newest versions may trail an anchor from the same job and still count as equal
	debtShare    = 0.25 // share of their past excess loss (LineState.Debt) that the versions must also regain to replace the baseline
	trailLimit   = 30   // nats by which a version may trail its predecessor on the newest rows

	leastJudged = 100 // minimum number of scored rows before a version serves

)

// Line is the gate that evaluates a job's successive versions together. Each version is scored on the rows that it
// answered or would have answered. The newest version serves as long as these scores beat the baseline and the anchor,
// an earlier version kept as a fallback. A new version therefore needs no test rows of its own.
type Line struct {
	cfg     Config
	logs    bool // whether the losses are log losses rather than regression errors
	s       LineState
	cuts    map[int64]tidemill.Cut // the cuts of the versions that can serve
	open    *Offer                 // the newest version while it waits for its decision
	last    int64                  // the version in the newest champion record; 0 if there is no record or it is a withdrawal
	pending *tidemill.Check        // the evidence for a takeover that has no champion record yet
	now     lossVersusBaseline     // mean losses of the champion (in the field Newest) and of the baseline on the newest rows
	past    lossVersusBaseline     // mean losses of the champion and the baseline on the previous full sample of watchRows rows
	out     []Outcome
	tally   servedLossTally // losses of the served predictions since the last call of Tell
	row     comparedRow     // the row that is being counted

	leastLimit   float64 // the lowest threshold for replacing a champion, in nats of summed excess loss
	incomparable bool    // whether the anchor could not be scored on the last rows
	interrupted  bool    // whether the previous judge may have died between a decision and its champion record
}

// NewLine returns a Line that resumes from s, the state stored with the newest decision, and from the champion record
// in cfg. s may be nil. If the two differ, the champion record wins, because the previous judge may have died between
// the two writes.
func NewLine(cfg Config, logs bool, s *LineState) (*Line, error) {
	if cfg.Partitions < 1 {
		return nil, tidemill.Invalid("the gate is configured with %d partitions", "a topic has at least one", cfg.Partitions)
	}
	cfg.Gate = withDefaults(cfg.Gate)
	l := &Line{cfg: cfg, logs: logs, cuts: map[int64]tidemill.Cut{}, last: cfg.Champion.Version, leastLimit: lostLimit + math.Log(0.01/cfg.Gate.Alpha)}
	if s != nil {
		l.s = s.clone()
		l.s.ByHand, l.interrupted = false, s.Caught
		if len(s.Slices.Columns) != len(cfg.Gate.Slices) {
			l.s.Slices = sliceState{}
		}
		for s.Counted != nil && len(l.s.Counted) < cfg.Partitions { // the topic has gained partitions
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
		l.switchChampion(byKept)
	case c == l.servingVersion(), l.s.Serves == byNewest && l.s.Newest > c:
		// Keep the stored state. If the newest version has no champion record yet, it is offered again, or
		// completeInterruptedStep writes the record.
	case c == 0:
		l.switchChampion(byConstant)
	case c == l.s.Newest:
		l.switchChampion(byNewest)
	default:
		l.s.Kept = c
		l.switchChampion(byKept)
	}
	if s != nil && s.Kept != l.s.Kept {
		l.s.Figures.Kept = recentMeanLosses{}
		l.s.Slices.restartLine()
	}
	return l, nil
}

// Step implements Rule. A Line takes Offer, Answered, Delayed, LabelRuns, History, Rivals, Lacking, ByHand, Fallback,
// Release and End.
func (l *Line) Step(e Event) ([]Outcome, error) {
	l.out = nil
	var err error
	switch e := e.(type) {
	case Offer:
		if err = l.addCandidate(&e); err == nil && l.awaitsLastVersion() {
			l.postponeChampionRecord()
		} else if err == nil {
			l.recordPendingTakeover()
			l.serveOwnBaseline()
		}
	case Answered:
		err = l.addScoredRows(&e)
	case Delayed:
		err = l.addLossesAtLabelDelay(&e)
	case LabelRuns:
		l.setEqualLabelRunLengths(e)
	case History:
		l.handleBackfill(e)
	case Rivals:
		l.setRivals(e.Names)
	case Lacking:
		l.setMissingRequestColumns(&e)
	case ByHand:
		err = l.forceChampion(e, e.Kind+" by an operator: the gate's tests were skipped")
	case Fallback:
		err = l.forceChampion(ByHand{Version: e.Version, Cut: e.Cut, Kind: KindRollback, By: byGate, Why: e.Why, Mechanics: e.Mechanics}, "it has served before, so it was not tested again")
	case Release:
		err = l.endOperatorOverride(e)
	case End:
		l.completeInterruptedStep()
		l.decideRemainingCandidates()
	default:
		err = tidemill.Invalid("unknown event %T", "", e)
	}
	out := l.out
	l.out = nil
	if len(out) > 0 {
		l.s.Steps++
	}
	for i := range out { // each decision is stored with the state after the whole step
		out[i].State = new(l.s.clone())
	}
	return out, err
}

// servingVersion returns the serving version, or 0 for the baseline.
func (l *Line) servingVersion() int64 {
	switch l.s.Serves {
	case byKept:
		return l.s.Kept
	case byNewest:
		return l.s.Newest
	}
	return 0
}

// Champion implements Rule.
func (l *Line) Champion() Serving { return l.versionWithCut(l.servingVersion()) }

// Anchor implements Rule. It returns the version that is kept as a fallback (LineState.Kept).
func (l *Line) Anchor() Serving { return l.versionWithCut(l.s.Kept) }

// SetAnchorOutside records whether the anchor is an import, a rival's version or a version of an earlier job. The
// newest versions must be strictly better than such an anchor to replace it. The caller uses it after NewLine, ByHand
// and Fallback.
func (l *Line) SetAnchorOutside(outside bool) {
	s := &l.s
	if outside && s.Steps == 0 && s.Judged > 0 && s.Serves == byKept { // earlier releases did not store the lead by which the anchor took over
		s.Record[byNewest], s.High[byNewest] = mostLimit, mostLimit
	}
	s.Outside = outside
}

// ByHand reports whether an operator has chosen the champion.
func (l *Line) ByHand() bool { return l.s.ByHand }

// Frozen reports whether the baseline or the anchor serves. The anchor gets no live updates, even if it is the newest version.
func (l *Line) Frozen() bool { return l.s.Serves != byNewest }

// Newest returns the line's newest version, whether or not it serves.
func (l *Line) Newest() Serving { return l.versionWithCut(l.s.Newest) }

// Answering lists the versions that may still have to serve: the newest, the anchor, and the version to return to if
// the labels get stuck at one value.
func (l *Line) Answering() []int64 {
	out := []int64{l.s.Newest, l.s.Kept, l.s.Label.Before}
	slices.Sort(out)
	out = slices.Compact(out)
	if out[0] == 0 {
		out = out[1:]
	}
	return out
}

// Unit returns the factor that converts the loss on a row with this weight to nats, the unit of Offer.Worse.
func (l *Line) Unit(weight float64) float64 {
	return l.s.Units.natsPerLoss(weight, l.logs || l.cfg.GraphLoss != nil && l.cfg.GraphLoss.Likelihood)
}

// Counted returns the offsets up to which the gate has processed the losses of live rows. It is nil before the first
// version.
func (l *Line) Counted() tidemill.Cut { return l.s.Counted }

// Began returns the end of the topic at the time the first version was ready to serve.
func (l *Line) Began() tidemill.Cut { return l.s.Began }

// RowsUntilFirstDecision returns how many more rows must be scored before any version may serve.
func (l *Line) RowsUntilFirstDecision() int64 { return max(0, l.minScoredRowsToServe()-l.s.Judged) }

// Caught reports whether the job has made a version from all rows that were in the topic at its start.
func (l *Line) Caught() bool { return l.s.Caught }

func (l *Line) versionWithCut(version int64) Serving {
	if version == 0 {
		return Serving{}
	}
	return Serving{Version: version, Cut: l.cuts[version]}
}

func (l *Line) addCandidate(e *Offer) error {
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
	v, reason, checks := Decide(withoutStatisticalTests(l.cfg.Gate), Facts{Mechanics: e.Mechanics})
	checks = checks[:len(checks)-1] // drop the placeholder for the statistical tests
	switch {
	case v.Decision != tidemill.Published:
		l.decide(e.Version, v.Decision, reason, checks)
		if !e.Elsewhere && e.Version > l.s.Newest {
			l.stopLiveUpdates(e.Version)
		}
		return nil
	case e.Elsewhere && e.Rival != "":
		l.decideOnCopiedRivalVersion(e, checks)
		return nil
	case e.Elsewhere:
		l.addChallenger(e)
		return nil
	case e.Version < l.s.Newest:
		l.decide(e.Version, tidemill.Superseded, "version "+formatThousands(l.s.Newest)+" is newer", checks)
		return nil
	case e.Version > l.s.Newest:

		l.s.Parts.tallyVersionWinOrLoss()
		l.s.Present = e.Present
		l.s.History.noteOfferedVersion(e)
		if l.s.Label.Stands {
			l.decide(e.Version, tidemill.Rejected, l.stuckLabelsReason(), checks)
			return nil
		}
		if l.Trails(e) {
			l.decide(e.Version, tidemill.Rejected, l.trailsPredecessorReason(e), append(checks, l.predecessorEvidence(e, Failed)))
			l.stopLiveUpdates(e.Version)
			return nil
		}
		if l.open != nil {
			l.supersede(e.Version)
		}
		l.s.Newest, l.s.Held = e.Version, 0
		l.addLabelDelayScorer(e)
		l.spanFigureOverBacklog(e)
		if e.Pretrained {
			l.noteTrainedStart(e.Version)
		}
	}
	l.cuts[e.Version] = e.Cut
	l.open = e
	l.dropUnusedCuts()
	l.dropCorrectedAnchor(e.Corrected)
	if e.Last && !l.s.Caught {
		l.s.Caught = true
		l.judgeOnWholeBacklog()
		l.reportAllTestedRows()
	}
	if l.s.Serves == byNewest && l.pending == nil && !l.awaitsLastVersion() {
		routine := l.last != 0
		l.publish(l.routinePublishReason())
		l.out[len(l.out)-1].Routine = routine
	}
	return nil
}

// Trails reports whether a version fails the check against its predecessor. On the newest rows it must be far behind
// the predecessor, and no better than the baseline. A version that wins on the very last rows has followed a change.
func (l *Line) Trails(e *Offer) bool {
	return l.s.Newest != 0 && worstSuffixExcessLoss(e.Worse) >= trailLimit && !(e.Loss < e.Baseline) && maxSuffixGainOnPredecessor(e.Worse) < lostLimit
}

// allowsLiveUpdates reports whether the newest champion record names the job's newest version, so that it may have live updates.
func (l *Line) allowsLiveUpdates() bool {
	s := &l.s
	return s.Serves == byNewest && !s.ByHand && l.open == nil && l.last != 0 && l.last == s.Newest
}

// stopLiveUpdates removes the champion's live updates, because they lead to a version that was rejected.
func (l *Line) stopLiveUpdates(rejected int64) {
	l.s.Held++
	if l.s.Held == 1 && l.s.Caught && !l.s.Label.Stands && l.allowsLiveUpdates() {
		l.publish("version " + formatThousands(rejected) + " was rejected, so this one serves without live updates until a newer one is accepted")
	}
}

// recordPendingTakeover records a takeover that happened while the initial backlog was scored. No client was served during
// that time.
func (l *Line) recordPendingTakeover() {
	switch {
	case l.last == l.servingVersion() || l.s.ByHand:
	case l.pending != nil:
		l.emitChampionTakeover(l.last, *l.pending)
	default: // after a restart, the champion record is older than the state
		l.emitChampionTakeover(l.last, tidemill.Check{Name: CheckLine, Status: Passed, Detail: l.routinePublishReason()})
	}
	l.pending = nil
}

// judgeOnWholeBacklog lets the newest version serve if the job's versions beat the baseline and the champion in total over the
// initial backlog. The CUSUM tests forget earlier gains, so they alone would leave an old version serving after a few
// bad rows at the end of a table.
//
// The two worst versions are left out of the total if most versions beat the baseline, and the newest one beats it on
// the last rows. A burst of new labels gives the preceding version a high loss, but is no evidence against a version
// that has learned the burst.
func (l *Line) judgeOnWholeBacklog() {
	s := &l.s
	l.reviewVetoAfterBacklog()
	if s.ByHand || s.Serves == byNewest || s.isVetoedByDelayedLoss(byNewest) || l.isBlockedByMissingColumns(byNewest) || s.Judged < l.minScoredRowsToServe() || l.open == nil {
		return
	}
	switch {
	case s.newestMustClearSlices() && s.Slices.isWorse(newestVersions):
		return
	case s.isBlockedBySlices(byNewest) && s.Lost[byNewest].Owed() >= l.excessLossForTakeover(byNewest):
		l.takeOver(byNewest, l.takeoverEvidence(byNewest), false) // no further rows may come to settle the slices
		return
	}
	p, lead, without := s.Parts, min(s.Whole[byConstant], s.Whole[s.Serves]), false
	p.tallyVersionWinOrLoss()
	if lead < l.leastLimit && s.Serves == byConstant && p.Won > p.Lost && l.open.Loss < l.open.Baseline {
		lead, without = lead-p.Worst[0]-p.Worst[1], true
	}
	if lead >= l.leastLimit {
		check := l.wholeBacklogEvidence(lead, without, p)
		l.pending = &check
		l.switchChampion(byNewest)
	} else if l.cfg.Delay.Forever && s.Serves == byConstant {
		l.judgeWithInfiniteLabelDelay()
	}
}

// judgeWithInfiniteLabelDelay handles a job with label.delay: forever, whose clients get a model that sees no new labels. It lets the
// newest version serve if the served loss shows that the versions beat the baseline. The CUSUM tests are too strict for
// such a job: their baseline learns from each row, while the baseline that clients would get could not.
func (l *Line) judgeWithInfiniteLabelDelay() {
	m := l.s.Figures.Fresh.means()
	if lead := l.Unit(m.Weight) * (m.Constant - m.Newest); lead >= l.leastLimit {
		check := l.infiniteLabelDelayEvidence(lead, m)
		l.pending = &check
		l.switchChampion(byNewest)
	}
}

// emitChampionTakeover emits the decision and the champion record for a takeover. was is the version that served before.
func (l *Line) emitChampionTakeover(was int64, evidence tidemill.Check) {
	switch why := evidence.Detail; l.s.Serves {
	case byConstant:
		l.decide(was, tidemill.Rejected, "withdrawn: "+why, []tidemill.Check{evidence})
		l.out[len(l.out)-1].Decision.Withdrawn = true
		l.addChampionRecord(KindWithdraw, was, l.s.Kept, why)
	case byKept:
		l.decide(l.s.Kept, tidemill.Published, why, []tidemill.Check{evidence})
		l.addChampionRecord(KindRollback, l.s.Kept, l.s.Kept, why)
	case byNewest:
		l.publish(why)
		checks := l.out[len(l.out)-1].Decision.Evidence
		checks[slices.IndexFunc(checks, func(c tidemill.Check) bool { return c.Name == CheckLine })] = evidence
	}
}

// publish emits the decision and the champion record that make the newest version serve.
func (l *Line) publish(why string) {
	l.decide(l.s.Newest, tidemill.Published, why, l.evidence(Passed))
	l.open = nil
	anchor := l.s.Kept
	if anchor == 0 {
		anchor = l.s.Newest
	}
	l.addChampionRecord(KindGate, l.s.Newest, anchor, why)
}

// addChampionRecord attaches a champion record to the last decision.
func (l *Line) addChampionRecord(kind string, version, anchor int64, why string) {
	l.out[len(l.out)-1].Champion = &tidemill.Champion{
		Model: l.cfg.Model, Version: version, Anchor: anchor, Kind: kind, By: byGate, Why: why, Frozen: kind == KindGate && (l.s.Label.Stands || l.s.Held > 0),
	}
	l.last, l.interrupted = l.servingVersion(), false
}

// evidence lists the checks of the newest version. The mechanical checks are included only in its first decision.
func (l *Line) evidence(status string) []tidemill.Check {
	if l.open == nil {
		return []tidemill.Check{l.lineLossEvidence(status)}
	}
	checks := append(l.mechanicalChecks(), l.lineLossEvidence(status))
	if len(l.open.Worse) > 0 {
		checks = append(checks, l.predecessorEvidence(l.open, Passed))
	}
	return checks
}

// mechanicalChecks lists the checks of the waiting version that need no rows.
func (l *Line) mechanicalChecks() []tidemill.Check {
	_, _, checks := Decide(withoutStatisticalTests(l.cfg.Gate), Facts{Mechanics: l.open.Mechanics})
	return checks[:len(checks)-1]
}

func (l *Line) decide(version int64, decision, reason string, checks []tidemill.Check) {
	l.out = append(l.out, Outcome{Decision: tidemill.Decision{
		Model: l.cfg.Model, Version: version, Decision: decision, Reason: reason, By: byGate, Evidence: checks,
	}})
}

// supersede marks the undecided newest version, which never served, as superseded by a newer one.
func (l *Line) supersede(by int64) {
	if l.s.Serves == byNewest {
		l.decide(l.open.Version, tidemill.Superseded, "version "+formatThousands(by)+" arrived before this one served", l.evidence(Passed))
		l.open = nil
		return
	}
	l.decide(l.open.Version, tidemill.Superseded, "version "+formatThousands(by)+" arrived before the job had passed the gate: "+l.notServingReason(), l.evidence(Missing))
	l.open = nil
}

// dropUnusedCuts drops the cuts of versions that can no longer serve.
func (l *Line) dropUnusedCuts() {
	for v := range l.cuts {
		if v != l.s.Newest && v != l.s.Kept && v != l.s.Label.Before {
			delete(l.cuts, v)
		}
	}
}

// forceChampion makes a version serve without a test. If an operator chose it, it serves until Release.
func (l *Line) forceChampion(e ByHand, instead string) error {
	o, err := forcedChampionOutcome(&l.cfg, e, instead)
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
	l.setAnchor(e.Version)
	l.last = e.Version
	l.switchChampion(byKept)
	if e.Unseen != nil {
		l.s.Figures.Kept = recentMeanLosses{}
		l.s.Slices.restartLine()
	}
	for _, scored := range e.Unseen {
		for i := range scored.Loss {
			l.addRowToFigures(&l.s.Figures.Kept, &scored, i)
		}
	}
	l.dropUnusedCuts()
	return nil
}

// endOperatorOverride ends an operator's choice of champion, and lets the newest version serve. It drops an anchor that the model's
// own job did not make or that serves because of a slice, and restarts the challengers' comparisons, because either could otherwise take
// over again at once.
func (l *Line) endOperatorOverride(e Release) error {
	s := &l.s
	switch {
	case e.By == "" || e.Why == "":
		return tidemill.Invalid("a promote needs a user name and a reason", "both are recorded")
	case s.Newest == 0 && s.Serves != byKept:
		return tidemill.Invalid("the job of model %s has made no version that passed its checks", "promote a version by its number", l.cfg.Model)
	}
	s.ByHand = false
	s.Delayed.setVeto(false)
	if s.Label.Stands { // the operator knows that the run is no outage
		s.Label.Stands, s.Label.Longest = false, s.Label.Run
	}
	l.restartChallengers()
	if s.Newest == 0 {
		why := e.Why + " (the gate decides again; this version serves until the job makes a better one)"
		l.decide(s.Kept, tidemill.Published, why, []tidemill.Check{l.lineLossEvidence(Missing)})
		// record the gate as the author, so that a restart does not treat this as a manual choice
		l.addChampionRecord(KindTakeover, s.Kept, s.Kept, why)
		l.out[len(l.out)-1].Decision.By = e.By
		return nil
	}
	if s.Outside || s.Slices.RolledBack {
		l.setAnchor(0)
	}
	l.switchChampion(byNewest)
	l.publish(e.Why)
	o := &l.out[len(l.out)-1]
	o.Decision.By, o.Champion.By = e.By, e.By
	return nil
}

// decideRemainingCandidates decides on the waiting versions when no more rows will come.
func (l *Line) decideRemainingCandidates() {
	if !l.s.Caught {
		l.judgeOnWholeBacklog()
		l.reportAllTestedRows()
		l.recordPendingTakeover()
	}
	l.s.Caught = true
	l.serveOwnBaseline()
	for _, c := range l.s.nonRivalChallengers() {
		l.decide(c.Version, tidemill.Held, "more labelled rows are needed: "+l.describeChallengerLoss(&c)+". `tidemill promote "+l.cfg.Model+"@"+formatThousands(c.Version)+" --why …` serves it anyway", []tidemill.Check{c.comparisonEvidence(Missing, l.cfg.lossUnit())})
	}
	if l.open != nil {
		l.holdNewestVersion()
	}
}

// holdNewestVersion decides that the waiting version does not serve yet. It is still scored on new rows.
func (l *Line) holdNewestVersion() {
	l.decide(l.open.Version, tidemill.Held, l.notServingReason()+". `tidemill promote "+l.cfg.Model+"@"+formatThousands(l.open.Version)+" --why …` serves it anyway", l.evidence(Missing))
	l.open = nil
}

// serveOwnBaseline lets the baseline that the job's task supplies serve in place of a version that has not passed. Such a baseline
// takes its inputs and intervals from that version, so each new version gets a champion record.
func (l *Line) serveOwnBaseline() {
	if l.cfg.OwnBaseline == "" || l.open == nil || !l.s.Caught || l.s.Serves != byConstant {
		return
	}
	version, why := l.open.Version, l.notServingReason()
	l.holdNewestVersion()
	l.addChampionRecord(KindWithdraw, version, l.s.Kept, why)
	l.out[len(l.out)-1].Routine = true
}

// Standings implements Rule. It lists the challengers other than rival jobs, and the job's newest version if it is
// undecided.
func (l *Line) Standings() []Standing {
	var out []Standing
	for _, c := range l.s.nonRivalChallengers() {
		out = append(out, Standing{Version: c.Version, Rows: c.Rows, Reason: "being compared with the champion: " + l.describeChallengerLoss(&c), Checks: []tidemill.Check{c.comparisonEvidence(Missing, l.cfg.lossUnit())}})
	}
	if l.open != nil {
		out = append(out, Standing{Version: l.open.Version, Rows: l.s.Judged, Reason: l.notServingReason(), Checks: []tidemill.Check{l.lineLossEvidence(Missing)}})
	}
	return out
}

// Pending returns the job's newest version and the evidence that it lacks, or 0 if that version serves. Unlike
// Standings, it includes a version that was left undecided (held) when its job ended, because that version is still
// scored on new rows.
func (l *Line) Pending() (version int64, reason string) {
	if l.s.Newest == 0 || l.s.Serves == byNewest || l.s.Serves == byKept && l.s.Kept == l.s.Newest {
		return 0, ""
	}
	return l.s.Newest, l.notServingReason()
}

// Watch implements Rule.
func (l *Line) Watch() string {
	if l.s.Label.Stands {
		return l.stuckLabelsReason()
	}
	if l.s.History.Rows > 0 && !l.s.ByHand {
		return l.describeBackfillHold()
	}
	return ""
}

// withoutStatisticalTests returns s with the statistical tests turned off. Only the checks of a version's files remain, which even a
// manual promote does not skip.
func withoutStatisticalTests(s tidemill.GateSpec) tidemill.GateSpec {
	s.Mode = tidemill.GateOff
	return s
}
