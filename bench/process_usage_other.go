//go:build !linux

package bench

import "time"

// cpuSecondsOf returns 0, because CPU time is measured only on Linux.
func cpuSecondsOf(int) float64 { return 0 }

// bytesOfProcess returns false, because the bytes of a process are read only on Linux.
func bytesOfProcess(int) (in, out int64, known bool) { return 0, 0, false }

// busy returns false, because thread states are read only on Linux.
func busy(int) bool { return false }

// settleTime is long on this system, because the absence of traffic is the only sign that the processes are waiting for
// the network.
const settleTime = 50 * time.Millisecond

// residentBytes returns 0, because memory use is measured only on Linux.
func residentBytes() int64 { return 0 }

// residentBytesOf returns 0, because memory use is measured only on Linux.
func residentBytesOf(int) int64 { return 0 }

// peakRSS returns 0, because memory use is measured only on Linux.
func peakRSS() int64 { return 0 }

func peakRSSOf(int) int64 { return 0 }
