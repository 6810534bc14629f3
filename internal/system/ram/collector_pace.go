package ram

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"
)

// This file runs the garbage collector more often than Go's default, to save memory.
//
// Go lets the heap double between two collections, because the cost of a collection is usually proportional to the heap
// size. Parameter tables and rows have no pointers and cost the collector almost nothing, so that doubling would only
// waste memory. The state of many jobs does have pointers, so a heap full of it may grow by half. That doubles the
// number of collections and saves a quarter of the memory.
//
// # The garbage collector's pace
//
// By default Go lets the heap double between two collections, so 10 GB of tables would take 20 GB. Tables contain no pointers, and cost the
// collector almost nothing. Tidemill therefore limits the heap's growth to between a tenth and a half, by the bytes that the collector had
// to scan.
//
// Rejected:
//   - A fixed, low GOGC. Small heaps, and heaps of many small objects, would be collected far too often.
//   - GOMEMLIMIT. It needs a size in advance, and tables grow. It still works beside the pace.
//
// Limits. The collector takes about 4 % of the CPU time of fast training instead of 2 %, and 11 % with 1,024 partitions.

const (
	// minHeadroom bounds how often the fixed cost of a collection is paid.
	minHeadroom = 24 << 20
	// minPercent bounds the cost of sweeping, which does grow with the whole heap.
	minPercent = 10
	// goPercent is Go's default value of GOGC.
	goPercent = 100
	// For busyPeriod after a collection, the heap may grow by busyHeadroom. Only a process that allocates more than its
	// normal headroom in that time uses the difference. It would otherwise collect many times a second.
	busyHeadroom = 96 << 20
	busyPeriod   = time.Second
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

// busyPercent returns the value of GOGC that lets a live heap grow by busyHeadroom, or 0 if the heap is not to do so. A heap
// below minHeadroom is that of a starting or idle process. free reports the available memory, as AvailableBytes does.
func busyPercent(live, stacks uint64, free func() (int64, bool)) int {
	if live < minHeadroom {
		return 0
	}
	if left, known := free(); known && left < 2*busyHeadroom {
		return 0
	}
	return int(100 * busyHeadroom / (live + stacks))
}

// PaceCollector adjusts the collector after each collection, for the life of the process. It does nothing if GOGC is set.
// Call it only from a program's main function, because it affects the whole process.
func PaceCollector() {
	if os.Getenv("GOGC") == "" {
		p := &pacer{current: goPercent, normal: goPercent}
		p.expiry = time.AfterFunc(busyPeriod, p.endBusyPeriod)
		p.adjustAfterCollection()
	}
}

// pacer sets the GC percentage.
type pacer struct {
	expiry *time.Timer // calls endBusyPeriod

	mu      sync.Mutex
	current int // the percentage in effect; guarded by mu
	normal  int // the last result of gcPercent; guarded by mu
}

// adjustAfterCollection allocates an unreachable object whose cleanup runs after the next collection and updates the GC
// percentage.
func (p *pacer) adjustAfterCollection() {
	// The object contains a pointer, so that the runtime does not combine it with other tiny objects, which could keep
	// it alive.
	runtime.AddCleanup(new(*byte), (*pacer).adjust, p)
}

func (p *pacer) adjust() {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/total:bytes"}, {Name: "/gc/scan/stack:bytes"}}
	metrics.Read(samples)
	live, scanned, stacks := samples[0].Value.Uint64(), samples[1].Value.Uint64(), samples[2].Value.Uint64()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.normal = gcPercent(live, scanned, stacks)
	p.setPercent(max(p.normal, busyPercent(live, stacks, AvailableBytes)))
	p.expiry.Reset(busyPeriod)
	p.adjustAfterCollection()
}

func (p *pacer) endBusyPeriod() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.setPercent(p.normal)
}

// setPercent puts a percentage into effect. The caller holds mu.
func (p *pacer) setPercent(next int) {
	if next != p.current { // SetGCPercent stops the world, so call it only for a change
		debug.SetGCPercent(next)
		p.current = next
	}
}
