package mixture

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// An item's popularity is a count of its events that decays exponentially with the number of rows trained since each event. It is
// kept for several half-lives, each eight times the one before.
const (
	halfLives    = 5
	shortestBits = 8 // the shortest half-life has 2^shortestBits rows
	longestBits  = shortestBits + 3*(halfLives-1)
)

// popularityCounts holds a decayed count of events for each half-life, the shortest first.
type popularityCounts [halfLives]float64

// halfLifeBits returns log2 of the k-th half-life of the popularity counts, which is measured in trained rows.
func halfLifeBits(k int) int { return shortestBits + 3*k }

const fractionBits = longestBits / 2

// coarseFades and fineFades are look-up tables for the decay over a fraction of a half-life. The upper bits of the fraction index the
// first, the lower bits index the second, and the decay is the product of both entries.
var coarseFades, fineFades = func() (coarse, fine [1 << fractionBits]float64) {
	for i := range coarse {
		coarse[i] = kernel.Exp(-math.Ln2 * float64(i) / (1 << fractionBits))
		fine[i] = kernel.Exp(-math.Ln2 * float64(i) / (1 << longestBits))
	}
	return coarse, fine
}()

// fade returns the factor by which a popularity count with the k-th half-life decays while the given number of rows is trained.
func fade(k int, rows int64) float64 {
	const gone = 100 // after this many half-lives the factor is taken as 0, which avoids subnormal float32 values
	bits := halfLifeBits(k)
	halvings := max(0, rows) >> bits
	if halvings >= gone {
		return 0
	}
	fraction := max(0, rows) & (1<<bits - 1) << (longestBits - bits)
	return coarseFades[fraction>>fractionBits] * fineFades[fraction&(1<<fractionBits-1)] * math.Float64frombits(uint64(1023-halvings)<<52)
}

// totalsAfter returns, for each half-life, the sum of all items' decayed popularity counts once the given number of rows has been trained.
func totalsAfter(rows int64) (totals popularityCounts) {
	for k := range totals {
		totals[k] = (1 - fade(k, rows)) / (1 - fade(k, 1))
	}
	return totals
}

// maxRankingLen is the largest number of items in a list of the most popular items.
const maxRankingLen = 1024

// popularityRanking lists the items with the largest popularity counts for one half-life, in descending order. Decay does not change that
// order, so an item moves only when it has a new event.
type popularityRanking []popularItem

// A popularItem is an entry in a list of the most popular items.
type popularItem struct {
	id                uint64
	popularitySortKey float64 // log2 of the item's popularity, adjusted so that it stays constant while the count decays
}

// levelOf returns a sort key for an item's popularity that need not be updated as counts decay. The key is log2(count) + rows/halfLife,
// where rows is the number of rows trained so far, and halfLife is the k-th half-life. When a half-life passes, the first term falls by 1
// and the second rises by 1.
func levelOf(k int, count float64, rows int64) float64 {
	return kernel.Log(count)/math.Ln2 + math.Ldexp(float64(rows), -halfLifeBits(k))
}

// countAt returns the item's popularity count with the k-th half-life, decayed to the given number of trained rows. It is the inverse of
// levelOf.
func (l popularItem) countAt(k int, rows int64) float64 {
	return kernel.Exp(max(-700, math.Ln2*(l.popularitySortKey-math.Ldexp(float64(rows), -halfLifeBits(k)))))
}

// raise updates the list after an item's count has grown, and returns the list. It moves the item up to its sorted position, or inserts the
// item there if it was not listed. A full list keeps only the maxRankingLen most popular items.
func (l popularityRanking) raise(item popularItem) popularityRanking {
	if len(l) == maxRankingLen && item.popularitySortKey <= l[maxRankingLen-1].popularitySortKey {
		return l
	}
	was := 0
	for was < len(l) && l[was].id != item.id {
		was++
	}
	switch was {
	case maxRankingLen:
		was--
	case len(l):
		l = append(l, item)
	default:
		item.popularitySortKey = max(item.popularitySortKey, l[was].popularitySortKey) // a rounding error must not lower the item's popularity
	}
	at, _ := slices.BinarySearchFunc(l[:was], item.popularitySortKey, func(other popularItem, level float64) int {
		if other.popularitySortKey >= level {
			return -1
		}
		return 1
	})
	copy(l[at+1:was+1], l[at:was])
	l[at] = item
	return l
}
