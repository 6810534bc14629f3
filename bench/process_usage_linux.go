package bench

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// cpuSecondsOf returns the CPU time of the process with the given PID, or 0 if it is unknown.
func cpuSecondsOf(pid int) float64 {
	// This is the clock that clock_getcpuclockid(3) returns. It counts nanoseconds, and /proc only hundredths of a second.
	clock := ^int32(pid)<<3 | 2
	var t unix.Timespec
	if unix.ClockGettime(clock, &t) != nil {
		return 0
	}
	return time.Duration(t.Nano()).Seconds()
}

// bytesOfProcess returns the bytes that a process has read and written, on sockets and in files.
func bytesOfProcess(pid int) (in, out int64, known bool) {
	data, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/io")
	if err == nil {
		_, err = fmt.Sscanf(string(data), "rchar: %d\nwchar: %d", &in, &out)
	}
	return in, out, err == nil
}

// busy reports whether a thread of the process is running, or is waiting for a processor or a disk.
func busy(pid int) bool {
	dir := "/proc/" + strconv.Itoa(pid) + "/task/"
	threads, _ := os.ReadDir(dir)
	for _, t := range threads {
		data, _ := os.ReadFile(dir + t.Name() + "/stat")
		if f := bytes.Fields(data[bytes.LastIndexByte(data, ')')+1:]); len(f) > 0 && (f[0][0] == 'R' || f[0][0] == 'D') {
			return true
		}
	}
	return false
}

// settleTime is how long all processes must be seen idle before they count as waiting for the network.
const settleTime = 2 * time.Millisecond

// residentBytes returns the resident memory of this process, or 0 if it is unknown.
func residentBytes() int64 { return residentBytesOf(os.Getpid()) }

// residentBytesOf returns the resident memory of the process with the given PID, or 0 if it is unknown.
func residentBytesOf(pid int) int64 {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/statm")
	if f := bytes.Fields(b); err == nil && len(f) > 1 {
		pages, _ := strconv.ParseInt(string(f[1]), 10, 64)
		return pages * int64(os.Getpagesize())
	}
	return 0
}

// peakRSS returns the peak resident memory of this process in bytes, or 0 if it is unknown.
func peakRSS() int64 { return peakRSSOf(os.Getpid()) }

// peakRSSOf returns the peak resident memory in bytes of the process with the given PID, or 0 if it is unknown.
func peakRSSOf(pid int) int64 {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status")
	if err != nil {
		return 0
	}
	for line := range bytes.Lines(b) {
		if f := bytes.Fields(line); len(f) == 3 && string(f[0]) == "VmHWM:" {
			kb, _ := strconv.ParseInt(string(f[1]), 10, 64)
			return kb << 10
		}
	}
	return 0
}
