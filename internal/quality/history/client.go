package history

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/net/protomap"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/quality/history/historypb"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// TrainerCommandSender sends a named command (a verb) through the trainer's generic Command RPC, and returns the JSON reply.
type TrainerCommandSender interface {
	Command(ctx context.Context, job, verb string, args map[string]string) ([]byte, error)
}

// NewClient returns a client of the node at the other end of conn. If that node is too old to have the service, the
// client sends the equivalent verbs through old. The caller still owns conn. The client is safe for concurrent use.
func NewClient(conn grpc.ClientConnInterface, old TrainerCommandSender) Service {
	return &client{historypb.NewHistoryClient(conn), old}
}

type client struct {
	typed historypb.HistoryClient
	old   TrainerCommandSender
}

// Judged implements Service.
func (c *client) Judged(ctx context.Context, model string, versionsAfter, changesAfter int64) (*Judged, error) {
	j := &Judged{Versions: []Version{}, Served: []Served{}, Changes: []Change{}} // empty lists are printed as [], not null
	m, err := c.typed.Judged(ctx, &historypb.JudgedRequest{Model: model, VersionsAfter: versionsAfter, ChangesAfter: changesAfter})
	if rpc.IsUnimplemented(err) {
		return j, c.sendLegacyCommand(ctx, "", VerbJudged, map[string]string{
			"model": model, "versions_after": strconv.FormatInt(versionsAfter, 10), "changes_after": strconv.FormatInt(changesAfter, 10),
		}, j)
	}
	return j, copyFromProtoReply(VerbJudged, m, err, j)
}

// Learned implements Service.
func (c *client) Learned(ctx context.Context, job string) (progress.Curve, error) {
	curve := progress.Curve{Windows: []progress.Window{}}
	m, err := c.typed.Learned(ctx, &historypb.JobRequest{Job: job})
	if rpc.IsUnimplemented(err) {
		err = c.sendLegacyCommand(ctx, job, VerbLearned, nil, &curve)
	} else {
		err = copyFromProtoReply(VerbLearned, m, err, &curve)
	}
	return curve, err
}

// Matters implements Service.
func (c *client) Matters(ctx context.Context, model string) (*Matters, error) {
	out := new(Matters)
	m, err := c.typed.Matters(ctx, &historypb.ModelRequest{Model: model})
	if rpc.IsUnimplemented(err) {
		return out, c.sendLegacyCommand(ctx, "", VerbMatters, map[string]string{"model": model}, out)
	}
	return out, copyFromProtoReply(VerbMatters, m, err, out)
}

// Curves implements Service. Unlike the other methods, it cannot fall back to the Command RPC on an older node.
func (c *client) Curves(ctx context.Context, model string) (*Evaluation, error) {
	e := new(Evaluation)
	m, err := c.typed.Curves(ctx, &historypb.ModelRequest{Model: model})
	if rpc.IsUnimplemented(err) {
		return nil, tidemill.Invalid("the leading node is of an older release, which cannot evaluate a version", "upgrade it")
	}
	return e, copyFromProtoReply("curves", m, err, e)
}

// Rivals implements Service.
func (c *client) Rivals(ctx context.Context, model string) ([]wire.Contender, error) {
	l := contenderList{[]wire.Contender{}}
	m, err := c.typed.Rivals(ctx, &historypb.ModelRequest{Model: model})
	if rpc.IsUnimplemented(err) {
		err = c.sendLegacyCommand(ctx, "", VerbRivals, map[string]string{"model": model}, &l.Contenders)
	} else {
		err = copyFromProtoReply(VerbRivals, m, err, &l)
	}
	return l.Contenders, err
}

// copyFromProtoReply copies the reply m of the call op into v. If the call failed with err, it returns that error instead.
func copyFromProtoReply(op string, m proto.Message, err error, v any) error {
	if err != nil {
		return rpc.Failed(op, err)
	}
	return protomap.CopyMessageToStruct(m, v)
}

// sendLegacyCommand sends a verb to an older node, and decodes the reply into v.
func (c *client) sendLegacyCommand(ctx context.Context, job, verb string, args map[string]string, v any) error {
	data, err := c.old.Command(ctx, job, verb, args)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(data, v); err != nil {
		return fmt.Errorf("the response to %s cannot be read; the node may run another release: %w: %w", verb, tidemill.ErrCorrupt, err)
	}
	return nil
}
