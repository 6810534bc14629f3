//go:build !tinymap

package mapped

import (
	"errors"

	"github.com/tidemill/tidemill/internal/system/ram"
)

// MinBytes is the default size from which an array is stored in a mapped file instead of the heap.
const MinBytes = 16 << 20

// noDirectory is the directory of a process that has not called Use. It holds no files, so all arrays are on the heap.
var noDirectory = &directory{Config: Config{MinBytes: MinBytes, FreeMemoryBytes: ram.AvailableBytes}, unusableReason: errors.ErrUnsupported}
