package detector

import "github.com/tidemill/tidemill/internal/compute/kernel"

// A log distance says, on a log scale, how far an observation lies beyond its expected limit. For a number, the limit is the range of its
// earlier values. For a count of recent rows, it is the expected count. A histogram of log distances has logDistanceBins bins.
const (
	logDistanceBins     = 64
	logDistanceBinWidth = 1.0 / 8 // width of a histogram bin
)

// outlierDistanceHistogram counts recent rows by how far a number lay outside the range of its earlier values, as about ln(1 + distance /
// width of the range). It shows which distances are ordinary for a column.
type outlierDistanceHistogram [logDistanceBins]float64

func (h *outlierDistanceHistogram) add(logDistance, weight float64) {
	h[binOfLogDistance(logDistance)] += weight
}

func binOfLogDistance(logDistance float64) int {
	return int(min(max(logDistance/logDistanceBinWidth, 0), logDistanceBins-1))
}

func sum(counts []float64) (all float64) {
	for _, n := range counts {
		all += n
	}
	return all
}

// surprise returns −ln of the share of the counted rows whose log distance from the range was at least logDistance.
func (h *outlierDistanceHistogram) surprise(logDistance float64) float64 {
	return kernel.Log((sum(h[:]) + 1) / (sum(h[binOfLogDistance(logDistance):]) + 1))
}

// upperQuantile returns an upper quantile of the log distances. If the histogram holds N rows, then share × N + spare rows exceed the
// result.
func (h *outlierDistanceHistogram) upperQuantile(share, spare float64) float64 {
	left := float64(share*sum(h[:])) + spare
	for bin := logDistanceBins - 1; bin >= 0; bin-- {
		if h[bin] > left {
			return (float64(bin+1) - left/h[bin]) * logDistanceBinWidth
		}
		left -= h[bin]
	}
	return 0
}
