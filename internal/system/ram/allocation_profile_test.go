package ram

import (
	"runtime"
	"testing"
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
