package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/control"
)

// freePort is the address that lets the system choose a loopback port.
const freePort = "127.0.0.1:0"

// InProcessNode is a node in this process. It is safe for concurrent use.
type InProcessNode struct {
	*node.Node
	nodeWaiter
	cancel context.CancelFunc
	err    error // result of Node.Run; valid once done is closed
}

// Start runs a node until ctx ends or Stop is called. It does not wait until the node is ready. The caller must call
// Stop.
//
// If cfg.RPC, cfg.GRPC or cfg.HTTP is empty, the node listens on a free loopback port. If cfg.Gossip or cfg.Stream is
// empty, the node opens no such port.
func Start(ctx context.Context, cfg node.Config) (*InProcessNode, error) {
	cfg.RPC = cmp.Or(cfg.RPC, freePort)
	cfg.GRPC = cmp.Or(cfg.GRPC, freePort)
	cfg.HTTP = cmp.Or(cfg.HTTP, freePort)
	cfg.Gossip = cmp.Or(cfg.Gossip, "-")
	cfg.Stream = cmp.Or(cfg.Stream, "-")
	inner, err := node.New(cfg)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	n := &InProcessNode{Node: inner, cancel: cancel}
	n.nodeWaiter = nodeWaiter{done: done, exit: func() error { return n.err }, status: n.jobStatus}
	go func() {
		defer close(done)
		n.err = inner.Run(ctx)
	}()
	return n, nil
}

// WithRunningNode runs a node, calls f once the node is ready, and stops the node. The context of f ends if the node fails, and
// With then returns the node's error.
func WithRunningNode(ctx context.Context, cfg node.Config, f func(context.Context, *InProcessNode) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	n, err := Start(ctx, cfg)
	if err != nil {
		return err
	}
	go func() {
		<-n.done
		cancel()
	}()
	err = n.Ready(ctx)
	if err == nil {
		err = f(ctx, n)
	}
	interrupted := ctx.Err() != nil
	stopErr := n.Stop()
	switch {
	case errors.Is(stopErr, context.Canceled):
		return err
	case interrupted:
		return cmp.Or(stopErr, err)
	}
	return cmp.Or(err, stopErr)
}

// Ready waits until the node's roles are running. If the node ends first, the error wraps the node's own.
func (n *InProcessNode) Ready(ctx context.Context) error {
	select {
	case <-n.Node.Ready():
		return nil
	case <-n.done:
		return n.earlyExitError("it was ready")
	case <-ctx.Done():
		return fmt.Errorf("the node is not ready: %w", ctx.Err())
	}
}

// Leader waits until the node's trainer leads, and returns its job service.
func (n *InProcessNode) Leader(ctx context.Context) (*control.Service, error) {
	var s *control.Service
	err := n.poll(ctx, "its trainer led", func() (bool, error) {
		s = n.Jobs()
		return s != nil && s.Leads(), nil
	})
	return s, err
}

// Submit waits until the node's trainer leads, and starts a job.
func (n *InProcessNode) Submit(ctx context.Context, doc *spec.Document) error {
	s, err := n.Leader(ctx)
	if err != nil {
		return err
	}
	_, err = s.SubmitSpec(ctx, doc)
	return err
}

func (n *InProcessNode) jobStatus(ctx context.Context, job string) (jobs.Status, error) {
	s := n.Jobs()
	if s == nil {
		return jobs.Status{}, fmt.Errorf("the node runs no trainer: %w", tidemill.ErrNotReady)
	}
	return s.Status(ctx, job)
}

// Stop shuts the node down, waits for it, and returns the error with which it ended. It may be called more than once.
func (n *InProcessNode) Stop() error {
	n.cancel()
	<-n.done
	return n.err
}
