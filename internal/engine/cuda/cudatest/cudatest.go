// Package cudatest lets tests run the GPU engine on a machine without a GPU. It builds a library that stands in for NVIDIA's driver and runs the
// kernels on the processor, either from their source or from their PTX (standin/standin.cpp says how strictly). It cannot show speed,
// or races between threads that really run at the same time.
package cudatest

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/engine/cuda"
)

// RealEnvironment names the variable that, set to anything, has tests run on this machine's GPU and not on the stand-in.
// Those that inject faults are skipped.
const RealEnvironment = "TIDEMILL_TEST_GPU"

// PTXEnvironment names the variable that has the stand-in run PTX instead of the kernels' source. Its value is 1 for the PTX that the
// program carries, or else the path of a file.
const PTXEnvironment = "TIDEMILL_TEST_PTX"

// Use has the engine find the stand-in for as long as a test runs, and returns its file. Faults are lists of
// "function:call:code" (standin/standin.cpp). On a machine that cannot build it the test is skipped, unless PTX was asked for.
func Use(t testing.TB, faults ...string) string {
	t.Helper()
	if os.Getenv(RealEnvironment) != "" {
		if len(faults) > 0 {
			t.Skip("faults are injected into the stand-in alone")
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
		// Only the driver's process is started with it; the sanitizer has to come before all other libraries.
		t.Setenv("LD_PRELOAD", b.sanitizer)
		t.Setenv("ASAN_OPTIONS", "detect_leaks=0:quarantine_size_mb=16:exitcode=72")
	}
	cuda.Restart()
	t.Cleanup(cuda.Restart)
	return b.library
}
