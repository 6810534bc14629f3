//go:build !linux

package bench

import "time"

// cpuSeconds is not known here.
func cpuSeconds() float64 { return 0 }

// childSeconds is not known here.
func childSeconds() float64 { return 0 }

// cpuSecondsOf is not known here.
func cpuSecondsOf(int) float64 { return 0 }

// busy is not known here.
func busy(int) bool { return false }

// settleTime is long, because silence is the only sign here that the processes are waiting for the network.
const settleTime = 50 * time.Millisecond

// residentBytes is not known here.
func residentBytes() int64 { return 0 }

// residentBytesOf is not known here.
func residentBytesOf(int) int64 { return 0 }

// resetPeak does nothing here.
func resetPeak() {}

// peakRSS is not known here.
func peakRSS() int64 { return 0 }

func resetPeakOf(int) {}

func peakRSSOf(int) int64 { return 0 }
