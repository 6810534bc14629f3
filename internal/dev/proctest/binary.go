package proctest

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/system/process"
)

// Binary is the path of an executable.
type Binary string

// SharedBinary is a main package that the tests of one package share. Linking takes seconds, so it is built at most once,
// and only if a test asks for it. It is safe for concurrent use.
type SharedBinary struct {
	Package string // import path

	once sync.Once
	dir  string // temporary directory of the executable; empty before the build
	err  error
}

// Binary returns the executable, and builds it at the first call. It fails the test if the build has failed.
func (p *SharedBinary) Binary(t testing.TB) Binary {
	t.Helper()
	p.once.Do(func() {
		p.dir, p.err = os.MkdirTemp("", "program")
		if p.err == nil {
			_, p.err = process.Run(context.Background(), "go", "build", "-ldflags=-w", "-o", p.path(), p.Package)
		}
	})
	if p.err != nil {
		t.Fatal(p.err)
	}
	return Binary(p.path())
}

func (p *SharedBinary) path() string { return filepath.Join(p.dir, "program") }

// Remove deletes the executable, if it was built. TestMain calls it after the last test.
func (p *SharedBinary) Remove() {
	_ = os.RemoveAll(p.dir) // a temporary file that remains does not fail the tests
}

// Start starts a command other than a node; package launch starts nodes. name identifies it in failure messages. The
// process is killed when the test ends. If the test has failed, the end of its standard error is logged.
func (b Binary) Start(t testing.TB, name string, args ...string) *process.Process {
	t.Helper()
	p, err := process.Start(name, nil, string(b), args...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Logf("last output of %s:\n%s", name, p.Tail(60))
		}
	})
	return p
}

// Run runs a command until it exits or ctx ends, and returns its standard output. If the command fails, the error
// includes its standard error and unwraps to *exec.ExitError.
func (b Binary) Run(ctx context.Context, args ...string) ([]byte, error) {
	return process.Run(ctx, string(b), args...)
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
