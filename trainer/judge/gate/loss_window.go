package gate

import (
	"math"
	"sort"

	"github.com/tidemill/tidemill"
)

// unscored marks a row on which a model has not been scored. It is a NaN with a bit pattern that no computation
// produces. Incoming NaNs are stored with a different pattern.
var unscored = math.Float32frombits(0x7fc0_7c0d)

const unscoredBits = 0x7fc0_7c0d

func isUnscored(x float32) bool { return math.Float32bits(x) == unscoredBits }

// lossWindow holds a Book's most recent rows in order of arrival, with the loss of each model that was scored on them. Each
// row has an absolute index within its partition, and a sequence number over all partitions. Both only grow.
type lossWindow struct {
	size  int // maximum number of rows to keep
	parts []partitionLossWindow
	order []int32 // partition of each kept row, in arrival order
	head  int     // number of dropped entries at the front of lossWindow.order
	first int64   // sequence number of the oldest kept row
}

// partitionLossWindow holds the window's rows of one partition, in offset order.
type partitionLossWindow struct {
	offsets []int64
	prior   []float32
	weight  []float32
	event   []bool // whether each row has a minority label
	losses  map[int64]*lossColumn
	head    int   // number of dropped entries at the front of the per-row slices
	base    int64 // absolute index of the oldest kept row
	next    int64 // offset after the last row seen; -1 before the first
}

// lossColumn is one model's losses, aligned with partitionLossWindow.offsets.
type lossColumn struct {
	loss   []float32
	cut    int64 // rows below this offset never count for this model
	scored int64 // absolute index before which no row in the window still needs this model's loss
}

func newLossWindow(partitions, size int) *lossWindow {
	w := &lossWindow{size: size, parts: make([]partitionLossWindow, partitions)}
	for i := range w.parts {
		w.parts[i] = partitionLossWindow{losses: map[int64]*lossColumn{}, next: -1}
	}
	return w
}

// endSequence is the sequence number after the last row.
func (w *lossWindow) endSequence() int64 { return w.first + int64(len(w.order)-w.head) }

// partitionAt returns the partition of the row with sequence number seq, which must be kept.
func (w *lossWindow) partitionAt(seq int64) int { return int(w.order[w.head+int(seq-w.first)]) }

// addModelColumn adds a column for the losses of a version with the given cut, unless it has one.
func (w *lossWindow) addModelColumn(version int64, cut tidemill.Cut) {
	for i := range w.parts {
		p := &w.parts[i]
		if p.losses[version] != nil {
			continue
		}
		c := &lossColumn{loss: make([]float32, len(p.offsets)), scored: p.base, cut: cutOffsetOrZero(cut, i)}
		for j := range c.loss {
			c.loss[j] = unscored
		}
		p.losses[version] = c
	}
}

// dropModelColumn drops a model's losses.
func (w *lossWindow) dropModelColumn(version int64) {
	for i := range w.parts {
		delete(w.parts[i].losses, version)
	}
}

// endIndex is the absolute index after the last row.
func (p *partitionLossWindow) endIndex() int64 { return p.base + int64(len(p.offsets)-p.head) }

// weightEventAndBaselineLoss returns the weight, event flag and baseline loss of the row at a position. It returns false if the row does not
// count.
func (p *partitionLossWindow) weightEventAndBaselineLoss(at int) (r rowLosses, ok bool) {
	r = rowLosses{weight: float64(p.weight[at]), event: p.event[at], prior: float64(p.prior[at])}
	return r, r.weight > 0 && isFinite(r.weight) && isFinite(r.prior)
}

// versionLossOrDefault returns a version's loss on the row at a position. It returns constant if the window lacks that version or the
// loss is not finite.
func (p *partitionLossWindow) versionLossOrDefault(constant float64, version int64, at int) float64 {
	if c := p.losses[version]; c != nil {
		if x := float64(c.loss[at]); isFinite(x) {
			return x
		}
	}
	return constant
}

// positionOf converts the absolute index i to a position in p's slices.
func (p *partitionLossWindow) positionOf(i int64) int { return p.head + int(i-p.base) }

// firstPositionFromOffset returns the position of the first kept row with an offset ≥ offset.
func (p *partitionLossWindow) firstPositionFromOffset(offset int64) int {
	return p.head + sort.Search(len(p.offsets)-p.head, func(i int) bool { return p.offsets[p.head+i] >= offset })
}

// firstUnscoredOffset returns the first offset at which a version still has to be scored. It ignores the rows before the given
// offset.
func (p *partitionLossWindow) firstUnscoredOffset(version, from int64) int64 {
	c := p.losses[version]
	if c == nil {
		return from
	}
	p.skipScored(c)
	i := max(p.positionOf(c.scored), p.firstPositionFromOffset(max(from, c.cut)))
	for i < len(p.offsets) && !isUnscored(c.loss[i]) {
		i++
	}
	if i < len(p.offsets) {
		return p.offsets[i]
	}
	return max(from, c.cut, p.next)
}

// skipScored advances c.scored past the rows that need no more scoring.
func (p *partitionLossWindow) skipScored(c *lossColumn) {
	c.scored = max(c.scored, p.base)
	for i := p.positionOf(c.scored); i < len(c.loss) && (p.offsets[i] < c.cut || !isUnscored(c.loss[i])); i++ {
		c.scored++
	}
}

// append adds a new row, marked as unscored for every model, and returns its position.
func (w *lossWindow) append(part int, offset int64, prior, weight float32, event bool) int {
	p := &w.parts[part]
	p.offsets = append(p.offsets, offset)
	p.prior = append(p.prior, prior)
	p.weight = append(p.weight, weight)
	p.event = append(p.event, event)
	for _, c := range p.losses {
		c.loss = append(c.loss, unscored)
	}
	w.order = append(w.order, int32(part))
	return len(p.offsets) - 1
}

// trim drops the oldest rows beyond the window's size.
func (w *lossWindow) trim() {
	for len(w.order)-w.head > w.size {
		p := &w.parts[w.order[w.head]]
		p.head++
		p.base++
		w.head++
		w.first++
		if p.head > 1024 && p.head > len(p.offsets)/2 {
			p.compact()
		}
	}
	if w.head > 1024 && w.head > len(w.order)/2 {
		w.order = append(w.order[:0], w.order[w.head:]...)
		w.head = 0
	}
}

func (p *partitionLossWindow) compact() {
	p.offsets = append(p.offsets[:0], p.offsets[p.head:]...)
	p.prior = append(p.prior[:0], p.prior[p.head:]...)
	p.weight = append(p.weight[:0], p.weight[p.head:]...)
	p.event = append(p.event[:0], p.event[p.head:]...)
	for _, c := range p.losses {
		c.loss = append(c.loss[:0], c.loss[p.head:]...)
	}
	p.head = 0
}

// canonicalizeNaN replaces any NaN by the standard NaN, so that it cannot be mistaken for unscored.
func canonicalizeNaN(x float32) float32 {
	if x != x {
		return float32(math.NaN())
	}
	return x
}

// cutOffsetOrZero returns the offset of c in partition p, or 0 if c is shorter.
func cutOffsetOrZero(c tidemill.Cut, p int) int64 {
	if p < len(c) {
		return c[p]
	}
	return 0
}
