package metric

import "sort"

// calibrationEdges are round numbers that are about evenly spaced in log-odds, so that rare positives spread over several bins.
var calibrationEdges = [...]float64{
	0, 0.0001, 0.0002, 0.0003, 0.0005, 0.0007, 0.001, 0.0015, 0.002, 0.003, 0.005, 0.007, 0.01, 0.015, 0.02, 0.03, 0.05, 0.07, 0.1, 0.15, 0.2, 0.3, 0.4,
	0.5, 0.6, 0.7, 0.8, 0.9, 0.95, 0.98, 0.99, 0.999, 1,
}

// CalibrationBins is the number of bins of a calibration curve.
const CalibrationBins = len(calibrationEdges) - 1

// CalibrationBin returns the index of the bin that holds a probability.
func CalibrationBin(p float64) int {
	return sort.Search(CalibrationBins-1, func(i int) bool { return calibrationEdges[i+1] > p })
}

// CalibrationEdges returns the lowest probability of a bin, and that of the next bin.
func CalibrationEdges(bin int) (from, to float64) {
	return calibrationEdges[bin], calibrationEdges[bin+1]
}
