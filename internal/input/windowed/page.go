package windowed

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill"
)

// # Stored form of pages
//
// Windowed aggregates are stored in pages, each of which covers 16 tiles of event time. Tables whose layout has lasts hold these pages.
// They belong to the job's state, and are not part of any version. lasts is the longest time for which a page is needed, in hours. A row's
// weight is the page:
//
//   - 16 for each measure: the number of values in each tile, up to 2²⁴
//   - 32 more for a measure that is summed: two numbers h and l for each tile. The tile's sum is h·2²⁴ + l, in units of 1 for whole numbers
//     and 2⁻¹⁶ otherwise. A sum that is a whole number of units below 2⁴⁸ has whole h and l; any other has 48 significant bits
//   - 48 more for a least, greatest, first or last value, or the last time: for each tile 64 bits in three whole numbers of 22 bits, the
//     lowest first: a whole number, a 64-bit float, or Unix milliseconds. Adding 2²² to the first number marks a null
//   - 96 more for a precise sum or mean, 192 for a standard deviation: for each tile the sum as two 64-bit floats that add up to it, each
//     in three such numbers; for a standard deviation, then the sum of squared distances from the tile's mean (moments.go). A sum or mean
//     is precise if it excludes the current row, or if an expression reads it and the spec lacks rounded_sums
//   - 512 more for distinct values: 32 words for each tile: the number of hashes, followed by the hashes of 22 bits each; or −1 and 31
//     words with four 5-bit registers each (stored_value_aggregates.go)
//   - 1: the hour since 1970 after which the page is no longer read
//   - 1: the partition whose rows the page aggregates, plus 1; 1 for the merged log of a job with lanes
//
// A page's row has one float of state. It is 1 if the page was found to be expired and has not been written since. The row's id is a hash
// of the key, the page's number and the definition of its aggregates, mixed with the partition (pages_as_table_rows.go).
//
// Windows over the label have such pages in tables named labels.N. Windows in rows share one page in the table labels.ring.N. In place of
// tiles it has the slot that is written next, the number of slots in use, and N slots of three words, each with the bits of a label as a
// 64-bit float (last_labels_ring.go).
//
// A history, and lag, first or last of text, has pages of its own in a table named history.N, or labels.history.N if it reads the label. A
// page spans at least the window. In place of tiles it has these words, each a whole number (history.go):
//
//	floats                               content
//	1                                    the number of slots in use; the newest value comes first
//	1                                    1 if an older value was dropped, else 0
//	2 for each slot                      the milliseconds since the page's start: the low 24 bits, then the others
//	3 more for a number                  its 64 bits, as above
//	1 + ⌈max_bytes / 3⌉ more for a text  its length in bytes, or −1 for a null; then three bytes in each word, the first one lowest
//
// A job with dedup counts each id in the table dedup, whose pages have one count per tile.
//
// Unless it has visible_ties, a job with a time column and no label delay appends these words to the tiles of a page over the label: the
// number of times in use, eight times of two words each, and a copy of one tile (equal_timestamps.go). Its rings are in the table
// labels.ring.timed.N.
//
// Unless it has inexact_delay, a job with a delay in event time appends these words instead: a second set of tiles, which holds only the
// rows of each tile's first time, and those 16 times in two words each (exact_label_delay.go). A window with a period has none, nor has one
// whose tiles are no longer than the step of the job's series.
//
// The labels of a job's series are in the table labels.series. A tile is a step, and the page's number follows the tiles in three words
// (series_forecasts.go). In a window with a period, a tile is a period of local time, and the row's position in it is part of the key.
//
// A job with updates.id has one page per id in the table updates.N. It holds the row's state, 1 if its label was added, and the aggregates
// of its first record (count_first_record_only.go).

const (
	pageTiles = 16

	// maxCount is the limit of a tile's count. A float32 represents all integers up to it exactly.
	maxCount = 1 << 24
	// maxWhole is the limit of a tile's integer sum, chosen so that the sum over a window fits in 64 bits. maxReal is
	// the limit for a sum of floats, after they are scaled by the constant units.
	maxWhole, maxReal = 1 << 56, 1e45
	// maxExact is the limit below which the two words of a sum represent every integer exactly.
	maxExact = 1 << 48
	// units is the factor by which non-integer values are scaled before they are summed.
	units = 1 << 16
	// maxPages is the maximum number of pages that one row reads.
	maxPages = 2*maxTiles/pageTiles + 2
)

// Pages holds the aggregate state of one log. It is not safe for concurrent use.
type Pages struct {
	batchState
	tables []pageTable // page storage, one entry per table of the plan
	clock  medianEventTimeClock
	exact  exactState

	earliest  int64      // lowest value of the clock in the current block of rows; see expireWindowPages
	watermark *watermark // nil unless pages also expire by a watermark; see FollowerPages

	// skipsHistories is set while rows are added whose aggregates are not read. Listing a history costs far more than adding to it.
	skipsHistories bool

	labelled labelledTiles // the newest labels of the plan's horizon group
	series   int           // index of the table of the job's series; -1 if there is none
}

// mostPages is the number of pages in each table if the job sets no lower limit.
const mostPages = 1 << 26

// Limit returns the maximum number of pages in each of a job's tables.
func Limit(s *tidemill.Spec) int {
	if n := s.Train.MaxRows; n > 0 {
		return int(min(n, mostPages))
	}
	return mostPages
}

// Pages returns the empty state before a log's first row, with the job's limit. When a table is full, its expired pages
// are evicted.
func (p *Plan) Pages() *Pages { return p.NewPagesWithLimit(Limit(p.spec)) }

// NewPagesWithLimit is like Pages, but with another limit. The aggregates may then differ from the job's.
func (p *Plan) NewPagesWithLimit(most int) *Pages {
	m := &Pages{series: slices.IndexFunc(p.tables, func(t Table) bool { return t.Name == seriesTable })}
	m.earliest, m.exact = math.MaxInt64, p.newExactState()
	for i := range p.tables {
		limit := most
		if p.tables[i].Lasts == ringLasts {
			limit = maxRings
		}
		m.tables = append(m.tables, pageTable{words: p.tables[i].Dim, limit: limit, horizon: p.tables[i].Lasts * hour, index: map[uint64]uint32{}, swept: minTime})
	}
	return m
}

const minTime = -1 << 62

// medianEventTimeClock estimates a log's current event time as the median time of its latest rows, so a few wrong timestamps do not
// move it.
type medianEventTimeClock struct {
	recent [256]int64
	rows   int64 // number of rows seen so far
}

// observe records a row's time.
func (c *medianEventTimeClock) observe(ms int64) {
	c.recent[c.rows%int64(len(c.recent))] = ms
	c.rows++
}

// latest returns the times of the latest rows, in no particular order.
func (c *medianEventTimeClock) latest() []int64 { return c.recent[:min(c.rows, int64(len(c.recent)))] }

func (c *medianEventTimeClock) now() int64 {
	recent := slices.Clone(c.latest())
	slices.Sort(recent)
	return recent[len(recent)/2]
}

// NewestTime returns the latest time among the last rows, in Unix milliseconds, and whether there are rows. It ignores times
// after limit, unless all are.
func (m *Pages) NewestTime(limit int64) (int64, bool) {
	recent := m.clock.latest()
	if len(recent) == 0 {
		return 0, false
	}
	if slices.Min(recent) > limit {
		return slices.Max(recent), true
	}
	newest := int64(minTime)
	for _, ms := range recent {
		if ms <= limit {
			newest = max(newest, ms)
		}
	}
	return newest, true
}

// pageTable stores pages of one size.
type pageTable struct {
	words  int
	limit  int
	index  map[uint64]uint32 // slot of each page, keyed by page id
	until  []int64           // expiry time of the page in each slot
	newest []int64           // latest time of the rows that a follower has added to each slot; it may be shorter than until
	chunks [][]float32       // page memory, in chunks of chunkPages pages
	free   []uint32

	next    int64 // the next sweep waits until the log has had this many rows
	swept   int64 // time of the last sweep; pages that expired before it have been evicted
	horizon int64 // maximum lifetime of a page, in milliseconds
}

const chunkPages = 1024

func pageID(key uint64, number int64) uint64 { return tidemill.Mix(key + uint64(number)) }

// find returns a page, or nil.
func (t *pageTable) find(id uint64) []float32 {
	if at, ok := t.index[id]; ok {
		return t.page(at)
	}
	return nil
}

func (t *pageTable) page(at uint32) []float32 {
	lo := int(at%chunkPages) * t.words
	return t.chunks[at/chunkPages][lo : lo+t.words : lo+t.words]
}

// findOrCreate returns the page with the given id, creating it if needed. It returns nil if the table is full.
func (t *pageTable) findOrCreate(id uint64, until int64, c *medianEventTimeClock) []float32 {
	page, _ := t.findOrCreateSlot(id, until, c)
	return page
}

// findOrCreateSlot is like findOrCreate, and also returns the page's slot.
func (t *pageTable) findOrCreateSlot(id uint64, until int64, c *medianEventTimeClock) ([]float32, uint32) {
	at, ok := t.index[id]
	if ok {
		return t.page(at), at
	}
	if len(t.index) >= t.limit && !t.evictExpired(c) {
		return nil, 0
	}
	if n := len(t.free); n > 0 {
		at, t.free = t.free[n-1], t.free[:n-1]
		clear(t.page(at))
	} else {
		at = uint32(len(t.until))
		if at%chunkPages == 0 {
			t.chunks = append(t.chunks, make([]float32, min(chunkPages, t.limit)*t.words))
		}
		t.until = append(t.until, 0)
	}
	t.index[id], t.until[at] = at, until
	return t.page(at), at
}

// evictExpired evicts expired pages, and reports whether the table now has space. It depends only on the rows seen, so a
// replay evicts at the same row.
func (t *pageTable) evictExpired(c *medianEventTimeClock) bool {
	if c.rows == 0 || c.rows < t.next {
		return false
	}
	now := c.now()
	t.dropPagesIf(func(until int64) bool { return until < now })
	t.swept = max(t.swept, now)
	if len(t.index) > t.limit/2 { // the table is still over half full, so also evict pages created by timestamps far in the future
		t.dropPagesIf(func(until int64) bool { return until > now+pageTiles*t.horizon })
	}
	t.next = c.rows + int64(t.limit/8)
	return len(t.index) < t.limit
}

func (t *pageTable) dropPagesIf(old func(until int64) bool) {
	for id, at := range t.index {
		if old(t.until[at]) {
			delete(t.index, id)
			t.free = append(t.free, at)
		}
	}
}

// high is the weight of the upper word of a sum. A sum is stored in two float32 words, as upper*high + lower.
const high = 1 << 24

// readSum reads a sum from its two words.
func readSum(w []float32) float64 { return float64(w[0])*high + float64(w[1]) }

// storeSumInWords stores a sum in two words. Integers below 2⁴⁸ are exact. Any other number keeps 48 significant bits, whatever
// its magnitude.
func storeSumInWords(w []float32, s float64) {
	if i := int64(s); float64(i) == s && -maxExact < i && i < maxExact {
		w[0], w[1] = float32(i>>24), float32(i&(high-1))
		return
	}
	w[0] = float32(s / high)
	w[1] = float32(s - float64(w[0])*high)
}
