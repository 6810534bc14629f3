package gate

import (
	"fmt"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
)

// This file is about challengers of a Line: files that another library wrote, and rival jobs (rival.go). Each is compared with whoever
// serves, on the rows after its cut, until one of the two has proven better. It never becomes the newest of the line.

// Challenger is a single version or a rival, while it is compared. Line states are stored with it.
type Challenger struct {
	Rival   string       `json:"rival,omitempty"` // the job's name; "": a single version
	Version int64        `json:"version"`         // of a rival: the last copy that served; 0: none has
	Cut     tidemill.Cut `json:"cut"`
	Rows    int64        `json:"rows,omitempty"`
	// By how much it lost less than who served, and than the constant.
	Lead  Margin `json:"lead,omitzero"`
	Prior Margin `json:"prior,omitzero"`
	Means duel   `json:"means,omitzero"`
}

// duel are the mean losses of a challenger and of who served, in the loss's own unit.
type duel struct {
	Weight float64 `json:"weight,omitempty"`
	Own    float64 `json:"own,omitempty"`
	Served float64 `json:"served,omitempty"`
}

// Margin sums up by how much one model's losses are below another's, in nats. Unlike an Account it never begins anew: of two equal models
// each would pass any limit in the end, by accident.
type Margin struct {
	Sum    float64 `json:"sum,omitempty"`
	Square float64 `json:"square,omitempty"`
	Most   float64 `json:"most,omitempty"`  // the heaviest row for it
	Least  float64 `json:"least,omitempty"` // … and against it
}

// Add takes the difference of a row's losses.
func (a *Margin) Add(d float64) {
	a.Sum += d
	a.Square += d * d
	a.Most, a.Least = max(a.Most, d), min(a.Least, d)
}

// Proven returns 1 where the lead is as good as certain, -1 where the other model's is, and 0 else. Both are wrong about once in e^limit
// times, however often it is asked: the sum of n differences without a mean stays below this bound of a mixture of normal distributions
// (Robbins, 1970), and below limit while the odds are those of the two models' own probabilities.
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

// mostChallengers is how many single versions may be compared at a time. Beyond that the oldest is superseded.
const mostChallengers = 4

// single returns the challengers that are one version each, oldest first.
func (s *LineState) single() []Challenger {
	return slices.DeleteFunc(slices.Clone(s.Challengers), func(c Challenger) bool { return c.Rival != "" })
}

// dropChallenger ends the comparison of a single version.
func (l *Line) dropChallenger(version int64) {
	l.s.Challengers = slices.DeleteFunc(l.s.Challengers, func(c Challenger) bool { return c.Rival == "" && c.Version == version })
}

// challenge has a version from outside the line be compared with whoever serves.
func (l *Line) challenge(e *Offer) {
	single := l.s.single()
	if slices.ContainsFunc(single, func(c Challenger) bool { return c.Version == e.Version }) {
		return // it goes on
	}
	if len(single) == mostChallengers {
		oldest := single[0]
		l.dropChallenger(oldest.Version)
		l.decide(oldest.Version, tidemill.Superseded, "version "+number(e.Version)+" replaced it as a challenger; "+l.compared(&oldest), nil)
	}
	l.s.Challengers = append(l.s.Challengers, Challenger{Version: e.Version, Cut: e.Cut})
}

// Challengers lists the single versions from outside the line that are compared, oldest first.
func (l *Line) Challengers() []Serving {
	var out []Serving
	for _, c := range l.s.single() {
		out = append(out, Serving{Version: c.Version, Cut: c.Cut})
	}
	return out
}

// compete takes a row's losses of the challengers beside those of who serves and of the constant, all in nats.
func (l *Line) compete(e *Answered, row int, served, constant, unit float64, nats func(float32) float64) {
	for i := range l.s.Challengers {
		c := &l.s.Challengers[i]
		losses := e.Challengers[c.Version]
		if c.Rival != "" {
			losses = e.Rivals[c.Rival]
		}
		if row >= len(losses) || l.leads(c) {
			continue
		}
		own := nats(losses[row])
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

// wins reports whether a challenger is proven better than who serves and than the constant, and may take over.
func (l *Line) wins(c *Challenger) bool {
	limit := l.leastLimit
	return c.Lead.Proven(limit) > 0 && (c.Prior.Proven(limit) > 0 || l.s.Serves == byConstant) && c.Rows >= l.least() && !l.s.ByHand
}

// loses reports whether a challenger is proven worse than who serves, or than the constant.
func (l *Line) loses(c *Challenger) bool {
	return c.Lead.Proven(l.leastLimit) < 0 || c.Prior.Proven(l.leastLimit) < 0
}

// compare decides on the challengers by the rows so far.
func (l *Line) compare() {
	for i := range l.s.Challengers {
		if c := &l.s.Challengers[i]; c.Rival != "" && l.loses(c) {
			// A rival goes on learning. Its accounts begin anew, so that it need not make up for its first rows.
			*c = Challenger{Rival: c.Rival, Version: c.Version}
		}
	}
	for _, c := range l.s.single() {
		switch {
		case l.wins(&c):
			l.dropChallenger(c.Version)
			l.takeOver(&c, l.compared(&c), nil)
			return // the others are compared with this one from now on
		case l.loses(&c):
			l.dropChallenger(c.Version)
			l.decide(c.Version, tidemill.Rejected, l.compared(&c), []tidemill.Check{c.check(Failed)})
		}
	}
}

// takeOver has a challenger serve as the kept version, until the newest versions or the constant are better.
func (l *Line) takeOver(c *Challenger, why string, checks []tidemill.Check) {
	s := &l.s
	l.cuts[c.Version] = c.Cut
	l.setAnchor(c.Version)
	s.Outside, s.Record[byNewest] = true, c.Lead.Sum // the line has to make up this lead to serve again
	l.serve(byKept)
	l.decide(c.Version, tidemill.Published, why, append(checks, c.check(Passed)))
	l.crown(KindTakeover, c.Version, c.Version, why)
	l.restartChallengers()
}

// restartChallengers begins each comparison with the champion anew.
func (l *Line) restartChallengers() {
	for i := range l.s.Challengers {
		c := &l.s.Challengers[i]
		c.Lead, c.Means, c.Rows = Margin{}, duel{}, 0
	}
}

// compared says how a challenger does.
func (l *Line) compared(c *Challenger) string {
	if c.Rows == 0 {
		return "no rows have been compared yet that it was not trained on"
	}
	who := "a constant prediction"
	if v := l.version(); v != 0 {
		who = "version " + number(v)
		if l.s.Serves == byNewest {
			who = "the newest versions"
		}
	}
	return fmt.Sprintf("on %s rows that it was not trained on, its mean loss is %.4g; the champion (%s) has %.4g", number(c.Rows), c.Means.Own, who, c.Means.Served)
}

func (c *Challenger) check(status string) tidemill.Check {
	return tidemill.Check{
		Name: CheckServed, Status: status, Detail: fmt.Sprintf("mean loss %.4g over %s rows; the champion has %.4g", c.Means.Own, number(c.Rows), c.Means.Served),
		Values: map[string]float64{"rows": float64(c.Rows), "loss": c.Means.Own, "served_loss": c.Means.Served},
	}
}
