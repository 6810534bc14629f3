package detector

import (
	"cmp"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// This file compares a number with the recent values of its key. A row of the table ranges holds a sample for each number:
// the count of its values, up to sampleSize of them in ascending order, and the signed excess of the last one.

const (
	sampleSize = 32
	lastExcess = 1 + sampleSize
	sampleLen  = 2 + sampleSize
	minSample  = 8   // a smaller sample gives no range
	sampleSpan = 256 // a sample represents about so many of the newest values

	// A sample without a width gets flatWidth times the column's mean deviation from such samples.
	flatWidth = 50

	// The excess that 1 in ordinaryRows rows reach is ordinary, and so is an excess of leastLevel.
	ordinaryRows, leastLevel = 50, 0.4
	minUnit, maxUnit         = 0.2, 1
	rangeWeight, rangeAbove  = 1.5, 5.25

	// A value gains the share carried of the previous value's excess on the same side, so a changed level stands out more
	// than one spike. The rows of such a run count as repeatedWeight rows in the histogram of excesses.
	carried, repeatedWeight = 0.6, 0.1

	// listedValues is the number of distinct values that a column which hardly varies has at most.
	listedValues              = 16
	unseenWeight, unseenAbove = 2, 3.5
)

// numberState is what a job knows about one number besides its samples.
type numberState struct {
	excesses excessHistogram
	// level is the ordinary excess. Beyond it, the share of rows falls by the factor e in each unit.
	level, unit float64

	// flat counts the rows whose sample had no width, and deviating counts the rows among them with another value. logDeviation is
	// the running mean of the logarithms of their differences.
	flat, deviating, logDeviation float64

	values [listedValues]float64 // the newest distinct values, the newest first
	listed float64               // number of values in use
	unseen float64               // rows whose value was not listed
}

// rangeFinding is the comparison of one number with a sample.
type rangeFinding struct {
	known     bool    // false without a value or a sample
	flat      bool    // the sample has no width
	deviation float64 // distance from the sample's range; negative below it
	excess    float64
	repeated  bool // the previous value was also well beyond this side of the range
}

// compare compares x with a sample. The sample's lowest and highest values do not count, so one outlier changes nothing.
func (n *numberState) compare(x float64, sample []float32) (f rangeFinding) {
	size := sampleCount(sample)
	if size < minSample {
		return f
	}
	values := sample[1 : 1+size]
	low, high := float64(values[1]), float64(values[size-2])
	f.known, f.flat = true, low == high
	if low <= x && x <= high {
		return f
	}
	edge, far := high, low
	if x < low {
		edge, far = low, high
	}
	f.deviation = x - edge

	var ratio float64
	if f.flat {
		typical := math.Abs(f.deviation)
		if n.deviating > 0 {
			typical = kernel.Exp(n.logDeviation)
		}
		ratio = math.Abs(f.deviation) / typical / min(1, flatWidth*(n.deviating+1)/(n.flat+1))
	} else {
		distance := func(a, b float64) float64 { return math.Abs(a - b) }
		if x > high && low > 0 { // positive numbers, such as sizes and times, tend to vary by factors
			distance = func(a, b float64) float64 { return math.Abs(kernel.Log(a / b)) }
		}
		width := max(distance(edge, float64(values[size/2])), distance(float64(values[size/4]), float64(values[size-1-size/4])))
		ratio = distance(x, edge) / cmp.Or(width, distance(edge, far)/2)
	}
	f.excess = kernel.Log(1 + ratio*float64(size)/sampleSize)
	if before := float64(sample[lastExcess]) * math.Copysign(1, f.deviation); before > 0 {
		f.excess += float64(carried * min(before, 3*f.excess))
		f.repeated = before > leastLevel
	}
	return f
}

// rangeTerm returns the term of an excess, in a job with so many numbers.
func (n *numberState) rangeTerm(excess float64, numbers int) float64 {
	level := max(n.level, leastLevel)
	if excess <= level {
		return 0
	}
	surprise := kernel.Log(ordinaryRows) + (excess-level)/max(n.unit, minUnit)
	if measured := n.excesses.surprise(excess); surprise > measured { // the rows so far cannot confirm so much
		surprise = measured + float64((1+1/float64(numbers))*kernel.Log(1+surprise-measured))
	}
	return rangeWeight * max(surprise-kernel.Log(float64(numbers))-rangeAbove, 0)
}

// isListed reports whether x is one of the column's newest distinct values.
func (n *numberState) isListed(x float64) bool { return slices.Contains(n.values[:int(n.listed)], x) }

// unseenTerm returns the term of a value that no earlier row had, given the numbers of all rows, of such rows and of the job's features.
func unseenTerm(rows, unseen float64, features int) float64 {
	return unseenWeight * max(kernel.Log((1+rows/(unseen+1))/math.Sqrt(float64(features)))-unseenAbove, 0)
}

// learn adds a value and its comparison.
func (n *numberState) learn(x float64, f rangeFinding) {
	const memory = 16 // logDeviation follows so many deviations
	if f.known {
		weight := 1.0
		if f.repeated {
			weight = repeatedWeight
		}
		n.excesses.add(f.excess, weight)
	}
	if f.flat {
		n.flat++
	}
	if f.flat && f.deviation != 0 {
		n.deviating++
		n.logDeviation += (kernel.Log(math.Abs(f.deviation)) - n.logDeviation) / min(n.deviating, memory)
	}

	at := slices.Index(n.values[:int(n.listed)], x)
	if at < 0 {
		n.unseen++
		n.listed = min(n.listed+1, listedValues)
		at = int(n.listed) - 1
	}
	copy(n.values[1:at+1], n.values[:at])
	n.values[0] = x
}

// endBlock fades the counts by one factor and the histogram by another, and updates the level.
func (n *numberState) endBlock(counts, histogram float64) {
	const spare, nearer = 2, 5
	n.flat *= counts
	n.deviating *= counts
	n.unseen *= counts
	scaleCounts(n.excesses[:], histogram)
	n.level = n.excesses.level(1.0/ordinaryRows, spare)
	n.unit = min((n.level-n.excesses.level(float64(nearer)/ordinaryRows, spare))/kernel.Log(nearer), maxUnit)
}

// sampleCount returns the number of values in a sample.
func sampleCount(sample []float32) int { return int(min(max(sample[0], 0), sampleSize)) }

// addToSample offers x to a sample. Once the sample is full, x replaces a random value with a probability that never falls
// below sampleSize / sampleSpan. An outlier always has that lowest probability.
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
	_ = slices.Insert(values, at, x) // the sample has the capacity
}
