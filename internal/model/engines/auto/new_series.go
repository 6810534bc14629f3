package auto

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill"
)

// sampledLabels is the size of a newSeriesLabels.
const sampledLabels = 256

// newSeriesLabels is a random sample of the labels of rows whose series had no label yet. A new series gets its median and
// its quantiles. At first it holds the first rows of the job's own series, and later new series gradually replace them.
type newSeriesLabels struct {
	labels []float32
	seen   int64   // number of rows so far, from which the random choices are derived
	stands float64 // number of rows that the sample stands for, less those that have faded
}

func (s *newSeriesLabels) encodeOrDecode(c *codec) {
	n := len(s.labels)
	c.boundedCount(&n, sampledLabels)
	c.resizedFloats32(&s.labels, n)
	c.int64(&s.seen)
	c.float(&s.stands)
}

// add offers a label to the sample.
func (s *newSeriesLabels) add(label float32) {
	s.seen++
	s.stands = max(s.stands, float64(len(s.labels))) + 1
	if len(s.labels) < sampledLabels {
		s.labels = append(s.labels, label)
		return
	}
	if at := float64(tidemill.Mix(uint64(s.seen)*golden)>>11) / (1 << 53) * s.stands; at < sampledLabels { //nolint:gosec // any bits will do
		s.labels[int(at)] = label
	}
}

// appendSorted appends the labels to dst in ascending order.
func (s *newSeriesLabels) appendSorted(dst []float32) []float32 {
	dst = append(dst, s.labels...)
	slices.Sort(dst)
	return dst
}

// quantileOfSorted returns a quantile of ascending values, or NaN if there are none.
func quantileOfSorted(values []float32, level float64) float64 {
	if len(values) == 0 {
		return math.NaN()
	}
	at := min(max(level*float64(len(values)+1)-1, 0), float64(len(values)-1))
	below, above := float64(values[int(at)]), float64(values[int(math.Ceil(at))])
	return below + (at-math.Floor(at))*(above-below)
}
