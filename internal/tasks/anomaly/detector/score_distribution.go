package detector

import "github.com/tidemill/tidemill/internal/compute/kernel"

// Scores are counted in bins of equal width.
const (
	bins        = 1024
	lowestScore = -8
	binsPerUnit = 16
)

const (
	// A block of scores ends after an eighth of the rows so far, within these limits.
	minBlock, maxBlock = 128, 1024
	// floodLimit is the largest multiple of the expected number of high scores that one block may add. Otherwise a flood
	// of alerts would hide the anomalies that follow it.
	floodLimit = 6
	// The tail is read from the histogram as far as it has measuredRows rows. Beyond, it falls exponentially, at the pace
	// of the highest slopeRows rows.
	measuredRows, slopeRows = 8, 32
	minSlope                = 0.25
)

// YoungRows is the number of rows that a job counts before it knows the distribution of its scores.
const YoungRows = 320

// These constants apply with edition.Incidents.
const (
	// Before the first block has ended, the tail falls by the factor e in each unit of the score above youngScore.
	youngScore = 2
	// keyedSlope is the least slope in a job with a key. Most of its scores are near 0, and say little about the rare high ones.
	keyedSlope = 1
)

// scoreDistribution is the distribution of recent scores.
type scoreDistribution struct {
	block [bins]float64 // rows in each bin since the last block ended
	above [bins]float64 // rows of the ended blocks in each bin or a higher one
	last  int           // the highest bin up to which the tail is measured
	slope float64       // rise of the score in which the tail falls by the factor e beyond last; 0 before the first block ends
}

// binOfScore returns the bin of a score.
func binOfScore(score float32) uint16 {
	return uint16(min(max((score-lowestScore)*binsPerUnit, 0), bins-1))
}

// decayAndAddScores fades the distribution and adds the scores of a batch. seen is the number of the job's rows.
func (t *scoreDistribution) decayAndAddScores(scores []uint16, factor float64, seen int64) {
	scaleCounts(t.above[:], factor)
	for _, bin := range scores {
		t.block[bin]++
	}
	rows := 0.0
	for _, n := range t.block {
		rows += n
	}
	if rows >= float64(min(max(seen/8, minBlock), maxBlock)) {
		t.mergeBlock(rows)
	}
}

// mergeBlock moves the block, which has so many rows, into the distribution.
func (t *scoreDistribution) mergeBlock(rows float64) {
	higher := 0.0
	for bin := bins - 1; bin >= 0; bin-- {
		higher += t.block[bin]
		t.block[bin] = higher
		if higher > floodLimit && t.slope > 0 {
			t.block[bin] = min(higher, floodLimit*(1+float64(rows*t.tailProbabilityAtBin(float64(bin)))))
		}
	}
	top, beyond := 0, 0.0
	for bin, n := range t.block {
		t.above[bin] += n
		if t.above[bin] >= measuredRows {
			t.last = bin
		}
		if t.above[bin] >= slopeRows {
			top, beyond = bin, 0
		}
		beyond += t.above[bin]
	}
	clear(t.block[:])
	t.slope = max(beyond/t.above[top]/binsPerUnit, minSlope)
}

// tailProbability returns the share of recent rows that scored at least as high. It is 1 before the first block has ended.
func (t *scoreDistribution) tailProbability(score float32) float64 {
	return t.tailProbabilityAtBin((float64(score) - lowestScore) * binsPerUnit)
}

// cautiousTail returns the tail of a score in a job with edition.Incidents. A young job's scores still spread as it learns, so its
// tails are doubled at first, and half as large again after cautiousRows rows. An extrapolated tail is at least the share of
// the rows that did score as high, apart from spareRows. The tail of a row in a burst has another floor, because the histogram
// has few such rows.
func (s *state) cautiousTail(score float32, inBurst bool) float64 {
	const cautiousRows, spareRows, burstSlope = 4000, 2, 0.7
	var tail float64
	switch {
	case s.slope > 0:
		more := cautiousRows / (float64(s.seen) + cautiousRows)
		tail = s.tailProbability(score)
		if !inBurst && s.above[0] > 0 {
			tail = max(tail, (s.above[binOfScore(score)]-spareRows)/s.above[0])
		}
		tail *= (1 + more) / (1 + float64(tail*more))
	case !inBurst:
		tail = kernel.Exp(min(youngScore-float64(score), 0))
	}
	if inBurst {
		tail = max(tail, kernel.Exp(-max(float64(score), 0)/burstSlope))
	}
	return tail
}

// tailProbabilityAtBin returns the tail at a position that is given in bins.
func (t *scoreDistribution) tailProbabilityAtBin(at float64) float64 {
	switch {
	case t.slope == 0 || !(at > 0) || t.above[t.last] == 0:
		return 1
	case at >= float64(t.last):
		return t.above[t.last] / t.above[0] * kernel.Exp((float64(t.last)-at)/binsPerUnit/t.slope)
	}
	bin := int(at)
	low, high := t.above[bin], t.above[bin+1]
	if low == high {
		return low / t.above[0]
	}
	return low / t.above[0] * kernel.Exp((at-float64(bin))*kernel.Log(high/low))
}
