package ps

import (
	"context"
	"errors"
	"io"
	"math"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/ps/pspb"
)

// This file holds the gRPC client and server for pulls and pushes that exceed the message size limit. The sender splits
// the encoded message into parts. The receiver reassembles it and handles it like any other. An interrupted push
// therefore has no effect, and a complete push is applied once, whatever its size.
//
// # Large requests are split
//
// Messages between nodes are limited to 64 MiB, which bounds what a faulty sender can make a receiver allocate. A larger pull or push is
// streamed in parts of at most 4 MiB and reassembled before it is handled. The protocol never sees parts: an interrupted push has no
// effect, and a complete one is applied once.
//
// Rejected:
//   - Smaller batches. The batch size affects what is learned.
//   - Several pushes for one range. Servers would have to track partial ranges through crashes and handovers.

const (
	// partBytes is the largest payload of a part. partOverhead is the number of bytes reserved for its other fields.
	partBytes    = 4 << 20
	partOverhead = 32
	// maxWhole is the largest size in bytes of a message that is sent in parts.
	maxWhole = math.MaxInt32
)

// sendInParts sends b in parts. Each part fits into a message of the given maximum size, in bytes.
func sendInParts(b []byte, most int, send func(*pspb.Part) error) error {
	if len(b) > maxWhole {
		return tidemill.Invalid("a message of %d bytes", "use smaller batches, or more parameter servers", len(b))
	}
	each := max(1, min(partBytes, most-partOverhead))
	for p := (&pspb.Part{Size: int64(len(b))}); ; p = new(pspb.Part) {
		p.Of = b[:min(len(b), each)]
		b = b[len(p.Of):]
		if err := send(p); err != nil || len(b) == 0 {
			return err
		}
	}
}

// joinMessageParts reassembles a message that was split into parts. It returns an error unless all bytes arrive.
func joinMessageParts(recv func() (*pspb.Part, error)) ([]byte, error) {
	p, err := recv()
	if errors.Is(err, io.EOF) {
		return nil, tidemill.Invalid("a split message has no parts", "send its bytes, with the total size in the first part")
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
			return nil, tidemill.Invalid("a split message is longer than its declared %d bytes", "give the total size in the first part", size)
		}
		if need > cap(b) { // grow as data arrives instead of trusting the declared size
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
		return nil, tidemill.Invalid("only %d of the %d bytes of a split message arrived", "send all of them", len(b), size)
	}
	return b, nil
}

// receiveInParts reassembles a message from its parts and decodes it into m.
func receiveInParts(recv func() (*pspb.Part, error), m proto.Message) error {
	b, err := joinMessageParts(recv)
	if err != nil {
		return err
	}
	if err := proto.Unmarshal(b, m); err != nil {
		return tidemill.Invalid("the parts do not form a valid message", "send the bytes of one message, in order")
	}
	return nil
}

// PullParts implements pspb.PSServer.
func (s *service) PullParts(stream grpc.BidiStreamingServer[pspb.Part, pspb.Part]) error {
	m := new(pspb.PullRequest)
	if err := receiveInParts(stream.Recv, m); err != nil {
		return err
	}
	req, err := decodePullRequest(m)
	if err != nil {
		return err
	}
	reply := new(wire.PullReply) // this reply is too large to keep in the pool
	if err := s.ps.Pull(stream.Context(), req, reply); err != nil {
		return err
	}
	b, err := proto.Marshal(encodePullReply(req, reply, new([]byte)))
	if err != nil {
		return err
	}
	return sendInParts(b, s.maxMessage, stream.Send)
}

// PushParts implements pspb.PSServer.
func (s *service) PushParts(stream grpc.ClientStreamingServer[pspb.Part, pspb.PushReply]) error {
	m := new(pspb.PushRequest)
	if err := receiveInParts(stream.Recv, m); err != nil {
		return err
	}
	reply, err := s.Push(stream.Context(), m)
	if err != nil {
		return err
	}
	return stream.SendAndClose(reply)
}

func (c *client) pullInParts(ctx context.Context, m *pspb.PullRequest, req *wire.PullRequest, into *wire.PullReply) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // closes the stream even if it was not read to the end
	stream, err := c.ps.PullParts(ctx)
	if err != nil {
		return convertRPCError("pull", err)
	}
	if err := c.sendMessageInParts(m, stream); err != nil {
		return convertRPCError("pull", err)
	}
	reply := new(pspb.PullReply)
	if err := receiveInParts(stream.Recv, reply); err != nil {
		return convertRPCError("pull", err)
	}
	return decodePullReply(reply, req, into)
}

func (c *client) pushInParts(ctx context.Context, m *pspb.PushRequest) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := c.ps.PushParts(ctx)
	if err != nil {
		return convertRPCError("push", err)
	}
	if err := c.sendMessageInParts(m, stream); err != nil {
		return convertRPCError("push", err)
	}
	if _, err := stream.CloseAndRecv(); err != nil {
		return convertRPCError("push", err)
	}
	return nil
}

// partSender is the sending half of a stream of parts.
type partSender interface {
	Send(*pspb.Part) error
	CloseSend() error
}

// sendMessageInParts sends m in parts. If the server has ended the call, send returns nil, and the caller gets the error when it
// reads the reply.
func (c *client) sendMessageInParts(m proto.Message, to partSender) error {
	b, err := proto.Marshal(m)
	if err == nil {
		err = sendInParts(b, c.maxMessage, to.Send)
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	if err != nil {
		return err
	}
	return to.CloseSend()
}
