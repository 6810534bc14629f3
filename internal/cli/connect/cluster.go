package connect

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rpc"
	"github.com/tidemill/tidemill/jobs/api"
	"github.com/tidemill/tidemill/judge"
	"github.com/tidemill/tidemill/trainer/link"
)

// Cluster is a connection for commands.
type Cluster struct {
	Conn  *grpc.ClientConn
	Addr  string
	cmd   link.Commander
	Jobs  *api.Client   // see asked
	Judge judge.Service // of the node; see judged
}

// Connect returns a cluster; the caller closes it.
func (p *Target) Connect() (*Cluster, error) {
	addr, err := p.address()
	if err != nil {
		return nil, err
	}
	conn, err := p.Dial(addr)
	if err != nil {
		return nil, err
	}
	return &Cluster{conn, addr, link.NewCommander(conn), api.NewClient(conn, Operator()), judge.NewClient(conn)}, nil
}

func (c *Cluster) Close() { _ = c.Conn.Close() }

// Command carries out a verb and decodes its answer into v. While the cluster has no leader yet it
// tries again.
func (c *Cluster) Command(ctx context.Context, job, verb string, args map[string]string, v any) error {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	if args == nil {
		args = map[string]string{}
	}
	args["by"] = Operator()
	data, err := WhileNotReady(ctx, ReadyTimeout, func() ([]byte, error) { return c.cmd.Command(ctx, job, verb, args) })
	if err != nil {
		return c.AddRemedy(ctx, err)
	}
	if v == nil {
		return nil
	}
	if err := json.Unmarshal(data, v); err != nil {
		return fmt.Errorf("the answer to %s cannot be read; the node may be of another version: %w: %w", verb, tidemill.ErrCorrupt, err)
	}
	return nil
}

// Call makes a call to the cluster. While that has no leader yet it tries again.
func Call[T any](ctx context.Context, c *Cluster, f func(ctx context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	v, err := WhileNotReady(ctx, ReadyTimeout, func() (T, error) { return f(ctx) })
	if err != nil {
		err = c.AddRemedy(ctx, err)
	}
	return v, err
}

// CallJob is asked for calls about one job.
func CallJob[T any](ctx context.Context, c *Cluster, job string, f func(ctx context.Context, job string) (T, error)) (T, error) {
	return Call(ctx, c, func(ctx context.Context) (T, error) { return f(ctx, job) })
}

// CallJudge asks the node's judge. One that is older than this program has none to ask, and takes the verb as a command.
func CallJudge[T any](ctx context.Context, c *Cluster, verb string, args map[string]string, f func(ctx context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	v, err := WhileNotReady(ctx, ReadyTimeout, func() (T, error) { return f(ctx) })
	var wire *rpc.Error
	switch {
	case errors.As(err, &wire) && wire.Code == codes.Unimplemented:
		err = c.Command(ctx, "", verb, args, &v)
	case err != nil:
		err = c.AddRemedy(ctx, err)
	}
	return v, err
}

// AddRemedy adds what to do when nobody answers.
func (c *Cluster) AddRemedy(ctx context.Context, err error) error {
	return Unreachable(ctx, err, "node", c.Addr, "--server")
}
