package bench

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/delaynet"
	"github.com/tidemill/tidemill/internal/system/process"
)

// peerProcess is one process of a distributed peer. peers/delayed.py describes its messages.
type peerProcess struct {
	cmd    *exec.Cmd
	stdin  io.Writer
	stdout io.Reader
	stderr strings.Builder
}

// peerProcessMessage is a line that a task has printed, or a notice that the task has exited.
type peerProcessMessage struct {
	Proxy string `json:"proxy"`
	Clock string `json:"clock"`
	trainingPassResult

	from  *peerProcess
	ended string // why the task has ended; empty while it runs
}

// runPeerWithNetworkDelay runs one pass of a peer that has several processes, behind a delay. It is an error if fewer than leastBytes pass the
// proxies during the timed part.
func (e *pythonEnv) runPeerWithNetworkDelay(ctx context.Context, p *peerSystem, rows string, tasks int, delay time.Duration, leastBytes int64) (*trainingPassResult, error) {
	shared, err := os.MkdirTemp(e.scripts, "shared-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(shared)
	network := delaynet.New(delay)
	defer network.Close()
	var readers sync.WaitGroup
	defer readers.Wait()
	ctx, kill := context.WithTimeout(ctx, time.Hour)
	defer kill()
	messages := make(chan peerProcessMessage)
	var pids []int
	for i := range tasks {
		t := &peerProcess{cmd: e.command(ctx, p, rows, "--task", fmt.Sprint(i), "--shared", shared)}
		if err := t.start(); err != nil {
			return nil, fmt.Errorf("start task %d: %w", i, err)
		}
		pids = append(pids, t.cmd.Process.Pid)
		readers.Go(func() { t.forwardOutputUntilExit(ctx, messages) })
	}
	got, err := coordinatePeerProcesses(ctx, messages, network, pids)
	if err == nil && got.Bytes < float64(leastBytes) {
		return nil, fmt.Errorf("its traffic bypassed the delay: %.0f bytes passed the proxies, and its gradients alone have %d: %w", got.Bytes, leastBytes, tidemill.ErrCorrupt)
	}
	return got, err
}

func (t *peerProcess) start() (err error) {
	// Without these settings glibc returns the large tensors of each step to the kernel, and the next step pays for
	// page faults.
	t.cmd.Env = append(t.cmd.Env, "MALLOC_TRIM_THRESHOLD_=1073741824", "MALLOC_MMAP_THRESHOLD_=33554432")
	t.cmd.Stderr, t.cmd.WaitDelay = &t.stderr, time.Second // a compiler that the task has started may keep the pipes open
	if t.stdin, err = t.cmd.StdinPipe(); err != nil {
		return err
	}
	if t.stdout, err = t.cmd.StdoutPipe(); err != nil {
		return err
	}
	return t.cmd.Start()
}

// forwardOutputUntilExit forwards the task's messages, followed by a notice of its exit. It returns when the process has exited.
func (t *peerProcess) forwardOutputUntilExit(ctx context.Context, messages chan<- peerProcessMessage) {
	send := func(m peerProcessMessage) {
		select {
		case messages <- m:
		case <-ctx.Done():
		}
	}
	for lines := bufio.NewScanner(t.stdout); lines.Scan(); {
		if m := (peerProcessMessage{from: t}); json.Unmarshal(lines.Bytes(), &m) == nil { // libraries print other lines too
			send(m)
		}
	}
	why := "a task ended without a result"
	if err := t.cmd.Wait(); err != nil {
		why = explainPeerFailure(err, t.stderr.String())
	}
	send(peerProcessMessage{from: t, ended: why})
}

// coordinatePeerProcesses answers the tasks' requests until one task prints the result. The result's bytes, processor time and memory cover
// all tasks, and the processor time includes the proxies.
func coordinatePeerProcesses(ctx context.Context, messages <-chan peerProcessMessage, network *delaynet.Network, pids []int) (*trainingPassResult, error) {
	var proxies []*delaynet.Proxy
	clocks := map[string]trainingPassResult{} // resource counters, sampled at the tasks' "start" and "stop" messages
	for {
		var m peerProcessMessage
		select {
		case m = <-messages:
		case <-ctx.Done():
			return nil, wrapContextError(ctx, "the peer did not end")
		}
		// Write errors are ignored here: if a task has exited, its exit notice is the next message.
		switch {
		case m.ended != "":
			return nil, fmt.Errorf("it failed: %s: %w", m.ended, tidemill.ErrUnavailable)
		case m.Proxy != "":
			p, err := network.Listen(m.Proxy)
			if err != nil {
				return nil, err
			}
			proxies = append(proxies, p)
			_, _ = fmt.Fprintln(m.from.stdin, p.Addr())
		case m.Clock != "":
			clocks[m.Clock] = trainingPassResult{Bytes: float64(proxiedBytes(proxies...)), CPU: sumOverProcesses(pids, cpuSecondsOf) + process.CPUSeconds(), RSS: float64(sumOverProcesses(pids, residentBytesOf))}
			_, _ = fmt.Fprintln(m.from.stdin)
		case m.Speed > 0:
			start, stop := clocks["start"], clocks["stop"]
			m.Bytes, m.CPU, m.RSS = stop.Bytes-start.Bytes, stop.CPU-start.CPU, stop.RSS
			return &m.trainingPassResult, nil
		}
	}
}
