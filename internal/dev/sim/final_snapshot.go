package sim

import (
	trainercore "github.com/tidemill/tidemill/trainer/core"
)

// requestFinalSnapshot requests a final snapshot from a leading trainer that is about to stop. It reports whether that
// snapshot is still pending. If so, it schedules a later call of the given function.
func (t *trainerNode) requestFinalSnapshot(s *session, again func()) bool {
	if t.core == nil || t.n.pausedUntil > t.w.now {
		return false
	}
	t.step(&trainercore.Event{Kind: trainercore.Rest})
	if t.core == nil || t.core.Rested() {
		return false
	}
	t.w.runOnNode(t.n, t.n.incarnation, leaseRenew/3, func() {
		if t.n.session == s {
			again()
		}
	})
	return true
}
