// Package cudatest lets tests run the GPU engine on a machine without a GPU. It builds a library that stands in for
// NVIDIA's driver and runs the kernels on the CPU, either from their source or from their PTX. standin/standin.cpp
// lists the errors that it detects. It cannot measure speed, or find races that need truly parallel threads.
package cudatest

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/model/engines/cuda"
)

// # Testing without a GPU
//
// A real driver gets the PTX, not the source. With TIDEMILL_TEST_PTX=1 the same tests therefore run on the shipped PTX, which a translator
// (translate_ptx.go) turns into C++, one statement per instruction.
//
// Rejected:
//   - A second implementation in Go. It would not test the kernels.
//   - GPU emulators. They are slow, and lack these instructions.
//
// Limits. The stand-in cannot show speed, true data races, or drivers that deviate from their manual. The translator is one reading of the
// PTX manual, and no independent emulator has confirmed its layout of tensor-core operands. make cuda-check covers these on a machine with
// a GPU.

// RealEnvironment is the environment variable that, if not empty, makes tests use this machine's GPU instead of the
// stand-in. Tests that inject faults are then skipped.
const RealEnvironment = "TIDEMILL_TEST_GPU"

// PTXEnvironment is the environment variable that makes the stand-in run PTX instead of the kernels' source. Its value
// is 1 for the embedded PTX, or else the path of a PTX file.
const PTXEnvironment = "TIDEMILL_TEST_PTX"

// Use makes the engine load the stand-in driver for the duration of a test, and returns the library's path. Each fault
// has the form "function:call:code" (see standin/standin.cpp). If this machine cannot build the stand-in, the test is
// skipped, unless PTXEnvironment is set.
func Use(t testing.TB, faults ...string) string {
	t.Helper()
	if os.Getenv(RealEnvironment) != "" {
		if len(faults) > 0 {
			t.Skip("faults can be injected only into the stand-in")
		}
		if err := cuda.Driver().Err; err != nil {
			t.Fatal(err)
		}
		return ""
	}
	b, err := build()
	if errors.Is(err, errors.ErrUnsupported) && os.Getenv(PTXEnvironment) == "" {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	t.Setenv(cuda.LibraryEnvironment, b.library)
	t.Setenv("STANDIN_FAULT", strings.Join(faults, ","))
	if b.sanitizer != "" {
		// The sanitizer must be loaded before all other libraries. The setting affects only the driver's process, which
		// starts later.
		t.Setenv("LD_PRELOAD", b.sanitizer)
		t.Setenv("ASAN_OPTIONS", "detect_leaks=0:quarantine_size_mb=16:exitcode=72")
	}
	cuda.Restart()
	t.Cleanup(cuda.Restart)
	return b.library
}
