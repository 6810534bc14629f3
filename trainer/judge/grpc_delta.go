package judge

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"google.golang.org/grpc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/delta"
	"github.com/tidemill/tidemill/trainer/judge/judgepb"
)

// This file has the gRPC server and client of Follow.

// deltaPart is the maximum number of bytes of a delta in one message.
const deltaPart = 1 << 20

// Follow implements judgepb.JudgeServer.
func (s *grpcService) Follow(m *judgepb.FollowRequest, stream grpc.ServerStreamingServer[judgepb.Delta]) error {
	var buffer []byte
	return s.judge.Follow(stream.Context(), m.GetModel(), func(d *delta.Delta) error {
		r, left, err := d.NewReader()
		if err != nil {
			return err
		}
		buffer = slices.Grow(buffer[:0], min(left, deltaPart))
		for part := (&judgepb.Delta{Size: int64(left)}); left > 0; part = new(judgepb.Delta) {
			part.Of = buffer[:min(left, deltaPart)]
			left -= len(part.Of)
			if _, err := io.ReadFull(r, part.Of); err != nil {
				return err
			}
			if err := stream.Send(part); err != nil {
				return err
			}
		}
		return nil
	})
}

// Follow implements Service.
func (c *grpcClient) Follow(ctx context.Context, model string, f func(*delta.Delta) error) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	stream, err := c.judge.Follow(ctx, &judgepb.FollowRequest{Model: model})
	if err != nil {
		return rpc.Failed("follow", err)
	}
	for {
		b, err := recvDelta(stream.Recv)
		if errors.Is(err, io.EOF) {
			return fmt.Errorf("follow: the node closed the stream: %w", tidemill.ErrUnavailable)
		}
		if err != nil {
			return rpc.Failed("follow", err)
		}
		d, err := delta.Decode(b)
		if err != nil {
			return err
		}
		if err := f(d); err != nil {
			return err
		}
	}
}

// recvDelta receives the parts of the next delta, and returns their concatenation.
func recvDelta(recv func() (*judgepb.Delta, error)) ([]byte, error) {
	m, err := recv()
	if err != nil {
		return nil, err
	}
	size := m.GetSize()
	if size < 1 || size > math.MaxInt32 {
		return nil, fmt.Errorf("invalid delta size of %d bytes: %w", size, tidemill.ErrCorrupt)
	}
	b := m.GetOf()
	for int64(len(b)) < size {
		if m, err = recv(); err != nil {
			return nil, err
		}
		if len(m.GetOf()) == 0 || m.GetSize() != 0 {
			return nil, fmt.Errorf("received only %d of the %d bytes of a delta: %w", len(b), size, tidemill.ErrCorrupt)
		}
		if len(b)+len(m.GetOf()) > cap(b) { // grow as data arrives instead of trusting the declared size
			b = append(make([]byte, 0, min(int(size), 4*len(b))), b...)
		}
		b = append(b, m.GetOf()...)
	}
	if int64(len(b)) > size {
		return nil, fmt.Errorf("received %d bytes of a delta of %d bytes: %w", len(b), size, tidemill.ErrCorrupt)
	}
	return b, nil
}
