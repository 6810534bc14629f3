package node

import (
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/stream/refusals"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// permissionCheckedStream returns the stream that this node exposes to its callers. It immediately refuses operations that the
// node's own certificate does not permit (natsPermissionsForCert). The NATS server would not respond to them, and the caller
// would wait.
func (n *Node) permissionCheckedStream() source.Stream {
	own, ok, err := n.cfg.Security.ReadOwnCert()
	has := func(role string) bool { return slices.Contains(own.Roles, role) }
	if err != nil || !ok || n.cfg.StreamURL != "" || has(RoleStream) || has(RoleTrainer) || has(rpc.RoleAdmin) {
		return n.stream
	}
	return certRestrictedStream{Stream: n.stream, reads: has(RoleWorker)}
}

var errOtherNode = fmt.Errorf("this node's certificate does not allow that with topics; give --server of a node with role stream or trainer, or send the request to one: %w", tidemill.ErrDenied)

// certRestrictedStream is a stream that refuses changes. It also refuses reads unless reads is set.
type certRestrictedStream struct {
	source.Stream
	reads bool
}

func (certRestrictedStream) Create(context.Context, string, int, *arrow.Schema) (source.Topic, error) {
	return nil, errOtherNode
}

func (certRestrictedStream) Delete(context.Context, string) error { return errOtherNode }

func (certRestrictedStream) Refusals(context.Context) ([]refusals.Count, error) {
	return nil, errOtherNode
}

func (s certRestrictedStream) Topics(ctx context.Context) ([]string, error) {
	if !s.reads {
		return nil, errOtherNode
	}
	return s.Stream.Topics(ctx)
}

func (s certRestrictedStream) Open(ctx context.Context, name string) (source.Topic, error) {
	if !s.reads {
		return nil, errOtherNode
	}
	t, err := s.Stream.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	return readOnlyTopic{t}, nil
}

// readOnlyTopic refuses all changes that callers can request.
type readOnlyTopic struct{ source.Topic }

func (readOnlyTopic) Evolve(context.Context, *arrow.Schema) error { return errOtherNode }

func (readOnlyTopic) Grow(context.Context, int) error { return errOtherNode }

func (readOnlyTopic) Append(context.Context, int, arrow.RecordBatch, string) (tidemill.Range, error) {
	return tidemill.Range{}, errOtherNode
}
