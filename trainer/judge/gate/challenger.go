package gate

import (
	"fmt"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// This file handles challengers: imported models and rival jobs (rival.go) that compete with the versions of a model's
// own job. Each is compared with the champion on rows that it was not trained on, until one of the two proves better. A
// challenger never counts as the job's newest version.
//
// # Challengers
//
// The lead of an equally good model is a random walk, which would eventually pass any fixed threshold. A challenger therefore takes over
// when its lead exceeds both 8 nats and a bound that grows with the rows (Robbins, 1970).
//
// Rejected:
//   - The line's sums, which reset at zero. Two equal models would take over in turns.
//   - Treating the file as the line's newest version. The job's next version would replace it.
//
// Limits. A file with several classes becomes a softmax model with one score column per class, so it is evaluated once per class.

// Challenger is the state of the comparison of an imported version or a rival with the champion. It is stored as part
// of a LineState.
type Challenger struct {
	Rival   string       `json:"rival,omitempty"` // name of the rival job; empty for a single version
	Version int64        `json:"version"`         // for a rival, the last copy of its versions that served; 0 if none has
	Cut     tidemill.Cut `json:"cut"`
	Rows    int64        `json:"rows,omitempty"`
	// Lead is the challenger's lead over the champion, and Prior its lead over the constant baseline.
	Lead  Margin     `json:"lead,omitzero"`
	Prior Margin     `json:"prior,omitzero"`
	Means meanLosses `json:"means,omitzero"`
	// Lacks lists the columns that the challenger reads and requests lack. It does not take over while there are any.
	Lacks string `json:"lacks,omitempty"`
}

// name returns the challenger's name in messages.
func (c *Challenger) name() string {
	if c.Rival != "" {
		return "rival " + c.Rival
	}
	return "version " + formatThousands(c.Version)
}

// meanLosses holds the mean losses of a challenger (Own) and of the champion (Served), in the loss's own unit.
type meanLosses struct {
	Weight float64 `json:"weight,omitempty"`
	Own    float64 `json:"own,omitempty"`
	Served float64 `json:"served,omitempty"`
}

// Margin is the sum of one model's lead over another, in nats. Unlike an Account it does not restart at 0, because with
// restarts either of two equal models would eventually pass any limit by chance.
type Margin struct {
	Sum    float64 `json:"sum,omitempty"`
	Square float64 `json:"square,omitempty"`
	Most   float64 `json:"most,omitempty"`  // the largest lead on a single row
	Least  float64 `json:"least,omitempty"` // the most negative lead on a single row
}

// Add adds the lead on one row.
func (a *Margin) Add(d float64) {
	a.Sum += d
	a.Square += d * d
	a.Most, a.Least = max(a.Most, d), min(a.Least, d)
}

// Proven returns 1 if the lead is significant, -1 if the other model's lead is, and otherwise 0. Either result is wrong
// about once in e^limit comparisons, however often Proven is called. The bound is the larger of two: Robbins' normal
// mixture bound (1970) on a sum of differences with mean zero, and limit itself, which bounds the likelihood ratio of
// the two models.
func (a *Margin) Proven(limit float64) int {
	bound := max(limit, math.Sqrt((a.Square+1)*(2*limit+math.Log1p(a.Square))))
	switch {
	case a.Sum-a.Most >= bound:
		return 1
	case a.Sum-a.Least <= -bound:
		return -1
	}
	return 0
}

// mostChallengers is the maximum number of challengers, other than rival jobs, that are compared with the champion at a
// time. A further one supersedes the oldest.
const mostChallengers = 4

// nonRivalChallengers returns the challengers that are individual versions, such as imports, and not rival jobs. The oldest comes
// first.
func (s *LineState) nonRivalChallengers() []Challenger {
	return slices.DeleteFunc(slices.Clone(s.Challengers), func(c Challenger) bool { return c.Rival != "" })
}

// dropChallenger stops comparing an individual version, such as an import, with the champion.
func (l *Line) dropChallenger(version int64) {
	l.s.Challengers = slices.DeleteFunc(l.s.Challengers, func(c Challenger) bool { return c.Rival == "" && c.Version == version })
}

// addChallenger starts to compare the champion with a version that the model's own job did not make, such as an import.
func (l *Line) addChallenger(e *Offer) {
	single := l.s.nonRivalChallengers()
	if slices.ContainsFunc(single, func(c Challenger) bool { return c.Version == e.Version }) {
		return // the version is being compared already
	}
	if len(single) == mostChallengers {
		oldest := single[0]
		l.dropChallenger(oldest.Version)
		l.decide(oldest.Version, tidemill.Superseded, "version "+formatThousands(e.Version)+" replaced it as a challenger; "+l.describeChallengerLoss(&oldest), nil)
	}
	l.s.Challengers = append(l.s.Challengers, Challenger{Version: e.Version, Cut: e.Cut})
}

// Challengers lists the individual versions, such as imports, that are being compared with the champion, oldest first.
// It omits rival jobs.
func (l *Line) Challengers() []Serving {
	var out []Serving
	for _, c := range l.s.nonRivalChallengers() {
		out = append(out, Serving{Version: c.Version, Cut: c.Cut})
	}
	return out
}

// addChallengerRow adds one row to each challenger's comparison. served and constant are the losses of the champion and the
// baseline on that row, in nats.
func (l *Line) addChallengerRow(e *Answered, row int, served, constant, unit float64, nats func(float32) float64) {
	for i := range l.s.Challengers {
		c := &l.s.Challengers[i]
		losses := e.Challengers[c.Version]
		if c.Rival != "" {
			losses = e.Rivals[c.Rival]
		}
		if row >= len(losses) || losses[row] == NotCompared || l.isRivalChampion(c) {
			continue
		}
		own := nats(losses[row])
		if c.Rows == 0 {
			l.s.Slices.forget(c.name())
		}
		for _, x := range l.row.slices {
			l.row.addLead(x, c.name(), own, served)
		}
		c.Rows++
		c.Lead.Add(served - own)
		c.Prior.Add(constant - own)
		if unit > 0 {
			m := &c.Means
			m.Weight++
			m.Own += (own/unit - m.Own) / m.Weight
			m.Served += (served/unit - m.Served) / m.Weight
		}
	}
}

// challengerWins reports whether a challenger is proven better than the champion and the baseline, and may take over. No slice
// keeps it from replacing the baseline.
func (l *Line) challengerWins(c *Challenger) bool {
	if c.Lead.Proven(l.leastLimit) <= 0 || c.Rows < l.minScoredRowsToServe() || l.s.ByHand || c.Lacks != "" {
		return false
	}
	return l.s.Serves == byConstant || (c.Prior.Proven(l.leastLimit) > 0 && l.s.Slices.clears(c.name()))
}

// challengerLoses reports whether a challenger is proven worse than the champion or the baseline.
func (l *Line) challengerLoses(c *Challenger) bool {
	return c.Lead.Proven(l.leastLimit) < 0 || c.Prior.Proven(l.leastLimit) < 0
}

// decideChallengers publishes or rejects the challengers whose rows so far allow a decision.
func (l *Line) decideChallengers() {
	for i := range l.s.Challengers {
		if c := &l.s.Challengers[i]; c.Rival != "" && l.challengerLoses(c) {
			// A rival keeps learning, so it is not rejected. Its comparison restarts, so that it need not make up for
			// its early losses.
			*c = Challenger{Rival: c.Rival, Version: c.Version, Lacks: c.Lacks}
		}
	}
	for _, c := range l.s.nonRivalChallengers() {
		switch {
		case l.challengerWins(&c):
			l.dropChallenger(c.Version)
			l.promoteChallenger(&c, l.describeChallengerLoss(&c), nil)
			return // the other challengers are compared with the new champion from now on
		case l.challengerLoses(&c):
			l.dropChallenger(c.Version)
			l.decide(c.Version, tidemill.Rejected, l.describeChallengerLoss(&c), []tidemill.Check{c.comparisonEvidence(Failed, l.cfg.lossUnit())})
		}
	}
}

// promoteChallenger makes a challenger the champion and the anchor. It serves until the newest versions or the baseline do
// better.
func (l *Line) promoteChallenger(c *Challenger, why string, checks []tidemill.Check) {
	s := &l.s
	l.cuts[c.Version] = c.Cut
	l.setAnchor(c.Version)
	s.Outside, s.Record[byNewest] = true, c.Lead.Sum // the job's own versions must make up the challenger's lead before they serve again
	l.switchChampion(byKept)
	l.decide(c.Version, tidemill.Published, why, append(checks, c.comparisonEvidence(Passed, l.cfg.lossUnit())))
	l.addChampionRecord(KindTakeover, c.Version, c.Version, why)
	l.restartChallengers()
}

// restartChallengers restarts each challenger's comparison with the champion.
func (l *Line) restartChallengers() {
	for i := range l.s.Challengers {
		c := &l.s.Challengers[i]
		c.Lead, c.Means, c.Rows = Margin{}, meanLosses{}, 0
	}
}

// describeChallengerLoss describes a challenger's loss next to the champion's.
func (l *Line) describeChallengerLoss(c *Challenger) string {
	if c.Rows == 0 {
		return "no new rows have been scored" + l.atLabelDelay() + " since the current comparison began" + l.describeAwaitedColumns(c)
	}
	who := l.cfg.baselineName()
	if v := l.servingVersion(); v != 0 {
		who = "version " + formatThousands(v)
		if l.s.Serves == byNewest {
			who = "the newest versions"
		}
	}
	u := l.cfg.lossUnit()
	text := fmt.Sprintf("on %s unseen rows%s its %s is %s; the champion (%s) has %s",
		formatThousands(c.Rows), l.atLabelDelay(), u.Mean(), numtext.Short(u.LossForDisplay(c.Means.Own)), who, numtext.Short(u.LossForDisplay(c.Means.Served)))
	if obstacle := l.describeObstacle(c.name()); obstacle != "" && l.s.Serves != byConstant && c.Lead.Proven(l.leastLimit) > 0 {
		text += "; " + obstacle
	}
	return text + l.describeAwaitedColumns(c)
}

// atLabelDelay returns a clause that marks a comparison as made at the label delay, or "" if it is not.
func (l *Line) atLabelDelay() string {
	if len(l.s.Delayed.Marks) == 0 {
		return ""
	}
	return " at the label delay of " + l.cfg.Delay.String()
}

func (c *Challenger) comparisonEvidence(status string, u numtext.LossUnit) tidemill.Check {
	return tidemill.Check{
		Name: CheckServed, Status: status, Detail: fmt.Sprintf("%s %s over %s rows; the champion has %s", u.Mean(), numtext.Short(u.LossForDisplay(c.Means.Own)), formatThousands(c.Rows), numtext.Short(u.LossForDisplay(c.Means.Served))),
		Values: map[string]float64{"rows": float64(c.Rows), "loss": c.Means.Own, "served_loss": c.Means.Served},
	}
}
