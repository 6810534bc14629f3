package detector

import "github.com/tidemill/tidemill/internal/compute/kernel"

// # The tail
//
// Scores are counted in 1,024 bins, in blocks of up to 1,024 rows. A block adds at most six times the expected number of high scores, or a
// flood would hide the anomalies after it: 36 % of them are flagged with that limit, and 9 % without. Beyond the eighth highest score, the
// tail falls exponentially, with a slope of at least 1 in a job with a key. A young job doubles its tails. Without these two rules, keyed
// noise has three times its budget of alerts in its first 6,000 rows. The terms for bursts and metrics stay out of the histogram.

// Scores are counted in bins of equal width.
const (
	bins        = 1024
	lowestScore = -8
	binsPerUnit = 16
)

const (
	// New scores are added to the histogram in blocks. The size of a block is one eighth of the number of rows that the job has seen,
	// clamped to the range from minBlock to maxBlock.
	minBlock, maxBlock = 128, 1024
	// floodLimit keeps a flood of alerts from making high scores look normal, which would hide later anomalies. One update of the score
	// histogram adds at most floodLimit times the expected number of high scores.
	floodLimit = 6
	// Very high scores are too rare to count reliably. The tail probability is therefore extrapolated for a score that fewer than
	// measuredRows rows have reached. The extrapolation uses an exponential distribution that is fitted to the highest tailScaleRows
	// scores.
	measuredRows, tailScaleRows = 8, 32
	minExponentialTailScale     = 0.25
)

// YoungRows is the number of rows that a job counts before it knows the distribution of its scores.
const YoungRows = 320

// These constants apply from format 2 on.
const (
	// Until the histogram has its first scores, the tail probability is taken to be exp(youngScore − score), and at most 1.
	youngScore = 2
	// minKeyedTailScale is the lower bound of exponentialTailScale in a job with a key. Most scores of such a job are near 0, so the fitted
	// exponential distribution would fall too fast and cause false alerts.
	minKeyedTailScale = 1
)

// scoreDistribution is a histogram of recent scores. It turns a score into its tail probability, which decides whether the row is an
// alert. New scores affect the result only once their block is merged. rowsAtOrAboveBin is cumulative, so it never rises from one
// bin to the next, and its first element is the count of all merged rows.
type scoreDistribution struct {
	pendingRowsByBin           [bins]float64 // rows in each bin that mergeBlock has not yet added to rowsAtOrAboveBin
	rowsAtOrAboveBin           [bins]float64 // decayed count of the merged rows in each bin or a higher one
	lastBinBeforeExtrapolation int           // the highest bin with measuredRows rows at or above it; beyond it, the tail is extrapolated
	// exponentialTailScale is the scale of the exponential distribution that is fitted to the highest scores. It is 0 until the histogram
	// has its first scores.
	exponentialTailScale float64
}

// binOfScore returns the bin of a score.
func binOfScore(score float32) uint16 {
	return uint16(min(max((score-lowestScore)*binsPerUnit, 0), bins-1))
}

// decayAndAddScores multiplies the counts by a decay factor, and adds the bins of the scores of a batch to the pending block. It
// merges that block if it is full. seen is the number of rows that the job has seen.
func (t *scoreDistribution) decayAndAddScores(scores []uint16, factor float64, seen int64) {
	scaleCounts(t.rowsAtOrAboveBin[:], factor)
	for _, bin := range scores {
		t.pendingRowsByBin[bin]++
	}
	rows := 0.0
	for _, n := range t.pendingRowsByBin {
		rows += n
	}
	if rows >= float64(min(max(seen/8, minBlock), maxBlock)) {
		t.mergeBlock(rows)
	}
}

// mergeBlock moves the pending scores into the distribution, and estimates its tail again. rows is the number of these scores.
func (t *scoreDistribution) mergeBlock(rows float64) {
	higher := 0.0
	for bin := bins - 1; bin >= 0; bin-- {
		higher += t.pendingRowsByBin[bin]
		t.pendingRowsByBin[bin] = higher
		if higher > floodLimit && t.exponentialTailScale > 0 {
			t.pendingRowsByBin[bin] = min(higher, floodLimit*(1+float64(rows*t.tailProbabilityAtBin(float64(bin)))))
		}
	}
	top, beyond := 0, 0.0
	for bin, n := range t.pendingRowsByBin {
		t.rowsAtOrAboveBin[bin] += n
		if t.rowsAtOrAboveBin[bin] >= measuredRows {
			t.lastBinBeforeExtrapolation = bin
		}
		if t.rowsAtOrAboveBin[bin] >= tailScaleRows {
			top, beyond = bin, 0
		}
		beyond += t.rowsAtOrAboveBin[bin]
	}
	clear(t.pendingRowsByBin[:])
	t.exponentialTailScale = max(beyond/t.rowsAtOrAboveBin[top]/binsPerUnit, minExponentialTailScale)
}

// tailProbability returns the share of recent rows that scored at least as high. It is 1 until the first scores have been merged.
func (t *scoreDistribution) tailProbability(score float32) float64 {
	return t.tailProbabilityAtBin((float64(score) - lowestScore) * binsPerUnit)
}

// cautiousTail returns the tail probability of a score from format 2 on. To avoid false alerts, it overestimates the
// probability in three ways:
//
//   - A new job, whose scores have not settled, doubles a small probability. The factor falls towards 1 as the job sees more rows.
//   - Outside a burst, the result is at least about the observed share of rows that scored as high, even if extrapolation gives less.
//   - In a burst, the result is at least exp(−max(score, 0) / burstSlope), because the histogram holds few rows of bursts.
func (s *state) cautiousTail(score float32, inBurst bool) float64 {
	const cautiousRows, spareRows, burstSlope = 4000, 2, 0.7
	var tail float64
	switch {
	case s.exponentialTailScale > 0:
		more := cautiousRows / (float64(s.rowsSeen) + cautiousRows)
		tail = s.tailProbability(score)
		if !inBurst && s.rowsAtOrAboveBin[0] > 0 {
			tail = max(tail, (s.rowsAtOrAboveBin[binOfScore(score)]-spareRows)/s.rowsAtOrAboveBin[0])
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

// tailProbabilityAtBin returns the tail probability at a position in the histogram. The position is a bin's index, and may have a fraction.
func (t *scoreDistribution) tailProbabilityAtBin(at float64) float64 {
	switch {
	case t.exponentialTailScale == 0 || !(at > 0) || t.rowsAtOrAboveBin[t.lastBinBeforeExtrapolation] == 0:
		return 1
	case at >= float64(t.lastBinBeforeExtrapolation):
		return t.rowsAtOrAboveBin[t.lastBinBeforeExtrapolation] / t.rowsAtOrAboveBin[0] * kernel.Exp((float64(t.lastBinBeforeExtrapolation)-at)/binsPerUnit/t.exponentialTailScale)
	}
	bin := int(at)
	low, high := t.rowsAtOrAboveBin[bin], t.rowsAtOrAboveBin[bin+1]
	if low == high {
		return low / t.rowsAtOrAboveBin[0]
	}
	return low / t.rowsAtOrAboveBin[0] * kernel.Exp((at-float64(bin))*kernel.Log(high/low))
}
