package detector

import "github.com/tidemill/tidemill/internal/compute/kernel"

// An excess is the logarithm of the factor by which a number or a count of rows exceeds its usual size.
const (
	excessBins  = 64
	excessWidth = 1.0 / 8 // width of a histogram bin
)

// excessHistogram counts the recent rows by their excess, in bins of width excessWidth. It shows which excess is ordinary for a column.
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

// surprise returns −ln of the share of rows that reached the given excess.
func (h *excessHistogram) surprise(excess float64) float64 {
	return kernel.Log((sum(h[:]) + 1) / (sum(h[binOfExcess(excess):]) + 1))
}

// level returns an upper quantile: the excess that is exceeded by the given share of all rows, plus spare further rows.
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
