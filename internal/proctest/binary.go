package proctest

import (
	"context"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/process"
)

// Binary is a program that was built for a test.
type Binary struct{ path string }

// Build builds the main package pkg into a temporary directory of t. That takes seconds, so build once in a parent test
// and share the Binary with its subtests.
func Build(t testing.TB, pkg string) *Binary {
	t.Helper()
	b := &Binary{filepath.Join(t.TempDir(), "program")}
	out, err := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-w", "-o", b.path, pkg).CombinedOutput()
	if err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	return b
}

// At returns the Binary for an existing executable.
func At(path string) *Binary { return &Binary{path} }

// Run runs a command until it exits or ctx ends, and returns its standard output. If the command fails, the error
// includes its standard error and unwraps to *exec.ExitError.
func (b *Binary) Run(ctx context.Context, args ...string) ([]byte, error) {
	return process.Run(ctx, b.path, args...)
}

// Until polls a condition until it holds. It fails the test after the timeout.
func Until(t testing.TB, timeout time.Duration, what string, holds func() bool) {
	t.Helper()
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	late := time.NewTimer(timeout)
	defer late.Stop()
	for !holds() {
		select {
		case <-tick.C:
		case <-late.C:
			t.Fatalf("waited %v for: %s", timeout, what)
		case <-t.Context().Done():
			t.Fatalf("the test ended while it waited for: %s", what)
		}
	}
}
