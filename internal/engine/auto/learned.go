package auto

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/engine"
)

// learned is the whole state. It implements engine.Learned.
type learned struct {
	*view
	total   float64  // of all weights
	columns []column // by number
	classes []class
	gains   []float64 // by column, since pairs were last chosen
	next    int64     // row from which they are chosen again; 0: never
	skipped int64     // batches that had other pairs than those in force
	seasons seasons   // of jobs that have trees
	epochs  epochs    // under an embargo
	born    int64     // row from which the job's age counts

	delta   delta
	scratch []float64
	sorted  []float32
}

// column is what is known of a number's values.
type column struct {
	count int64
	m2    float64 // sum of squared deviations from the mean
	next  int64   // count at which the edges are looked at again
	ring  []float32
}

// class is what is known of a class beside its head.
type class struct {
	weight, sum float64 // of labels
	m2          float64 // regression: of deviations from the mean label
	slow, pairs solver
	served      solver
	lean        float64 // share of served that goes to the trees: 0 but at the end of a job
}

func newLearned(p *plan) *learned {
	l := &learned{view: newView(p), columns: make([]column, p.numbers), classes: make([]class, p.classes), gains: make([]float64, p.columns), next: firstChoice}
	for j := range l.columns {
		l.columns[j] = column{next: p.firstEdges(), ring: make([]float32, recent)}
	}
	spread := 8.0
	if p.regression {
		spread = 2
	}
	for k := range l.classes {
		c := &l.classes[k]
		c.slow = newSolver(p.inputs, 10, spread/float64(p.inputs))
		c.pairs = newSolver(headSize, 0.1, 0.1)
		c.served = newMix(p.servedSize)
		l.publish(k)
	}
	l.ask(20 * int64(p.inputs))
	l.scratch = make([]float64, max(p.inputs, headSize))
	l.seasons = newSeasons(p)
	return l
}

// Pairs are chosen at this row, and again at ten times as many, up to the last one.
const (
	firstChoice = 200
	lastChoice  = 20_000
)

func (l *learned) walk(c *codec) {
	l.view.walk(c, 0)
	c.float(&l.total)
	for j := range l.columns {
		col := &l.columns[j]
		c.whole(&col.count)
		c.float(&col.m2)
		c.whole(&col.next)
		c.floats32(col.ring)
	}
	for k := range l.classes {
		s := &l.classes[k]
		for _, f := range []*float64{&s.weight, &s.sum, &s.m2} {
			c.float(f)
		}
		s.slow.walk(c)
		s.pairs.walk(c)
		s.served.walk(c)
		if l.plan.parts > boosted {
			c.float(&s.lean)
		}
	}
	c.floats(l.gains)
	c.whole(&l.next)
	c.whole(&l.skipped)
	if l.plan.embargo() {
		l.epochs.walk(c)
	}
	if c.aged {
		c.whole(&l.born)
	}
}

// format begins the whole state and its public part; a delta has its own, and so have both of a job with trees, and of one
// with an embargo. A job that renews writes the aged formats, and reads the others too.
const (
	formatState       = 1
	formatDelta       = 2
	formatGrownState  = 3
	formatGrownDelta  = 4
	formatGrownRecent = 5
	formatDatedState  = 6
	formatDatedDelta  = 7

	formatAgedState      = 8
	formatAgedDatedState = 9
	formatAgedRecent     = 10
)

// aged returns the format that adds the fields of renewal to another, or the same one if it has no such fields.
func aged(format uint64) uint64 {
	switch format {
	case formatGrownState:
		return formatAgedState
	case formatDatedState:
		return formatAgedDatedState
	case formatGrownRecent:
		return formatAgedRecent
	}
	return format
}

func (p *plan) begin(c *codec, format uint64) {
	switch {
	case format > formatDelta:
	case p.embargo():
		format += formatDatedState - formatState
	case p.parts > boosted:
		format += formatGrownState - formatState
	}
	newest := format
	if p.renews {
		newest = aged(format)
	}
	is := newest
	c.word(&is)
	if c.aged = is != format; c.err == nil && is != format && is != newest {
		c.err = corrupt("the state is of another kind")
	}
}

// AppendBinary implements engine.Learned.
func (l *learned) AppendBinary(dst []byte) ([]byte, error) {
	c := codec{data: dst, writing: true}
	l.plan.begin(&c, formatState)
	l.walk(&c)
	return c.data, c.err
}

// AppendPublic implements engine.Learned.
func (l *learned) AppendPublic(dst []byte) ([]byte, error) { return l.AppendPublicSince(dst, 0) }

// Frozen implements engine.Freezer. It names the trees.
func (l *learned) Frozen() uint64 { return l.grown.number }

// AppendPublicSince implements engine.Freezer.
func (l *learned) AppendPublicSince(dst []byte, known uint64) ([]byte, error) {
	c := codec{data: dst, writing: true}
	l.plan.begin(&c, formatState)
	l.view.walk(&c, known)
	return c.data, c.err
}

// AppendRecent implements engine.RecentKeeper.
func (l *learned) AppendRecent(dst []byte) ([]byte, error) {
	if l.plan.parts == boosted {
		return dst, nil
	}
	c := codec{data: dst, writing: true}
	l.plan.begin(&c, formatGrownRecent)
	l.seasons.walk(&c)
	return c.data, c.err
}

// LoadRecent implements engine.RecentKeeper.
func (l *learned) LoadRecent(data []byte) error {
	if l.plan.parts == boosted && len(data) == 0 {
		return nil
	}
	s := newSeasons(l.plan)
	c := codec{data: data}
	l.plan.begin(&c, formatGrownRecent)
	s.walk(&c)
	if err := c.end(); err != nil {
		return err
	}
	l.seasons = s
	return nil
}

// loadLearned also converts the state of a job without trees, and that of a job which differs in having an embargo.
func loadLearned(p *plan, data []byte) (*learned, error) {
	var format uint64
	if len(data) >= 8 {
		format = binary.LittleEndian.Uint64(data)
	}
	undated, dated := format == formatState || aged(format) == formatAgedState, aged(format) == formatAgedDatedState
	if p.embargo() && undated || !p.embargo() && p.parts > boosted && dated {
		was := *p
		was.delay = tidemill.Delay{Forever: !p.embargo()}
		l, err := loadLearned(&was, data)
		if err == nil {
			l.switchEmbargo(p)
		}
		return l, err
	}
	if was := p.withoutTrees(); was != nil && format == formatState {
		l, err := loadLearned(was, data)
		if err == nil {
			l.plant(p)
		}
		return l, err
	}
	l := newLearned(p)
	c := codec{data: data}
	l.plan.begin(&c, formatState)
	l.walk(&c)
	if err := c.end(); err != nil {
		return nil, err
	}
	for k := range l.classes { // what a head shares with its solver
		l.publish(k)
	}
	l.wait()
	return l, nil
}

// wait puts trees off until there are as many rows as was learned of, or as can be kept: those of fewer would be worse than what is there. It
// is forgotten once the last rows are loaded.
func (l *learned) wait() {
	l.seasons.due = max(firstTrees, min(l.rows, int64(l.seasons.window())))
}

// plant turns the state of a job without trees into that of one with them.
func (l *learned) plant(p *plan) {
	l.plan = p
	for k := range l.classes {
		for range p.servedSize - boosted {
			l.heads[k].now.widen()
			l.classes[k].served.widen()
		}
		l.publish(k)
	}
	l.seasons = newSeasons(p)
	l.wait()
}

// widen adds an input to a mix.
func (s *solver) widen() {
	n := len(s.w)
	wide := newSolver(n+1, mixVariance, mixVariance)
	copy(wide.w, s.w)
	for i := range n {
		copy(wide.p[i*(n+1):], s.p[i*n:(i+1)*n])
	}
	*s = wide
}

// Merge implements engine.Learned.
func (l *learned) Merge(data []byte) error {
	if len(data) == 0 {
		return nil
	}
	d := &l.delta
	c := codec{data: data}
	l.plan.begin(&c, formatDelta)
	d.walk(l.plan, &c)
	if err := c.end(); err != nil {
		return err
	}
	if d.rows == 0 {
		if d.final && l.plan.embargo() { // else the last version would lack the labels of a whole epoch
			l.end()
		}
		return nil
	}
	if l.plan.parts > boosted {
		l.before(d.rows)
	}
	for i := range d.rows {
		for j, x := range d.numbers[i*l.plan.numbers : (i+1)*l.plan.numbers] {
			l.observe(j, x)
		}
	}
	for j, g := range d.gains {
		l.gains[j] += g
	}
	for k := range l.classes {
		l.classes[k].lean = 0
		l.count(k, d)
		l.publish(k)
		if !d.unset {
			l.solve(k, d)
		}
	}
	if !d.unset && d.choice != l.choice {
		l.skipped++
	}
	l.rows += int64(d.rows)
	l.total += d.total
	l.weight = l.total / float64(l.rows)
	if l.next > 0 && l.rows >= l.next {
		l.choose()
	}
	if l.plan.embargo() {
		l.advance(d)
	}
	if age := l.rows - l.born; l.plan.parts > boosted && age >= pruneAt && age-int64(d.rows) < pruneAt {
		l.prune()
	}
	if l.plan.parts > boosted && !d.unset {
		l.seasons.add(d)
		if l.plan.renews && l.seasons.rise.count(d.rows) {
			l.renew()
		}
	}
	if d.final {
		l.end()
	}
	if l.plan.parts > boosted {
		l.begin()
	}
	return nil
}

// observe takes one value of a number.
func (l *learned) observe(j int, x float32) {
	if x-x != 0 {
		return
	}
	c := &l.columns[j]
	c.ring[c.count%recent] = x
	c.count++
	n := float64(c.count)
	d := float64(x) - l.mean[j]
	if c.count > 20 { // one outlier moves the moments by ten deviations at most
		if sd := math.Sqrt(c.m2 / n); sd > 0 {
			d = clip(d, 10*sd)
		}
	}
	l.mean[j] += d / n
	c.m2 += d * (d - d/n)
	l.invert[j] = 0
	if sd := math.Sqrt(c.m2 / n); sd > 0 {
		l.invert[j] = 1 / sd
	}
	if c.count == 2 {
		l.low[j] = 1
	}
	if c.count >= c.next {
		l.cut(j)
	}
}

// cut makes the edges of a number of its recent values. Once there are as many as are kept, edges stand still, for weights belong to
// them, until most values lie outside: then the column's unit has changed.
func (l *learned) cut(j int) {
	c := &l.columns[j]
	n := min(c.count, recent)
	c.next = c.count + n
	edges := l.edges[j*(buckets+1) : (j+1)*(buckets+1)]
	if c.count > recent {
		outside := int64(0)
		for _, x := range c.ring {
			if x < edges[0] || x > edges[buckets] {
				outside++
			}
		}
		if 2*outside <= n {
			return
		}
	}
	l.low[j] = 2
	l.sorted = append(l.sorted[:0], c.ring[:n]...)
	slices.Sort(l.sorted)
	for q := range edges {
		edges[q] = l.sorted[min(int(n)-1, int(float64(q)*float64(n-1)/buckets+0.5))]
	}
}

// count adds the labels of a batch to those of a class.
func (l *learned) count(k int, d *delta) {
	c, h := &l.classes[k], &l.heads[k]
	if l.plan.regression && l.rows == 0 {
		h.off = float64(d.labels[0])
		h.least, h.greatest = h.off, h.off
	}
	for i, label := range d.labels {
		y, w := l.plan.target(label, k), d.weights[i]
		c.weight += w
		if !l.plan.regression {
			c.sum += w * y
			continue
		}
		h.least, h.greatest = min(h.least, y), max(h.greatest, y)
		if c.weight > 0 {
			from := y - h.off - c.sum // the mean so far
			c.sum += w * from / c.weight
			c.m2 += w * from * (y - h.off - c.sum)
		}
	}
}

// publish fills in a class's head.
func (l *learned) publish(k int) {
	c, h := &l.classes[k], &l.heads[k]
	h.slow, h.pairs, h.served = c.slow.w, c.pairs.w, c.served.w
	if c.lean > 0 {
		h.served = leaning(c.served.w, c.lean)
	}
	if !l.plan.regression {
		h.prior = (c.sum + 0.5) / (c.weight + 1)
		h.odds, h.info, h.sd = logit(h.prior), h.prior*(1-h.prior), 1
		return
	}
	h.prior, h.odds, h.info, h.sd = c.sum, 0, 1, 1
	if c.weight > 0 {
		variance := c.m2 / c.weight
		if !(variance > 1e-12*c.sum*c.sum) { // labels are all alike, whatever their unit
			variance = max(variance, 1e-12)
		}
		h.sd = math.Sqrt(variance)
	}
}

// How much a solver forgets: the slow part and the pairs, and the mixes.
const (
	forget       = 1e-4
	forgetMix    = 1e-3
	forgetServed = 2e-4 // the served mix, in jobs with trees
)

// solve takes what a batch says of a class.
func (l *learned) solve(k int, d *delta) {
	c, h, said, p := &l.classes[k], &l.heads[k], &d.heads[k], l.plan
	reach := p.reach()
	at := func(i, part int) float64 { return float64(said.scores[i*p.parts+part]) }
	y := func(i int) float64 { return p.target(d.labels[i], k) - h.off }
	l.take(&c.slow, &said.slow, d, said.info, func(i int, x []float64) (g, info float64) {
		g, info = p.miss(clip(dot(c.slow.w, x), reach), y(i))
		return p.bound(g, h.sd, l.rows, 10*len(x)), info
	})
	if d.choice == l.choice {
		l.take(&c.pairs, &said.pairs, d, said.info, func(i int, x []float64) (g, info float64) {
			g, info = p.miss(clip(at(i, slow)+dot(c.pairs.w, x), reach), y(i))
			return p.bound(g, h.sd, l.rows, 10*len(x)), info
		})
	}
	var now, served [mostMixed]float64
	unit, forgets := 1/(said.sd*said.sd), forgetMix
	if p.parts > boosted {
		forgets = forgetServed
	}
	for i := range d.rows {
		now = [mostMixed]float64{said.sd, at(i, slow), at(i, paired), at(i, fast), at(i, network)}
		served = [mostMixed]float64{said.sd, at(i, slow), at(i, paired), at(i, network)}
		for part := boosted; part < p.parts; part++ {
			now[part+1], served[part] = at(i, part), at(i, part)
		}
		p.mixEarlier(served[p.parts:], d.numbers, i, h.off, at(i, paired))
		copy(now[1+p.parts:], served[p.parts:p.servedSize])
		if l.grown.of(k) != nil {
			g, _ := p.miss(at(i, boosted), y(i))
			l.seasons.echoes[k].add(clip(g/said.sd, 3))
		}
		w := d.weights[i] * unit
		if !p.embargo() {
			score := dot(h.now.w, now[:p.nowSize])
			h.trusts[0] = h.trusts[0].learn(p, l.rows, said.prior, said.sd, score, y(i), d.weights[i])
			g, info := p.miss(score, y(i))
			g = p.bound(g, said.sd, l.rows, mixReach)
			h.now.step(now[:p.nowSize], w*g, w*info, forgetMix, said.info*unit, l.scratch[:p.nowSize])
		}
		score := dot(c.served.w, served[:p.servedSize])
		h.trusts[1] = h.trusts[1].learn(p, l.rows, said.prior, said.sd, score, y(i), d.weights[i])
		g, info := p.miss(score, y(i))
		g = p.bound(g, said.sd, l.rows, mixReach)
		if p.renews {
			l.seasons.rise.sum += w * g * g
		}
		c.served.step(served[:p.servedSize], w*g, w*info, forgets, said.info*unit, l.scratch[:p.servedSize])
	}
}

// ask has workers tell of every row for so many rows, or for as many as can be afforded: each costs inputs².
func (l *learned) ask(rows int64) {
	if l.plan.plain {
		return
	}
	l.each = l.rows + min(rows, 1<<30/int64(l.plan.inputs*l.plan.inputs))
}

// take gives a batch's sums to a solver. miss says how far off it is at one row.
func (l *learned) take(s *solver, from *sums, d *delta, unit float64, miss func(i int, x []float64) (g, info float64)) {
	n := len(s.w)
	if !from.every {
		// Rows that say more than all before them, as when a column begins to vary, would together turn the weights too
		// far, for none of them sees the others. They are passed over, and those that follow taken one by one.
		unknown := 0.0
		for j, sq := range from.x[2*n:] {
			unknown += s.p[j*n+j] * sq
		}
		if !(unknown*from.info <= float64(d.rows)) && !l.plan.plain {
			l.ask(20 * inBatch)
			return
		}
		s.step(from.x[n:2*n], 0, from.info, forget, unit, l.scratch[:n])
		s.turn(from.x[:n])
		return
	}
	for i := range d.rows {
		x := from.x[i*n : (i+1)*n]
		g, info := miss(i, x)
		s.step(x, d.weights[i]*g, d.weights[i]*info, forget, unit, l.scratch[:n])
	}
}

// choose takes the pairs of the most useful columns. Pairs that stay keep their place, and what is known of them.
func (l *learned) choose() {
	switch {
	case l.next < l.gather:
		l.next = l.gather
	case l.next*10 <= lastChoice:
		l.next *= 10
	default:
		l.next = 0
	}
	order := make([]int32, l.plan.columns)
	for j := range order {
		order[j] = int32(j)
	}
	slices.SortStableFunc(order, func(a, b int32) int { return cmp.Compare(l.gains[b], l.gains[a]) })
	order = order[:min(len(order), useful)]
	clear(l.gains)
	var want [][2]int32
	for i, a := range order {
		for _, b := range order[i+1:] {
			want = append(want, [2]int32{min(a, b), max(a, b)})
		}
	}
	if len(want) == 0 {
		return
	}
	var kept [mostPairs]bool
	fresh := want[:0:0]
	for _, w := range want {
		if i := slices.Index(l.pairs[:l.chosen], w); i >= 0 {
			kept[i] = true
		} else {
			fresh = append(fresh, w)
		}
	}
	at := 0
	for _, w := range fresh {
		for kept[at] {
			at++
		}
		l.pairs[at], kept[at] = w, true
		for k := range l.classes {
			l.classes[k].pairs.renew(2+at, 0.1)
		}
	}
	l.chosen = len(want)
	l.choice++
}

// renew forgets what is known of one input.
func (s *solver) renew(i int, variance float64) {
	n := len(s.w)
	s.w[i] = 0
	for j := range n {
		s.p[i*n+j], s.p[j*n+i] = 0, 0
	}
	s.p[i*n+i] = variance
}

var _ engine.Learned = (*learned)(nil)
