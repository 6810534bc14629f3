package gate

import "github.com/tidemill/tidemill"

// This file handles a job whose first version is a model that was trained elsewhere (Offer.Pretrained). Like an imported
// model, that version becomes the anchor: the fallback version with which newer ones are compared. The job's later versions
// must be strictly better to replace it.

// noteTrainedStart records that the job's first version is pretrained. It makes that version the anchor, or fallback
// version, unless the model already has one.
func (l *Line) noteTrainedStart(version int64) {
	l.s.Start = version
	if l.s.Kept == 0 {
		l.setAnchor(version)
		l.s.Outside = true
	}
}

// awaitsTrainedStart reports whether the candidate a must wait, so that the job's pretrained first version gets the first chance to serve.
// Only the job's newest version waits. It does so while the constant baseline serves and the pretrained version is not clearly worse.
func (l *Line) awaitsTrainedStart(a int) bool {
	s := &l.s
	waiting := s.Start != 0 && s.Kept == s.Start && s.Serves == byConstant
	return waiting && a == byNewest && s.Lost[byNewest].Sum-s.Lost[byKept].Sum < l.leastLimit
}

// isTakeoverByTrainedStart reports whether the pretrained model that the job started from is about to begin serving, in place of the
// baseline or of an earlier job's model. next identifies the candidate that has just won, and e holds the results that it won on.
func (l *Line) isTakeoverByTrainedStart(next int, e *Answered) bool {
	s := &l.s
	if s.Start == 0 {
		return false
	}
	if s.Kept == s.Start {
		return next == byKept && s.Serves == byConstant
	}
	return next == byNewest && e.By == s.Start && s.Newest == s.Start && !e.Updated
}

// serveTrainedStart makes the pretrained version the champion. It does not wait for the job to train the rows that were
// already in the topic, because that version needs no training.
func (l *Line) serveTrainedStart(next int) {
	s := &l.s
	evidence := l.trainedStartEvidence(next)
	checks := []tidemill.Check{evidence}
	if l.open != nil && l.open.Version == s.Start {
		checks = append(l.mechanicalChecks(), evidence)
		l.open = nil
	}
	l.setAnchor(s.Start)
	s.Outside = true
	l.switchChampion(byKept)
	l.pending = nil
	l.decide(s.Start, tidemill.Published, evidence.Detail, checks)
	l.addChampionRecord(KindTakeover, s.Start, s.Start, evidence.Detail)
}

// trainedStartEvidence returns a check result that tells the user why the job's pretrained first version was chosen to serve. The result
// has the status Passed, and holds the losses that were compared. next is byNewest if the version won as the job's newest version, and
// byKept if it won as the fallback version.
func (l *Line) trainedStartEvidence(next int) tidemill.Check {
	s := &l.s
	r, against := s.Stretch[next], "constant_loss"
	if s.Serves == byKept {
		against = "served_loss"
	}
	return tidemill.Check{
		Name: CheckLine, Status: Passed,
		Detail: "over the last " + formatThousands(r.Rows) + " rows the trained model from the graph file did better than " +
			l.predictorDisplayName(s.Serves) + ": " + l.describeLosses(r.Other, r.Served) + ". It serves until the job's versions do better",
		Values: map[string]float64{
			"rows": float64(r.Rows), "nats": s.Lost[next].Owed(), "nats_needed": l.excessLossForTakeover(next), "loss": r.Other, against: r.Served,
		},
	}
}
