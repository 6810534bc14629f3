//go:build !tinymap

package mapped

import (
	"errors"

	"github.com/tidemill/tidemill/internal/system/ram"
)

// MinBytes is the size from which an array is worth a file.
const MinBytes = 16 << 20

// noDirectory stands in for the directory of a process that runs no node.
var noDirectory = &directory{Config: Config{MinBytes: MinBytes, Free: ram.AvailableBytes}, unusable: errors.ErrUnsupported}
