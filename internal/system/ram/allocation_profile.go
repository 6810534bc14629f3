package ram

import (
	"runtime"
	"runtime/metrics"
	"sync"
	"time"
)

// This file controls the sampling of allocations for Go's memory profile. The runtime keeps a record for each pair of call
// stack and size that it has sampled, and never frees one. Buffers come in many sizes, so the records of a node would
// grow by megabytes an hour.

const (
	// goProfileRate is Go's default value of runtime.MemProfileRate.
	goProfileRate = 512 << 10
	// recordAllowance is the number of bytes by which SampleAllocations lets the records grow before it stops the sampling.
	recordAllowance = 4 << 20
	// checkRecordsEvery is how often SampleAllocations reads the size of the records.
	checkRecordsEvery = 10 * time.Second
)

// profileRateMu guards runtime.MemProfileRate.
var profileRateMu sync.Mutex

// StopAllocationProfile stops the sampling of allocations. Call it only from a program's main function, because it affects
// the whole process.
func StopAllocationProfile() {
	profileRateMu.Lock()
	defer profileRateMu.Unlock()
	runtime.MemProfileRate = 0
}

// ResumeAllocationProfile undoes StopAllocationProfile, and reports whether the sampling had stopped. Call it before the work
// whose memory profile is wanted, and before the profile is written, because Go scales the samples by the current rate.
func ResumeAllocationProfile() (resumed bool) {
	profileRateMu.Lock()
	defer profileRateMu.Unlock()
	if runtime.MemProfileRate != 0 {
		return false
	}
	runtime.MemProfileRate = goProfileRate
	return true
}

// SampleAllocations starts the sampling of allocations, and stops it once the records have grown by recordAllowance. Each
// later ResumeAllocationProfile gets the same allowance, until the caller calls done. It affects the whole process.
func SampleAllocations() (done func()) {
	ResumeAllocationProfile()
	ended := make(chan struct{})
	limit := recordBytes() + recordAllowance
	go func() {
		tick := time.NewTicker(checkRecordsEvery)
		defer tick.Stop()
		for {
			select {
			case <-ended:
				return
			case <-tick.C:
			}
			if size := recordBytes(); size > limit {
				StopAllocationProfile()
				limit = size + recordAllowance
			}
		}
	}()
	return func() { close(ended) }
}

// recordBytes returns the size of the records of all profiles.
func recordBytes() uint64 {
	sample := []metrics.Sample{{Name: "/memory/classes/profiling/buckets:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}
