package tables

import (
	"fmt"
	"runtime"

	"github.com/tidemill/tidemill/internal/input/lookup"
)

// A MemoryLimit stops one growing table before it exhausts the memory of the process. The zero value is ready to use.
type MemoryLimit struct {
	tableBytesAtLastCheck int64 // size of the table when free memory was last found to suffice
}

// Check returns ErrTooLarge if too little memory is left for table t to grow. It is cheap enough to call after each batch. name is the
// table's name in the error. available reports the free memory; it is ram.AvailableForHeap, except in tests.
func (m *MemoryLimit) Check(name string, t *lookup.Table, available func() (bytes int64, known bool)) error {
	return m.checkAfter(memoryStep, name, t, available)
}

// Allows is like Check, for other state of the given size. If that cannot grow, it returns the free memory and false.
func (m *MemoryLimit) Allows(bytes int64, available func() (bytes int64, known bool)) (free int64, ok bool) {
	return m.allowsAfter(memoryStep, bytes, available)
}

// reserveFor returns the free memory that a table needs to grow. The garbage collector needs it in proportion to the table.
func reserveFor(bytes int64) int64 { return max(2*memoryStep, bytes/2) }

// allowsAfter implements Allows. It skips the check until the table has grown by step bytes since the last successful check. It never checks
// a table that is smaller than memoryStep.
func (m *MemoryLimit) allowsAfter(step, bytes int64, available func() (bytes int64, known bool)) (free int64, ok bool) {
	if bytes < max(memoryStep, m.tableBytesAtLastCheck+step) {
		return 0, true
	}
	free, known := available()
	if known && free < 2*reserveFor(bytes) {
		runtime.GC() // refreshes the estimate of free memory, which dates from the last garbage collection
		free, known = available()
	}
	if ok = !known || free >= reserveFor(bytes); ok {
		m.tableBytesAtLastCheck = bytes
	}
	return free, ok
}

// checkAfter implements Check, with the step of allowsAfter.
func (m *MemoryLimit) checkAfter(step int64, name string, t *lookup.Table, available func() (bytes int64, known bool)) error {
	stats := t.Stats()
	free, ok := m.allowsAfter(step, stats.Bytes, available)
	if ok {
		return nil
	}
	return fmt.Errorf("table %s does not fit: %d rows of %d keys take %d MiB, further rows need %d MiB more, and %d MiB are free "+
		"(give the process more memory, or copy fewer columns into the table): %w", name, stats.Rows, stats.Keys, stats.Bytes>>20, reserveFor(stats.Bytes)>>20, free>>20, ErrTooLarge)
}
