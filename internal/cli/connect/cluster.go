package connect

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/trainer/control"
	"github.com/tidemill/tidemill/trainer/judge"
)

// Cluster is a connection to one node, through which commands reach the whole cluster.
type Cluster struct {
	Conn    *grpc.ClientConn
	Addr    string
	Jobs    *control.Client // client of the job service; use it through CallWithRetry or CallJobService
	Judge   judge.Service   // client of the judge; use it through CallWithRetry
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
	return &Cluster{Conn: conn, Addr: addr, Jobs: control.NewClient(conn, UserName()), Judge: judge.NewClient(conn), History: history.NewClient(conn)}, nil
}

// Close closes the connection.
func (c *Cluster) Close() { _ = c.Conn.Close() }

// CallWithRetry runs f with a time limit, and retries while the cluster has no leader. It adds a remedy to connection errors.
func CallWithRetry[T any](ctx context.Context, c *Cluster, f func(ctx context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	for {
		v, err := retry.WhileNotReady(ctx, ReadyTimeout, func() (T, error) { return f(ctx) })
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

// AddHintIfUnreachable adds a remedy to err if the node could not be reached.
func (c *Cluster) AddHintIfUnreachable(ctx context.Context, err error) error {
	return ExplainUnreachable(ctx, err, "node", c.Addr, "--server")
}
