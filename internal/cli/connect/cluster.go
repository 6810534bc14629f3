package connect

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs/api"
	"github.com/tidemill/tidemill/judge"
	"github.com/tidemill/tidemill/trainer/link"
)

// Cluster is a connection to one node, through which commands reach the whole cluster.
type Cluster struct {
	Conn    *grpc.ClientConn
	Addr    string
	cmd     link.Commander
	Jobs    *api.Client     // client of the job service; use it through CallWithRetry or CallJobService
	Judge   judge.Service   // client of the judge; use it through CallJudgeService
	History history.Service // client of the history service; use it through CallWithRetry or CallJobService

	// WaitsOutStalls makes CallWithRetry repeat a call while the node reports that its stream or its store does not answer.
	// A command sets it if a failure would discard much work.
	WaitsOutStalls bool
}

// Connect returns a connection to the target's node. The caller closes it.
func (p *Target) Connect() (*Cluster, error) {
	addr, err := p.address()
	if err != nil {
		return nil, err
	}
	conn, err := p.Dial(addr)
	if err != nil {
		return nil, err
	}
	cmd := link.NewCommander(conn)
	return &Cluster{Conn: conn, Addr: addr, cmd: cmd, Jobs: api.NewClient(conn, UserName()), Judge: judge.NewClient(conn), History: history.NewClient(conn, cmd)}, nil
}

// Close closes the connection.
func (c *Cluster) Close() { _ = c.Conn.Close() }

// Command sends the named operation (verb) through the untyped Command RPC, and decodes the JSON answer into v. It
// retries while the cluster has no leader.
func (c *Cluster) Command(ctx context.Context, job, verb string, args map[string]string, v any) error {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	if args == nil {
		args = map[string]string{}
	}
	args["by"] = UserName()
	data, err := RetryWhileNotReady(ctx, ReadyTimeout, func() ([]byte, error) { return c.cmd.Command(ctx, job, verb, args) })
	if err != nil {
		return c.AddHintIfUnreachable(ctx, err)
	}
	if v == nil {
		return nil
	}
	if err := json.Unmarshal(data, v); err != nil {
		return fmt.Errorf("the answer to %s cannot be read; check whether the node runs another release: %w: %w", verb, tidemill.ErrCorrupt, err)
	}
	return nil
}

// CallWithRetry runs f with a time limit, and retries while the cluster has no leader. It adds a remedy to connection errors.
func CallWithRetry[T any](ctx context.Context, c *Cluster, f func(ctx context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	for {
		v, err := RetryWhileNotReady(ctx, ReadyTimeout, func() (T, error) { return f(ctx) })
		if err != nil {
			err = c.AddHintIfUnreachable(ctx, err)
		}
		if !c.WaitsOutStalls || !isStall(err) || !retry.Sleep(ctx, time.Second) {
			return v, err
		}
	}
}

// isStall reports whether a result of AddHintIfUnreachable means that the node answers, but cannot do the work at present.
func isStall(err error) bool {
	_, answered := errors.AsType[*rpc.Error](err)
	return answered && errors.Is(err, tidemill.ErrUnavailable)
}

// CallJobService calls f with the name of a job or model. As in CallWithRetry, it applies a time limit and retries while the cluster
// has no leader.
func CallJobService[T any](ctx context.Context, c *Cluster, job string, f func(ctx context.Context, job string) (T, error)) (T, error) {
	return CallWithRetry(ctx, c, func(ctx context.Context) (T, error) { return f(ctx, job) })
}

// CallJudgeService runs f, a call to the judge's service, with a time limit, and retries while the cluster has no leader. If
// the node is too old to have that service, CallJudgeService sends verb and args through the untyped Command RPC instead.
func CallJudgeService[T any](ctx context.Context, c *Cluster, verb string, args map[string]string, f func(ctx context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	v, err := RetryWhileNotReady(ctx, ReadyTimeout, func() (T, error) { return f(ctx) })
	switch {
	case rpc.IsUnimplemented(err):
		err = c.Command(ctx, "", verb, args, &v)
	case err != nil:
		err = c.AddHintIfUnreachable(ctx, err)
	}
	return v, err
}

// AddHintIfUnreachable adds a remedy to err if the node could not be reached.
func (c *Cluster) AddHintIfUnreachable(ctx context.Context, err error) error {
	return ExplainUnreachable(ctx, err, "node", c.Addr, "--server")
}
