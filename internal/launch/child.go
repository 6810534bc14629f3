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
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/process"
	"github.com/tidemill/tidemill/internal/rpc"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/jobs/api"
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

// Child is a node in a child process. Stop shuts it down, and Kill simulates a crash. It is safe for concurrent use.
//
// Submit, Await and AwaitRows require a ready node without TLS.
type Child struct {
	*process.Process
	waiter

	mu   sync.Mutex
	info node.Info
}

// StartChild starts a node's process. It does not wait until the node is ready. The caller must call Stop or Kill.
func StartChild(c Command) (*Child, error) {
	line := slices.Concat(c.Wrapper, []string{c.Program, "start", "--json", "--data-dir", c.DataDir}, c.Flags)
	if !slices.Contains(c.Flags, "--listen") {
		line = append(line, "--listen", freePort)
	}
	p, err := process.StartIn(c.WorkDir, cmp.Or(c.Name, "the node"), c.Logs, line[0], line[1:]...)
	if err != nil {
		return nil, err
	}
	n := &Child{Process: p}
	n.waiter = waiter{done: p.Done(), exit: p.Err, status: n.status}
	return n, nil
}

// Ready waits until the node's roles are running. An error includes the end of the node's log.
func (n *Child) Ready(ctx context.Context) error {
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
func (n *Child) Info() node.Info {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.info
}

// Submit waits until a trainer leads, and starts the job that the text of a job file describes.
func (n *Child) Submit(ctx context.Context, yaml []byte) error {
	return n.withClient(func(c *api.Client) error {
		return n.poll(ctx, "a trainer led", func() (bool, error) {
			_, err := c.Submit(ctx, &jobs.Submission{YAML: yaml, File: "job.yaml"})
			if errors.Is(err, tidemill.ErrNotReady) {
				return false, nil
			}
			return true, err
		})
	})
}

func (n *Child) status(ctx context.Context, job string) (st jobs.Status, err error) {
	err = n.withClient(func(c *api.Client) error {
		st, err = c.Get(ctx, job)
		return err
	})
	return st, err
}

// withClient connects to the node for the duration of f.
func (n *Child) withClient(f func(*api.Client) error) error {
	conn, err := rpc.Dial(n.Info().RPC, rpc.ClientConfig{Protocols: node.DefaultProtocols()})
	if err != nil {
		return err
	}
	defer conn.Close()
	return f(api.NewClient(conn, ""))
}
