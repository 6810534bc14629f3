package join

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill/internal/input/feature"
)

// NoTime is the time of a row that has no event time.
const NoTime = feature.NoTime

const (
	second = 1000
	minute = 60 * second
	hour   = 60 * minute
	day    = 24 * hour

	// farthest limits all times in computations, so that no sum or difference overflows. It is about a million years.
	farthest = 1 << 55

	// ClockRows is the number of consecutive rows whose median time is taken as the event time at a position in a
	// partition. It is small because the median lags by half that many rows, which is a long time in a topic with
	// little traffic.
	ClockRows = 15
	// Lookahead is the number of following rows that are examined to decide whether a row's time is wrong.
	Lookahead = 32
	// LastEventsOfBounded is the number of last events among which a bounded join looks for the newest.
	LastEventsOfBounded = 4096
)

func clampTime(t int64) int64 { return min(max(t, -farthest), farthest) }

// sortedValidTimes returns the times that are not NoTime, in ascending order.
func sortedValidTimes(times []int64) []int64 {
	out := make([]int64, 0, len(times))
	for _, t := range times {
		if t != NoTime {
			out = append(out, clampTime(t))
		}
	}
	slices.Sort(out)
	return out
}

// MedianTime returns the lower median of the times that are not NoTime, and their number.
func MedianTime(times []int64) (median int64, n int) {
	s := sortedValidTimes(times)
	if len(s) == 0 {
		return 0, 0
	}
	return s[(len(s)-1)/2], len(s)
}

// isFutureTimeOutlier reports whether t is later than the following times by more than tolerance plus three times their interquartile range.
// The range keeps the rows of an unsorted file from being outliers.
func isFutureTimeOutlier(t int64, following []int64, tolerance int64) bool {
	s := sortedValidTimes(following)
	if len(s) < 2 {
		return false
	}
	low, high := s[len(s)/4], s[len(s)*3/4]
	return t > high+3*(high-low)+tolerance
}

// latestDistinctTimes collects the latest distinct times of two topics.
type latestDistinctTimes struct{ times []int64 } // distinct times, in ascending order

const (
	newestKept  = 128
	newestWrong = 32  // at most this many of the latest times are ignored as wrong
	newestJump  = 100 // a time counts as wrong if its distance from the previous time exceeds this multiple of the median distance
)

func (n *latestDistinctTimes) add(t int64) {
	if len(n.times) == newestKept && t < n.times[0] {
		return
	}
	if at, found := slices.BinarySearch(n.times, t); !found {
		n.times = slices.Insert(n.times, at, t)
		n.times = n.times[max(0, len(n.times)-newestKept):]
	}
}

// latestPlausible returns the latest time, ignoring a few that lie far beyond all others. A distance up to tolerance never counts
// as far.
func (n *latestDistinctTimes) latestPlausible(tolerance int64) int64 {
	if len(n.times) == 0 {
		return math.MinInt64
	}
	distances := make([]int64, len(n.times)-1)
	for i := range distances {
		distances[i] = n.times[i+1] - n.times[i]
	}
	medianDistance, _ := MedianTime(distances)
	for i := max(len(distances)/2, len(distances)-newestWrong); i < len(distances); i++ {
		if distances[i] > tolerance && distances[i]/newestJump > medianDistance {
			return n.times[i]
		}
	}
	return n.times[len(distances)]
}
