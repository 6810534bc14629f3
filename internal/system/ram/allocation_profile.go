package ram

import "runtime"

// goProfileRate is Go's default value of runtime.MemProfileRate.
const goProfileRate = 512 << 10

// StopAllocationProfile stops the sampling of allocations for Go's memory profile. The runtime keeps a record for each pair
// of call stack and size that it has sampled, and never frees one. Buffers come in many sizes, so the records of a node
// would grow by megabytes an hour. Call it only from a program's main function, because it affects the whole process.
func StopAllocationProfile() { runtime.MemProfileRate = 0 }

// ResumeAllocationProfile undoes StopAllocationProfile. Call it before the work whose memory profile is wanted.
func ResumeAllocationProfile() {
	if runtime.MemProfileRate == 0 {
		runtime.MemProfileRate = goProfileRate
	}
}
