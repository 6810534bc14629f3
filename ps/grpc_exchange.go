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

// Exchange implements pspb.PSServer. The stream's only state is the ids of its last pull, so the protocol's cores do not
// know about streams (docs/design/protocol.md#one-exchange-per-round).
func (s *service) Exchange(stream grpc.BidiStreamingServer[pspb.ExchangeRequest, pspb.PullReply]) error {
	var pull wire.PullRequest // the stream's last pull
	request := rpc.ZeroCopyIncomingMessage{Message: new(pspb.ExchangeRequest)}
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

// answerExchange carries out a request, frees it, and returns the reply. It replaces pull with the request's pull, if
// there is one.
func (s *service) answerExchange(ctx context.Context, request *rpc.ZeroCopyIncomingMessage, pull *wire.PullRequest) (any, error) {
	defer request.Free()
	m := request.Message.(*pspb.ExchangeRequest)
	for _, push := range m.GetPushes() {
		if err := s.push(ctx, push, pull.IDs); err != nil {
			return nil, err
		}
	}
	if m.GetPull() == nil {
		return rpc.EncodedMessage{}, nil
	}
	if err := decodePullRequestInto(pull, m.GetPull()); err != nil {
		return nil, err
	}
	request.Free() // the pull may wait for a whole round
	return s.answerPull(ctx, pull)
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
