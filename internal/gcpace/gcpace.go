// Package gcpace runs the garbage collector more often than Go does, to save memory.
//
// Go lets the heap double between two collections, because a collection usually costs as much as the heap is large. Parameter
// tables and rows have no pointers and cost it almost nothing, so that doubling would only waste memory. The state of many jobs has
// pointers, so a heap full of it may grow by half: twice the collections that Go would run, for a quarter less memory.
package gcpace

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

const (
	// minHeadroom bounds how often the fixed cost of a collection is paid.
	minHeadroom = 24 << 20
	// minPercent bounds the cost of sweeping, which does grow with the whole heap.
	minPercent = 10
	// goPercent is Go's own setting.
	goPercent = 100
)

// percent returns by how much a live heap may grow before the next collection, as a value of GOGC. scanned is the part of it that
// the collector has to read. Go applies the percentage to the goroutines' stacks too, which hundreds of jobs make as large as the heap.
func percent(live, scanned, stacks uint64) int {
	headroom := max(minHeadroom, min(live/2, 2*scanned))
	if headroom >= live+stacks {
		return goPercent
	}
	return max(minPercent, int(100*headroom/(live+stacks)))
}

// Start adjusts the collector after each collection, for the life of the process. It does nothing if GOGC is set.
// It is for the main function of a program: the setting is the whole process's.
func Start() {
	if os.Getenv("GOGC") == "" {
		adjustAfterCollection(goPercent)
	}
}

// adjustAfterCollection leaves an object for the next collection to find, whose cleanup replaces the current setting.
func adjustAfterCollection(current int) {
	// With a pointer in it, the runtime does not put the object into one allocation with others, which could keep it alive.
	runtime.AddCleanup(new(*byte), func(current int) {
		samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/total:bytes"}, {Name: "/gc/scan/stack:bytes"}}
		metrics.Read(samples)
		next := percent(samples[0].Value.Uint64(), samples[1].Value.Uint64(), samples[2].Value.Uint64())
		if next != current { // setting it stops the world
			debug.SetGCPercent(next)
		}
		adjustAfterCollection(next)
	}, current)
}
