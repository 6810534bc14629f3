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

// checkAfter implements Check. It skips the check until the table has grown by step bytes since the last successful check. It never checks
// a table that is smaller than memoryStep.
func (m *MemoryLimit) checkAfter(step int64, name string, t *lookup.Table, available func() (bytes int64, known bool)) error {
	stats := t.Stats()
	if stats.Bytes < max(memoryStep, m.tableBytesAtLastCheck+step) {
		return nil
	}
	reserve := max(2*memoryStep, stats.Bytes/2) // the garbage collector needs free memory in proportion to the table
	free, known := available()
	if known && free < 2*reserve {
		runtime.GC() // refreshes the estimate of free memory, which dates from the last garbage collection
		free, known = available()
	}
	if !known || free >= reserve {
		m.tableBytesAtLastCheck = stats.Bytes
		return nil
	}
	return fmt.Errorf("table %s does not fit: %d rows of %d keys take %d MiB, further rows need %d MiB more, and %d MiB are free "+
		"(give the process more memory, or copy fewer columns into the table): %w", name, stats.Rows, stats.Keys, stats.Bytes>>20, reserve>>20, free>>20, ErrTooLarge)
}
