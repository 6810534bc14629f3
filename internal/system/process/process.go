package process

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"

	"github.com/tidemill/tidemill"
)

// Process is a running program. It is safe for concurrent use.
type Process struct {
	name string
	cmd  *exec.Cmd
	out  *firstLineWriter
	logs *tailBuffer
	done chan struct{}
	err  error // exit error; valid once done is closed
}

// Start starts the program at path. name identifies it in error messages. If logs is not nil, it receives a copy of the
// standard error, whose end Logs also returns.
func Start(name string, logs io.Writer, path string, args ...string) (*Process, error) {
	return StartInDir("", name, logs, path, args...)
}

// StartInDir is like Start, but runs the program in the working directory dir.
func StartInDir(dir, name string, logs io.Writer, path string, args ...string) (*Process, error) {
	p := &Process{
		name: name, cmd: Command(path, args...), done: make(chan struct{}),
		out: &firstLineWriter{done: make(chan struct{})}, logs: &tailBuffer{limit: 1 << 18, copyTo: logs},
	}
	p.cmd.Dir = dir
	p.cmd.Stdout, p.cmd.Stderr = p.out, p.logs
	if err := p.cmd.Start(); err != nil {
		return nil, fmt.Errorf("%s cannot be started: %w: %w", name, tidemill.ErrInvalid, err)
	}
	go func() {
		defer close(p.done)
		p.err = p.cmd.Wait()
	}()
	return p, nil
}

// Run runs a command until it exits or ctx ends, and returns its standard output. If the command fails, the error
// includes its standard error and unwraps to *exec.ExitError.
func Run(ctx context.Context, path string, args ...string) ([]byte, error) {
	out, _, err := runAndReturnState(ctx, path, args)
	return out, err
}

// runAndReturnState implements Run, and also returns the state of the ended process.
func runAndReturnState(ctx context.Context, path string, args []string) ([]byte, *os.ProcessState, error) {
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.SysProcAttr = dieWithParent()
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", strings.Join(args, " "), errors.Join(ctx.Err(), err), bytes.TrimSpace(stderr.Bytes()))
	}
	return stdout.Bytes(), cmd.ProcessState, err
}

// PID returns the process id.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Done returns a channel that is closed when the process has exited.
func (p *Process) Done() <-chan struct{} { return p.done }

// Err returns the process's exit error, or nil if it exited with status 0. Call it only after Done is closed.
func (p *Process) Err() error { return p.err }

// Ready waits for the first line of standard output, a JSON message that reports readiness, and decodes it into v. It
// returns tidemill.ErrUnavailable if the process or ctx ends first, or if the line reports a startup error.
func (p *Process) Ready(ctx context.Context, v any) error {
	select {
	case <-p.out.done:
	case <-p.done:
		return fmt.Errorf("%s ended before it was ready: %w (%v)", p.name, tidemill.ErrUnavailable, p.err)
	case <-ctx.Done():
		return fmt.Errorf("%s is not ready: %w: %w", p.name, tidemill.ErrUnavailable, ctx.Err())
	}
	var failed struct{ Error string }
	if json.Unmarshal(p.out.line(), &failed) == nil && failed.Error != "" {
		return fmt.Errorf("%s did not start: %s: %w", p.name, failed.Error, tidemill.ErrUnavailable)
	}
	if err := json.Unmarshal(p.out.line(), v); err != nil {
		return fmt.Errorf("%s printed an invalid ready message %q: %w", p.name, p.out.line(), err)
	}
	return nil
}

// Kill sends SIGKILL, which simulates a crash, and waits until the process has exited. It does nothing if the process
// has already exited.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill()
	<-p.done
}

// Signal sends a signal to the process. It does nothing if the process has exited.
func (p *Process) Signal(s syscall.Signal) { _ = p.cmd.Process.Signal(s) }

// Stop sends SIGTERM, waits for the process to exit, and returns its exit error. If ctx ends first, Stop kills the
// process and returns ctx's error.
func (p *Process) Stop(ctx context.Context) error {
	_ = p.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-p.done:
		return p.err
	case <-ctx.Done():
		p.Kill()
		return fmt.Errorf("%s did not stop: %w", p.name, ctx.Err())
	}
}

// Logs returns the most recent part of the process's standard error.
func (p *Process) Logs() string { return p.Tail(1 << 20) }

// Tail returns the last n lines of the process's standard error.
func (p *Process) Tail(n int) string { return p.logs.lines(n) }

// firstLineWriter is a writer that keeps the first line.
type firstLineWriter struct {
	mu       sync.Mutex
	buf      []byte
	done     chan struct{} // closed once the first line is complete
	complete bool
}

func (w *firstLineWriter) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.complete {
		w.buf = append(w.buf, b...)
		if at := bytes.IndexByte(w.buf, '\n'); at >= 0 {
			w.buf, w.complete = w.buf[:at], true
			close(w.done)
		}
	}
	return len(b), nil
}

func (w *firstLineWriter) line() []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.buf
}

// tailBuffer is a writer that keeps the most recent bytes, up to twice its limit, and copies everything to an optional second
// writer.
type tailBuffer struct {
	limit  int
	copyTo io.Writer
	mu     sync.Mutex
	buf    []byte
}

func (w *tailBuffer) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.copyTo != nil {
		_, _ = w.copyTo.Write(b) // a log that cannot be written must not stop the process
	}
	w.buf = append(w.buf, b...)
	if len(w.buf) > 2*w.limit {
		w.buf = append(w.buf[:0], w.buf[len(w.buf)-w.limit:]...)
	}
	return len(b), nil
}

// lines returns the last n lines.
func (w *tailBuffer) lines(n int) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	all := strings.Split(strings.TrimRight(string(w.buf), "\n"), "\n")
	return strings.Join(all[max(0, len(all)-n):], "\n")
}
