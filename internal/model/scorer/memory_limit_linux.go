package scorer

import (
	"fmt"
	"runtime/debug"
	"syscall"
)

// threadsPerLane is the number of threads that a busy lane adds to a child: one that calls the engine, one of the engine's
// own, and one of Go's scheduler.
const threadsPerLane = 3

// Limit bounds the private writable memory of this process, apart from the stacks of its lanes' threads. An allocation beyond
// the limit ends the process. 0 means no limit.
func Limit(bytes int64, lanes int) error {
	if bytes <= 0 {
		return nil
	}
	debug.SetMemoryLimit(bytes / 10 * 9)
	// RLIMIT_DATA counts the whole size of each stack, although a thread uses a few pages of it.
	most := uint64(bytes) + uint64(lanes)*threadsPerLane*threadStackBytes()
	if err := syscall.Setrlimit(syscall.RLIMIT_DATA, &syscall.Rlimit{Cur: most, Max: most}); err != nil {
		return fmt.Errorf("limit memory to %d bytes: %w", bytes, err)
	}
	return nil
}

// threadStackBytes returns an upper bound for the stack that the C library gives a new thread.
func threadStackBytes() uint64 {
	const usual, unlimited = 8 << 20, ^uint64(0)
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_STACK, &limit); err != nil || limit.Cur == unlimited {
		return usual
	}
	return limit.Cur
}
