//go:build unix

package process

import (
	"os"
	"runtime"
	"syscall"
	"time"
)

// CPUSeconds returns the user and system CPU time of this process, or 0 if it is unknown.
func CPUSeconds() float64 { return cpuSeconds(syscall.RUSAGE_SELF) }

// ChildSeconds returns the CPU time of all child processes that have ended, or 0 if it is unknown.
func ChildSeconds() float64 { return cpuSeconds(syscall.RUSAGE_CHILDREN) }

func cpuSeconds(who int) float64 {
	var u syscall.Rusage
	if syscall.Getrusage(who, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano()).Seconds()
}

func peakBytes(state *os.ProcessState) int64 {
	u, ok := state.SysUsage().(*syscall.Rusage)
	switch {
	case !ok:
		return 0
	case runtime.GOOS == "darwin":
		return int64(u.Maxrss)
	}
	return int64(u.Maxrss) << 10
}
