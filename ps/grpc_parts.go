package ps

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/wire"
	"github.com/tidemill/tidemill/ps/pspb"
)

// This file is the gRPC edge of pulls and pushes that are larger than a message may be, both ends of it. They travel as the
// bytes of one message in parts; the receiver puts it together and goes on as with any other. So a push that is cut off on
// its way was never made, and one that has arrived is applied once, whatever its size (docs/design/protocol.md#large-requests-are-split).

const (
	// partBytes is how much of a message a part has at most, partRoom what else is in a part.
	partBytes = 4 << 20
	partRoom  = 32
	// maxWhole bounds what comes in parts.
	maxWhole = math.MaxInt32
)

// cut sends b in parts that fit into messages of most bytes.
func cut(b []byte, most int, send func(*pspb.Part) error) error {
	if len(b) > maxWhole {
		return tidemill.Invalid("a message of %d bytes", "use smaller batches, or more parameter servers", len(b))
	}
	each := max(1, min(partBytes, most-partRoom))
	for p := (&pspb.Part{Size: int64(len(b))}); ; p = new(pspb.Part) {
		p.Of = b[:min(len(b), each)]
		b = b[len(p.Of):]
		if err := send(p); err != nil || len(b) == 0 {
			return err
		}
	}
}

// join puts together what cut has sent. Nothing but all of it is an answer.
func join(recv func() (*pspb.Part, error)) ([]byte, error) {
	p, err := recv()
	if errors.Is(err, io.EOF) {
		return nil, tidemill.Invalid("a message without a part", "send its bytes, and their number in the first part")
	}
	if err != nil {
		return nil, err
	}
	size := p.GetSize()
	if size < 0 || size > maxWhole {
		return nil, tidemill.Invalid("a message of %d bytes", "use smaller batches, or more parameter servers", size)
	}
	var b []byte
	for {
		need := len(b) + len(p.GetOf())
		if int64(need) > size {
			return nil, tidemill.Invalid("more than the %d bytes that a message was to have", "say in its first part how many come", size)
		}
		if need > cap(b) { // what was announced is believed as it comes
			b = append(make([]byte, 0, min(int(size), max(need, 2*cap(b)))), b...)
		}
		b = append(b, p.GetOf()...)
		if p, err = recv(); errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
	}
	if int64(len(b)) < size {
		return nil, tidemill.Invalid("%d of the %d bytes of a message", "send all of them", len(b), size)
	}
	return b, nil
}

// receive puts together the message m.
func receive(recv func() (*pspb.Part, error), m proto.Message) error {
	b, err := join(recv)
	if err != nil {
		return err
	}
	if err := proto.Unmarshal(b, m); err != nil {
		return tidemill.Invalid("parts that are no message together", "send the bytes of one, in their order")
	}
	return nil
}

// PullParts implements pspb.PSServer.
func (s *service) PullParts(stream grpc.BidiStreamingServer[pspb.Part, pspb.Part]) error {
	m := new(pspb.PullRequest)
	if err := receive(stream.Recv, m); err != nil {
		return err
	}
	req, err := pullRequest(m)
	if err != nil {
		return err
	}
	reply := new(wire.PullReply) // too large to be kept
	if err := s.ps.Pull(stream.Context(), req, reply); err != nil {
		return err
	}
	b, err := proto.Marshal(replyMessage(req, reply))
	if err != nil {
		return err
	}
	return cut(b, s.most, stream.Send)
}

// PushParts implements pspb.PSServer.
func (s *service) PushParts(stream grpc.ClientStreamingServer[pspb.Part, pspb.PushReply]) error {
	m := new(pspb.PushRequest)
	if err := receive(stream.Recv, m); err != nil {
		return err
	}
	reply, err := s.Push(stream.Context(), m)
	if err != nil {
		return err
	}
	return stream.SendAndClose(reply)
}

func (c *client) pullParts(ctx context.Context, m *pspb.PullRequest, req *wire.PullRequest, into *wire.PullReply) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the stream, however far it has come
	stream, err := c.ps.PullParts(ctx)
	if err != nil {
		return failed("pull", err)
	}
	if err := c.send(m, stream); err != nil {
		return failed("pull", err)
	}
	reply := new(pspb.PullReply)
	if err := receive(stream.Recv, reply); err != nil {
		return failedParts("pull", err)
	}
	return pullReply(reply, req, into)
}

func (c *client) pushParts(ctx context.Context, m *pspb.PushRequest) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := c.ps.PushParts(ctx)
	if err != nil {
		return failed("push", err)
	}
	if err := c.send(m, stream); err != nil {
		return failed("push", err)
	}
	if _, err := stream.CloseAndRecv(); err != nil {
		return failedParts("push", err)
	}
	return nil
}

// sender is the half of a stream that takes parts.
type sender interface {
	Send(*pspb.Part) error
	CloseSend() error
}

// send sends m in parts. Where the server has ended the call, whoever reads its answer learns why.
func (c *client) send(m proto.Message, to sender) error {
	b, err := proto.Marshal(m)
	if err == nil {
		err = cut(b, c.most, to.Send)
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	if err != nil {
		return err
	}
	return to.CloseSend()
}

// failedParts is failed for a call that servers of earlier releases do not know.
func failedParts(op string, err error) error {
	if status.Code(err) == codes.Unimplemented {
		return fmt.Errorf("%s: the batch is larger than a message may be, and a parameter server of an earlier release takes no more (upgrade it, or use smaller batches): %w", op, tidemill.ErrInvalid)
	}
	return failed(op, err)
}
