package ps

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/ps/pspb"
)

// # One exchange per round
//
// With two unary calls per lane, server and round, the calls of eight workers cost as much CPU time as the model's arithmetic. A lane
// therefore keeps a gRPC stream to each server, and sends a push and the next pull as one message (PROTOCOL 44, grpc_exchange_client.go).
//
// On Linux, these connections bypass the scheduler's monitor thread, which each message would wake.
//
// Rejected:
//   - Plain frames, or Unix sockets. They would need their own TLS, authorization and flow control.
//   - One stream for all lanes and jobs. It needs request numbers, and one large message would delay all others.

// Exchange implements pspb.PSServer. The stream's only state is the ids of its last pull, so the protocol's cores do not
// know about streams.
func (s *service) Exchange(stream grpc.BidiStreamingServer[pspb.Detached, pspb.Detached]) error {
	var pull wire.PullRequest // the stream's last pull
	var request rpc.RawIncomingMessage
	defer request.Free()
	for {
		err := stream.RecvMsg(&request)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		reply, err := s.answerExchange(stream.Context(), &request, &pull)
		if err != nil {
			return err
		}
		if err := stream.SendMsg(reply); err != nil {
			return err
		}
	}
}

// answerExchange carries out a request and returns the reply. It replaces pull with the request's pull, if there is one.
func (s *service) answerExchange(ctx context.Context, request *rpc.RawIncomingMessage, pull *wire.PullRequest) (*rpc.PooledMessage, error) {
	m := new(pspb.ExchangeRequest)
	if err := decodeDetached(request.Data, m); err != nil {
		return nil, err
	}
	for _, push := range m.GetPushes() {
		if err := s.push(ctx, push, pull.IDs); err != nil {
			return nil, err
		}
	}
	if m.GetPull() == nil {
		return encodeDetached(new(pspb.PullReply), s.maxMessage)
	}
	if err := decodePullRequestInto(pull, m.GetPull()); err != nil {
		return nil, err
	}
	request.Free() // the pull may wait for a whole round
	reply := pulls.Get().(*wire.PullReply)
	if err := s.ps.Pull(ctx, pull, reply); err != nil {
		return nil, err
	}
	defer pulls.Put(reply)
	buffer := packings.Get().(*[]byte)
	defer packings.Put(buffer)
	return encodeDetached(encodePullReply(pull, reply, buffer), s.maxMessage)
}

// restoreOmittedIDs copies the pulled ids of the given tables to the ids of a push.
func restoreOmittedIDs(ids [][]uint64, tables []int32, pulled [][]uint64) error {
	for i, t := range tables {
		if t < 0 || int(t) >= min(len(ids), len(pulled)) || len(ids[t]) > 0 || i > 0 && t <= tables[i-1] {
			return tidemill.Invalid("the push omits the ids of table %d", "list only tables of the stream's last pull, ascending, and send no ids for them", t)
		}
		ids[t] = append(ids[t], pulled[t]...)
	}
	return nil
}
