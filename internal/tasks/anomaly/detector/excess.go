package detector

import "github.com/tidemill/tidemill/internal/compute/kernel"

// An excess is the logarithm of the factor by which a number or a count of rows exceeds its usual size.
const (
	excessBins  = 64
	excessWidth = 1.0 / 8 // width of a histogram bin
)

// excessHistogram holds the recent rows in each bin of an excess. It shows which excess is ordinary for a column.
type excessHistogram [excessBins]float64

func (h *excessHistogram) add(excess, weight float64) {
	h[binOfExcess(excess)] += weight
}

func binOfExcess(excess float64) int { return int(min(max(excess/excessWidth, 0), excessBins-1)) }

func sum(counts []float64) (all float64) {
	for _, n := range counts {
		all += n
	}
	return all
}

// surprise returns the logarithm of the number of rows for each one that reached an excess.
func (h *excessHistogram) surprise(excess float64) float64 {
	return kernel.Log((sum(h[:]) + 1) / (sum(h[binOfExcess(excess):]) + 1))
}

// level returns the excess that only a share of the rows, and spare rows more, lie beyond.
func (h *excessHistogram) level(share, spare float64) float64 {
	left := float64(share*sum(h[:])) + spare
	for bin := excessBins - 1; bin >= 0; bin-- {
		if h[bin] > left {
			return (float64(bin+1) - left/h[bin]) * excessWidth
		}
		left -= h[bin]
	}
	return 0
}
