package process

import (
	"context"
	"os"
	"runtime/debug"
	"strconv"
	"time"
)

// ResourceUsage holds the resources that a process has used.
type ResourceUsage struct {
	Seconds    float64 // wall time
	CPUSeconds float64 // user and system time
	PeakBytes  int64   // peak resident memory; 0 if it is unknown
}

// RunAndMeasure is like Run, and also returns the resources that the command has used.
func RunAndMeasure(ctx context.Context, path string, args ...string) ([]byte, ResourceUsage, error) {
	// On Linux a child's peak memory is at least its parent's, so that is reset first.
	debug.FreeOSMemory()
	ResetPeakMemory(os.Getpid())
	began := time.Now()
	out, state, err := runAndReturnState(ctx, path, args)
	if err != nil {
		return out, ResourceUsage{}, err
	}
	cpu := state.UserTime() + state.SystemTime()
	return out, ResourceUsage{Seconds: time.Since(began).Seconds(), CPUSeconds: cpu.Seconds(), PeakBytes: peakBytes(state)}, nil
}

// ResetPeakMemory resets the recorded peak resident memory of the process with the given PID, if the system allows it.
func ResetPeakMemory(pid int) {
	_ = os.WriteFile("/proc/"+strconv.Itoa(pid)+"/clear_refs", []byte("5"), 0)
}
