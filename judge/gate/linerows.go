package gate

import (
	"math"

	"github.com/tidemill/tidemill"
)

// This file counts rows: the accounts of a Line, and what follows from them.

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
	for i := range n {
		weight := 1.0
		if e.Weights != nil {
			weight = float64(e.Weights[i])
		}
		prior := float64(e.Prior[i])
		if !(weight > 0) || !finite(weight) || !finite(prior) {
			continue
		}
		unit := l.s.Units.unit(weight, l.logs)
		l.s.Units.learn(weight, prior)
		nats := func(loss float32) float64 {
			if x := float64(loss); finite(x) {
				return min(unit*x, unit*prior+wild)
			}
			return unit*prior + wild
		}
		loss := [answerers]float64{byConstant: unit * prior, byNewest: nats(e.Newest[i])}
		if e.Kept != nil {
			loss[byKept] = nats(e.Kept[i])
		}
		if l.stands(e.Labels[i]) {
			continue
		}
		if unit > 0 {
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
		l.count(loss, e)
	}
	l.compare()
	return nil
}

// limit is how many nats somebody has to have lost to be replaced.
func (l *Line) limit() float64 {
	return max(lostLimit+math.Log(0.01/l.cfg.Gate.Alpha), lostShare*max(l.s.Since, l.s.Between))
}

// least is how many rows are judged before a version serves.
func (l *Line) least() int64 {
	if l.cfg.Gate.MinExamples > defaultRows {
		return l.cfg.Gate.MinExamples
	}
	return leastJudged
}

// count takes a row's losses into the accounts, and has somebody else serve where they say so.
func (l *Line) count(loss [answerers]float64, e *Answered) {
	s := &l.s
	s.Judged++
	s.Since += loss[byConstant]
	limit := l.limit()
	compared := e.Kept != nil
	learned := s.Serves == byKept && !compared // the row, by who serves: its loss says nothing
	switch {
	case e.Live && !learned:
		s.Debt = max(0, s.Debt+loss[s.Serves]-loss[byConstant])
	case !e.Live:
		for a := range loss {
			if a != byNewest && (a != byKept || compared) {
				s.Whole[a] += loss[a] - loss[byNewest]
			}
		}
	}
	if learned {
		return
	}
	next, most := s.Serves, 0.0
	for a := range loss {
		if a == s.Serves || a == byKept && !compared {
			continue
		}
		s.Lost[a].Add(loss[s.Serves] - loss[a])
		needed := limit
		if s.Serves == byConstant {
			needed += debtShare * s.Debt
		}
		if s.Lost[a].Owed() >= needed && s.Lost[a].Sum > most && s.Judged >= l.least() {
			next, most = a, s.Lost[a].Sum
		}
	}
	if s.Serves == byConstant && next != byConstant && s.Debt >= deepDebt*limit {
		if !s.Due {
			next = byConstant
		}
		s.Due = true
	} else {
		s.Due = false
	}
	if next != s.Serves && !s.ByHand {
		was, why := l.version(), l.owes(next)
		l.serve(next)
		if e.Live {
			l.say(was, why)
		} else {
			l.why = why
		}
	}
	if s.Serves != byNewest || !e.Live || !s.Caught {
		return
	}
	if s.Kept == 0 {
		l.keep(e.By)
	} else if compared {
		if s.Saved.Add(loss[byKept] - loss[byNewest]); s.Saved.Owed() >= limit {
			l.keep(e.By)
		}
	}
}

// keep has a version of the line be the one that takes over where the newest ones fall behind it.
func (l *Line) keep(version int64) {
	l.s.Kept, l.s.Saved, l.s.Lost[byKept] = version, Account{}, Account{}
	l.forget()
}

// serve has somebody serve from now on, with accounts that begin anew.
func (l *Line) serve(who int) {
	l.s.Serves, l.s.Lost, l.s.Means = who, [answerers]Account{}, means{}
	l.now, l.past = means{}, means{}
}

// stands reports whether labels have stopped to say anything. What was learned since is then taken back: an outage of labels is
// believed by the learner and by its judge alike.
func (l *Line) stands(label float32) bool {
	s, b := &l.s, &l.s.Label
	if label != b.Last || b.Changes == 0 {
		if b.Stands {
			b.Run /= 2 // such a silence is news once more, unless it is longer still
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
	}
	if s.Kept > s.Newest && !s.ByHand {
		s.Kept = s.Newest
	}
	s.Lost, s.Saved = [answerers]Account{}, Account{}
	if now := l.version(); now != was && now != 0 {
		l.publish(l.standingStill())
	}
	return true
}

// watch adds a row to how what serves does on the newest ones.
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
