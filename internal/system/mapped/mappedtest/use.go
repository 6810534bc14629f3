package mappedtest

import (
	"log/slog"
	"math"
	"os"
	"runtime"
	"testing"

	"github.com/tidemill/tidemill/internal/system/mapped"
)

// Use calls mapped.Use with a new temporary directory until the test ends, and returns the directory. If cfg.SpareDiskBytes is nil,
// disk space is unlimited. If cfg.Logger is nil, nothing is logged. Use skips the test if files cannot be mapped.
func Use(t testing.TB, cfg mapped.Config) (dir string) {
	t.Helper()
	dir, err := os.MkdirTemp("", "mapped-") // not t.TempDir, which is usually on a RAM file system, where no files are mapped
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) }) // the mapped files are unlinked, so only an empty directory is left to remove
	cfg.Dir = dir
	if runtime.GOOS != "linux" || mapped.FileSystemOf(cfg.Dir) == mapped.InMemory {
		t.Skip("files are mapped only on Linux, and only if TMPDIR is on a disk")
	}
	if cfg.SpareDiskBytes == nil {
		cfg.SpareDiskBytes = func() int64 { return math.MaxInt64 }
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	t.Cleanup(mapped.Use(cfg))
	return cfg.Dir
}
