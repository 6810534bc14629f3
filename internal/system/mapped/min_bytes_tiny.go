//go:build tinymap

package mapped

import (
	"log/slog"
	"math"
	"os"
)

// MinBytes is so small that the models of tests lie in files. `make full-mapped` builds with the tag tinymap.
const MinBytes = 256

// Tests that start no node map files too.
func init() {
	Use(Config{Dir: os.TempDir(), Spare: func() int64 { return math.MaxInt64 }, Logger: slog.Default()})
}
