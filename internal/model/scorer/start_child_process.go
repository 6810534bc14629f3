//go:build unix

package scorer

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// # Graphs are tried in a child process
//
// TensorFlow aborts the process on some malformed graphs. Validation in Go cannot rule that out: one of 12,000 mutated files passed it and
// caused an abort. At submit, the trainer therefore starts a child process that trains and predicts synthetic batches of 1, 2 and 7 rows.
// Their results may be NaN, since made-up rows need not suit the model. If the child dies, the graph is refused with TensorFlow's last
// message. Later runs differ only in the number of rows, since the manifest fixes all other shapes.
//
// Rejected:
//   - Always training in a child. Rows and gradients would cross a pipe twice per batch.
//   - Shape inference in Go. It would have to cover 230 ops.
//   - Catching SIGABRT. The library cannot continue afterwards.
//
// Limits. The trial takes about a second per submission. A program that embeds Tidemill gets it only by setting node.Config.TryGraph.

// firstLane is the file descriptor at which a child process inherits the first of its sockets to the parent.
const firstLane = 3

// process is one running child process.
type process struct {
	cmd    *exec.Cmd
	lanes  chan *lane // idle sockets to the child
	all    []*lane
	ended  chan struct{} // closed when the process has exited
	state  string        // exit status; valid once the process has exited and its channel is closed
	stderr crashOutput

	mu   sync.Mutex // guards the field sent
	sent map[uint64]bool
}

// A lane is the parent's end of a socket pair to a child.
type lane struct {
	conn net.Conn
	r    *reader
	w    *writer
}

// start starts a child process, and connects to it with n socket pairs.
func start(command []string, env []string, n int, memory int64, log *slog.Logger) (*process, error) {
	args := append(command[1:len(command):len(command)], "--lanes", strconv.Itoa(n), "--memory", strconv.FormatInt(memory, 10))
	p := &process{
		cmd: exec.Command(command[0], args...), lanes: make(chan *lane, n), ended: make(chan struct{}),
		sent: map[uint64]bool{},
	}
	p.cmd.Env = append(childEnvironment(), env...)
	p.cmd.Stderr = io.MultiWriter(&p.stderr, debugLog{log})
	// Give the child its own process group, so that signals to the parent's group, such as a terminal interrupt, do not
	// reach it.
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	// Do not let Wait block on a grandchild that keeps standard error open.
	p.cmd.WaitDelay = time.Second
	var theirs []*os.File
	defer func() {
		for _, f := range theirs {
			f.Close()
		}
	}()
	for range n {
		own, other, err := socketPair()
		if err != nil {
			p.hangUp()
			return nil, fmt.Errorf("connect to a scoring process: %w", err)
		}
		l := &lane{conn: own, r: &reader{r: bufio.NewReaderSize(own, 1<<16)}, w: &writer{w: bufio.NewWriterSize(own, 1<<16)}}
		p.all = append(p.all, l)
		p.lanes <- l
		theirs = append(theirs, other)
		p.cmd.ExtraFiles = append(p.cmd.ExtraFiles, other)
	}
	if err := p.cmd.Start(); err != nil {
		p.hangUp()
		return nil, fmt.Errorf("start a scoring process: %w", err)
	}
	go func() {
		err := p.cmd.Wait()
		p.state = "exit status 0"
		if err != nil {
			p.state = err.Error()
		}
		p.hangUp()
		close(p.ended)
	}()
	return p, nil
}

// socketPair creates two connected sockets. The second is for the child to inherit.
func socketPair() (net.Conn, *os.File, error) {
	syscall.ForkLock.RLock()
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(fds[0])
		syscall.CloseOnExec(fds[1])
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return nil, nil, err
	}
	mine, other := os.NewFile(uintptr(fds[0]), "lane"), os.NewFile(uintptr(fds[1]), "lane")
	defer mine.Close()
	conn, err := net.FileConn(mine)
	if err != nil {
		other.Close()
		return nil, nil, err
	}
	return conn, other, nil
}

func (p *process) hangUp() {
	for _, l := range p.all {
		l.conn.Close()
	}
}

// kill kills the child's process group, and waits until the child has exited.
func (p *process) kill() {
	select {
	case <-p.ended: // its id may belong to another process by now
	default:
		_ = syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL)
		<-p.ended
	}
}

// close closes the sockets to the child, which makes it exit. It kills a child that is still running after two seconds.
func (p *process) close() {
	p.hangUp()
	select {
	case <-p.ended:
	case <-time.After(2 * time.Second):
		p.kill()
	}
}

// why waits for the process to exit, and returns its exit status and the reason that it printed.
func (p *process) why() string {
	<-p.ended
	return p.state + ": " + p.stderr.reason()
}

// debugLog logs a child's standard error.
type debugLog struct{ log *slog.Logger }

func (l debugLog) Write(b []byte) (int, error) {
	l.log.Debug("output of a scoring process", "text", string(b))
	return len(b), nil
}

// Lanes returns the n sockets to the parent that this process inherited when it was started as a child.
func Lanes(n int) ([]io.ReadWriteCloser, error) {
	var lanes []io.ReadWriteCloser
	for i := range n {
		f := os.NewFile(uintptr(firstLane+i), "lane")
		if f == nil {
			return nil, errors.New("a lane is missing: this is an internal command that only tidemill starts")
		}
		conn, err := net.FileConn(f)
		f.Close()
		if err != nil {
			return nil, fmt.Errorf("lane %d is not a socket; this is an internal command that only tidemill starts: %w", i, err)
		}
		lanes = append(lanes, conn)
	}
	return lanes, nil
}
