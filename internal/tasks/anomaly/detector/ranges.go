package detector

import (
	"cmp"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// This file compares a numeric feature with the recent values that it had for the same key. A row of the table "ranges" holds the following
// for each numeric feature:
//
//   - the number of values seen, up to sampleSpan;
//   - a sorted sample of up to sampleSize of these values;
//   - the signed log distance by which the last value lay outside the sample's range.
//
// # Ranges
//
// The table ranges holds a sorted sample of 32 values of each number, for each key and for all rows. A new value replaces a random one with
// a probability of at least 1/8. The log distance of a value is ln(1 + z), where z is its distance beyond the second highest or second
// lowest value, in widths of the sample. Distances above a positive sample are logarithms of ratios. A histogram of each column's log
// distances turns one into a surprise, so a column with heavy tails needs a larger one.
//
//   - a value carries 0.6 of the previous log distance on its side (without it: a tripled latency has an average precision of 0.05 instead
//     of 0.24)
//   - the rows of such a run count little in the histograms (without it: 2 of 6 tripled latencies are found instead of 5)
//   - a surprise beyond what the rows so far confirm grows only with its logarithm (without it: NSL-KDD has an average precision of 0.18
//     instead of 0.30)

const (
	sampleSize      = 32
	lastLogDistance = 1 + sampleSize
	sampleLen       = 2 + sampleSize
	minSample       = 8   // a sample with fewer values is too small to tell whether a number is out of range
	sampleSpan      = 256 // a sample is drawn from about this number of the newest values

	// An outlier's distance is normally divided by the spread of the sample. A constant sample has no spread, so a substitute is used:
	//
	//	typical difference × min(constantSampleWidth × share, 1)
	//
	// share is the fraction of comparisons with a constant sample in which the column's value differed from the constant. The typical
	// difference is the geometric mean of those differences. The more rarely a column changes, the further out a change thus lies.
	constantSampleWidth = 50

	// A number that lies only slightly outside the range of its earlier values adds no score. Its log distance from the range is slight if
	// it is at most minNormalOutlierDistance, or if at least 1 in ordinaryRows rows lie as far outside.
	ordinaryRows, minNormalOutlierDistance = 50, 0.4
	minTailScale, maxTailScale             = 0.2, 1
	rangeWeight, rangeAbove                = 1.5, 5.25

	// A lasting shift should score higher than a single spike. If two consecutive values are outliers on the same side, a fraction
	// (carried) of the first log distance is therefore added to the second. In the histogram of distances, the second outlier has the
	// weight repeatedWeight instead of 1.
	carried, repeatedWeight = 0.6, 0.1

	// maxDistinctValues is the number of distinct values that are remembered for each number, in order to notice a new value in a column
	// that hardly varies.
	maxDistinctValues         = 16
	unseenWeight, unseenAbove = 2, 3.5
)

// numericFeatureStats holds the statistics of one numeric feature over all keys. They tell how unusual it is for the feature to lie a given
// distance outside the range of its earlier values, or to take a new value.
type numericFeatureStats struct {
	outlierDistanceHistogram outlierDistanceHistogram
	// These model how far values normally lie outside the range of earlier values, on a log scale: the largest distance that is still
	// normal, and the scale of the exponential tail beyond it.
	maxNormalOutlierDistance, outlierDistanceTailScale float64

	// These fields describe the values that were compared with a constant sample, that is, a sample whose range is a single value.
	comparisonsWithConstantSample float64 // decayed count of all such values
	deviationsFromConstantSample  float64 // decayed count of the values that differed from the constant
	meanLogDeviation              float64 // running mean of ln |value − constant| over the values that differed

	recentDistinctValues [maxDistinctValues]float64 // the newest distinct values, the newest first
	distinctValueCount   float64                    // number of the elements of recentDistinctValues that are in use
	rowsWithUnseenValue  float64                    // decayed count of the rows whose value was not in recentDistinctValues
}

// rangeComparison is the result of comparing a number with the range of a sample of earlier values.
type rangeComparison struct {
	wasCompared           bool    // false if the number is missing or the sample is too small
	sampleIsConstant      bool    // the sample's range is a single value
	distanceFromRange     float64 // negative for a value below the sample's range, and 0 within it
	logRelativeDistance   float64 // about ln(1 + distance / width of the range); higher if the previous value was an outlier too
	previousWasOutlierToo bool    // the previous value was also well beyond this side of the range
}

// compare compares x with a sample. The sample's lowest and highest values do not count, so one outlier changes nothing.
func (n *numericFeatureStats) compare(x float64, sample []float32) (f rangeComparison) {
	size := sampleCount(sample)
	if size < minSample {
		return f
	}
	values := sample[1 : 1+size]
	low, high := float64(values[1]), float64(values[size-2])
	f.wasCompared, f.sampleIsConstant = true, low == high
	if low <= x && x <= high {
		return f
	}
	edge, far := high, low
	if x < low {
		edge, far = low, high
	}
	f.distanceFromRange = x - edge

	var ratio float64
	if f.sampleIsConstant {
		typical := math.Abs(f.distanceFromRange)
		if n.deviationsFromConstantSample > 0 {
			typical = kernel.Exp(n.meanLogDeviation)
		}
		ratio = math.Abs(f.distanceFromRange) / typical / min(1, constantSampleWidth*(n.deviationsFromConstantSample+1)/(n.comparisonsWithConstantSample+1))
	} else {
		distance := func(a, b float64) float64 { return math.Abs(a - b) }
		if x > high && low > 0 { // positive numbers, such as sizes and times, tend to vary by factors
			distance = func(a, b float64) float64 { return math.Abs(kernel.Log(a / b)) }
		}
		width := max(distance(edge, float64(values[size/2])), distance(float64(values[size/4]), float64(values[size-1-size/4])))
		ratio = distance(x, edge) / cmp.Or(width, distance(edge, far)/2)
	}
	f.logRelativeDistance = kernel.Log(1 + ratio*float64(size)/sampleSize)
	if before := float64(sample[lastLogDistance]) * math.Copysign(1, f.distanceFromRange); before > 0 {
		f.logRelativeDistance += float64(carried * min(before, 3*f.logRelativeDistance))
		f.previousWasOutlierToo = before > minNormalOutlierDistance
	}
	return f
}

// rangeTerm returns the score component for a value outside the range of earlier values. excess is the value's log distance from that
// range. numbers is the job's count of numeric features. The result falls as numbers grows, because one of many features is more likely to
// lie outside its range by chance.
func (n *numericFeatureStats) rangeTerm(logDistance float64, numbers int) float64 {
	maxNormal := max(n.maxNormalOutlierDistance, minNormalOutlierDistance)
	if logDistance <= maxNormal {
		return 0
	}
	surprise := kernel.Log(ordinaryRows) + (logDistance-maxNormal)/max(n.outlierDistanceTailScale, minTailScale)
	// The surprise above comes from an exponential model. Where it exceeds the surprise that the histogram has measured, let it grow only
	// logarithmically.
	if measured := n.outlierDistanceHistogram.surprise(logDistance); surprise > measured {
		surprise = measured + float64((1+1/float64(numbers))*kernel.Log(1+surprise-measured))
	}
	return rangeWeight * max(surprise-kernel.Log(float64(numbers))-rangeAbove, 0)
}

// isRecentValue reports whether x is one of the column's newest distinct values.
func (n *numericFeatureStats) isRecentValue(x float64) bool {
	return slices.Contains(n.recentDistinctValues[:int(n.distinctValueCount)], x)
}

// unseenTerm returns the score component for a value that no earlier row had. rows is the count of all rows, unseen the count of those
// that had a new value, and features the job's number of features.
func unseenTerm(rows, unseen float64, features int) float64 {
	return unseenWeight * max(kernel.Log((1+rows/(unseen+1))/math.Sqrt(float64(features)))-unseenAbove, 0)
}

// learn updates the statistics with the value x. f is the result of compare for that value.
func (n *numericFeatureStats) learn(x float64, f rangeComparison) {
	const memory = 16 // meanLogDeviation averages about this number of the newest deviations
	if f.wasCompared {
		weight := 1.0
		if f.previousWasOutlierToo {
			weight = repeatedWeight
		}
		n.outlierDistanceHistogram.add(f.logRelativeDistance, weight)
	}
	if f.sampleIsConstant {
		n.comparisonsWithConstantSample++
	}
	if f.sampleIsConstant && f.distanceFromRange != 0 {
		n.deviationsFromConstantSample++
		n.meanLogDeviation += (kernel.Log(math.Abs(f.distanceFromRange)) - n.meanLogDeviation) / min(n.deviationsFromConstantSample, memory)
	}

	at := slices.Index(n.recentDistinctValues[:int(n.distinctValueCount)], x)
	if at < 0 {
		n.rowsWithUnseenValue++
		n.distinctValueCount = min(n.distinctValueCount+1, maxDistinctValues)
		at = int(n.distinctValueCount) - 1
	}
	copy(n.recentDistinctValues[1:at+1], n.recentDistinctValues[:at])
	n.recentDistinctValues[0] = x
}

// endBlock decays the feature's statistics after a block of rows. counts is the decay factor for the row counts, and histogram the decay
// factor for the histogram of distances. endBlock then recomputes maxNormalOutlierDistance and outlierDistanceTailScale from the histogram.
func (n *numericFeatureStats) endBlock(counts, histogram float64) {
	const spare, nearer = 2, 5
	n.comparisonsWithConstantSample *= counts
	n.deviationsFromConstantSample *= counts
	n.rowsWithUnseenValue *= counts
	scaleCounts(n.outlierDistanceHistogram[:], histogram)
	n.maxNormalOutlierDistance = n.outlierDistanceHistogram.upperQuantile(1.0/ordinaryRows, spare)
	n.outlierDistanceTailScale = min((n.maxNormalOutlierDistance-n.outlierDistanceHistogram.upperQuantile(float64(nearer)/ordinaryRows, spare))/kernel.Log(nearer), maxTailScale)
}

// sampleCount returns the number of values in a sample.
func sampleCount(sample []float32) int { return int(min(max(sample[0], 0), sampleSize)) }

// addToSample adds x to a sample by reservoir sampling. Once the sample is full, x replaces a random value with the probability sampleSize
// / n, where n is the number of values seen, capped at sampleSpan. If outlier is set, x is added with the probability sampleSize /
// sampleSpan, even if the sample is not full.
func addToSample(sample []float32, x float32, outlier bool, seed uint64) {
	size := sampleCount(sample)
	if outlier && size < sampleSize && tidemill.Mix(seed)%sampleSpan >= sampleSize {
		return
	}
	sample[0] = min(max(sample[0], 0)+1, sampleSpan)
	values := sample[1 : 1+size]
	if size == sampleSize {
		at := int(tidemill.Mix(seed) % uint64(sample[0]))
		if outlier {
			at = int(tidemill.Mix(seed) % sampleSpan)
		}
		if at >= sampleSize {
			return
		}
		values = slices.Delete(values, at, at+1)
	}
	at, _ := slices.BinarySearch(values, x)
	_ = slices.Insert(values, at, x) // inserts in place, because values has spare capacity within sample
}
