package windowed

import (
	"math"

	"github.com/apache/arrow-go/v18/arrow"
)

// This file computes sums, means and standard deviations with about 106 bits, and rounds them once at the end. The result then
// depends only on the window's values, and not on how tiles divide them: the sum of one value is that value, and so is the mean of
// equal values.

// doubleDouble is the number high + low, where high is that number rounded to a float64 (Dekker, "A floating-point technique for
// extending the available precision", 1971). Conversions keep the compiler from fusing operations, so all processors agree.
type doubleDouble struct{ high, low float64 }

// exactSum returns a + b without rounding.
func exactSum(a, b float64) doubleDouble {
	s := a + b
	part := s - a
	return doubleDouble{s, (a - (s - part)) + (b - part)}
}

func (x doubleDouble) plus(y doubleDouble) doubleDouble {
	highs, lows := exactSum(x.high, y.high), exactSum(x.low, y.low)
	s := exactSum(highs.high, highs.low+lows.high)
	return exactSum(s.high, s.low+lows.low)
}

func (x doubleDouble) minus(y doubleDouble) doubleDouble {
	return x.plus(doubleDouble{-y.high, -y.low})
}

func (x doubleDouble) times(y doubleDouble) doubleDouble {
	p := float64(x.high * y.high)
	return exactSum(p, math.FMA(x.high, y.high, -p)+(float64(x.high*y.low)+float64(x.low*y.high)))
}

func (x doubleDouble) dividedBy(n float64) doubleDouble {
	q := x.high / n
	return exactSum(q, (math.FMA(-q, n, x.high)+x.low)/n)
}

// fromInt64 returns v without rounding.
func fromInt64(v int64) doubleDouble { return exactSum(float64(v>>32<<32), float64(v&math.MaxUint32)) }

// toInt64 returns the integer x, and whether it fits.
func (x doubleDouble) toInt64() (int64, bool) {
	return int64(x.high) + int64(x.low), math.Abs(x.high) < 1<<63
}

// maxMoment is the limit of a value in moments, which keeps sums of squares finite.
const maxMoment = 1e140

// moments summarizes a set of numbers. The zero value is the empty set.
type moments struct {
	count   float64
	sum     doubleDouble
	squares doubleDouble // sum of the squared distances from the mean; only keepStddev computes it
}

// add adds the numbers of o, for an aggregate of the given kind (Chan, Golub and LeVeque, "Updating formulae and a pairwise algorithm
// for computing sample variances", 1979).
func (m *moments) add(o moments, kind storedValueKind) {
	if kind == keepStddev && m.count > 0 && o.count > 0 {
		gap := o.mean().minus(m.mean())
		between := gap.times(gap).times(doubleDouble{high: float64(m.count * o.count)}).dividedBy(m.count + o.count)
		m.squares = m.squares.plus(between)
	}
	if kind == keepStddev {
		m.squares = m.squares.plus(o.squares)
	}
	m.count, m.sum = m.count+o.count, m.sum.plus(o.sum)
}

func (m *moments) mean() doubleDouble { return m.sum.dividedBy(m.count) }

// doubleDoubleWords is the number of words of a doubleDouble. Each float64 is stored as writeStoredValue writes it.
const doubleDoubleWords = 6

func readDoubleDouble(w []float32) doubleDouble {
	first, _ := readStoredValue(w)
	second, _ := readStoredValue(w[3:])
	return doubleDouble{math.Float64frombits(first), math.Float64frombits(second)}
}

func writeDoubleDouble(w []float32, x doubleDouble) {
	writeStoredValue(w, math.Float64bits(x.high), false)
	writeStoredValue(w[3:], math.Float64bits(x.low), false)
}

// momentsOfTile reads a tile from the measure's part of a page.
func (m *pageSection) momentsOfTile(page []float32, tile int) moments {
	out, w := moments{count: float64(page[tile])}, page[pageTiles+m.wordsPerTile()*tile:]
	if m.keep != keepCount {
		out.sum = readDoubleDouble(w)
	}
	if m.keep == keepStddev {
		out.squares = readDoubleDouble(w[doubleDoubleWords:])
	}
	return out
}

// addToMomentsOfTile adds x to a tile in the measure's part of a page. It reports false if x or the tile's count is too large.
func (m *pageSection) addToMomentsOfTile(page []float32, tile int, x doubleDouble) bool {
	if page[tile] >= maxCount || math.Abs(x.high) > maxMoment {
		return false
	}
	all, w := m.momentsOfTile(page, tile), page[pageTiles+m.wordsPerTile()*tile:]
	all.add(moments{count: 1, sum: x}, m.keep)
	page[tile]++
	if m.keep != keepCount {
		writeDoubleDouble(w, all.sum)
	}
	if m.keep == keepStddev {
		writeDoubleDouble(w[doubleDoubleWords:], all.squares)
	}
	return true
}

// setFromMoments sets row i of an output column to the aggregate of the given kind.
func (to *outputColumn) setFromMoments(i int, kind storedValueKind, of moments) {
	if kind == keepSum && to.typ.ID() == arrow.INT64 && (math.Trunc(of.sum.high) != of.sum.high || math.Trunc(of.sum.low) != of.sum.low) {
		to.convertSumsToFloats()
	}
	to.valid[i] = true
	switch {
	case kind == keepCount:
		to.whole[i] = int64(of.count)
	case of.count == 0, kind == keepStddev && of.count == 1:
		to.valid[i] = false
	case kind == keepStddev:
		to.real[i] = math.Sqrt(of.squares.dividedBy(of.count - 1).high)
	case kind == keepMean:
		to.real[i] = of.mean().high
	case to.typ.ID() == arrow.INT64:
		to.whole[i], to.valid[i] = of.sum.toInt64()
	default:
		to.real[i] = of.sum.high
	}
}
