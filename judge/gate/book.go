package gate

import (
	"fmt"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
)

// MaxUnderTest is how many candidates a Book tests at a time at most.
const MaxUnderTest = 8

// Serving names a version that serves, or served, with the cut it was trained to.
type Serving struct {
	Version int64
	Cut     tidemill.Cut
}

// Config is what a Book starts from.
type Config struct {
	Model      string
	Partitions int
	Gate       tidemill.GateSpec
	// Delay is the job's label.delay. A Line then takes Delayed events too.
	Delay tidemill.Delay
	// Champion serves now; Version 0: nothing does. Anchor is what creep is measured against;
	// Version 0 means the champion itself.
	Champion, Anchor Serving
	// Provisional: Champion is not proven yet. ByHand: somebody chose it, and the gate leaves it.
	Provisional, ByHand bool
	// Withdrawn is the last version that a constant took the place of, if it still does: older ones are no candidates.
	Withdrawn int64
	// From is where the rows begin on which Champion is watched, by partition; before it where that has a later cut.
	From tidemill.Cut
	// Window is the number of scored rows remembered, over all partitions; 0 means twice
	// MaxExamples. When it is full the row that arrived first goes, and counts no more for
	// a candidate that had not come to it yet. A row takes about 60 bytes.
	Window int
}

// Book judges the candidates of one model, several at a time. It is a step function: feed it
// events, carry out the outcomes. Equal sequences of events give equal outcomes; how the rows
// of a partition are chopped into Rows events makes no difference. It belongs to one
// goroutine.
//
// A candidate's rows are those beyond the component-wise maximum of its cut and those of the
// champion and the anchor. They are counted in the order in which the Book first saw them,
// whichever model was scored on them first, and each one only when all who are compared have
// been scored on it. When the champion changes, whoever is still under test starts again
// against the new one, on the remembered rows.
type Book struct {
	cfg        Config
	win        *window
	champion   Serving
	anchor     Serving // Version equals champion's when they are the same
	reign      reign   // of the champion
	floor      int64   // no version up to it is a candidate
	usual      usual
	ended      bool
	candidates []*candidate
	waiting    *candidate // the newest one that found no free place
	tally      tally      // of what served, for Tell
	places     int
	out        []Outcome
}

type candidate struct {
	version int64
	cut     tidemill.Cut
	mech    Mechanics
	walk
	sample
	wild bool // its loss was not finite on a row
}

// walk is a place in the window: which row is next.
type walk struct {
	seq int64   // its sequence number
	idx []int64 // absolute index of each partition's next row at seq
}

// NewBook returns a Book, or ErrInvalid.
func NewBook(cfg Config) (*Book, error) {
	if cfg.Partitions < 1 {
		return nil, tidemill.Invalid("a gate over %d partitions", "a stream has at least one", cfg.Partitions)
	}
	cfg.Gate = withDefaults(cfg.Gate)
	if cfg.Window <= 0 {
		cfg.Window = int(min(2*cfg.Gate.MaxExamples, 1<<24))
	}
	if cfg.Champion.Version != 0 && cfg.Anchor.Version == 0 {
		cfg.Anchor = cfg.Champion
	}
	if cfg.Champion.Version == 0 {
		cfg.Anchor = Serving{}
	}
	for _, s := range []Serving{cfg.Champion, cfg.Anchor} {
		if s.Version != 0 && len(s.Cut) > cfg.Partitions {
			return nil, tidemill.Invalid("version %d has a cut of %d partitions, the stream has %d", "", s.Version, len(s.Cut), cfg.Partitions)
		}
	}
	b := &Book{cfg: cfg, win: newWindow(cfg.Partitions, cfg.Window), champion: cfg.Champion, anchor: cfg.Anchor, floor: cfg.Withdrawn, places: MaxUnderTest}
	b.begin(b.first(), cfg.Provisional, cfg.ByHand)
	b.keepLosses()
	return b, nil
}

// Step takes one event and returns the decisions that follow from it, in order. An event that
// cannot be right is refused with ErrInvalid and changes nothing.
func (b *Book) Step(e Event) ([]Outcome, error) {
	b.out = nil
	var err error
	switch e := e.(type) {
	case Offer:
		err = b.offer(e)
	case Rows:
		err = b.rows(e)
	case ByHand:
		err = b.choose(e, e.Kind+" by hand: the gate's tests were skipped")
	case Fallback:
		err = b.choose(ByHand{e.Version, e.Cut, KindRollback, byGate, e.Why, e.Mechanics}, "it has served before, so it was not tested again")
	case End:
		b.end()
	default:
		err = tidemill.Invalid("unknown event %T", "", e)
	}
	if err == nil {
		b.advance()
	}
	out := b.out
	b.out = nil
	return out, err
}

// Champion is the version that serves, 0 if none does.
func (b *Book) Champion() Serving { return b.champion }

// Anchor is the version that creep is measured against, 0 if nothing serves.
func (b *Book) Anchor() Serving { return b.anchor }

func (b *Book) offer(e Offer) error {
	switch {
	case e.Version <= 0:
		return tidemill.Invalid("version %d was offered", "versions count from 1", e.Version)
	case len(e.Cut) != b.cfg.Partitions:
		return tidemill.Invalid("version %d has a cut of %d partitions, the stream has %d", "", e.Version, len(e.Cut), b.cfg.Partitions)
	case e.Version == b.champion.Version || b.find(e.Version) != nil || b.waiting != nil && b.waiting.version == e.Version:
		return tidemill.Invalid("version %d was offered twice", "a version is offered once", e.Version)
	}
	if e.Places > 0 {
		b.places = min(e.Places, MaxUnderTest)
	}
	c := &candidate{version: e.Version, cut: e.Cut.Clone(), mech: e.Mechanics}
	b.restart(c)
	if e.Version < b.champion.Version {
		b.supersede(c, fmt.Sprintf("version %d serves already", b.champion.Version))
		return nil
	}
	if e.Version <= b.floor {
		b.supersede(c, fmt.Sprintf("version %d has served since, and was withdrawn", b.floor))
		return nil
	}
	f := b.facts(c)
	switch v := f.verdict(b.cfg.Gate); {
	case v.Decision == tidemill.Published:
		b.publish(c, v)
		return nil
	case v.Decision == tidemill.Rejected, v.at != CheckRows && v.at != CheckPrior:
		b.decide(c, v.Decision, "")
		return nil
	}
	if len(b.candidates) < b.places {
		b.admit(c)
		return nil
	}
	// Full: only the newest of the others is worth a test.
	older := b.waiting
	if older != nil && older.version > c.version {
		older, c = c, older
	}
	b.waiting = c
	if older != nil {
		b.supersede(older, fmt.Sprintf("%s being tested, and version %d arrived before a test slot was free", some(b.places, "another one was", "others were"), c.version))
	}
	b.makeRoom()
	return nil
}

func (b *Book) admit(c *candidate) {
	b.win.model(c.version, c.cut)
	b.restart(c)
	i, _ := slices.BinarySearchFunc(b.candidates, c.version, func(x *candidate, v int64) int { return int(x.version - v) })
	b.candidates = slices.Insert(b.candidates, i, c)
}

func (b *Book) find(version int64) *candidate {
	for _, c := range b.candidates {
		if c.version == version {
			return c
		}
	}
	return nil
}

// restart makes c begin again against the present champion and anchor, at the oldest row kept.
func (b *Book) restart(c *candidate) { c.sample, c.wild, c.walk = sample{}, false, b.first() }

func (b *Book) restartAll() {
	b.keepLosses()
	for _, c := range b.candidates {
		b.restart(c)
	}
	b.fill()
}

// first is the walk that begins with the oldest row kept, last that with the next one to come.
func (b *Book) first() walk {
	w := walk{seq: b.win.first, idx: make([]int64, b.cfg.Partitions)}
	for p := range w.idx {
		w.idx[p] = b.win.parts[p].base
	}
	return w
}

func (b *Book) last() walk {
	w := walk{seq: b.win.end(), idx: make([]int64, b.cfg.Partitions)}
	for p := range w.idx {
		w.idx[p] = b.win.parts[p].end()
	}
	return w
}

// step moves w on by one row, and returns its partition and its position there.
func (b *Book) step(w *walk) (part, at int) {
	part = b.win.at(w.seq)
	at = b.win.parts[part].row(w.idx[part])
	w.seq++
	w.idx[part]++
	return part, at
}

// position returns the offset of the next row of w by partition; after the last one seen where there is none yet.
func (b *Book) position(w *walk) tidemill.Cut {
	out := make(tidemill.Cut, len(w.idx))
	for i := range out {
		p := &b.win.parts[i]
		if at := p.row(max(w.idx[i], p.base)); at < len(p.offsets) {
			out[i] = p.offsets[at]
		} else {
			out[i] = max(p.next, lower(b.cfg.From, i), lower(b.champion.Cut, i))
		}
	}
	return out
}

func (b *Book) rows(e Rows) error {
	if err := b.checkRows(e); err != nil {
		return err
	}
	p := &b.win.parts[e.Partition]
	n := len(e.Offsets)
	if e.Offsets == nil {
		n = int(e.Range.Next - e.Range.First)
	}
	for i := range n {
		offset := e.Range.First + int64(i)
		if e.Offsets != nil {
			offset = e.Offsets[i]
		}
		row := 0
		if offset >= p.next {
			weight, event := float32(1), e.Prior[i] > math.Ln2
			if e.Weights != nil {
				weight = e.Weights[i]
			}
			if e.Labels != nil {
				event = b.usual.event(e.Labels[i])
			}
			row = b.win.append(e.Partition, offset, storable(e.Prior[i]), weight, event)
			p.next = offset + 1
		} else if row = p.find(offset); row == len(p.offsets) || p.offsets[row] != offset {
			continue // it has left the window
		}
		for version, losses := range e.Losses {
			if c := p.losses[version]; c != nil && isUnscored(c.loss[row]) {
				c.loss[row] = storable(losses[i])
			}
		}
		b.advance()
		b.win.trim()
	}
	p.next = max(p.next, e.Range.Next)
	return nil
}

func (b *Book) checkRows(e Rows) error {
	if e.Partition < 0 || e.Partition >= b.cfg.Partitions {
		return tidemill.Invalid("rows of partition %d, the stream has %d", "", e.Partition, b.cfg.Partitions)
	}
	if e.Range.First < 0 || e.Range.Next < e.Range.First {
		return tidemill.Invalid("rows of range %v", "a range starts at 0 or above and does not end before it starts", e.Range)
	}
	n := e.Range.Next - e.Range.First
	last := e.Range.First - 1
	if e.Offsets != nil {
		n = int64(len(e.Offsets))
		for _, o := range e.Offsets {
			if o <= last || o >= e.Range.Next {
				return tidemill.Invalid("offset %d after %d in range %v", "offsets increase within their range", o, last, e.Range)
			}
			last = o
		}
	} else {
		last = e.Range.Next - 1
	}
	for v, l := range e.Losses {
		if int64(len(l)) != n {
			return tidemill.Invalid("%d losses of version %d for %d rows", "", len(l), v, n)
		}
	}
	p := &b.win.parts[e.Partition]
	if last >= p.next && int64(len(e.Prior)) != n {
		return tidemill.Invalid("%d prior losses for %d rows", "rows that are new need the prior's loss", len(e.Prior), n)
	}
	if e.Weights != nil && int64(len(e.Weights)) != n || e.Labels != nil && int64(len(e.Labels)) != n {
		return tidemill.Invalid("%d weights and %d labels for %d rows", "give one of each row, or none", len(e.Weights), len(e.Labels), n)
	}
	if e.Range.First > p.next {
		for _, c := range b.candidates {
			if from := max(p.next, b.from(c, e.Partition)); from < e.Range.First {
				return tidemill.Invalid("rows %v of partition %d are missing, version %d is judged on them",
					"score from the offsets that Wants gives", tidemill.Range{First: from, Next: e.Range.First}, e.Partition, c.version)
			}
		}
	}
	return nil
}

// advance lets the watch and every candidate take the rows they can, the candidate furthest behind first, and
// carries out what is decided on the way.
func (b *Book) advance() {
	for {
		if r := &b.reign; b.watches() {
			if r.seq < b.win.first {
				r.walk = b.first()
			}
			if b.scored(&r.walk, max(b.champion.Cut[b.partOf(&r.walk)], lower(b.cfg.From, b.partOf(&r.walk))), b.champion.Version) {
				b.observe()
				continue
			}
		}
		var next *candidate
		for _, c := range b.candidates {
			if c.seq < b.win.first {
				c.walk = b.first()
			}
			if (next == nil || c.seq < next.seq) && b.scored(&c.walk, b.from(c, b.partOf(&c.walk)), c.version, b.champion.Version, b.anchor.Version) {
				next = c
			}
		}
		if next == nil {
			return
		}
		if b.take(next) {
			b.judge(next)
		}
	}
}

// partOf is the partition of the next row of w, 0 where there is none yet.
func (b *Book) partOf(w *walk) int {
	if w.seq >= b.win.end() {
		return 0
	}
	return b.win.at(w.seq)
}

// scored reports whether the next row of w is there, and either before from or scored by all of versions.
func (b *Book) scored(w *walk, from int64, versions ...int64) bool {
	if w.seq >= b.win.end() {
		return false
	}
	part := b.win.at(w.seq)
	p := &b.win.parts[part]
	row := p.row(w.idx[part])
	if p.offsets[row] < from {
		return true
	}
	for _, v := range versions {
		if v != 0 && isUnscored(p.losses[v].loss[row]) {
			return false
		}
	}
	return true
}

// from is the first offset of a partition that counts for c.
func (b *Book) from(c *candidate, part int) int64 {
	return max(c.cut[part], lower(b.champion.Cut, part), lower(b.anchor.Cut, part))
}

// take moves c on by one row, and reports whether it is time to look at it.
func (b *Book) take(c *candidate) bool {
	part, at := b.step(&c.walk)
	p := &b.win.parts[part]
	if p.offsets[at] < b.from(c, part) {
		return false
	}
	r, ok := p.known(at)
	if !ok {
		return false
	}
	r.own = float64(p.losses[c.version].loss[at])
	if !finite(r.own) {
		c.wild = true
		return true
	}
	r.champion, r.anchor = p.lossOr(r.prior, b.champion.Version, at), p.lossOr(r.prior, b.anchor.Version, at)
	c.add(r, b.cfg.Gate.Margin)
	return c.whole()
}

// facts is how c stands.
func (b *Book) facts(c *candidate) Facts {
	f := Facts{Mechanics: c.mech, Rows: c.rows, Events: c.events, Wild: c.wild, Lagging: b.watches() && b.reign.lead < lagging}
	if c.rows == 0 {
		return f
	}
	f.Loss = c.own / c.weight
	f.Prior = c.against(0, c.prior, &c.vsPrior)
	if b.champion.Version != 0 {
		f.Champion = c.against(b.champion.Version, c.champion, &c.vsChampion)
		if b.anchor.Version != b.champion.Version {
			f.Anchor = c.against(b.anchor.Version, c.anchor, &c.vsAnchor)
		}
	}
	return f
}

// judge carries out what follows from c's rows so far.
func (b *Book) judge(c *candidate) {
	f := b.facts(c)
	switch v := f.verdict(b.cfg.Gate); v.Decision {
	case tidemill.Published:
		b.publish(c, v)
	case tidemill.Rejected:
		b.decide(c, v.Decision, "")
		b.drop(c)
		b.fill()
	default:
		b.makeRoom()
	}
}

// makeRoom gives the place of the candidate that has had its rows and leads by next to nothing to one that waits.
func (b *Book) makeRoom() {
	if b.waiting == nil || len(b.candidates) < b.places {
		return
	}
	var worst *candidate
	least := hopeless
	for _, c := range b.candidates {
		f := b.facts(c)
		if !f.enough(b.cfg.Gate) {
			continue
		}
		lead := f.Prior.lead()
		if f.Champion.There {
			lead = min(lead, f.Champion.lead())
		}
		if lead < least {
			worst, least = c, lead
		}
	}
	if worst == nil {
		return
	}
	b.supersede(worst, fmt.Sprintf("undecided after %s fresh rows with a lead of %.1f, the smallest of %s: version %d takes its test slot",
		number(worst.rows), least, some(len(b.candidates), "one candidate", "candidates"), b.waiting.version))
	b.drop(worst)
	b.fill()
}

// some says how many there are.
func some(n int, one, many string) string {
	if n == 1 {
		return one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// hopeless is the lead below which a candidate makes room for a newer one.
const hopeless = 1.0

// decide records a decision on c with the evidence as it stands; why replaces the reason.
func (b *Book) decide(c *candidate, decision, why string) {
	v, reason, checks := Decide(b.cfg.Gate, b.facts(c))
	if why != "" {
		reason = why
	}
	b.out = append(b.out, Outcome{Decision: tidemill.Decision{
		Model: b.cfg.Model, Version: c.version, Decision: decision, Provisional: v.Provisional && decision == tidemill.Published, Reason: reason, By: byGate, Evidence: checks,
	}})
}

func (b *Book) supersede(c *candidate, why string) { b.decide(c, tidemill.Superseded, why) }

func (b *Book) publish(c *candidate, v Verdict) {
	anchor := b.anchor
	lead, swings := c.superior.Errors()
	if b.champion.Version == 0 || swings >= leastSwings && lead >= needed(b.cfg.Gate.Alpha, b.cfg.Gate.MinExamples) {
		anchor = Serving{c.version, c.cut}
	}
	b.decide(c, tidemill.Published, "")
	o := &b.out[len(b.out)-1]
	o.Champion = &tidemill.Champion{
		Model: b.cfg.Model, Version: c.version, Anchor: anchor.Version, Kind: KindGate, Provisional: v.Provisional, By: byGate, Why: o.Decision.Reason,
	}
	b.enthrone(Serving{c.version, c.cut}, anchor)
	b.begin(c.walk, v.Provisional, false)
	b.reign.proof, b.reign.young = c.sample, true
}

// enthrone makes a version the champion: older candidates are superseded, newer ones start
// again against it.
func (b *Book) enthrone(champion, anchor Serving) {
	keep := b.candidates[:0:0]
	for _, c := range b.candidates {
		switch {
		case c.version < champion.Version:
			b.supersede(c, fmt.Sprintf("version %d was published first", champion.Version))
		case c.version > champion.Version:
			keep = append(keep, c)
		}
	}
	b.candidates = keep
	if w := b.waiting; w != nil && w.version <= champion.Version {
		b.waiting = nil
		if w.version < champion.Version {
			b.supersede(w, fmt.Sprintf("version %d was published first", champion.Version))
		}
	}
	b.champion, b.anchor = champion, anchor
	b.cfg.From = nil // it was about the one before
	b.restartAll()
}

// keepLosses remembers losses of exactly the versions that are compared.
func (b *Book) keepLosses() {
	needed := map[int64]bool{}
	for _, s := range [...]Serving{b.champion, b.anchor} {
		if s.Version != 0 {
			needed[s.Version] = true
			b.win.model(s.Version, s.Cut)
		}
	}
	for _, c := range b.candidates {
		needed[c.version] = true
	}
	for v := range b.win.parts[0].losses {
		if !needed[v] {
			b.win.forget(v)
		}
	}
}

func (b *Book) drop(c *candidate) {
	b.candidates = slices.DeleteFunc(b.candidates, func(x *candidate) bool { return x == c })
	b.keepLosses()
}

// fill gives a free place to the candidate that waits for one.
func (b *Book) fill() {
	if b.waiting != nil && len(b.candidates) < b.places {
		c := b.waiting
		b.waiting = nil
		b.admit(c)
	}
}

// choose makes a version champion without a test; instead says why there is none.
func (b *Book) choose(e ByHand, instead string) error {
	o, err := chosen(&b.cfg, e, instead)
	if err != nil {
		return err
	}
	b.out = append(b.out, o)
	s := Serving{e.Version, e.Cut.Clone()}
	b.enthrone(s, s)
	b.begin(b.last(), false, e.By != byGate)
	return nil
}

// chosen is the outcome of a choice without a test, or what speaks against it.
func chosen(cfg *Config, e ByHand, instead string) (Outcome, error) {
	switch {
	case e.Version <= 0 || len(e.Cut) != cfg.Partitions:
		return Outcome{}, tidemill.Invalid("version %d with a cut of %d partitions cannot be made champion", "name a stored version", e.Version, len(e.Cut))
	case e.Kind != KindPromote && e.Kind != KindRollback:
		return Outcome{}, tidemill.Invalid("a decision by hand of kind %q", "promote or rollback", e.Kind)
	case e.By == "" || e.Why == "":
		return Outcome{}, tidemill.Invalid("a %s without who or why", "both are recorded", e.Kind)
	}
	v, reason, checks := Decide(mechanical(cfg.Gate), Facts{Mechanics: e.Mechanics})
	if v.Decision != tidemill.Published {
		return Outcome{}, tidemill.Invalid("version %d cannot be made champion: %s", "this check also applies to manual promotion", e.Version, reason)
	}
	checks[len(checks)-1].Detail = instead
	return Outcome{
		Decision: tidemill.Decision{Model: cfg.Model, Version: e.Version, Decision: tidemill.Published, Reason: e.Why, By: e.By, Evidence: checks},
		Champion: &tidemill.Champion{Model: cfg.Model, Version: e.Version, Anchor: e.Version, Kind: e.Kind, By: e.By, Why: e.Why},
	}, nil
}
