package gate

import "github.com/tidemill/tidemill"

// dropCorrectedAnchor removes an anchor that reads a column which the job has corrected (Offer.Corrected). If the anchor serves, the
// newest version takes its place if the job's versions beat the baseline, and otherwise the baseline does. An operator's choice stays, and
// so does an anchor whose clients do not send the newest version's columns yet.
func (l *Line) dropCorrectedAnchor(column string) {
	s := &l.s
	if column == "" || s.Kept == 0 || s.ByHand || l.isBlockedByMissingColumns(byNewest) {
		return
	}
	why := "version " + formatThousands(s.Kept) + " reads column " + column + ", which the new job leaves out or joins differently"
	l.setAnchor(0)
	if s.Serves != byKept {
		return
	}
	l.switchChampion(byConstant)
	l.pending = &tidemill.Check{Name: CheckLine, Status: Failed, Detail: why}
	if s.Judged >= l.minScoredRowsToServe() && !s.isVetoedByDelayedLoss(byNewest) {
		l.judgeWithInfiniteLabelDelay()
	}
}
