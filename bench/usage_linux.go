package bench

import (
	"bytes"
	"os"
	"strconv"
	"syscall"
	"time"
)

// cpuSeconds is what this process has used, in user and system mode.
func cpuSeconds() float64 { return rusageSeconds(syscall.RUSAGE_SELF) }

// childSeconds is the CPU time of all child processes that have ended.
func childSeconds() float64 { return rusageSeconds(syscall.RUSAGE_CHILDREN) }

func rusageSeconds(who int) float64 {
	var u syscall.Rusage
	if syscall.Getrusage(who, &u) != nil {
		return 0
	}
	of := func(t syscall.Timeval) float64 { return float64(t.Sec) + float64(t.Usec)/1e6 }
	return of(u.Utime) + of(u.Stime)
}

// cpuSecondsOf is what the process with that PID has used so far; 0: not known.
func cpuSecondsOf(pid int) float64 {
	data, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return 0
	}
	// After the name in brackets, which may hold anything, come the state, 10 other fields, and user and
	// system time in hundredths of a second, whatever the kernel's own clock is (proc(5)).
	f := bytes.Fields(data[bytes.LastIndexByte(data, ')')+1:])
	if len(f) < 13 {
		return 0
	}
	user, _ := strconv.ParseFloat(string(f[11]), 64)
	system, _ := strconv.ParseFloat(string(f[12]), 64)
	return (user + system) / 100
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

// residentBytes is how much memory of the process is resident; 0: not known.
func residentBytes() int64 { return residentBytesOf(os.Getpid()) }

// residentBytesOf is residentBytes of the process with that PID.
func residentBytesOf(pid int) int64 {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/statm")
	if f := bytes.Fields(b); err == nil && len(f) > 1 {
		pages, _ := strconv.ParseInt(string(f[1]), 10, 64)
		return pages * int64(os.Getpagesize())
	}
	return 0
}

// resetPeak makes peakRSS begin anew. Where the system does not let it, the peak is of the
// process's whole life.
func resetPeak() { resetPeakOf(os.Getpid()) }

// resetPeakOf is resetPeak for the process with that PID.
func resetPeakOf(pid int) { _ = os.WriteFile("/proc/"+strconv.Itoa(pid)+"/clear_refs", []byte("5"), 0) }

// peakRSS is the most memory that was resident, in bytes; 0: not known.
func peakRSS() int64 { return peakRSSOf(os.Getpid()) }

// peakRSSOf is peakRSS of the process with that PID.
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
