package gate

import (
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/jobs"
)

// championMonitor is the state of the continuous comparison of the champion with the constant baseline.
type championMonitor struct {
	lossWindowCursor
	provisional   bool // whether the champion is still unproven
	byHand        bool // an operator chose the champion, so it is monitored but never withdrawn
	publishedHere bool // whether this Book published the champion
	proof         comparisonSample
	watch         comparisonSample // the champion's losses on the recent rows only
	past          jobs.Reign       // mean losses of the previous sample of recent rows
	since         tidemill.Cut     // cut at which the current sample of recent rows begins
	lead          float64          // the champion's lead over the baseline at the last test, in standard errors
}

// The champion counts as lagging, or is withdrawn, when its lead over the baseline on recent rows falls below these
// numbers of standard errors.
const (
	lagging   = -1
	withdrawn = -2
)

// The champion's sample of recent rows restarts once it has watchRows rows and watchEvents minority labels. It does not
// restart while the champion is lagging, because bursty losses need more rows for a decision.
const (
	watchRows   = 1000
	watchEvents = 40
)

// intact is the Mechanics assumed for a version that is already serving.
var intact = Mechanics{Integrity: passedCheck, Finite: passedCheck, Loads: passedCheck, ParityRows: 1}

// hasChampionToMonitor reports whether there is a champion to monitor.
func (b *Book) hasChampionToMonitor() bool {
	return b.champion.Version != 0 && b.cfg.Gate.Mode != tidemill.GateOff && !b.ended
}

// startMonitor starts to monitor the champion at the row that w points to.
func (b *Book) startMonitor(w lossWindowCursor, provisional, byHand bool) {
	b.monitor = championMonitor{lossWindowCursor: w, provisional: provisional, byHand: byHand}
	b.monitor.since = b.cursorOffsets(&b.monitor.lossWindowCursor)
}

// addMonitorRow adds the next row to the champion's monitor, and withdraws the champion if it has fallen behind the baseline.
func (b *Book) addMonitorRow() {
	r := &b.monitor
	part, at := b.advanceCursor(&r.lossWindowCursor)
	p := &b.win.parts[part]
	if p.offsets[at] < max(b.champion.Cut[part], cutOffsetOrZero(b.cfg.From, part)) {
		return
	}
	x, ok := p.weightEventAndBaselineLoss(at)
	if !ok {
		return
	}
	x.own = p.versionLossOrDefault(x.prior, b.champion.Version, at)
	b.tally.add(float64(x.weight), float64(x.own), float64(x.prior))
	if r.provisional {
		r.proof.add(x, 0)
		if b.confirmProvisionalChampion() {
			return
		}
	}
	if r.watch.rows >= watchRows && r.watch.events >= watchEvents && r.lead >= lagging {
		r.past = r.watch.championLosses(b.champion.Version)
		r.watch, r.since = comparisonSample{}, b.cursorOffsets(&r.lossWindowCursor)
		r.since[part] = p.offsets[at]
	}
	r.watch.add(x, 0)
	if !r.watch.isBlockComplete() || r.watch.events < leastEvents {
		return
	}
	// Ignore whether a few bursts of rows dominate the result: losing to the baseline in a single burst is enough to
	// count against the champion.
	if r.watch.rows >= provisionalRows {
		r.lead, _ = r.watch.vsPrior.Errors()
	}
	if r.lead < withdrawn && !r.byHand {
		b.replaceChampionWithBaseline()
	}
}

// confirmProvisionalChampion reports whether a provisional champion has now been proven. If so, it emits that decision.
func (b *Book) confirmProvisionalChampion() bool {
	r := &b.monitor
	if !r.proof.isBlockComplete() {
		return false
	}
	f := Facts{Regression: b.cfg.Regression, OwnBaseline: b.cfg.OwnBaseline, Mechanics: intact, Rows: r.proof.rows, Events: r.proof.events, Loss: r.proof.own / r.proof.weight}
	f.Prior = r.proof.comparisonWith(0, r.proof.prior, &r.proof.vsPrior)
	if v := f.verdict(b.cfg.Gate); v.Decision != tidemill.Published || v.Provisional {
		return false
	}
	r.provisional = false
	check := f.comparisonCheck(b.cfg.Gate, CheckPrior, f.Prior)
	b.out = append(b.out, Outcome{
		Decision: tidemill.Decision{
			Model: b.cfg.Model, Version: b.champion.Version, Decision: tidemill.Published, Reason: "proven while it served: " + check.Detail, By: byGate,
			Evidence: []tidemill.Check{f.rowCountCheck(b.cfg.Gate), check},
		},
		Champion: &tidemill.Champion{
			Model: b.cfg.Model, Version: b.champion.Version, Anchor: b.anchor.Version, Kind: KindGate, By: byGate, Why: "proven while it served",
		},
	})
	return true
}

// replaceChampionWithBaseline replaces a champion that has fallen behind the constant baseline by that baseline. All candidates restart
// their tests against the baseline alone.
func (b *Book) replaceChampionWithBaseline() {
	r := &b.monitor
	w := &r.watch
	u := b.cfg.lossUnit()
	f := Facts{Regression: u.Regression, OwnBaseline: b.cfg.OwnBaseline, Rows: w.rows, Events: w.events, Loss: w.own / w.weight}
	f.Prior = w.comparisonWith(0, w.prior, &w.vsPrior)
	f.Prior.Swings = leastSwings
	check := f.comparisonCheck(b.cfg.Gate, CheckPrior, f.Prior)
	check.Status = Failed
	check.Detail = fmt.Sprintf("over the last %s rows its %s is %s and %s's is %s: it is worse by %.1f standard errors (limit %d)",
		formatThousands(w.rows), u.Name(), numtext.Short(u.LossForDisplay(f.Loss)), b.cfg.baselineName(), numtext.Short(u.LossForDisplay(f.Prior.Loss)), -r.lead, -withdrawn)
	version := b.champion.Version
	o := Outcome{
		Decision: tidemill.Decision{
			Model: b.cfg.Model, Version: version, Decision: tidemill.Rejected, Withdrawn: true, By: byGate,
			Reason: "withdrawn: " + check.Detail, Evidence: []tidemill.Check{check},
		},
		Champion: &tidemill.Champion{
			Model: b.cfg.Model, Version: version, Kind: KindWithdraw, By: byGate,
			Why: fmt.Sprintf("over the last %s rows the %s of version %d is %s and %s's is %s, so the baseline serves until a version does better",
				formatThousands(w.rows), u.Name(), version, numtext.Short(u.LossForDisplay(f.Loss)), b.cfg.baselineName(), numtext.Short(u.LossForDisplay(f.Prior.Loss))),
		},
	}
	for p, next := range b.cursorOffsets(&r.lossWindowCursor) {
		o.Over = append(o.Over, tidemill.Range{First: min(r.since[p], next), Next: next})
	}
	b.out = append(b.out, o)
	b.champion, b.anchor, b.monitor = Serving{}, Serving{}, championMonitor{}
	b.floor = max(b.floor, version)
	b.restartAllTests()
}

// Watch returns a warning if the champion may be worse than the baseline on recent rows, and otherwise "".
func (b *Book) Watch() string {
	w := &b.monitor.watch
	if !b.hasChampionToMonitor() || w.rows < provisionalRows || w.events < leastEvents || b.monitor.lead >= lagging {
		return ""
	}
	u := b.cfg.lossUnit()
	return fmt.Sprintf("version %d serves, but may be worse than %s: over the last %s rows its %s is %s and the baseline's is %s",
		b.champion.Version, b.cfg.baselineName(), formatThousands(w.rows), u.Name(), numtext.Short(u.LossForDisplay(w.own/w.weight)), numtext.Short(u.LossForDisplay(w.prior/w.weight)))
}

func (s *comparisonSample) championLosses(version int64) jobs.Reign {
	return jobs.Reign{Version: version, Rows: s.rows, Loss: s.own / s.weight, Constant: s.prior / s.weight}
}

// minReportRows is the number of rows needed before the serving version's loss is reported.
const minReportRows = 100

// Live returns the champion's loss on recent rows. It returns false if no version serves, or too few rows have arrived.
func (b *Book) Live() (jobs.Reign, bool) {
	w := &b.monitor.watch
	switch {
	case !b.hasChampionToMonitor():
		return jobs.Reign{}, false
	case w.rows >= minReportRows && w.weight > 0:
		return w.championLosses(b.champion.Version), true
	}
	return b.monitor.past, b.monitor.past.Rows > 0
}
