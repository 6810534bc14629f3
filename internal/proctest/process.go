package proctest

import (
	"context"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/process"
)

// Process is a program that a test has started. Only the test's goroutine may call its methods, except PID and Done.
type Process struct {
	*process.Process
	t    testing.TB
	name string
}

// Start starts a command. name identifies it in failure messages. The process is killed when the test ends. If the test
// has failed, the end of its standard error is logged.
func (b *Binary) Start(t testing.TB, name string, args ...string) *Process {
	t.Helper()
	in, err := process.Start(name, nil, b.path, args...)
	if err != nil {
		t.Fatal(err)
	}
	p := &Process{Process: in, t: t, name: name}
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Logf("last output of %s:\n%s", name, p.Tail(60))
		}
	})
	return p
}

// Ready waits for the first line of standard output, a JSON message that reports readiness, and decodes it into v. It
// fails the test if the process exits or the timeout expires first.
func (p *Process) Ready(v any, timeout time.Duration) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if err := p.Process.Ready(ctx, v); err != nil {
		p.t.Fatal(err)
	}
}

// Stop sends SIGTERM and waits for the process to exit. It fails the test if the process exits with an error. After the
// timeout it kills the process and fails the test.
func (p *Process) Stop(timeout time.Duration) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if err := p.Process.Stop(ctx); err != nil {
		p.t.Errorf("%s did not shut down cleanly: %v", p.name, err)
	}
}

// Metrics are a process's metrics at one moment.
type Metrics = process.Metrics

// Scrape reads the metrics at a URL.
func Scrape(ctx context.Context, url string) (Metrics, error) { return process.Scrape(ctx, url) }
