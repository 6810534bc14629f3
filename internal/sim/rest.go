package sim

import (
	trainercore "github.com/tidemill/tidemill/trainer/core"
)

// awaitsLastCut requests a final snapshot from the leader's core. It reports whether that snapshot is still pending. If
// so, it schedules the callback again to run later.
func (t *trainerNode) awaitsLastCut(s *session, again func()) bool {
	if t.core == nil || t.n.pausedUntil > t.w.now {
		return false
	}
	t.step(&trainercore.Event{Kind: trainercore.Rest})
	if t.core == nil || t.core.Rested() {
		return false
	}
	t.w.on(t.n, t.n.incarnation, leaseRenew/3, func() {
		if t.n.session == s {
			again()
		}
	})
	return true
}
