package history

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/net/protomap"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/quality/history/historypb"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// NewClient returns a client of the node at the other end of conn. The caller still owns conn. The client is safe
// for concurrent use.
func NewClient(conn grpc.ClientConnInterface) Service {
	return &client{historypb.NewHistoryClient(conn)}
}

type client struct {
	typed historypb.HistoryClient
}

// Judged implements Service.
func (c *client) Judged(ctx context.Context, model string, versionsAfter, changesAfter int64) (*Judged, error) {
	j := &Judged{Versions: []Version{}, Served: []Served{}, Changes: []Change{}} // empty lists are printed as [], not null
	m, err := c.typed.Judged(ctx, &historypb.JudgedRequest{Model: model, VersionsAfter: versionsAfter, ChangesAfter: changesAfter})
	return j, copyFromProtoReply("judged", m, err, j)
}

// Learned implements Service.
func (c *client) Learned(ctx context.Context, job string) (progress.Curve, error) {
	curve := progress.Curve{Windows: []progress.Window{}}
	m, err := c.typed.Learned(ctx, &historypb.JobRequest{Job: job})
	err = copyFromProtoReply("learned", m, err, &curve)
	return curve, err
}

// Matters implements Service.
func (c *client) Matters(ctx context.Context, model string) (*Matters, error) {
	out := new(Matters)
	m, err := c.typed.Matters(ctx, &historypb.ModelRequest{Model: model})
	return out, copyFromProtoReply("matters", m, err, out)
}

// Curves implements Service.
func (c *client) Curves(ctx context.Context, model string) (*Evaluation, error) {
	e := new(Evaluation)
	m, err := c.typed.Curves(ctx, &historypb.ModelRequest{Model: model})
	return e, copyFromProtoReply("curves", m, err, e)
}

// Rivals implements Service.
func (c *client) Rivals(ctx context.Context, model string) ([]wire.Contender, error) {
	l := contenderList{[]wire.Contender{}}
	m, err := c.typed.Rivals(ctx, &historypb.ModelRequest{Model: model})
	err = copyFromProtoReply("rivals", m, err, &l)
	return l.Contenders, err
}

// copyFromProtoReply copies the reply m of the call op into v. If the call failed with err, it returns that error instead.
func copyFromProtoReply(op string, m proto.Message, err error, v any) error {
	if err != nil {
		return rpc.Failed(op, err)
	}
	return protomap.CopyMessageToStruct(m, v)
}
