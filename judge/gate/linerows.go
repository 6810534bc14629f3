package gate

import "github.com/tidemill/tidemill"

// This file keeps the accounts of a Line, and decides on takeovers.

func (l *Line) answered(e *Answered) error {
	n := len(e.Labels)
	if e.Partition < 0 || e.Partition >= l.cfg.Partitions || e.By == 0 || len(e.Prior) != n || len(e.Newest) != n ||
		e.Weights != nil && len(e.Weights) != n || e.Kept != nil && len(e.Kept) != n {
		return tidemill.Invalid("%d rows of partition %d answered by version %d with losses of %d, %d and %d", "give one of each row",
			n, e.Partition, e.By, len(e.Prior), len(e.Newest), len(e.Kept))
	}
	l.incomparable = e.Incomparable
	if e.Live {
		if len(l.s.Counted) <= e.Partition {
			l.s.Counted = append(l.s.Counted, make(tidemill.Cut, e.Partition+1-len(l.s.Counted))...)
		}
		if e.Range.First < l.s.Counted[e.Partition] {
			return tidemill.Invalid("rows %v of partition %d were counted up to %d", "each row counts once", e.Range, e.Partition, l.s.Counted[e.Partition])
		}
		l.s.Counted[e.Partition] = e.Range.Next
	}
	if n > 0 {
		l.s.selectAccounts(e.Updated)
	}
	for i := range n {
		weight, prior := weightOf(e.Weights, i), float64(e.Prior[i])
		if !(weight > 0) || !finite(weight) || !finite(prior) {
			continue
		}
		unit := l.s.Units.unit(weight, l.logs)
		l.s.Units.learn(weight, prior)
		nats := func(loss float32) float64 { return inNats(loss, prior, unit) }
		loss := [answerers]float64{byConstant: unit * prior, byNewest: nats(e.Newest[i])}
		if e.Kept != nil {
			loss[byKept] = nats(e.Kept[i])
		}
		if l.stands(e.Labels[i], e.Live) {
			continue
		}
		if l.report(e, i, weight, prior, unit); unit > 0 {
			l.s.Means.add(weight, loss[byNewest]/unit, prior)
			if who := l.s.Serves; e.Live && (who != byKept || e.Kept != nil) {
				l.tally.add(weight, loss[who]/unit, prior)
			}
			if e.Live && l.s.Serves != byConstant && (l.s.Serves != byKept || e.Kept != nil) {
				l.watch(weight, loss[l.s.Serves]/unit, prior)
			}
		}
		if who := l.s.Serves; len(l.s.Challengers) > 0 && (who != byKept || e.Kept != nil) {
			l.compete(e, i, loss[who], loss[byConstant], unit, nats)
		}
		l.count(loss, weight, unit, e)
	}
	l.compare()
	return nil
}

// weightOf returns the weight of a row, which is 1 if weights is nil.
func weightOf(weights []float32, row int) float64 {
	if weights == nil {
		return 1
	}
	return float64(weights[row])
}

// inNats converts a row's loss to nats, and limits it to wild more than the baseline's loss, prior.
func inNats(loss float32, prior, unit float64) float64 {
	if x := float64(loss); finite(x) {
		return min(unit*x, unit*prior+wild)
	}
	return unit*prior + wild
}

// baseLimit is the lead that a version needs at least to take over. It keeps takeovers rare where rows come fast.
func (l *Line) baseLimit() float64 {
	return max(l.leastLimit, min(mostLimit, lostShare*max(l.s.Since, l.s.Between)))
}

// limit is the lead that predictor a needs to replace the champion. If a version serves, the account has to pass its own record: a sum
// that chance has produced on this stream before is no evidence. A line with live updates gets more room, because it learns from the
// rows that count against it and has usually recovered before a replacement could help.
func (l *Line) limit(a int) float64 {
	s := &l.s
	record := min(mostLimit, l.leastLimit+s.Record[a])
	least := l.leastLimit
	if s.Updated && s.Serves == byNewest {
		least = max(least, updatedLimit)
	}
	switch {
	case s.Serves == byConstant:
		return l.baseLimit() + debtShare*s.Debt
	case a != byConstant:
		return max(least, l.baseLimit(), record)
	case s.Means.Rows < youngRows:
		return least
	}
	return max(least, record)
}

// least is how many rows are judged before a version serves.
func (l *Line) least() int64 {
	if l.cfg.Gate.MinExamples > defaultRows {
		return l.cfg.Gate.MinExamples
	}
	return leastJudged
}

// count adds a row's losses, in nats, to the accounts, and carries out a takeover if one is due. unit is the factor that made them nats.
func (l *Line) count(loss [answerers]float64, weight, unit float64, e *Answered) {
	s := &l.s
	s.Judged++
	s.Since += loss[byConstant]
	compared := e.Kept != nil
	if !e.Live {
		s.Whole[byConstant] += loss[byConstant] - loss[byNewest]
		s.Parts.Open += loss[byConstant] - loss[byNewest]
		if compared {
			s.Whole[byKept] += loss[byKept] - loss[byNewest]
		}
	}
	if s.Serves == byKept && !compared { // the champion was trained on the row
		return
	}
	if e.Live {
		s.Debt = max(0, s.Debt+loss[s.Serves]-loss[byConstant])
	}
	s.Ahead = max(-mostLimit, min(mostLimit, s.Ahead+loss[byConstant]-loss[byNewest]))
	next, most := s.Serves, 0.0
	for a := range loss {
		if a == s.Serves || a == byKept && !compared || a == byNewest && s.History.hides(e.By) {
			continue
		}
		l.account(a, &loss, weight, unit)
		if lost := &s.Lost[a]; lost.Sum > most && lost.Owed() >= l.leastLimit && lost.Owed() >= l.limit(a) && s.Judged >= l.least() && !s.vetoed(a) {
			next, most = a, lost.Sum
		}
	}
	if s.Serves == byConstant && next != byConstant && s.Debt >= deepDebt*l.baseLimit() {
		if !s.Due {
			next = byConstant
		}
		s.Due = true
	} else {
		s.Due = false
	}
	if next != s.Serves && !s.ByHand {
		was, evidence := l.version(), l.takeoverCheck(next)
		if l.serve(next); e.Live {
			l.announce(was, evidence)
		} else {
			l.pending = &evidence
		}
	}
	if s.Serves != byNewest || !e.Live || !s.Caught {
		return
	}
	if s.Kept == 0 {
		l.setAnchor(e.By)
	} else if compared {
		if s.Saved.Add(loss[byKept] - loss[byNewest]); s.Saved.Owed() >= l.baseLimit() {
			l.setAnchor(e.By)
		}
	}
}

// account adds the champion's excess loss over predictor a to their account.
func (l *Line) account(a int, loss *[answerers]float64, weight, unit float64) {
	s := &l.s
	excess := loss[s.Serves] - loss[a]
	// Two versions of a converged model are about equal. Without slack their account would be a random walk, which reaches any limit.
	switch slack := slackShare * loss[byKept]; {
	case s.Outside:
	case s.Serves == byNewest && a == byKept:
		excess -= slack
	case s.Serves == byKept && a == byNewest && s.Ahead > 0: // slack must not bring back versions that trail the baseline
		excess += slack
	}
	lost := &s.Lost[a]
	if lost.Add(excess); lost.Sum == 0 {
		s.Stretch[a] = stretch{}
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

// setAnchor makes a version the anchor, or with 0 gives the anchor up.
func (l *Line) setAnchor(version int64) {
	s := &l.s
	if version != s.Kept {
		s.Figures.Kept = newestRows{}
	}
	s.Kept, s.Outside, s.Saved, s.Parked.Saved = version, false, Account{}, Account{}
	s.clearLost(byKept)
	l.forget()
}

// serve makes a predictor the champion and restarts the accounts. A withdrawal shows that the stream has changed, so it clears the
// records. Until then, the anchor needs a larger lead for each takeover than for its last.
func (l *Line) serve(who int) {
	s := &l.s
	switch who {
	case byConstant:
		s.Record = [answerers]float64{}
	case byKept:
		s.Record[byKept] = max(s.Record[byKept], s.High[byKept])
	case byNewest:
		s.Record[byNewest], s.History = 0, history{}
	}
	for a := range answerers {
		s.clearLost(a)
	}
	s.Serves, s.High, s.Parked.High, s.Ahead, s.Means = who, s.Record, s.Record, 0, means{}
	l.now, l.past = means{}, means{}
}

// stands reports whether the labels are stuck. When they become so, the line returns to the version from before that, because an outage
// of labels misleads the learner and the gate alike.
func (l *Line) stands(label float32, live bool) bool {
	s, b := &l.s, &l.s.Label
	if label != b.Last || b.Changes == 0 {
		if b.Stands {
			b.Run /= 2 // so that a run of this length counts as stuck again
		}
		b.Longest = max(b.Longest, b.Run)
		b.Last, b.Run, b.Before, b.Stands = label, 0, s.Newest, false
		b.Changes++
	}
	b.Run++
	if b.Stands || b.Changes < leastChanges || b.Run < leastRun || b.Run <= runFactor*b.Longest {
		return b.Stands
	}
	b.Stands = true
	was := l.version()
	if b.Before != 0 && b.Before != s.Newest {
		if l.open != nil {
			l.decide(l.open.Version, tidemill.Rejected, l.standingStill(), l.evidence(Missing))
			l.open = nil
		}
		s.Newest = b.Before
		s.Delayed.unmarkAfter(s.Newest)
	}
	if s.Kept > s.Newest && !s.ByHand {
		l.setAnchor(s.Newest)
	}
	s.Lost, s.Stretch, s.Saved, s.Parked, s.High = [answerers]Account{}, [answerers]stretch{}, Account{}, accounts{}, s.Record
	// A version that goes on serving needs a record too, which removes its live updates.
	updated := live && s.Serves == byNewest && !s.ByHand && l.open == nil && l.last == was
	if now := l.version(); now != 0 && (now != was || updated) {
		l.publish(l.standingStill())
	}
	return true
}

// watch adds a row to the champion's recent loss.
func (l *Line) watch(weight, own, constant float64) {
	if l.now.Rows >= watchRows {
		l.past, l.now = l.now, means{}
	}
	l.now.add(weight, own, constant)
}

// Live implements Rule.
func (l *Line) Live() (Reign, bool) {
	m := l.now
	if m.Rows < leastTold {
		m = l.past
	}
	version := l.version()
	return Reign{Version: version, Rows: m.Rows, Loss: m.Newest, Constant: m.Constant}, m.Rows >= leastTold && version != 0
}
