//go:build !tinymap

package mapped

import (
	"errors"

	"github.com/tidemill/tidemill/internal/system/ram"
)

// MinBytes is the default for [Config.MinBytes]. An array of at least this size is stored in a mapped file instead of the heap.
const MinBytes = 16 << 20

// noDirectory is a placeholder that applies while Use has registered no directory. It cannot hold files, so all arrays are on the heap.
var noDirectory = &directory{Config: Config{MinBytes: MinBytes, FreeMemoryBytes: ram.AvailableBytes}, unusableReason: errors.ErrUnsupported}
