//go:build !linux

package bench

// cpuSeconds is not known here.
func cpuSeconds() float64 { return 0 }

// childSeconds is not known here.
func childSeconds() float64 { return 0 }

// cpuSecondsOf is not known here.
func cpuSecondsOf(int) float64 { return 0 }

// residentBytes is not known here.
func residentBytes() int64 { return 0 }

// residentBytesOf is not known here.
func residentBytesOf(int) int64 { return 0 }

// resetPeak does nothing here.
func resetPeak() {}

// peakRSS is not known here.
func peakRSS() int64 { return 0 }
