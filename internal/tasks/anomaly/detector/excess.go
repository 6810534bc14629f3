package detector

// An excess is the logarithm of the factor by which a measure exceeds its usual size.
const (
	excessBins  = 64
	excessWidth = 1.0 / 8 // of a bin
)

// excessHistogram holds the recent rows in each bin of an excess. It shows which excess is ordinary for a column.
type excessHistogram [excessBins]float64

func (h *excessHistogram) add(excess, weight float64) {
	h[int(min(max(excess/excessWidth, 0), excessBins-1))] += weight
}

// level returns the excess that only a share of the rows, and spare rows more, lie beyond.
func (h *excessHistogram) level(share, spare float64) float64 {
	all := 0.0
	for _, n := range h {
		all += n
	}
	left := float64(share*all) + spare
	for bin := excessBins - 1; bin >= 0; bin-- {
		if h[bin] > left {
			return (float64(bin+1) - left/h[bin]) * excessWidth
		}
		left -= h[bin]
	}
	return 0
}
