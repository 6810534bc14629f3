package scorer

import (
	"fmt"
	"runtime/debug"
	"syscall"
)

// Limit bounds the private writable memory of this process. An allocation beyond the limit ends the process. 0 means no
// limit.
func Limit(bytes int64) error {
	if bytes <= 0 {
		return nil
	}
	debug.SetMemoryLimit(bytes / 10 * 9)
	const data = 2 // RLIMIT_DATA, which counts private writable memory but not merely reserved address space
	if err := syscall.Setrlimit(data, &syscall.Rlimit{Cur: uint64(bytes), Max: uint64(bytes)}); err != nil {
		return fmt.Errorf("limit memory to %d bytes: %w", bytes, err)
	}
	return nil
}
