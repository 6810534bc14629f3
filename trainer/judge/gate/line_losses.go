package gate

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/jobs"
)

// This file sums the champion's excess loss over each alternative in a CUSUM (Account), and decides when an alternative
// takes over.
//
// # The limit follows the stream
//
// Equal versions do not take turns. Without the slack against the anchor, their account would be a random walk.
//
// Stuck labels are ignored (stuck_labels.go). An upstream outage can give all rows the same label. A run is measured with the version from
// before it, since the newest has learned the run.

func (l *Line) addScoredRows(e *Answered) error {
	n := len(e.Labels)
	if e.Partition < 0 || e.Partition >= l.cfg.Partitions || e.By == 0 || len(e.Prior) != n || len(e.Newest) != n ||
		e.Weights != nil && len(e.Weights) != n || e.Kept != nil && len(e.Kept) != n || e.Before != nil && len(e.Before) != n ||
		e.Typical != nil && len(e.Typical) != n || e.Unscored != nil && len(e.Unscored) != n+1 {
		return tidemill.Invalid("got %d rows of partition %d for version %d, but %d baseline losses, %d losses of that version and %d of the anchor", "give one per row",
			n, e.Partition, e.By, len(e.Prior), len(e.Newest), len(e.Kept))
	}
	if err := l.checkSlices(e.Slices, n); err != nil {
		return err
	}
	l.incomparable = e.Incomparable
	l.s.Label.Gaps = l.s.Label.Gaps || e.Gap
	if e.Live {
		if len(l.s.Counted) <= e.Partition {
			l.s.Counted = append(l.s.Counted, make(tidemill.Cut, e.Partition+1-len(l.s.Counted))...)
		}
		if e.Range.First < l.s.Counted[e.Partition] {
			return tidemill.Invalid("got rows %v of partition %d, which is already counted up to offset %d", "pass each row once", e.Range, e.Partition, l.s.Counted[e.Partition])
		}
		l.s.Counted[e.Partition] = e.Range.Next
	}
	l.completeInterruptedStep()
	if n > 0 {
		l.s.Updated = e.Updated
	}
	for i := range n {
		l.trackUnscoredLabelsForStuck(e, i)
		weight, prior := rowWeight(e.Weights, i), float64(e.Prior[i])
		if !(weight > 0) || !isFinite(weight) || !isFinite(prior) || isRefused(e.Newest[i]) {
			continue
		}
		relative := RelativeLoss(e.Typical, i)
		unit := l.Unit(weight) * relative
		if relative > 0 {
			l.s.Units.addRow(weight, prior*relative)
		}
		nats := func(loss float32) float64 { return cappedLossInNats(loss, prior, unit) }
		loss := [numPredictors]float64{byConstant: unit * prior, byNewest: nats(e.Newest[i])}
		if e.Kept != nil {
			loss[byKept] = nats(e.Kept[i])
		}
		if l.cfg.GraphLoss == nil && l.detectStuckLabels(e, i) {
			continue
		}
		l.beginRow(e.Slices, e.Labels, i, prior)
		l.addServedLoss(e, i, weight, prior, unit)
		if unit > 0 {
			l.s.Means.add(weight, loss[byNewest]/unit, prior)
			if l.awaitsLastVersion() {
				l.s.Tested.add(weight, loss[byNewest]/unit, prior)
			}
			if who := l.s.Serves; e.Live && (who != byKept || e.Kept != nil) {
				l.tally.add(weight, loss[who]/unit, prior)
			}
			if e.Live && l.s.Serves != byConstant && (l.s.Serves != byKept || e.Kept != nil) {
				l.addChampionRecentLoss(weight, loss[l.s.Serves]/unit, prior)
			}
		}
		contest := contestLosses(e, i, loss, nats)
		if served := contest[l.s.Serves]; len(l.s.Challengers) > 0 && !math.IsNaN(served) {
			l.addChallengerRow(e, i, served, contest[byConstant], unit, nats)
		}
		if !l.s.Outside && e.Kept != nil { // versions of one job are compared by their plain losses
			contest = loss
		}
		l.addRowLosses(loss, contest, weight, unit, e)
	}
	l.trackUnscoredLabelsForStuck(e, n)
	l.decideChallengers()
	return nil
}

// checkSlices checks that an event with n rows has no slice values, or one for each row and column.
func (l *Line) checkSlices(values [][]string, n int) error {
	if len(values) > 0 && (len(values) != len(l.cfg.Gate.Slices) || slices.ContainsFunc(values, func(v []string) bool { return len(v) != n })) {
		return tidemill.Invalid("got the slices of %d columns for %d rows", "give one value per row for each column of gate.slices", len(values), n)
	}
	return nil
}

// beginRow sets l.row. prior is the baseline's loss on the row.
func (l *Line) beginRow(values [][]string, labels []float32, row int, prior float64) {
	l.row.slices = l.s.Slices.countRow(l.row.slices[:0], values, row)
	l.row.event = len(values) > 0 && IsEvent(labels[row], prior, !l.logs)
}

// IsEvent reports whether a row has a minority label: one that the baseline gives a probability below one half, or in a regression
// any but 0. prior is the baseline's loss on the row.
func IsEvent(label float32, prior float64, regression bool) bool {
	if regression {
		return label != 0
	}
	return float32(prior) > math.Ln2
}

// rowWeight returns the weight of a row, which is 1 if weights is nil.
func rowWeight(weights []float32, row int) float64 {
	if weights == nil {
		return 1
	}
	return float64(weights[row])
}

// RelativeLoss returns the factor that makes a row's loss comparable with those of other rows. typical is as in Answered.
func RelativeLoss(typical []float32, row int) float64 {
	switch {
	case typical == nil:
		return 1
	case typical[row] > 0:
		return 1 / float64(typical[row])
	}
	return 0
}

// cappedLossInNats converts a row's loss to nats. The result is at most maxExcess above prior, the baseline's loss.
func cappedLossInNats(loss float32, prior, unit float64) float64 {
	if x := float64(loss); isFinite(x) {
		return min(unit*x, unit*prior+maxExcess)
	}
	return unit*prior + maxExcess
}

// isRefused reports whether a graph fails on a row's values whatever its weights are, so that the row says nothing about a version.
func isRefused(loss float32) bool { return math.IsInf(float64(loss), -1) }

// excessLossForTakeover returns the summed excess loss of the champion at which the given predictor replaces it. If a version serves,
// the sum must exceed its own earlier peak, because a sum that chance has produced on this stream before is no
// evidence. A version with live updates gets a higher limit: it learns from the rows that count against it, and has
// usually recovered before a replacement could help.
func (l *Line) excessLossForTakeover(a int) float64 {
	s := &l.s
	record := min(mostLimit, l.leastLimit+s.Record[a])
	least := l.leastLimit
	if s.Updated && s.Serves == byNewest {
		least = max(least, updatedLimit)
	}
	if a == byConstant {
		least = max(least, s.Delayed.Credit)
	}
	switch {
	case s.Serves == byConstant:
		return l.leastLimit + debtShare*s.Debt
	case a == byConstant && s.Means.Rows < youngRows:
		return least
	}
	return max(least, record)
}

// minScoredRowsToServe returns the number of rows that must be scored before a version serves.
func (l *Line) minScoredRowsToServe() int64 {
	if l.cfg.Gate.MinExamples > defaultRows {
		return l.cfg.Gate.MinExamples
	}
	return leastJudged
}

// addRowLosses adds a row's losses, in nats, to the sums that compare the champion with each alternative. If a sum reaches its
// threshold, that alternative takes over. unit is the factor that converted the losses to nats. The newest versions are compared with the
// anchor by the losses in contest, unless one of the two is NaN.
func (l *Line) addRowLosses(loss, contest [numPredictors]float64, weight, unit float64, e *Answered) {
	s := &l.s
	s.Judged++

	compared, gain := e.Kept != nil, contest[byKept]-contest[byNewest]
	contested := !math.IsNaN(gain)
	if contested && !s.History.versionLacksBackfill(e.By) {
		l.compareLineOnSlices(&l.row, contest[byNewest], contest[byKept], e.Live)
	}
	if !e.Live {
		s.Whole[byConstant] += loss[byConstant] - loss[byNewest]
		s.Parts.Open += loss[byConstant] - loss[byNewest]
		if contested {
			s.Whole[byKept] += gain
		}
	}
	if s.Serves == byKept && !compared { // skip the row, because the serving anchor was trained on it
		return
	}
	if e.Live {
		s.Debt = max(0, s.Debt+loss[s.Serves]-loss[byConstant])
	}

	next, most := s.Serves, 0.0
	for a := range loss {
		if a == s.Serves || a == byKept && !compared || a == byNewest && s.History.versionLacksBackfill(e.By) {
			continue
		}
		switch {
		case a == byConstant || s.Serves == byConstant:
			l.addExcessLossToCUSUM(a, &loss, weight, unit)
		case contested:
			l.addExcessLossToCUSUM(a, &contest, weight, unit)
		}
		if l.awaitsTrainedStart(a) {
			continue
		}
		if lost := &s.Lost[a]; lost.Sum > most && lost.Owed() >= l.excessLossForTakeover(a) && s.Judged >= l.minScoredRowsToServe() && !l.isBarred(a) {
			next, most = a, lost.Sum
		}
	}

	switch {
	case next == s.Serves || s.ByHand:
	case l.isTakeoverByTrainedStart(next, e):
		l.serveTrainedStart(next)
	default:
		l.takeOver(next, l.takeoverEvidence(next), e.Live)
	}
	if s.Serves != byNewest || !e.Live || !s.Caught {
		return
	}
	if s.Kept == 0 {
		l.setAnchor(e.By)
	} else if contested {
		l.advanceAnchor(gain, e.By)
	}
}

// isBarred reports whether a predictor may not take over, whatever its lead.
func (l *Line) isBarred(who int) bool {
	return l.s.isVetoedByDelayedLoss(who) || l.isBlockedByMissingColumns(who) || l.s.isBlockedBySlices(who)
}

// takeOver makes a predictor the champion. If the row is not live, the champion record follows with the next version.
func (l *Line) takeOver(next int, evidence tidemill.Check, live bool) {
	was := l.servingVersion()
	l.switchChampion(next)
	if live {
		l.emitChampionTakeover(was, evidence)
	} else {
		l.pending = &evidence
	}
}

// advanceAnchor adds a row's gain of the newest version over the anchor, and makes that version the anchor once it is proven better.
// It must then also be no worse on the slices' later rows, because the change that brought the gain may have ruined one.
func (l *Line) advanceAnchor(gain float64, newest int64) {
	s := &l.s
	wasBetter := s.Saved.Owed() >= l.leastLimit
	s.Saved.Add(gain)
	if s.Saved.Owed() < l.leastLimit {
		return
	}
	if !wasBetter {
		s.Slices.dropCredit()
	}
	if s.Slices.clears(newestVersions) {
		l.setAnchor(newest)
	}
}

// addExcessLossToCUSUM adds one row to the CUSUM of the champion's excess loss over the given predictor.
func (l *Line) addExcessLossToCUSUM(a int, loss *[numPredictors]float64, weight, unit float64) {
	s := &l.s
	excess := loss[s.Serves] - loss[a]
	// Two versions of a converged model are about equal. Without slack, the sum of their loss differences would be a
	// random walk, which eventually reaches any threshold.
	switch slack := slackShare * loss[byKept]; {
	case s.Outside:
	case s.Serves == byNewest && a == byKept:
		excess -= slack
	case s.Serves == byKept && a == byNewest:
		excess += slack
	}
	lost := &s.Lost[a]
	lost.Add(excess)
	if lost.Sum == 0 {
		s.Stretch[a] = meanLossesSinceReset{}
	} else if unit > 0 {
		s.Stretch[a].add(weight, loss[s.Serves]/unit, loss[a]/unit)
	}
	switch {
	case s.Serves == byConstant:
	case lost.Sum == 0:
		s.Record[a] = max(s.Record[a], s.High[a])
	default:
		s.High[a] = max(s.High[a], lost.Sum)
	}
}

// setAnchor makes a version the anchor. Version 0 removes the anchor.
func (l *Line) setAnchor(version int64) {
	s := &l.s
	if version != s.Kept {
		s.Figures.Kept = recentMeanLosses{}
	}
	s.Kept, s.Outside, s.Saved = version, false, Account{}
	s.resetExcessLoss(byKept)
	s.Slices.restartLine()
	l.dropUnusedCuts()
}

// switchChampion makes a predictor the champion and restarts the sums of excess loss. Each rollback to the anchor needs a larger
// sum than the previous one, because the sums' peaks are remembered. A withdrawal in favour of the baseline clears
// these peaks, because it shows that the stream has changed.
func (l *Line) switchChampion(who int) {
	s := &l.s
	switch who {
	case byConstant:
		s.Record = [numPredictors]float64{}
	case byKept:
		s.Record[byKept] = max(s.Record[byKept], s.High[byKept])
	case byNewest:
		s.Record[byNewest], s.History = 0, backfillState{}
	}
	for a := range numPredictors {
		s.resetExcessLoss(a)
	}
	s.Held, s.Slices.RolledBack = 0, false
	s.Serves, s.High, s.Means = who, s.Record, lossVersusBaseline{}
	l.now, l.past = lossVersusBaseline{}, lossVersusBaseline{}
}

// addChampionRecentLoss adds a row to the champion's recent loss.
func (l *Line) addChampionRecentLoss(weight, own, constant float64) {
	if l.now.Rows >= watchRows {
		l.past, l.now = l.now, lossVersusBaseline{}
	}
	l.now.add(weight, own, constant)
}

// Live implements Rule.
func (l *Line) Live() (jobs.Reign, bool) {
	m := l.now
	if m.Rows < minReportRows {
		m = l.past
	}
	version := l.servingVersion()
	return jobs.Reign{Version: version, Rows: m.Rows, Loss: m.Newest, Constant: m.Constant}, m.Rows >= minReportRows && version != 0
}
