package ram

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

const pageBytes = 8 << 10 // large allocations are rounded up to whole pages

var (
	lastBuffer []byte // makes the buffers escape to the heap
	lastSize   = goProfileRate
)

// profileGrowth allocates buffers of new sizes, and returns by how many bytes the records of the memory profile grew.
func profileGrowth() uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range 64 {
		lastSize += pageBytes
		lastBuffer = make([]byte, lastSize)
	}
	runtime.ReadMemStats(&after)
	return after.BuckHashSys - before.BuckHashSys
}

func TestAllocationProfile(t *testing.T) {
	defer ResumeAllocationProfile()
	defer func() { lastBuffer = nil }()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	StopAllocationProfile()
	profileGrowth() // each processor samples one more allocation when the rate changes
	if grown := profileGrowth(); grown != 0 {
		t.Errorf("the stopped profile grew by %d bytes", grown)
	}
	ResumeAllocationProfile()
	if profileGrowth() == 0 {
		t.Error("the resumed profile did not grow")
	}
}

// allocateAlongPath allocates a buffer under a call stack that differs for each path, so that each sample needs a new record.
//
//go:noinline
func allocateAlongPath(path, depth int) {
	switch {
	case depth == 0:
		lastBuffer = make([]byte, 64)
	case path%2 == 0:
		allocateAlongPath(path/2, depth-1)
	default:
		allocateAlongPath((path-1)/2, depth-1)
	}
}

// The sampling stops when its records have used their allowance, and each resumption gets a new allowance.
func TestSampleAllocationsIsBounded(t *testing.T) {
	defer ResumeAllocationProfile()
	defer StopAllocationProfile()
	synctest.Test(t, func(t *testing.T) {
		StopAllocationProfile()
		defer SampleAllocations()()
		path := 0
		for range 2 {
			<-time.After(2 * checkRecordsEvery)
			synctest.Wait()
			if ResumeAllocationProfile() {
				t.Fatal("the sampling stopped within its allowance")
			}
			profileRateMu.Lock()
			runtime.MemProfileRate = 1
			profileRateMu.Unlock()
			for limit := recordBytes() + recordAllowance; recordBytes() <= limit; path++ {
				allocateAlongPath(path, 20)
			}
			<-time.After(checkRecordsEvery)
			synctest.Wait()
			if !ResumeAllocationProfile() {
				t.Fatal("the sampling continues beyond its allowance")
			}
		}
	})
}
