package gate

import (
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
)

// This file handles rivals: challengers that are the newest versions of another job. These versions belong to the
// rival's own model, so they can serve here only as copies. Due reports when a copy is needed, and the copy is offered
// like any version.
//
// # Rivals
//
// The judge of a model treats a rival as one challenger whose version changes. The sums of a rival that is proven worse restart, so it need
// not make up for the rows from before it had learned.
//
// Rejected:
//   - Both jobs write versions into MODEL. Retention, deltas and recovery assume one job per model. A rival that never wins would also fill
//     the list of versions.
//   - A champion record that points into another model. Serving, backup, deletion and earlier releases would all have to follow the
//     pointer.
//
// Limits. A rival that serves is stored twice, and gets no deltas under MODEL's name.

// setRivals sets the list of rivals to compare. If a removed rival's last copy is serving, it keeps serving; otherwise
// it stops being the anchor.
func (l *Line) setRivals(names []string) {
	l.s.Challengers = slices.DeleteFunc(l.s.Challengers, func(c Challenger) bool {
		left := c.Rival != "" && !slices.Contains(names, c.Rival)
		if left && c.Version != 0 && c.Version == l.s.Kept && l.s.Serves != byKept {
			l.setAnchor(0)
		}
		return left
	})
	for _, name := range names {
		if l.findRivalChallenger(name) == nil {
			l.s.Challengers = append(l.s.Challengers, Challenger{Rival: name})
		}
	}
}

// findRivalChallenger returns the challenger for the named rival job, or nil.
func (l *Line) findRivalChallenger(name string) *Challenger {
	if at := slices.IndexFunc(l.s.Challengers, func(c Challenger) bool { return c.Rival == name }); at >= 0 {
		return &l.s.Challengers[at]
	}
	return nil
}

// isRivalChampion reports whether c is a rival job whose version is the champion, chosen by the gate and not by an operator.
func (l *Line) isRivalChampion(c *Challenger) bool {
	return c.Rival != "" && c.Version != 0 && c.Version == l.servingVersion() && !l.s.ByHand
}

// Due reports whether a copy of a rival's newest version would serve: the rival is proven better, or serves already.
func (l *Line) Due(rival string) bool {
	c := l.findRivalChallenger(rival)
	return c != nil && (l.isRivalChampion(c) || l.challengerWins(c))
}

// decideOnCopiedRivalVersion decides on a copy of a rival's newest version that has passed the mechanical checks.
func (l *Line) decideOnCopiedRivalVersion(e *Offer, checks []tidemill.Check) {
	if !l.Due(e.Rival) {
		l.decide(e.Version, tidemill.Superseded, "rival "+e.Rival+" is no longer proven better than the champion", checks)
		return
	}
	c := l.findRivalChallenger(e.Rival)
	first := !l.isRivalChampion(c)
	c.Version, c.Cut = e.Version, e.Cut
	if first {
		l.promoteChallenger(c, "rival "+e.Rival+" takes over: "+l.describeChallengerLoss(c), checks)
		return
	}
	// The rival already serves, so the comparison of the model's own versions with it continues without a restart.
	why := "rival " + e.Rival + rivalContinues
	l.s.Kept, l.cuts[e.Version] = e.Version, e.Cut
	l.decide(e.Version, tidemill.Published, why, checks)
	l.addChampionRecord(KindTakeover, e.Version, e.Version, why)
	l.out[len(l.out)-1].Routine = true
	l.dropUnusedCuts()
}

// RivalStanding reports whether a rival serves, and describes its state for users.
func (l *Line) RivalStanding(rival string) (serves bool, state string) {
	switch c := l.findRivalChallenger(rival); {
	case c == nil:
		return false, ""
	case l.isRivalChampion(c):
		return true, "serves as version " + formatThousands(c.Version)
	default:
		return false, l.describeChallengerLoss(c)
	}
}

// rivalContinues ends the reason for a version of a rival that serves already.
const rivalContinues = " serves, and its own gate has published this version"

// ContinuesRival reports whether a champion record only moves from one version of a serving rival to its next.
func ContinuesRival(c *tidemill.Champion) bool {
	return c.Kind == KindTakeover && strings.HasSuffix(c.Why, rivalContinues)
}
