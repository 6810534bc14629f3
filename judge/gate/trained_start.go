package gate

import "github.com/tidemill/tidemill"

// This file handles a job whose first version is a model that was trained elsewhere (Offer.Pretrained). That version is
// treated like an import: it serves as the anchor, and the job's later versions must be strictly better to replace it.

// noteTrainedStart records a pretrained first version, and makes it the anchor unless the model has one.
func (l *Line) noteTrainedStart(version int64) {
	l.s.Start = version
	if l.s.Kept == 0 {
		l.setAnchor(version)
		l.s.Outside = true
	}
}

// awaitsTrainedStart reports whether the given predictor must not replace the baseline yet. That holds for the newest
// versions while the pretrained anchor, which is about to pass too, is not clearly worse.
func (l *Line) awaitsTrainedStart(a int) bool {
	s := &l.s
	waiting := s.Start != 0 && s.Kept == s.Start && s.Serves == byConstant
	return waiting && a == byNewest && s.Lost[byNewest].Sum-s.Lost[byKept].Sum < l.leastLimit
}

// isTakeoverByTrainedStart reports whether the predictor next, which has won on the rows of e, is the pretrained version,
// and replaces the baseline or the champion of an earlier job.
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

// serveTrainedStart makes the pretrained version the champion. It does so at once, also within the initial backlog, because
// that version needs no training.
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

// trainedStartEvidence returns the evidence with which the pretrained version takes over as the predictor next.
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
