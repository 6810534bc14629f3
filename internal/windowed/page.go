package windowed

import (
	"slices"

	"github.com/tidemill/tidemill"
)

const (
	pageTiles = 16

	// maxCount is where a tile's count stops: whole numbers up to it are exact in a 32-bit float.
	maxCount = 1 << 24
	// maxWhole is where a tile's sum of whole numbers stops, so that those of all tiles of a window fit into 64 bits; maxReal that of others,
	// in units.
	maxWhole, maxReal = 1 << 56, 1e45
	// maxExact is the limit below which the two words of a sum hold every whole number.
	maxExact = 1 << 48
	// units is how many there are in 1 where a column's numbers are not whole.
	units = 1 << 16
	// mostPages is how many pages a row looks at, at most.
	mostPages = mostTiles/pageTiles + 2
)

// Pages is what was remembered of one partition's log. It belongs to one goroutine.
type Pages struct {
	making
	tables []table // by table of the plan
	clock  clock
}

// Pages returns what is known before a log's first row. Each table has room for so many pages; those that are too old to be
// seen go once it is full.
func (p *Plan) Pages(most int) *Pages {
	m := &Pages{}
	for i := range p.tables {
		room := most
		if p.tables[i].Lasts == ringLasts {
			room = mostRings
		}
		m.tables = append(m.tables, table{words: p.tables[i].Dim, most: room, horizon: p.tables[i].Lasts * hour, index: map[uint64]uint32{}, swept: minTime})
	}
	return m
}

const minTime = -1 << 62

// clock is a partition's: the median of the last rows' times, which a few wrong ones do not move.
type clock struct {
	recent [256]int64
	rows   int64 // that were seen
}

// note takes a row's time.
func (c *clock) note(ms int64) {
	c.recent[c.rows%int64(len(c.recent))] = ms
	c.rows++
}

func (c *clock) now() int64 {
	recent := slices.Clone(c.recent[:min(c.rows, int64(len(c.recent)))])
	slices.Sort(recent)
	return recent[len(recent)/2]
}

// table holds the pages that have as many words.
type table struct {
	words  int
	most   int
	index  map[uint64]uint32 // id → place
	until  []int64           // by place: when nobody looks at the page any more
	chunks [][]float32       // of chunkPages pages each
	free   []uint32

	next    int64 // row from which it is worth while to look for old pages again
	swept   int64 // pages that are of no use after this time are gone
	horizon int64 // for how long a page is of use at most, in milliseconds
}

const chunkPages = 1024

func pageID(key uint64, number int64) uint64 { return tidemill.Mix(key + uint64(number)) }

// find returns a page, or nil.
func (t *table) find(id uint64) []float32 {
	if at, ok := t.index[id]; ok {
		return t.page(at)
	}
	return nil
}

func (t *table) page(at uint32) []float32 {
	lo := int(at%chunkPages) * t.words
	return t.chunks[at/chunkPages][lo : lo+t.words : lo+t.words]
}

// open returns a page that is made where there is none; nil where there is no room.
func (t *table) open(id uint64, until int64, c *clock) []float32 {
	if p := t.find(id); p != nil {
		return p
	}
	if len(t.index) >= t.most && !t.sweep(c) {
		return nil
	}
	var at uint32
	if n := len(t.free); n > 0 {
		at, t.free = t.free[n-1], t.free[:n-1]
		clear(t.page(at))
	} else {
		at = uint32(len(t.until))
		if at%chunkPages == 0 {
			t.chunks = append(t.chunks, make([]float32, min(chunkPages, t.most)*t.words))
		}
		t.until = append(t.until, 0)
	}
	t.index[id], t.until[at] = at, until
	return t.page(at)
}

// sweep drops the pages that no row will look at, and reports whether there is room. What was seen alone decides, so that it
// happens at the same row every time.
func (t *table) sweep(c *clock) bool {
	if c.rows == 0 || c.rows < t.next {
		return false
	}
	now := c.now()
	t.drop(func(until int64) bool { return until < now })
	t.swept = max(t.swept, now)
	if len(t.index) > t.most/2 { // of clocks that run ahead
		t.drop(func(until int64) bool { return until > now+pageTiles*t.horizon })
	}
	t.next = c.rows + int64(t.most/8)
	return len(t.index) < t.most
}

func (t *table) drop(old func(until int64) bool) {
	for id, at := range t.index {
		if old(t.until[at]) {
			delete(t.index, id)
			t.free = append(t.free, at)
		}
	}
}

// high is what the first of a sum's two words counts in.
const high = 1 << 24

// sumOf reads a sum from its two words.
func sumOf(w []float32) float64 { return float64(w[0])*high + float64(w[1]) }

// setSum writes it: whole numbers below 2⁴⁸ as they are, any other to 48 bits, however small or large it is.
func setSum(w []float32, s float64) {
	if i := int64(s); float64(i) == s && -maxExact < i && i < maxExact {
		w[0], w[1] = float32(i>>24), float32(i&(high-1))
		return
	}
	w[0] = float32(s / high)
	w[1] = float32(s - float64(w[0])*high)
}
