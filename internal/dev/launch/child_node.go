package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/system/process"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/control"
)

// Command describes how to run a node as a child process.
type Command struct {
	Program string // path of the tidemill program, which may be of an earlier release
	DataDir string
	// Flags are further flags of the start command. Unless they include --listen, the node listens on free loopback
	// ports.
	Flags   []string
	Name    string    // name of the node in error messages; "the node" if empty
	Wrapper []string  // command that runs the program, such as env or nsenter with its arguments; may be empty
	WorkDir string    // working directory; that of this process if empty
	Logs    io.Writer // receives a copy of the node's log; may be nil
}

// ChildNode is a node in a child process. Stop shuts it down, and Kill simulates a crash. It is safe for concurrent use.
//
// Submit, Await and AwaitRows require a ready node without TLS.
type ChildNode struct {
	*process.Process
	nodeWaiter

	mu   sync.Mutex
	info node.Info
	api  *control.Client // nil until the first request
}

// StartChild starts a node's process. It does not wait until the node is ready. The caller must call Stop or Kill.
func StartChild(c Command) (*ChildNode, error) {
	line := slices.Concat(c.Wrapper, []string{c.Program, "start", "--json", "--data-dir", c.DataDir}, c.Flags)
	if !slices.Contains(c.Flags, "--listen") {
		line = append(line, "--listen", freePort)
	}
	p, err := process.StartInDir(c.WorkDir, cmp.Or(c.Name, "the node"), c.Logs, line[0], line[1:]...)
	if err != nil {
		return nil, err
	}
	n := &ChildNode{Process: p}
	n.nodeWaiter = nodeWaiter{done: p.Done(), exit: p.Err, status: n.jobStatus}
	return n, nil
}

// Ready waits until the node's roles are running. An error includes the end of the node's log.
func (n *ChildNode) Ready(ctx context.Context) error {
	var info node.Info
	if err := n.Process.Ready(ctx, &info); err != nil {
		return fmt.Errorf("%w\n%s", err, n.Tail(20))
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.info = info
	return nil
}

// Info returns the node's addresses. It is valid once Ready has succeeded.
func (n *ChildNode) Info() node.Info {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.info
}

// Submit waits until a trainer leads, and starts the job that the text of a job file describes.
func (n *ChildNode) Submit(ctx context.Context, yaml []byte) error {
	c, err := n.client()
	if err != nil {
		return err
	}
	return n.poll(ctx, "a trainer led", func() (bool, error) {
		_, err := c.Submit(ctx, &jobs.Submission{YAML: yaml, File: "job.yaml"})
		if errors.Is(err, tidemill.ErrNotReady) {
			return false, nil
		}
		return true, err
	})
}

func (n *ChildNode) jobStatus(ctx context.Context, job string) (jobs.Status, error) {
	c, err := n.client()
	if err != nil {
		return jobs.Status{}, err
	}
	return c.Get(ctx, job)
}

// client returns a client of the node. Its connection is closed when the process ends.
func (n *ChildNode) client() (*control.Client, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.api != nil {
		return n.api, nil
	}
	conn, err := rpc.Dial(n.info.RPC, rpc.ClientConfig{Protocols: node.SupportedProtocolVersions()})
	if err != nil {
		return nil, err
	}
	go func() {
		<-n.Done()
		_ = conn.Close() // the other end is gone, so an error does not matter
	}()
	n.api = control.NewClient(conn, "")
	return n.api, nil
}
