package gate

import (
	"fmt"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
)

// MaxUnderTest is the maximum number of candidates that a Book tests at a time.
const MaxUnderTest = 8

// Serving names a version that serves, or served, with the cut it was trained to.
type Serving struct {
	Version int64
	Cut     tidemill.Cut
}

// Config holds the settings and the initial state of either kind of gate, Book or Line.
type Config struct {
	Model      string
	Partitions int
	Gate       tidemill.GateSpec
	// Delay is the job's label.delay. If it is set, a Line also takes Delayed events.
	Delay tidemill.Delay
	// Regression is true if the losses are half the squared error. Reasons then give the RMSE.
	Regression bool
	// Binary is true if the losses are the log losses of a binary label. A Line then also reports how well the rows are ranked.
	Binary bool
	// LabelOffset is the job's label.offset, which the labels and predictions in events lack.
	LabelOffset float64
	// LossName is the value of tidemill.ServedLoss.Name.
	LossName string
	// OwnBaseline is the name of the baseline that the job's task supplies, or empty for the constant baseline. Under a Line, such a
	// baseline also serves before the first version does.
	OwnBaseline string
	// GraphLoss is set if the job's graph computes the losses. The labels then say nothing: none is rare, and they cannot be stuck.
	GraphLoss *tidemill.GraphLoss
	// NoLabel is true if the job has no label, and therefore no loss. Its gate is off, and an operator's choice of
	// champion holds until the gate itself chooses one.
	NoLabel bool
	// FewVersions is true if the job makes only the versions that a Line needs (few_versions.go).
	FewVersions bool
	// LateVersions is true if the job plans no versions early in its initial backlog.
	LateVersions bool
	// Champion is the serving version; its Version is 0 if none serves. Anchor is the reference against which gradual
	// degradation is measured; if its Version is 0, the champion is the anchor.
	Champion, Anchor Serving
	// Provisional is true if Champion is not proven yet. ByHand is true if an operator chose Champion; the gate then
	// does not withdraw it.
	Provisional, ByHand bool
	// LiveUpdates is true if the champion record lets live updates serve on top of Champion.
	LiveUpdates bool
	// Withdrawn is the withdrawn version if the constant baseline currently serves in its place. Versions up to that
	// one are not candidates.
	Withdrawn int64
	// From is the cut from which Champion is monitored. In partitions where the champion's own cut is later, monitoring
	// starts there.
	From tidemill.Cut
	// Window is the number of scored rows to keep, over all partitions; 0 means twice MaxExamples. When the window is
	// full, the oldest row is dropped, and does not count for candidates that have not reached it yet. A row takes
	// about 60 bytes.
	Window int
}

// baselineName returns the name of the baseline with its article, for messages.
func (c *Config) baselineName() string { return baselineWithArticle(c.OwnBaseline) }

// baselineWithArticle is baselineName for a value of Config.OwnBaseline.
func baselineWithArticle(own string) string {
	if own != "" {
		return "the " + own
	}
	return "the constant baseline"
}

// Book tests the candidates of one model, several at a time. It is a step function: the caller passes it events and
// carries out the outcomes. Equal sequences of events give equal outcomes, however the rows of a partition are split
// into Rows events. It belongs to one goroutine.
//
// A candidate is tested on the rows after its own cut, the champion's and the anchor's. Rows are counted in the order
// in which the Book first saw them, and only once all compared versions have been scored on them. When the champion
// changes, the remaining candidates restart their tests against the new champion, on the rows in the window.
type Book struct {
	cfg        Config
	win        *lossWindow
	champion   Serving
	anchor     Serving         // the anchor; it may be the champion itself
	monitor    championMonitor // comparison of the champion with the baseline
	floor      int64           // versions up to this number are not candidates
	majority   majorityLabel
	ended      bool
	candidates []*candidate
	waiting    *candidate      // the newest candidate that found no free test slot; nil if there is none
	tally      servedLossTally // losses of the served predictions since the last call of Tell
	slots      int
	out        []Outcome
	metrics    *tidemill.TaskMetrics // only reported, with the served loss
}

type candidate struct {
	version int64
	cut     tidemill.Cut
	mech    Mechanics
	lossWindowCursor
	comparisonSample
	nonFinite bool // the candidate's loss was not finite on some row
}

// lossWindowCursor is a cursor into the window: it points to the next row to process.
type lossWindowCursor struct {
	seq int64   // sequence number of the next row
	idx []int64 // for each partition, the absolute index of its next row to process
}

// NewBook returns a Book, or an error that wraps ErrInvalid if cfg is invalid.
func NewBook(cfg Config) (*Book, error) {
	if cfg.Partitions < 1 {
		return nil, tidemill.Invalid("the gate is configured with %d partitions", "a topic has at least one", cfg.Partitions)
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
	b := &Book{cfg: cfg, win: newLossWindow(cfg.Partitions, cfg.Window), champion: cfg.Champion, anchor: cfg.Anchor, floor: cfg.Withdrawn, slots: MaxUnderTest}
	b.startMonitor(b.oldestCursor(), cfg.Provisional, cfg.ByHand)
	b.syncLossColumns()
	return b, nil
}

// Step applies one event and returns the resulting decisions, in order. An invalid event is refused with ErrInvalid and
// changes nothing.
func (b *Book) Step(e Event) ([]Outcome, error) {
	b.out = nil
	var err error
	switch e := e.(type) {
	case Offer:
		err = b.addCandidate(e)
	case Rows:
		err = b.addRows(e)
	case ByHand:
		err = b.forceChampion(e, e.Kind+" by an operator: the gate's tests were skipped")
	case Fallback:
		err = b.forceChampion(ByHand{Version: e.Version, Cut: e.Cut, Kind: KindRollback, By: byGate, Why: e.Why, Mechanics: e.Mechanics}, "it has served before, so it was not tested again")
	case End:
		b.decideRemainingCandidates()
	default:
		err = tidemill.Invalid("unknown event %T", "", e)
	}
	if err == nil {
		b.processScoredRows()
	}
	out := b.out
	b.out = nil
	return out, err
}

// Champion returns the serving version. Its Version is 0 if none serves.
func (b *Book) Champion() Serving { return b.champion }

// Anchor returns the version against which gradual degradation is measured. Its Version is 0 if no version serves.
func (b *Book) Anchor() Serving { return b.anchor }

func (b *Book) addCandidate(e Offer) error {
	switch {
	case e.Version <= 0:
		return tidemill.Invalid("version %d was offered", "versions count from 1", e.Version)
	case len(e.Cut) != b.cfg.Partitions:
		return tidemill.Invalid("version %d has a cut of %d partitions, the stream has %d", "", e.Version, len(e.Cut), b.cfg.Partitions)
	case e.Version == b.champion.Version || b.findCandidate(e.Version) != nil || b.waiting != nil && b.waiting.version == e.Version:
		return tidemill.Invalid("version %d was offered twice", "a version is offered once", e.Version)
	}
	if e.Places > 0 {
		b.slots = min(e.Places, MaxUnderTest)
	}
	c := &candidate{version: e.Version, cut: e.Cut.Clone(), mech: e.Mechanics}
	b.restartTest(c)
	if e.Version < b.champion.Version {
		b.supersedeCandidate(c, fmt.Sprintf("version %d serves already", b.champion.Version))
		return nil
	}
	if e.Version <= b.floor {
		b.supersedeCandidate(c, fmt.Sprintf("version %d has served since, and was withdrawn", b.floor))
		return nil
	}
	f := b.evidenceFor(c)
	switch v := f.verdict(b.cfg.Gate); {
	case v.Decision == tidemill.Published && b.cfg.NoLabel && b.monitor.byHand: // nothing else would keep a spoilt job from serving again
		b.supersedeCandidate(c, fmt.Sprintf("version %d serves, because an operator chose it", b.champion.Version))
		return nil
	case v.Decision == tidemill.Published:
		b.publish(c, v)
		return nil
	case v.Decision == tidemill.Rejected, v.at != CheckRows && v.at != CheckPrior:
		b.decide(c, v.Decision, "")
		return nil
	}
	if len(b.candidates) < b.slots {
		b.startTest(c)
		return nil
	}
	// All test slots are taken, so only the newest of the remaining candidates is kept.
	older := b.waiting
	if older != nil && older.version > c.version {
		older, c = c, older
	}
	b.waiting = c
	if older != nil {
		b.supersedeCandidate(older, fmt.Sprintf("%s being tested, and version %d arrived before a test slot was free", formatCount(b.slots, "another version was", "other versions were"), c.version))
	}
	b.evictWeakestForWaiting()
	return nil
}

func (b *Book) startTest(c *candidate) {
	b.win.addModelColumn(c.version, c.cut)
	b.restartTest(c)
	i, _ := slices.BinarySearchFunc(b.candidates, c.version, func(x *candidate, v int64) int { return int(x.version - v) })
	b.candidates = slices.Insert(b.candidates, i, c)
}

func (b *Book) findCandidate(version int64) *candidate {
	for _, c := range b.candidates {
		if c.version == version {
			return c
		}
	}
	return nil
}

// restartTest restarts c's test against the current champion and anchor, from the oldest row in the window.
func (b *Book) restartTest(c *candidate) {
	c.comparisonSample, c.nonFinite, c.lossWindowCursor = comparisonSample{}, false, b.oldestCursor()
}

func (b *Book) restartAllTests() {
	b.syncLossColumns()
	for _, c := range b.candidates {
		b.restartTest(c)
	}
	b.startWaitingCandidateTest()
}

// oldestCursor returns a cursor at the oldest row in the window. The method last returns one at the next row to arrive.
func (b *Book) oldestCursor() lossWindowCursor {
	w := lossWindowCursor{seq: b.win.first, idx: make([]int64, b.cfg.Partitions)}
	for p := range w.idx {
		w.idx[p] = b.win.parts[p].base
	}
	return w
}

func (b *Book) cursorAtWindowEnd() lossWindowCursor {
	w := lossWindowCursor{seq: b.win.endSequence(), idx: make([]int64, b.cfg.Partitions)}
	for p := range w.idx {
		w.idx[p] = b.win.parts[p].endIndex()
	}
	return w
}

// advanceCursor advances w by one row, and returns that row's partition and its position in the partition's slices.
func (b *Book) advanceCursor(w *lossWindowCursor) (part, at int) {
	part = b.win.partitionAt(w.seq)
	at = b.win.parts[part].positionOf(w.idx[part])
	w.seq++
	w.idx[part]++
	return part, at
}

// cursorOffsets returns the offset of w's next row in each partition. If that row has not arrived yet, it returns the offset
// after the last row seen.
func (b *Book) cursorOffsets(w *lossWindowCursor) tidemill.Cut {
	out := make(tidemill.Cut, len(w.idx))
	for i := range out {
		p := &b.win.parts[i]
		if at := p.positionOf(max(w.idx[i], p.base)); at < len(p.offsets) {
			out[i] = p.offsets[at]
		} else {
			out[i] = max(p.next, cutOffsetOrZero(b.cfg.From, i), cutOffsetOrZero(b.champion.Cut, i))
		}
	}
	return out
}

func (b *Book) addRows(e Rows) error {
	if err := b.validateRowsEvent(e); err != nil {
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
				event = b.majority.event(e.Labels[i])
			}
			row = b.win.append(e.Partition, offset, canonicalizeNaN(e.Prior[i]), weight, event)
			p.next = offset + 1
		} else if row = p.firstPositionFromOffset(offset); row == len(p.offsets) || p.offsets[row] != offset {
			continue // the row has been dropped from the window
		}
		for version, losses := range e.Losses {
			if c := p.losses[version]; c != nil && isUnscored(c.loss[row]) {
				c.loss[row] = canonicalizeNaN(losses[i])
			}
		}
		b.processScoredRows()
		b.win.trim()
	}
	p.next = max(p.next, e.Range.Next)
	return nil
}

func (b *Book) validateRowsEvent(e Rows) error {
	if e.Partition < 0 || e.Partition >= b.cfg.Partitions {
		return tidemill.Invalid("got rows of partition %d, but the topic has %d partitions", "", e.Partition, b.cfg.Partitions)
	}
	if e.Range.First < 0 || e.Range.Next < e.Range.First {
		return tidemill.Invalid("invalid range of rows %v", "a range starts at 0 or above and does not end before it starts", e.Range)
	}
	n := e.Range.Next - e.Range.First
	last := e.Range.First - 1
	if e.Offsets != nil {
		n = int64(len(e.Offsets))
		for _, o := range e.Offsets {
			if o <= last || o >= e.Range.Next {
				return tidemill.Invalid("offset %d follows offset %d in range %v", "offsets must increase and lie within their range", o, last, e.Range)
			}
			last = o
		}
	} else {
		last = e.Range.Next - 1
	}
	for v, l := range e.Losses {
		if int64(len(l)) != n {
			return tidemill.Invalid("got %d losses of version %d for %d rows", "", len(l), v, n)
		}
	}
	p := &b.win.parts[e.Partition]
	if last >= p.next && int64(len(e.Prior)) != n {
		return tidemill.Invalid("got %d baseline losses for %d rows", "each new row needs the baseline's loss", len(e.Prior), n)
	}
	if e.Weights != nil && int64(len(e.Weights)) != n || e.Labels != nil && int64(len(e.Labels)) != n {
		return tidemill.Invalid("got %d weights and %d labels for %d rows", "give one per row, or none", len(e.Weights), len(e.Labels), n)
	}
	if e.Range.First > p.next {
		for _, c := range b.candidates {
			if from := max(p.next, b.firstTestOffset(c, e.Partition)); from < e.Range.First {
				return tidemill.Invalid("rows %v of partition %d are missing, but version %d must be tested on them",
					"score from the offsets that Wants gives", tidemill.Range{First: from, Next: e.Range.First}, e.Partition, c.version)
			}
		}
	}
	return nil
}

// processScoredRows feeds all fully scored rows to the champion's monitor and to the candidates, starting with the candidate that
// is furthest behind. It carries out the decisions that result.
func (b *Book) processScoredRows() {
	for {
		r := &b.monitor
		if b.hasChampionToMonitor() {
			if r.seq < b.win.first {
				r.lossWindowCursor = b.oldestCursor()
			}
			if b.isNextRowScored(&r.lossWindowCursor, max(b.champion.Cut[b.nextRowPartition(&r.lossWindowCursor)], cutOffsetOrZero(b.cfg.From, b.nextRowPartition(&r.lossWindowCursor))), b.champion.Version) {
				b.addMonitorRow()
				continue
			}
		}
		var next *candidate
		for _, c := range b.candidates {
			if c.seq < b.win.first {
				c.lossWindowCursor = b.oldestCursor()
			}
			if (next == nil || c.seq < next.seq) && b.isNextRowScored(&c.lossWindowCursor, b.firstTestOffset(c, b.nextRowPartition(&c.lossWindowCursor)), c.version, b.champion.Version, b.anchor.Version) {
				next = c
			}
		}
		if next == nil {
			return
		}
		if b.addRowToTest(next) {
			b.decideIfReady(next)
		}
	}
}

// nextRowPartition returns the partition of w's next row, or 0 if that row has not arrived yet.
func (b *Book) nextRowPartition(w *lossWindowCursor) int {
	if w.seq >= b.win.endSequence() {
		return 0
	}
	return b.win.partitionAt(w.seq)
}

// isNextRowScored reports whether w's next row has arrived and either lies before offset from or has been scored by all the
// given versions.
func (b *Book) isNextRowScored(w *lossWindowCursor, from int64, versions ...int64) bool {
	if w.seq >= b.win.endSequence() {
		return false
	}
	part := b.win.partitionAt(w.seq)
	p := &b.win.parts[part]
	row := p.positionOf(w.idx[part])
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

// firstTestOffset returns the first offset of a partition that counts in the test of candidate c. Neither c, the champion nor the
// anchor was trained on the rows from there on.
func (b *Book) firstTestOffset(c *candidate, part int) int64 {
	return max(c.cut[part], cutOffsetOrZero(b.champion.Cut, part), cutOffsetOrZero(b.anchor.Cut, part))
}

// addRowToTest advances c by one row, and reports whether c should now be tested for a decision.
func (b *Book) addRowToTest(c *candidate) bool {
	part, at := b.advanceCursor(&c.lossWindowCursor)
	p := &b.win.parts[part]
	if p.offsets[at] < b.firstTestOffset(c, part) {
		return false
	}
	r, ok := p.weightEventAndBaselineLoss(at)
	if !ok {
		return false
	}
	if isRefused(p.losses[c.version].loss[at]) {
		return false
	}
	r.own = float64(p.losses[c.version].loss[at])
	if !isFinite(r.own) {
		c.nonFinite = true
		return true
	}
	r.champion, r.anchor = p.versionLossOrDefault(r.prior, b.champion.Version, at), p.versionLossOrDefault(r.prior, b.anchor.Version, at)
	c.add(r, b.cfg.Gate.Margin)
	return c.isBlockComplete()
}

// evidenceFor returns the evidence gathered for c so far.
func (b *Book) evidenceFor(c *candidate) Facts {
	f := Facts{Regression: b.cfg.Regression, OwnBaseline: b.cfg.OwnBaseline, Mechanics: c.mech, Rows: c.rows, Events: c.events, Wild: c.nonFinite, Lagging: b.hasChampionToMonitor() && b.monitor.lead < lagging}
	if c.rows == 0 {
		return f
	}
	f.Loss = c.own / c.weight
	f.Prior = c.comparisonWith(0, c.prior, &c.vsPrior)
	if b.champion.Version != 0 {
		f.Champion = c.comparisonWith(b.champion.Version, c.champion, &c.vsChampion)
		if b.anchor.Version != b.champion.Version {
			f.Anchor = c.comparisonWith(b.anchor.Version, c.anchor, &c.vsAnchor)
		}
	}
	return f
}

// decideIfReady publishes or rejects c if its rows so far allow a decision.
func (b *Book) decideIfReady(c *candidate) {
	f := b.evidenceFor(c)
	switch v := f.verdict(b.cfg.Gate); v.Decision {
	case tidemill.Published:
		b.publish(c, v)
	case tidemill.Rejected:
		b.decide(c, v.Decision, "")
		b.dropCandidate(c)
		b.startWaitingCandidateTest()
	default:
		b.evictWeakestForWaiting()
	}
}

// evictWeakestForWaiting gives a test slot to the waiting candidate. It supersedes the candidate with the smallest lead,
// provided that this one has had its minimum number of rows and its lead is below evictionLead.
func (b *Book) evictWeakestForWaiting() {
	if b.waiting == nil || len(b.candidates) < b.slots {
		return
	}
	var worst *candidate
	least := evictionLead
	for _, c := range b.candidates {
		f := b.evidenceFor(c)
		if !f.hasEnoughRows(b.cfg.Gate) {
			continue
		}
		lead := f.Prior.lossLeadIfReliable()
		if f.Champion.There {
			lead = min(lead, f.Champion.lossLeadIfReliable())
		}
		if lead < least {
			worst, least = c, lead
		}
	}
	if worst == nil {
		return
	}
	b.supersedeCandidate(worst, fmt.Sprintf("undecided after %s unseen rows, with a lead of %.1f standard errors, the smallest of %s; version %d takes its test slot",
		formatThousands(worst.rows), least, formatCount(len(b.candidates), "one candidate", "candidates"), b.waiting.version))
	b.dropCandidate(worst)
	b.startWaitingCandidateTest()
}

// formatCount formats a count. It returns the given singular text if n is 1, and otherwise n followed by the given plural
// text.
func formatCount(n int, one, many string) string {
	if n == 1 {
		return one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// evictionLead is the lead, in standard errors, below which a candidate gives up its test slot to a newer one.
const evictionLead = 1.0

// decide records a decision on c with its current evidence. If why is not empty, it replaces the generated reason.
func (b *Book) decide(c *candidate, decision, why string) {
	v, reason, checks := Decide(b.cfg.Gate, b.evidenceFor(c))
	if b.cfg.NoLabel && v.Decision == tidemill.Published {
		reason = "its files and probe rows passed the checks; without a label there is no loss to compare"
	}
	if why != "" {
		reason = why
	}
	b.out = append(b.out, Outcome{Decision: tidemill.Decision{
		Model: b.cfg.Model, Version: c.version, Decision: decision, Provisional: v.Provisional && decision == tidemill.Published, Reason: reason, By: byGate, Evidence: checks,
	}})
}

func (b *Book) supersedeCandidate(c *candidate, why string) { b.decide(c, tidemill.Superseded, why) }

func (b *Book) publish(c *candidate, v Verdict) {
	anchor := b.anchor
	lead, swings := c.superior.Errors()
	if b.champion.Version == 0 || swings >= leastSwings && lead >= requiredLead(b.cfg.Gate.Alpha, b.cfg.Gate.MinExamples) {
		anchor = Serving{c.version, c.cut}
	}
	b.decide(c, tidemill.Published, "")
	o := &b.out[len(b.out)-1]
	o.Champion = &tidemill.Champion{
		Model: b.cfg.Model, Version: c.version, Anchor: anchor.Version, Kind: KindGate, Provisional: v.Provisional, By: byGate, Why: o.Decision.Reason,
	}
	b.setChampion(Serving{c.version, c.cut}, anchor)
	b.startMonitor(c.lossWindowCursor, v.Provisional, false)
	b.monitor.proof, b.monitor.publishedHere = c.comparisonSample, true
}

// setChampion makes a version the champion. Older candidates are superseded, and newer ones restart their tests against
// it.
func (b *Book) setChampion(champion, anchor Serving) {
	keep := b.candidates[:0:0]
	for _, c := range b.candidates {
		switch {
		case c.version < champion.Version:
			b.supersedeCandidate(c, fmt.Sprintf("version %d was published first", champion.Version))
		case c.version > champion.Version:
			keep = append(keep, c)
		}
	}
	b.candidates = keep
	if w := b.waiting; w != nil && w.version <= champion.Version {
		b.waiting = nil
		if w.version < champion.Version {
			b.supersedeCandidate(w, fmt.Sprintf("version %d was published first", champion.Version))
		}
	}
	b.champion, b.anchor = champion, anchor
	b.cfg.From = nil // Config.From was valid only for the previous champion
	b.restartAllTests()
}

// syncLossColumns makes the window hold losses for exactly the champion, the anchor and the candidates.
func (b *Book) syncLossColumns() {
	needed := map[int64]bool{}
	for _, s := range [...]Serving{b.champion, b.anchor} {
		if s.Version != 0 {
			needed[s.Version] = true
			b.win.addModelColumn(s.Version, s.Cut)
		}
	}
	for _, c := range b.candidates {
		needed[c.version] = true
	}
	for v := range b.win.parts[0].losses {
		if !needed[v] {
			b.win.dropModelColumn(v)
		}
	}
}

func (b *Book) dropCandidate(c *candidate) {
	b.candidates = slices.DeleteFunc(b.candidates, func(x *candidate) bool { return x == c })
	b.syncLossColumns()
}

// startWaitingCandidateTest gives a free test slot to the waiting candidate.
func (b *Book) startWaitingCandidateTest() {
	if b.waiting != nil && len(b.candidates) < b.slots {
		c := b.waiting
		b.waiting = nil
		b.startTest(c)
	}
}

// forceChampion makes a version the champion without a test. The last argument explains why the test was skipped, and is
// stored as evidence.
func (b *Book) forceChampion(e ByHand, instead string) error {
	o, err := forcedChampionOutcome(&b.cfg, e, instead)
	if err != nil {
		return err
	}
	b.out = append(b.out, o)
	s := Serving{e.Version, e.Cut.Clone()}
	b.setChampion(s, s)
	b.startMonitor(b.cursorAtWindowEnd(), false, e.By != byGate)
	return nil
}

// forcedChampionOutcome returns the outcome of making a version the champion without a test. It returns an error if the order
// is invalid or the version fails a mechanical check.
func forcedChampionOutcome(cfg *Config, e ByHand, instead string) (Outcome, error) {
	switch {
	case e.Version <= 0 || len(e.Cut) != cfg.Partitions:
		return Outcome{}, tidemill.Invalid("version %d with a cut of %d partitions cannot be made champion", "name a stored version", e.Version, len(e.Cut))
	case e.Kind != KindPromote && e.Kind != KindRollback:
		return Outcome{}, tidemill.Invalid("unknown kind of manual decision %q", "use promote or rollback", e.Kind)
	case e.By == "" || e.Why == "":
		return Outcome{}, tidemill.Invalid("a %s needs a user name and a reason", "both are recorded", e.Kind)
	}
	v, reason, checks := Decide(withoutStatisticalTests(cfg.Gate), Facts{Mechanics: e.Mechanics})
	if v.Decision != tidemill.Published {
		return Outcome{}, tidemill.Invalid("version %d cannot be made champion: %s", "this check also applies to manual promotion", e.Version, reason)
	}
	checks[len(checks)-1].Detail = instead
	return Outcome{
		Decision: tidemill.Decision{Model: cfg.Model, Version: e.Version, Decision: tidemill.Published, Reason: e.Why, By: e.By, Evidence: checks},
		Champion: &tidemill.Champion{Model: cfg.Model, Version: e.Version, Anchor: e.Version, Kind: e.Kind, By: e.By, Why: e.Why},
	}, nil
}
