package gate

import (
	"fmt"

	"github.com/tidemill/tidemill"
)

// reign is the time of a champion: what serves is compared with the constant for as long as it does.
type reign struct {
	walk
	provisional bool // it is not proven yet
	byHand      bool // somebody chose it: it is watched, and not withdrawn
	young       bool // this book has published it
	proof       sample
	watch       sample       // of the last rows alone
	past        Reign        // the watch before, where it began afresh
	since       tidemill.Cut // where those begin
	lead        float64      // over the constant, when last looked at
}

// Leads of the champion over the constant on the last rows below which it is lagging, and withdrawn.
const (
	lagging   = -1
	withdrawn = -2
)

// The watch starts afresh after so many rows that held so many events, unless there is doubt: where losses come in bursts, it takes
// more to settle that.
const (
	watchRows   = 1000
	watchEvents = 40
)

// intact is what is known of a version that serves.
var intact = Mechanics{Integrity: well, Finite: well, Loads: well, ParityRows: 1}

// watches reports whether there is a champion to watch.
func (b *Book) watches() bool {
	return b.champion.Version != 0 && b.cfg.Gate.Mode != tidemill.GateOff && !b.ended
}

// begin starts the reign of the champion at w.
func (b *Book) begin(w walk, provisional, byHand bool) {
	b.reign = reign{walk: w, provisional: provisional, byHand: byHand}
	b.reign.since = b.position(&b.reign.walk)
}

// observe takes the next row of what serves.
func (b *Book) observe() {
	r := &b.reign
	part, at := b.step(&r.walk)
	p := &b.win.parts[part]
	if p.offsets[at] < max(b.champion.Cut[part], lower(b.cfg.From, part)) {
		return
	}
	x, ok := p.known(at)
	if !ok {
		return
	}
	x.own = p.lossOr(x.prior, b.champion.Version, at)
	b.tally.add(float64(x.weight), float64(x.own), float64(x.prior))
	if r.provisional {
		r.proof.add(x, 0)
		if b.proven() {
			return
		}
	}
	if r.watch.rows >= watchRows && r.watch.events >= watchEvents && r.lead >= lagging {
		r.past = r.watch.standing(b.champion.Version)
		r.watch, r.since = sample{}, b.position(&r.walk)
		r.since[part] = p.offsets[at]
	}
	r.watch.add(x, 0)
	if !r.watch.whole() || r.watch.events < leastEvents {
		return
	}
	// Without the count of swings: that the constant is better in one burst is reason enough to doubt.
	if lead, _ := r.watch.vsPrior.Errors(); r.watch.rows >= provisionalRows {
		r.lead = lead
	}
	if r.lead < withdrawn && !r.byHand {
		b.withdraw()
	}
}

// proven looks whether a version that serves provisionally has proven itself by now, and says so if it has.
func (b *Book) proven() bool {
	r := &b.reign
	if !r.proof.whole() {
		return false
	}
	f := Facts{Mechanics: intact, Rows: r.proof.rows, Events: r.proof.events, Loss: r.proof.own / r.proof.weight}
	f.Prior = r.proof.against(0, r.proof.prior, &r.proof.vsPrior)
	if v := f.verdict(b.cfg.Gate); v.Decision != tidemill.Published || v.Provisional {
		return false
	}
	r.provisional = false
	check := f.compare(b.cfg.Gate, CheckPrior, f.Prior)
	b.out = append(b.out, Outcome{
		Decision: tidemill.Decision{
			Model: b.cfg.Model, Version: b.champion.Version, Decision: tidemill.Published, Reason: "proven while it served: " + check.Detail, By: byGate,
			Evidence: []tidemill.Check{f.rows(b.cfg.Gate), check},
		},
		Champion: &tidemill.Champion{
			Model: b.cfg.Model, Version: b.champion.Version, Anchor: b.anchor.Version, Kind: KindGate, By: byGate, Why: "proven while it served",
		},
	})
	return true
}

// withdraw has a constant answer in the place of a champion that has fallen behind it. Everybody under test begins
// again against the constant alone.
func (b *Book) withdraw() {
	r := &b.reign
	w := &r.watch
	f := Facts{Rows: w.rows, Events: w.events, Loss: w.own / w.weight}
	f.Prior = w.against(0, w.prior, &w.vsPrior)
	f.Prior.Swings = leastSwings
	check := f.compare(b.cfg.Gate, CheckPrior, f.Prior)
	check.Status = Failed
	check.Detail = fmt.Sprintf("over the last %s rows its loss is %.4g and a constant's is %.4g: worse by %.1f standard errors, and the limit is %d", number(w.rows), f.Loss, f.Prior.Loss, -r.lead, -withdrawn)
	version := b.champion.Version
	o := Outcome{
		Decision: tidemill.Decision{
			Model: b.cfg.Model, Version: version, Decision: tidemill.Rejected, Withdrawn: true, By: byGate,
			Reason: "withdrawn: " + check.Detail, Evidence: []tidemill.Check{check},
		},
		Champion: &tidemill.Champion{
			Model: b.cfg.Model, Version: version, Kind: KindWithdraw, By: byGate,
			Why: fmt.Sprintf("over the last %s rows the loss of version %d is %.4g and a constant's is %.4g: the constant serves until a version does better", number(w.rows), version, f.Loss, f.Prior.Loss),
		},
	}
	for p, next := range b.position(&r.walk) {
		o.Over = append(o.Over, tidemill.Range{First: min(r.since[p], next), Next: next})
	}
	b.out = append(b.out, o)
	b.champion, b.anchor, b.reign = Serving{}, Serving{}, reign{}
	b.floor = max(b.floor, version)
	b.restartAll()
}

// Watch says how what serves stands against the constant on the last rows; "" where there is nothing to say.
func (b *Book) Watch() string {
	w := &b.reign.watch
	if !b.watches() || w.rows < provisionalRows || w.events < leastEvents || b.reign.lead >= lagging {
		return ""
	}
	return fmt.Sprintf("version %d serves, but may be worse than a constant: over the last %s rows its loss is %.4g and the constant's is %.4g",
		b.champion.Version, number(w.rows), w.own/w.weight, w.prior/w.weight)
}

// Reign is how what serves does on the newest rows, beside a constant prediction.
type Reign struct {
	Version  int64   `json:"version"`
	Rows     int64   `json:"rows"`
	Loss     float64 `json:"loss"`
	Constant float64 `json:"constant_loss"`
}

func (s *sample) standing(version int64) Reign {
	return Reign{Version: version, Rows: s.rows, Loss: s.own / s.weight, Constant: s.prior / s.weight}
}

// leastTold is how many rows a Reign takes to say something.
const leastTold = 100

// Live returns how what serves stands, and false where nothing does or too few rows have come since.
func (b *Book) Live() (Reign, bool) {
	w := &b.reign.watch
	switch {
	case !b.watches():
		return Reign{}, false
	case w.rows >= leastTold && w.weight > 0:
		return w.standing(b.champion.Version), true
	}
	return b.reign.past, b.reign.past.Rows > 0
}
