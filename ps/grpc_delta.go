package ps

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/delta"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/ps/pspb"
)

// This file holds the gRPC client and server for deltas.

// Changes implements pspb.PSServer.
func (s *service) Changes(m *pspb.ChangesRequest, stream grpc.ServerStreamingServer[pspb.Part]) error {
	if err := checkJobPartition(m.GetJob(), 0); err != nil {
		return err
	}
	if m.GetNumber() < 1 || m.GetBase() < 0 || m.GetSince() < 0 || m.GetRound() < 0 || len(m.GetCut()) > maxPartitions {
		return tidemill.Invalid("delta %d after round %d at a cut of %d partitions", "numbers begin at 1, rounds at 0, and a topic has at most 65536 partitions",
			m.GetNumber(), m.GetRound(), len(m.GetCut()))
	}
	var unsent error
	d, err := s.ps.Changes(stream.Context(), &wire.ChangesRequest{
		Job: m.GetJob(), Generation: m.GetGeneration(), Routes: m.GetRoutes(), Number: m.GetNumber(), Base: m.GetBase(), Since: m.GetSince(), Round: m.GetRound(), Cut: m.GetCut(),
		MaxBytes: m.GetMaxBytes(),
	}, func() { unsent = stream.Send(&pspb.Part{}) })
	if err == nil {
		err = unsent
	}
	if err != nil {
		return err
	}
	b, err := d.AppendBinary(nil)
	if err != nil {
		return err
	}
	return sendInParts(b, s.maxMessage, stream.Send)
}

// Changes implements wire.PS.
func (c *client) Changes(ctx context.Context, req *wire.ChangesRequest, marked func()) (*delta.Delta, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // closes the stream even if it was not read to the end
	stream, err := c.ps.Changes(ctx, &pspb.ChangesRequest{
		Job: req.Job, Generation: req.Generation, Routes: req.Routes, Number: req.Number, Base: req.Base, Since: req.Since, Round: req.Round, Cut: req.Cut,
		MaxBytes: req.MaxBytes,
	})
	if err != nil {
		return nil, convertRPCError("changes", err)
	}
	m, err := stream.Recv()
	if errors.Is(err, io.EOF) || err == nil && len(m.GetOf()) > 0 {
		return nil, corruptReplyError("changes", "does not confirm the capture")
	}
	if err != nil {
		return nil, convertRPCError("changes", err)
	}
	marked()
	b, err := joinMessageParts(stream.Recv)
	if err != nil {
		return nil, convertRPCError("changes", err)
	}
	return delta.Decode(b)
}
