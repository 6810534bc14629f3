package mixture

import (
	"math"

	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// These constants give the layout of table rows, which are slices of float32. Time is measured by the number of rows that the job has
// trained on. A tick is a coarser unit of rowsPerTick trained rows.
//
// A row of any table begins with a header of headLen values, as engine.DecayingCountRule requires. The header holds the tick of the item's
// last update, and a decaying count of the item's events. This count is called the item's presence. A row is removed when its presence
// becomes too small. The presence is the same in all three tables, so that an item's rows are removed together.
//
// The values after the header depend on the table:
//
//	items  One value that makes the time of the last update exact: the number of trained rows modulo rowsPerTick.
//	       Then the popularity count for each half-life, as of that update, which is the end of the item's last batch.
//	lists  Entries of three values: two for an item's id, and one for its count. The most recently counted entry is first.
//	       An entry with the id 0 ends a list that is not full.
//	names  One value for the length of the name in bytes. Then the name, with three bytes in each value.
const (
	headLen    = engine.FadingHead + 1
	itemRowLen = headLen + 1 + halfLives
	listLen    = 64
	entryLen   = 3
	listRowLen = headLen + listLen*entryLen

	wordBits = 24 // bits of an integer that one float32 can store exactly
	wordMask = 1<<wordBits - 1

	// rowsPerTick is the number of trained rows in one tick, the unit of time in the tables. An item is removed when a decaying count of
	// its events becomes too small, and that count halves every engine.TicksPerHalving ticks. rowsPerTick is chosen so that this half-life
	// equals the longest half-life of popularity.
	rowsPerTick = 1 << longestBits / engine.TicksPerHalving
	// presencePerEvent sets how long an item is remembered. Each event adds this much to a decaying count, and the item is removed when
	// the count falls below engine.Forgotten. After a single event, this takes two half-lives.
	presencePerEvent = 4 * engine.Forgotten
)

func nameRowLen(bytes int) int { return headLen + 1 + (bytes+2)/3 }

// idOf returns the id of an item, a 48-bit hash of its name. It is never 0.
func idOf(name []byte) uint64 { return max(1, xxh3.Hash(name)>>(64-2*wordBits)) }

// isPresent reports whether a table row's item is still known once the given number of rows has been trained. An item whose event count has
// decayed below engine.Forgotten is unknown, whether or not a parameter server has removed its rows yet.
func isPresent(row []float32, rows int64) bool {
	return engine.DecayedCountAt(row, rows/rowsPerTick) >= engine.Forgotten
}

// lastTick returns the time after which a row's item is forgotten unless it occurs again, or -1 if the row has never been written. The time
// is in ticks of rowsPerTick trained rows.
func lastTick(row []float32) int64 {
	presence := float64(row[engine.FadingHead])
	if presence < engine.Forgotten {
		return -1
	}
	return engine.DecayTickOf(row) + int64(engine.TicksPerHalving*kernel.Log(presence/engine.Forgotten)/math.Ln2)
}

// readCounts returns the popularity counts in an item's table row, decayed to the given number of trained rows. They are 0 for an unknown
// item.
func readCounts(row []float32, rows int64) (c popularityCounts) {
	if !isPresent(row, rows) {
		return c
	}
	age := rows - engine.DecayTickOf(row)*rowsPerTick - int64(row[headLen])
	for k := range c {
		c[k] = float64(row[headLen+1+k]) * fade(k, age)
	}
	return c
}

// writeCounts stores popularity counts in an item's table row. rows is the number of trained rows up to which they have been decayed.
func writeCounts(row []float32, c *popularityCounts, rows int64) {
	engine.SetDecayTick(row, rows/rowsPerTick)
	row[engine.FadingHead] = float32(c[halfLives-1] * presencePerEvent)
	row[headLen] = float32(rows % rowsPerTick)
	for k, count := range c {
		row[headLen+1+k] = max(float32(count), leastCount)
	}
}

// leastCount is the floor for decayed counts. It keeps them above 0, and away from subnormal numbers, which are slow.
const leastCount = 1e-12

// A neighbourList counts the items that occur near one item in users' histories. It has at most listLen entries, the most recently
// counted first. It points into a row of the table of lists, so add changes that row.
type neighbourList []float32

// listOf returns the co-occurrence counts in an item's table row, or nil if the item is unknown once the given number of rows has been
// trained.
func listOf(row []float32, rows int64) neighbourList {
	if !isPresent(row, rows) {
		return nil
	}
	return row[headLen:listRowLen]
}

// entry returns the item and the count of the k-th entry. The id is 0 if the list has no such entry.
func (l neighbourList) entry(k int) (id uint64, count float64) {
	if k*entryLen >= len(l) {
		return 0, 0
	}
	e := l[k*entryLen:][:entryLen]
	return uint64(int64(e[0])<<wordBits | int64(e[1])), float64(e[2])
}

const (
	// protectedEntries is the number of the most recently updated entries in a list of co-occurring items that are never evicted, so that a
	// new entry's count has time to grow.
	protectedEntries = 8
	// listMemory is roughly how many recent co-occurrences an item's list remembers: old counts decay to 1/e while this many are added.
	listMemory = 2000
)

// add adds count to an item's entry, moves it to the front, and decays all counts. In a full list, a new item replaces the smallest
// entry after the first protectedEntries.
func (l neighbourList) add(id uint64, count float32) {
	high, low := float32(id>>wordBits), float32(id&wordMask)
	factor, at := 1-count/listMemory, -1
	for i := 0; i < len(l) && at < 0; i += entryLen {
		if l[i+1] == low && l[i] == high || l[i+2] == 0 {
			at = i
			count += l[i+2]
		}
	}
	if at < 0 {
		at = protectedEntries * entryLen
		for i := at; i < len(l); i += entryLen {
			if l[i+2] <= l[at+2] {
				at = i
			}
		}
	}
	copy(l[entryLen:], l[:at])
	l[0], l[1], l[2] = high, low, count
	for i := 2; i < len(l) && l[i] != 0; i += entryLen {
		if l[i] > leastCount {
			l[i] *= factor
		}
	}
}

// writeName stores an item's name in a row of the table of names. The name must fit.
func writeName(row []float32, name []byte) {
	words := row[headLen:]
	clear(words)
	words[0] = float32(len(name))
	for k, b := range name {
		words[1+k/3] += float32(uint32(b) << (8 * (k % 3)))
	}
}

// appendName appends to dst the name that is stored in a row of the table of names.
func appendName(dst []byte, row []float32) []byte {
	words := row[headLen+1:]
	for k := range min(int(row[headLen]), 3*len(words)) {
		dst = append(dst, byte(int32(words[k/3])>>(8*(k%3))))
	}
	return dst
}
