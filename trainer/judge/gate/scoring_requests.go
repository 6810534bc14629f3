package gate

import (
	"math"

	"github.com/tidemill/tidemill"
)

// Roles of a version that has to be scored.
const (
	RoleCandidate = "candidate"
	RoleChampion  = "champion"
	RoleAnchor    = "anchor"
)

// Want requests that a version be scored on all rows from the cut From on.
type Want struct {
	Version int64
	Role    string
	From    tidemill.Cut
}

// Wants lists the versions to score next. The candidates come first, in order of version. The champion follows, even
// without candidates, because it is monitored. The anchor comes last, if there are candidates and it is not the
// champion. Reading of a partition must begin at the smallest From.
func (b *Book) Wants() []Want {
	if len(b.candidates) == 0 && !b.hasChampionToMonitor() {
		return nil
	}
	least := make(tidemill.Cut, b.cfg.Partitions)
	for p := range least {
		least[p] = math.MaxInt64
		for _, c := range b.candidates {
			least[p] = min(least[p], b.firstTestOffset(c, p))
		}
	}
	if b.hasChampionToMonitor() {
		for p, from := range b.cursorOffsets(&b.monitor.lossWindowCursor) {
			least[p] = min(least[p], max(from, cutOffsetOrZero(b.champion.Cut, p), cutOffsetOrZero(b.cfg.From, p)))
		}
	}
	var wants []Want
	want := func(version int64, role string, from func(p int) int64) {
		w := Want{Version: version, Role: role, From: make(tidemill.Cut, b.cfg.Partitions)}
		for p := range w.From {
			w.From[p] = b.win.parts[p].firstUnscoredOffset(version, from(p))
		}
		wants = append(wants, w)
	}
	for _, c := range b.candidates {
		want(c.version, RoleCandidate, func(p int) int64 { return b.firstTestOffset(c, p) })
	}
	if b.champion.Version != 0 {
		want(b.champion.Version, RoleChampion, func(p int) int64 { return least[p] })
	}
	if b.anchor.Version != b.champion.Version && len(b.candidates) > 0 {
		want(b.anchor.Version, RoleAnchor, func(p int) int64 { return least[p] })
	}
	return wants
}

// Waiting returns the candidate that waits for a test slot, if there is one. Wants does not list it yet, but will later
// request every row after its cut.
func (b *Book) Waiting() (Serving, bool) {
	if b.waiting == nil {
		return Serving{}, false
	}
	return Serving{Version: b.waiting.version, Cut: b.waiting.cut}, true
}

// Standing is the state of a candidate's test.
type Standing struct {
	Version int64
	Rows    int64  // number of unseen rows counted so far
	Waiting bool   // the candidate waits because all test slots are taken
	Reason  string // description of the missing evidence
	Checks  []tidemill.Check
}

// Standings lists the candidates under test in order of version, the waiting one last.
func (b *Book) Standings() []Standing {
	var s []Standing
	for _, c := range b.candidates {
		_, reason, checks := Decide(b.cfg.Gate, b.evidenceFor(c))
		s = append(s, Standing{Version: c.version, Rows: c.rows, Reason: reason, Checks: checks})
	}
	if c := b.waiting; c != nil {
		_, _, checks := Decide(b.cfg.Gate, b.evidenceFor(c))
		s = append(s, Standing{Version: c.version, Waiting: true, Checks: checks,
			Reason: formatCount(b.slots, "an older candidate is", "older candidates are") + " under test"})
	}
	return s
}
