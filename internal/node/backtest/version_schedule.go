package backtest

import "github.com/tidemill/tidemill/trainer/judge/gate"

// This file decides when a replayed job makes model versions after it has learned its backlog.
//
// With live updates a version matters only as a reference that the gate compares with and can roll back to, and each
// version is a full copy of the model. So a backtest makes fewer versions than the job would. The interval between
// versions is a fraction of the rows learned so far, capped at copyRows. It is never less than a fraction of the number
// of parameter rows.
const (
	copyRows  = 4096
	copyShare = 8
)

// makeVersionIfDue makes a version if the job would make one and the gate needs it. The job's intervals are measured in event
// time.
func (p *contenderRun) makeVersionIfDue() error {
	j, every := &p.judge, p.spec.Train.Snapshot
	switch {
	case p.learner == nil || j.line == nil:
		if j.made == 0 {
			return p.makeVersion(true)
		}
		return nil
	case j.line.Watch() != "": // the gate would reject a new version now
		p.stuck = true
		return nil
	case p.learned-j.cut < every.Rows:
		return nil
	case p.r.history.timeColumn() != "" && j.made > 0 && p.now < p.versionAt+max(every.Time, p.spec.Gate.Every).Milliseconds():
		return nil
	case p.stuck || p.learned-p.copied >= p.minRowsBetweenModelCopies():
		return p.makeVersion(true)
	case j.unmarked && p.hasLiveUpdates() && j.shouldKeepForLabelDelayLoss(p.learned):
		// The gate measures the age of its evidence by counting the versions that it has marked for the label delay, so
		// it needs a new version. Here the marked versions are never used to score rows, so the last copy of the model
		// can be offered again.
		p.versionAt = p.now
		return j.offerVersionToGate(j.versions[j.made], p.learned, true, false)
	}
	return nil
}

// minRowsBetweenModelCopies returns the least number of rows between two copies of the model.
func (p *contenderRun) minRowsBetweenModelCopies() int64 {
	tables := p.learner.Server.TableRows() / copyShare
	switch {
	case p.updates:
		return max(min(p.learned/copyShare, copyRows), tables)
	case p.spec.Train.Snapshot.Rows > 0: // without live updates the versions themselves serve, so the job's own interval applies
		return 0
	}
	return max(min(p.learned/copyShare, compareRows), tables/copyShare)
}

// makeVersion offers a copy of the current model to the gate. The argument last is true if the model has learned the
// whole backlog.
func (p *contenderRun) makeVersion(last bool) (err error) {
	m := p.fixed
	p.versionAt, p.copied, p.stuck = p.now, p.learned, false
	if p.learner != nil {
		if m, err = p.learner.freezeModel(); err != nil {
			return err
		}
	}
	return p.judge.offerVersionToGate(p.judge.newVersion(m, p.learned), p.learned, last, !p.caughtUp)
}

// shouldKeepForLabelDelayLoss reports whether the gate would mark a version trained on the given number of rows. Marked versions are kept
// to measure the loss under the label delay. The gate marks one version every quarter of that delay.
func (j *judge) shouldKeepForLabelDelayLoss(cut int64) bool {
	marks, at := j.line.Marks(), cut
	if j.delay.Time > 0 {
		at = j.q.times[cut-1-j.q.first]
	}
	return len(marks) == 0 || 4*(at-marks[len(marks)-1].At) >= gate.Lag(j.delay)
}
