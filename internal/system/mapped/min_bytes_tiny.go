//go:build tinymap

package mapped

import (
	"math"
	"os"

	"github.com/tidemill/tidemill/internal/system/ram"
)

// MinBytes is the default for [Config.MinBytes]. With the build tag tinymap, which `make full-mapped` sets, it is so small that even
// the models of tests are stored in mapped files.
const MinBytes = 256

// noDirectory is the default place for mapped files, until Use registers one. In this test build it is the temporary directory, so that
// even tests that never call Use exercise mapped files.
var noDirectory = &directory{Config: Config{Dir: os.TempDir(), SpareDiskBytes: func() int64 { return math.MaxInt64 }, MinBytes: MinBytes, FreeMemoryBytes: ram.AvailableBytes}}
