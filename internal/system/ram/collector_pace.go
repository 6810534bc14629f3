package ram

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

// This file runs the garbage collector more often than Go's default, to save memory.
//
// Go lets the heap double between two collections, because the cost of a collection is usually proportional to the heap
// size. Parameter tables and rows have no pointers and cost the collector almost nothing, so that doubling would only
// waste memory. The state of many jobs does have pointers, so a heap full of it may grow by half. That doubles the
// number of collections and saves a quarter of the memory.

const (
	// minHeadroom bounds how often the fixed cost of a collection is paid.
	minHeadroom = 24 << 20
	// minPercent bounds the cost of sweeping, which does grow with the whole heap.
	minPercent = 10
	// goPercent is Go's default value of GOGC.
	goPercent = 100
)

// gcPercent returns by how much a live heap may grow before the next collection, as a value of GOGC. scanned is the part
// of the heap that the collector has to read. Go applies the percentage to goroutine stacks too, and with hundreds of
// jobs these are as large as the heap.
func gcPercent(live, scanned, stacks uint64) int {
	headroom := max(minHeadroom, min(live/2, 2*scanned))
	if headroom >= live+stacks {
		return goPercent
	}
	return max(minPercent, int(100*headroom/(live+stacks)))
}

// PaceCollector adjusts the collector after each collection, for the life of the process. It does nothing if GOGC is set.
// Call it only from a program's main function, because it affects the whole process.
func PaceCollector() {
	if os.Getenv("GOGC") == "" {
		adjustAfterCollection(goPercent)
	}
}

// adjustAfterCollection allocates an unreachable object whose cleanup runs after the next collection and updates the GC
// percentage.
func adjustAfterCollection(current int) {
	// The object contains a pointer, so that the runtime does not combine it with other tiny objects, which could keep
	// it alive.
	runtime.AddCleanup(new(*byte), func(current int) {
		samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/total:bytes"}, {Name: "/gc/scan/stack:bytes"}}
		metrics.Read(samples)
		next := gcPercent(samples[0].Value.Uint64(), samples[1].Value.Uint64(), samples[2].Value.Uint64())
		if next != current { // SetGCPercent stops the world, so call it only for a change
			debug.SetGCPercent(next)
		}
		adjustAfterCollection(next)
	}, current)
}
