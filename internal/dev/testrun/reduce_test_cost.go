package testrun

import (
	"flag"
	"os"
	"runtime/debug"
	"strconv"
)

const (
	// parallel is how many parallel tests of a package run at once. Go's default is the number of cores, which suits
	// tests that compute, but these mostly wait for timers.
	parallel = "4"
	// gcPercent is the GOGC of a test process and its children. Tests have small heaps, so Go's default of 100 collects very often.
	gcPercent = 400
)

// ReduceTestCost makes the tests of this process cheaper. Call it first in TestMain. It puts the files of t.TempDir in memory,
// where fsync costs nothing, runs more parallel tests at once, and collects garbage less often.
//
// GOTMPDIR, -parallel and GOGC take precedence. The long run keeps the real disk and Go's defaults.
func ReduceTestCost() {
	if IsLongTier() {
		return
	}
	if dir := memoryDir(); dir != "" && os.Getenv("GOTMPDIR") == "" {
		_ = os.Setenv("GOTMPDIR", dir) // the name and the value are valid
	}
	_ = flag.Set("test.parallel", parallel) // the flag exists in every test binary
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
		_ = os.Setenv("GOGC", strconv.Itoa(gcPercent)) // for child processes
	}
}
