package gate

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
)

// This file ends a book. What a file of few rows leaves open is decided by the line of versions: each row is scored by the
// newest version that had not seen it yet. The last version, which has no rows after it, is the next in that line.

// line adds up the remembered rows so, and beside them the champion's losses on the same rows.
func (b *Book) line() sample {
	line := make([]Serving, 0, len(b.candidates)+1)
	for _, c := range slices.Backward(b.candidates) {
		line = append(line, Serving{c.version, c.cut})
	}
	if b.champion.Version != 0 {
		line = append(line, b.champion) // older than all candidates
	}
	var s sample
	for w := b.first(); w.seq < b.win.end(); {
		part, at := b.step(&w)
		p := &b.win.parts[part]
		fresh := func(v Serving) bool {
			return v.Version != 0 && p.offsets[at] >= lower(v.Cut, part) && !isUnscored(p.losses[v.Version].loss[at])
		}
		i := slices.IndexFunc(line, fresh)
		r, ok := p.known(at)
		if i < 0 || !ok {
			continue
		}
		r.own = p.lossOr(r.prior, line[i].Version, at)
		if r.champion = r.own; fresh(b.champion) {
			r.champion = p.lossOr(r.prior, b.champion.Version, at)
		}
		s.add(r, 0)
	}
	return s
}

// inLine makes the last version serve, provisionally, if nothing does that was proven on many rows, and its line leads the constant
// and has done better than what serves. Else it returns what is missing, where nothing serves.
func (b *Book) inLine(last *candidate) (ok bool, missing string) {
	// A champion that was proven on the few rows of this very stream knows hardly any of them.
	young := b.reign.young && b.win.end() < 2*b.cfg.Gate.MinExamples
	if b.cfg.Gate.Mode == tidemill.GateOff || b.champion.Version != 0 && !b.reign.provisional && !young && b.reign.lead >= lagging {
		return false, ""
	}
	s := b.line()
	f := Facts{Mechanics: last.mech, Rows: s.rows, Events: s.events}
	if s.rows > 0 {
		f.Loss, f.Prior = s.own/s.weight, s.against(0, s.prior, &s.vsPrior)
	}
	switch least := rowsForProvisional(b.cfg.Gate); {
	case s.rows < least && b.win.end() >= least:
		return false, fmt.Sprintf("%s rows arrived after it, and earlier versions of this job have not done better than a constant prediction", number(last.rows))
	case s.rows < least:
		return false, fmt.Sprintf("%s labelled rows arrived after a version, and the test needs at least %s: that takes a stream of about %s rows", number(s.rows), number(least), number(roughly(float64(least+least/7))))
	case s.events < leastEvents:
		return false, fmt.Sprintf("%s labelled rows arrived after a version, but only %d have a minority label, and the test needs %d", number(s.rows), s.events, leastEvents)
	case f.Prior.lead() <= provisionalLead:
		return false, fmt.Sprintf("earlier versions of this job, each tested on later rows, had %s; the lead is %.1f standard errors, %g needed. More rows, or more informative columns, may be enough",
			f.difference(CheckPrior, &f.Prior), f.Prior.lead(), provisionalLead)
	case b.champion.Version != 0 && s.own >= s.champion:
		return false, ""
	}
	check := f.compare(b.cfg.Gate, CheckPrior, f.Prior)
	check.Detail = "earlier versions of this job, each tested on later rows: " + check.Detail
	why := "provisional: this version has too few test rows of its own; earlier versions of this job, each tested on later rows, had " + f.difference(CheckPrior, &f.Prior)
	b.out = append(b.out, Outcome{
		Decision: tidemill.Decision{
			Model: b.cfg.Model, Version: last.version, Decision: tidemill.Published, Provisional: true, Reason: why, By: byGate,
			Evidence: []tidemill.Check{f.rows(b.cfg.Gate), check},
		},
		Champion: &tidemill.Champion{
			Model: b.cfg.Model, Version: last.version, Anchor: last.version, Kind: KindGate, Provisional: true, By: byGate, Why: why,
		},
	})
	return true, ""
}

// end decides on whoever is left, when no row will come any more.
func (b *Book) end() {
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
		if ok, missing = b.inLine(last); ok {
			for _, c := range left[:len(left)-1] {
				b.supersede(c, fmt.Sprintf("version %d, the last one, was published", last.version))
			}
			b.champion, b.anchor = Serving{last.version, last.cut}, Serving{last.version, last.cut}
			left = nil
		}
	}
	for i, c := range left {
		_, reason, _ := Decide(b.cfg.Gate, b.facts(c))
		if b.champion.Version == 0 && missing != "" && i == len(left)-1 {
			reason = fmt.Sprintf("%s. `tidemill promote %s@%d --why …` serves it anyway", missing, b.cfg.Model, c.version)
		}
		b.decide(c, tidemill.Held, "waits for more rows: "+strings.TrimPrefix(reason, "evidence is missing: "))
	}
	b.candidates, b.waiting = nil, nil
	b.keepLosses()
}
