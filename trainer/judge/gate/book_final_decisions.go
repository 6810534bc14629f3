package gate

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// This file handles the End event of a Book. In a small file, no single version has enough rows after its cut. The Book
// then evaluates the line of versions: each row is scored by the newest version that was not trained on it, and the
// result counts for the last version.

// scoreLineOutOfSample scores each row in the window by the newest version that was not trained on it. It also sums the
// champion's losses on the same rows.
func (b *Book) scoreLineOutOfSample() comparisonSample {
	line := make([]Serving, 0, len(b.candidates)+1)
	for _, c := range slices.Backward(b.candidates) {
		line = append(line, Serving{c.version, c.cut})
	}
	if b.champion.Version != 0 {
		line = append(line, b.champion) // the champion is older than all candidates
	}
	var s comparisonSample
	for w := b.oldestCursor(); w.seq < b.win.endSequence(); {
		part, at := b.advanceCursor(&w)
		p := &b.win.parts[part]
		fresh := func(v Serving) bool {
			return v.Version != 0 && p.offsets[at] >= cutOffsetOrZero(v.Cut, part) && !isUnscored(p.losses[v.Version].loss[at])
		}
		i := slices.IndexFunc(line, fresh)
		r, ok := p.weightEventAndBaselineLoss(at)
		if i < 0 || !ok {
			continue
		}
		r.own = p.versionLossOrDefault(r.prior, line[i].Version, at)
		r.champion = r.own
		if fresh(b.champion) {
			r.champion = p.versionLossOrDefault(r.prior, b.champion.Version, at)
		}
		s.add(r, 0)
	}
	return s
}

// publishLastVersionIfLineWins publishes the last version provisionally if the job's versions, taken together, beat the baseline and
// the champion. It does not replace a sound champion that was proven on many rows. If it does not publish, the result
// missing describes the evidence that is lacking; it may be empty.
func (b *Book) publishLastVersionIfLineWins(last *candidate) (ok bool, missing string) {
	// A champion that was proven within this short stream may be replaced, because it was trained on only a small part
	// of the stream.
	young := b.monitor.publishedHere && b.win.endSequence() < 2*b.cfg.Gate.MinExamples
	if b.cfg.Gate.Mode == tidemill.GateOff || b.champion.Version != 0 && !b.monitor.provisional && !young && b.monitor.lead >= lagging {
		return false, ""
	}
	s := b.scoreLineOutOfSample()
	f := Facts{Regression: b.cfg.Regression, OwnBaseline: b.cfg.OwnBaseline, Mechanics: last.mech, Rows: s.rows, Events: s.events}
	if s.rows > 0 {
		f.Loss, f.Prior = s.own/s.weight, s.comparisonWith(0, s.prior, &s.vsPrior)
	}
	switch least := minRowsToServeProvisionally(b.cfg.Gate); {
	case s.rows < least && b.win.endSequence() >= least:
		return false, fmt.Sprintf("%s rows arrived after this version, and earlier versions of the job did not beat %s", formatThousands(last.rows), b.cfg.baselineName())
	case s.rows < least:
		return false, fmt.Sprintf("only %s labelled rows were left to test the job's versions on, and the test needs at least %s, which takes a stream of about %s rows", formatThousands(s.rows), formatThousands(least), formatThousands(roundUpTwoDigits(float64(least+least/7))))
	case s.events < leastEvents:
		return false, fmt.Sprintf("%s labelled rows were left to test the job's versions on, but only %d have a minority label, and the test needs %d", formatThousands(s.rows), s.events, leastEvents)
	case f.Prior.lossLeadIfReliable() <= provisionalLead:
		return false, fmt.Sprintf("earlier versions of this job, each tested on later rows, had %s; the lead is %s standard errors, %s needed. More rows, or more informative columns, may be enough",
			f.describeDifference(CheckPrior, &f.Prior), numtext.Fixed(f.Prior.lossLeadIfReliable(), 1), numtext.Exact(provisionalLead))
	case b.champion.Version != 0 && s.own >= s.champion:
		return false, ""
	}
	check := f.comparisonCheck(b.cfg.Gate, CheckPrior, f.Prior)
	check.Detail = "earlier versions of this job, each tested on later rows: " + check.Detail
	why := "provisional: this version has too few test rows of its own; earlier versions of this job, each tested on later rows, had " + f.describeDifference(CheckPrior, &f.Prior)
	b.out = append(b.out, Outcome{
		Decision: tidemill.Decision{
			Model: b.cfg.Model, Version: last.version, Decision: tidemill.Published, Provisional: true, Reason: why, By: byGate,
			Evidence: []tidemill.Check{f.rowCountCheck(b.cfg.Gate), check},
		},
		Champion: &tidemill.Champion{
			Model: b.cfg.Model, Version: last.version, Anchor: last.version, Kind: KindGate, Provisional: true, By: byGate, Why: why,
		},
	})
	return true, ""
}

// decideRemainingCandidates decides on the remaining candidates when no more rows will arrive.
func (b *Book) decideRemainingCandidates() {
	left := b.candidates
	if b.waiting != nil {
		left = append(slices.Clone(left), b.waiting)
		slices.SortFunc(left, func(x, y *candidate) int { return int(x.version - y.version) })
	}
	b.ended = true
	missing := ""
	if len(left) > 0 {
		last := left[len(left)-1]
		var ok bool
		if ok, missing = b.publishLastVersionIfLineWins(last); ok {
			for _, c := range left[:len(left)-1] {
				b.supersedeCandidate(c, fmt.Sprintf("version %d, the last one, was published", last.version))
			}
			b.champion, b.anchor = Serving{last.version, last.cut}, Serving{last.version, last.cut}
			left = nil
		}
	}
	for i, c := range left {
		_, reason, _ := Decide(b.cfg.Gate, b.evidenceFor(c))
		if b.champion.Version == 0 && missing != "" && i == len(left)-1 {
			reason = fmt.Sprintf("%s. `tidemill promote %s@%d --why …` serves it anyway", missing, b.cfg.Model, c.version)
		}
		b.decide(c, tidemill.Held, "waiting for more rows: "+strings.TrimPrefix(reason, "more evidence is needed: "))
	}
	b.candidates, b.waiting = nil, nil
	b.syncLossColumns()
}
