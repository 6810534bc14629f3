package mixture

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// An item's popularity is the number of its events, each faded by the rows that have followed it. It is counted with several
// half-lives, each eight times the one before.
const (
	halfLives    = 5
	shortestBits = 8 // the shortest half-life has 2^shortestBits rows
	longestBits  = shortestBits + 3*(halfLives-1)
)

// counts holds a number for each half-life.
type counts [halfLives]float64

// halfLifeBits returns the binary logarithm of half-life k.
func halfLifeBits(k int) int { return shortestBits + 3*k }

const fractionBits = longestBits / 2

// coarseFades and fineFades hold the factors for the upper and the lower bits of a fraction of a half-life.
var coarseFades, fineFades = func() (coarse, fine [1 << fractionBits]float64) {
	for i := range coarse {
		coarse[i] = kernel.Exp(-math.Ln2 * float64(i) / (1 << fractionBits))
		fine[i] = kernel.Exp(-math.Ln2 * float64(i) / (1 << longestBits))
	}
	return coarse, fine
}()

// fade returns the factor by which a count of half-life k fades in a number of rows.
func fade(k int, rows int64) float64 {
	const gone = 100 // halvings; a float32 still holds the result as a normal number
	bits := halfLifeBits(k)
	halvings := max(0, rows) >> bits
	if halvings >= gone {
		return 0
	}
	fraction := max(0, rows) & (1<<bits - 1) << (longestBits - bits)
	return coarseFades[fraction>>fractionBits] * fineFades[fraction&(1<<fractionBits-1)] * math.Float64frombits(uint64(1023-halvings)<<52)
}

// totalsAfter returns the sum of all items' counts after a number of rows.
func totalsAfter(rows int64) (totals counts) {
	for k := range totals {
		totals[k] = (1 - fade(k, rows)) / (1 - fade(k, 1))
	}
	return totals
}

// leadersLen is the number of items in a leaders list.
const leadersLen = 1024

// leaders lists the most popular items of one half-life, in descending order. Fading does not change that order, so an item
// moves only when it is counted.
type leaders []leader

type leader struct {
	id    uint64
	level float64 // see levelOf
}

// levelOf returns the binary logarithm of a count of half-life k, plus the number of half-lives in the rows so far. It stays the
// same while the count fades.
func levelOf(k int, count float64, rows int64) float64 {
	return kernel.Log(count)/math.Ln2 + math.Ldexp(float64(rows), -halfLifeBits(k))
}

// countAt is the inverse of levelOf.
func (l leader) countAt(k int, rows int64) float64 {
	return kernel.Exp(max(-700, math.Ln2*(l.level-math.Ldexp(float64(rows), -halfLifeBits(k)))))
}

// raise returns the list after an item has been counted.
func (l leaders) raise(item leader) leaders {
	if len(l) == leadersLen && item.level <= l[leadersLen-1].level {
		return l
	}
	was := 0
	for was < len(l) && l[was].id != item.id {
		was++
	}
	switch was {
	case leadersLen:
		was--
	case len(l):
		l = append(l, item)
	default:
		item.level = max(item.level, l[was].level) // a rounding error must not lower it
	}
	at, _ := slices.BinarySearchFunc(l[:was], item.level, func(other leader, level float64) int {
		if other.level >= level {
			return -1
		}
		return 1
	})
	copy(l[at+1:was+1], l[at:was])
	l[at] = item
	return l
}
