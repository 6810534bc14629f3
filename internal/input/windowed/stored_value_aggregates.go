package windowed

import (
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
)

// This file implements the measures that keep a value or a set of values per tile, instead of a sum.

// storedValueKind is the kind of value, such as the minimum, that an aggregate stores for each time bucket (tile).
type storedValueKind uint8

const (
	keepNone storedValueKind = iota
	keepMin
	keepMax
	keepFirst
	keepLast
	keepLag   // the last value before the current row
	keepSince // the time of the last row before the current row
	keepDistinct
	keepRecent // the last n values before the current row (history.go)
	// The remaining kinds keep moments (moments.go).
	keepCount
	keepSum
	keepMean
	keepStddev
)

// keepsMoments reports whether a tile of this kind holds moments.
func (k storedValueKind) keepsMoments() bool { return k >= keepCount }

// momentKinds maps the keys in a job file to the kinds that compute them from moments. Counts, sums and means use these only where
// the smaller and faster tiles of keepNone do not suffice.
var momentKinds = map[string]storedValueKind{
	tidemill.MeasureCount: keepCount, tidemill.MeasureSum: keepSum, tidemill.MeasureMean: keepMean, tidemill.MeasureStddev: keepStddev,
}

// keeps maps the keys in a job file to their keep kinds.
var keeps = map[string]storedValueKind{
	tidemill.MeasureMin: keepMin, tidemill.MeasureMax: keepMax, tidemill.MeasureFirst: keepFirst, tidemill.MeasureLast: keepLast,
	tidemill.MeasureLag: keepLag, tidemill.MeasureSince: keepSince, tidemill.MeasureDistinct: keepDistinct, tidemill.MeasureRecent: keepRecent,
}

// excludesCurrentRow reports whether the aggregate omits the current row.
func (k storedValueKind) excludesCurrentRow() bool {
	return k == keepLag || k == keepSince || k == keepRecent
}

// NeverHoldsCurrentRow reports whether a kind of aggregate, such as tidemill.MeasureLag, reads only earlier rows whatever its
// window is.
func NeverHoldsCurrentRow(kind string) bool { return keeps[kind].excludesCurrentRow() }

// wordsPerTile returns the number of words that the measure needs per tile, apart from its count and sum. A 64-bit value takes
// three words, each holding 22 bits as an exact float32. A set takes setWords.
func (m *pageSection) wordsPerTile() int {
	if m.ordered {
		return latestRows * latestRow
	}
	switch m.keep {
	case keepNone, keepCount:
		return 0
	case keepSum, keepMean:
		return doubleDoubleWords
	case keepStddev:
		return 2 * doubleDoubleWords
	case keepDistinct:
		return setWords
	}
	return 3
}

const (
	wordBits = 22
	nullWord = 1 << wordBits // flag that is added to a stored value's first word to mark it as null
)

func writeStoredValue(w []float32, bits uint64, null bool) {
	w[0], w[1], w[2] = float32(bits&(nullWord-1)), float32(bits>>wordBits&(nullWord-1)), float32(bits>>(2*wordBits))
	if null {
		w[0] += nullWord
	}
}

func readStoredValue(w []float32) (bits uint64, null bool) {
	low := uint64(w[0])
	return low&(nullWord-1) | uint64(w[1])<<wordBits | uint64(w[2])<<(2*wordBits), low >= nullWord
}

// rawValues holds one input value per row, for an aggregate that stores values instead of summing them. Each value is given
// as the bits of an integer, a float or a hash.
type rawValues struct {
	bits  []uint64
	null  []bool // whether each row's value is null
	times []int64
	// integers is true if the bits are those of integers. A column of integers may have been widened to floats since the plan was compiled.
	integers bool
}

// number returns the value of row i, for a measure that keeps moments.
func (r *rawValues) number(i int) doubleDouble {
	if r.integers {
		return fromInt64(int64(r.bits[i]))
	}
	return doubleDouble{high: math.Float64frombits(r.bits[i])}
}

// read fills r with the values in col for measure m. If col is nil, the measure uses only the rows' times.
func (r *rawValues) read(m *pageSection, reader *feature.Reader, col arrow.Array, times []int64) error {
	r.bits, r.null = resize(r.bits, len(times)), resize(r.null, len(times))
	clear(r.null)
	r.times = times
	if col != nil {
		for i := range r.null {
			r.null[i] = col.IsNull(i)
		}
	}
	switch m.keep {
	case keepCount:
		clear(r.bits)
		return nil
	case keepSince:
		for i, t := range times {
			r.bits[i] = uint64(t)
		}
		return nil
	case keepDistinct:
		return reader.Keys(r.bits, 1, col)
	}
	wholes := make([]int64, len(times))
	if r.integers = m.whole && reader.ReadIntegers(wholes, col); r.integers {
		for i, v := range wholes {
			r.bits[i] = uint64(v)
		}
		return nil
	}
	numbers := make([]float64, len(times))
	if err := reader.Numbers(numbers, col); err != nil {
		return err
	}
	for i, v := range numbers {
		r.bits[i] = math.Float64bits(v)
		if m.whole && !m.keep.keepsMoments() {
			r.bits[i] = uint64(int64(math.Round(v)))
		}
		r.null[i] = r.null[i] || v != v
	}
	return nil
}

// storedValueLess orders two kept values.
func (m *pageSection) storedValueLess(a, b uint64) bool {
	if m.whole || m.keep == keepSince {
		return int64(a) < int64(b)
	}
	return math.Float64frombits(a) < math.Float64frombits(b)
}

// storeValueInTile adds row i to a tile in the measure's part of a page. It reports false if the value would overflow the tile.
func (m *pageSection) storeValueInTile(page []float32, tile int, r *rawValues, i int) bool {
	switch {
	case r.null[i] && !m.nulls:
		return true
	case m.keep.keepsMoments():
		return m.addToMomentsOfTile(page, tile, r.number(i))
	case m.ordered:
		addToLatestRowsOfTile(page, tile, r.bits[i], r.null[i], r.times[i])
		return true
	}
	count := &page[tile]
	if m.keep == keepDistinct {
		addToDistinctSet(page[pageTiles+setWords*tile:][:setWords], r.bits[i])
		*count = 1
		return true
	}
	w := page[pageTiles+3*tile:][:3]
	was, _ := readStoredValue(w)
	bits := r.bits[i]
	if *count == 0 || m.keep == keepLast || m.keep == keepLag || m.keep == keepMin && m.storedValueLess(bits, was) || (m.keep == keepMax || m.keep == keepSince) && m.storedValueLess(was, bits) {
		writeStoredValue(w, bits, r.null[i])
	}
	*count = 1
	return true
}

// storedValueResult is the result of one window for an aggregate that stores values instead of summing them, such as a minimum or a
// distinct count.
type storedValueResult struct {
	bits     uint64
	has      bool
	null     bool
	distinct int64
	moments  moments
}

// readWindow evaluates window w for a row with the given tile and time. pages starts at page number first.
func (m *pageSection) readWindow(w *window, pages [][]float32, first, tile, ms int64) (k storedValueResult) {
	if m.ordered {
		return m.latestRowUpTo(w, pages, first, tile, ms)
	}
	var sets [][]float32
	newest := m.keep == keepLast || m.keep == keepLag // whether to scan backwards from the newest tile
	for at := range pages {
		if newest {
			at = len(pages) - 1 - at
		}
		page := pages[at]
		if page == nil {
			continue
		}
		page = page[m.at:]
		from, to := w.coveredTiles(tile, first+int64(at))
		for n := range to - from {
			t := from + n
			if newest {
				t = to - 1 - n
			}
			if page[t] == 0 {
				continue
			}
			if m.keep.keepsMoments() {
				k.moments.add(m.momentsOfTile(page, t), m.keep)
				continue
			}
			if m.keep == keepDistinct {
				sets = append(sets, page[pageTiles+setWords*t:][:setWords])
				continue
			}
			bits, null := readStoredValue(page[pageTiles+3*t:][:3])
			switch {
			case !k.has, m.keep == keepMin && m.storedValueLess(bits, k.bits), (m.keep == keepMax || m.keep == keepSince) && m.storedValueLess(k.bits, bits):
				k.bits, k.null, k.has = bits, null, true
			}
			if newest || m.keep == keepFirst {
				return k
			}
		}
	}
	if m.keep == keepDistinct {
		k.distinct = countDistinct(sets)
	}
	return k
}

// merge merges the result from another partition, where a producer may have put stray rows of the key.
func (k *storedValueResult) merge(m *pageSection, o storedValueResult) {
	k.distinct += o.distinct
	k.moments.add(o.moments, m.keep)
	if o.has && (!k.has || m.keep == keepMin && m.storedValueLess(o.bits, k.bits) || m.keep != keepMin && m.keep != keepFirst && m.storedValueLess(k.bits, o.bits)) {
		k.bits, k.null, k.has = o.bits, o.null, true
	}
}

// setFromStoredValue sets row i of an output column from the result of its window, for an aggregate that stores values instead of
// summing them. ms is the row's time.
func (to *outputColumn) setFromStoredValue(i int, m *pageSection, of storedValueResult, ms int64) {
	if m.keep.keepsMoments() {
		to.setFromMoments(i, m.keep, of.moments)
		return
	}
	to.valid[i] = m.keep == keepDistinct || of.has && !of.null
	switch {
	case m.keep == keepDistinct:
		to.whole[i] = of.distinct
	case m.keep == keepSince:
		to.real[i] = float64(max(0, ms-int64(of.bits))) / 1000
	case m.whole:
		to.whole[i] = int64(of.bits)
	default:
		to.real[i] = math.Float64frombits(of.bits)
	}
}

// For distinct counts, each tile holds a set. The first word is the number of values, followed by up to setWords-1
// hashes. With more values, the first word is -1 and each further word holds four 5-bit registers, from which the count
// is estimated (Flajolet and others, "HyperLogLog", 2007).
const (
	setWords  = 32
	registers = 4 * (setWords - 1)
)

// distinctHash returns the 22-bit hash under which a set stores a value.
func distinctHash(bits uint64) uint32 { return uint32(tidemill.Mix(bits) >> (64 - wordBits)) }

func addToDistinctSet(set []float32, bits uint64) {
	h := distinctHash(bits)
	if set[0] < 0 {
		updateHyperLogLogRegister(set, h)
		return
	}
	n := int(set[0])
	if slices.Contains(set[1:1+n], float32(h)) {
		return
	}
	if n < setWords-1 {
		set[1+n], set[0] = float32(h), float32(n+1)
		return
	}
	all := slices.Clone(set[1:])
	clear(set)
	set[0] = -1
	for _, x := range all {
		updateHyperLogLogRegister(set, uint32(x))
	}
	updateHyperLogLogRegister(set, h)
}

// hyperLogLogRegisterAndRank returns the register for a hash, and the position of the hash's first 1 bit.
func hyperLogLogRegisterAndRank(h uint32) (int, uint32) {
	rest, rank := h/registers, uint32(1)
	for ; rest&1 == 0 && rank < 16; rank++ {
		rest >>= 1
	}
	return int(h % registers), rank
}

func updateHyperLogLogRegister(set []float32, h uint32) {
	at, rank := hyperLogLogRegisterAndRank(h)
	word, shift := &set[1+at/4], 5*(at%4)
	bits := uint32(*word)
	if bits>>shift&31 < rank {
		*word = float32(bits&^(31<<shift) | rank<<shift)
	}
}

// countDistinct returns the number of distinct values in all sets together. It counts hashes exactly unless a set has switched
// to registers.
func countDistinct(sets [][]float32) int64 {
	var listed []uint32
	var top [registers]uint32
	dense := false
	for _, s := range sets {
		if s[0] >= 0 {
			for _, h := range s[1 : 1+int(s[0])] {
				listed = append(listed, uint32(h))
			}
			continue
		}
		dense = true
		for at := range top {
			top[at] = max(top[at], uint32(s[1+at/4])>>(5*(at%4))&31)
		}
	}
	slices.Sort(listed)
	listed = slices.Compact(listed)
	if !dense {
		return int64(len(listed))
	}
	for _, h := range listed {
		at, rank := hyperLogLogRegisterAndRank(h)
		top[at] = max(top[at], rank)
	}
	sum, empty := 0.0, 0
	for _, rank := range top {
		sum += math.Ldexp(1, -int(rank))
		if rank == 0 {
			empty++
		}
	}
	const m = float64(registers)
	n := 0.7213 / (1 + 1.079/m) * m * m / sum
	if n < 2.5*m && empty > 0 {
		n = m * math.Log(m/float64(empty))
	}
	return int64(math.Round(max(n, float64(setWords))))
}
