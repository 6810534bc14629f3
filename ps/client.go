package ps

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/ps/pspb"
)

// NewClient returns a client for the parameter server at the other end of conn. The caller still owns conn. The client
// is safe for concurrent use, and returns the same kinds of errors as the server. In addition, tidemill.ErrUnavailable
// means that the server cannot be reached or that the call's context ended. In that case the request may have been
// carried out.
//
// The client does not read a PushRequest after Push has returned, even if Push returns early.
func NewClient(conn grpc.ClientConnInterface) wire.PS {
	return NewClientWithin(conn, rpc.DefaultMaxMessage)
}

// NewClientWithin returns a parameter server client, as NewClient does, for a connection whose messages are limited to
// the given number of bytes. A larger pull or push is sent in parts, and the server treats it as a single request.
func NewClientWithin(conn grpc.ClientConnInterface, most int) wire.PS {
	return &client{conn: conn, ps: pspb.NewPSClient(conn), maxMessage: most}
}

type client struct {
	conn         grpc.ClientConnInterface
	ps           pspb.PSClient
	maxMessage   int         // maximum size of a message, in bytes
	largeReplies atomic.Bool // a pull reply exceeded maxMessage, so later pulls are made in parts
}

func encodeHeader(h *wire.Header) *pspb.Header {
	return &pspb.Header{Job: h.Job, Generation: h.Generation, Partition: int32(h.Partition), Epoch: h.Epoch, Round: h.Round, Routes: h.Routes}
}

// convertRPCError converts the gRPC error of a call to a tidemill error kind, and prefixes it with op.
func convertRPCError(op string, err error) error {
	err = rpc.FromStatus(err)
	if errors.Is(err, context.Canceled) && !errors.Is(err, tidemill.ErrUnavailable) {
		return fmt.Errorf("%s: %w: %w", op, tidemill.ErrUnavailable, err)
	}
	return fmt.Errorf("%s: %w", op, err)
}

func corruptReplyError(op, format string, args ...any) error {
	return fmt.Errorf("ps: "+op+": the reply "+format+": %w", append(args, tidemill.ErrCorrupt)...)
}

// Pull implements wire.PS.
func (c *client) Pull(ctx context.Context, req *wire.PullRequest, into *wire.PullReply) error {
	m := encodePullRequest(req)
	if c.largeReplies.Load() || proto.Size(m) > c.maxMessage {
		return c.pullInParts(ctx, m, req, into)
	}
	reply := new(pspb.PullReply)
	held := rpc.ZeroCopyIncomingMessage{Message: reply}
	defer held.Free()
	err := c.conn.Invoke(ctx, pspb.PS_Pull_FullMethodName, m, &held)
	if status.Code(err) == codes.ResourceExhausted { // the reply is too large for one message
		c.largeReplies.Store(true)
		return c.pullInParts(ctx, m, req, into)
	}
	if err != nil {
		return convertRPCError("pull", err)
	}
	return decodePullReply(reply, req, into)
}

// encodePullRequest converts req to a message that shares memory with req.
func encodePullRequest(req *wire.PullRequest) *pspb.PullRequest {
	m := &pspb.PullRequest{Header: encodeHeader(&req.Header), Ids: make([][]byte, len(req.IDs)), Bare: req.Bare, Known: req.Known, Apart: req.Apart, After: req.After, Pages: int32(req.Pages)}
	for t, ids := range req.IDs {
		m.Ids[t] = toRawBytes(ids)
	}
	return m
}

// decodePullReply validates the message m and copies it to the given wire.PullReply, whose buffers it reuses if they are
// large enough.
func decodePullReply(m *pspb.PullReply, req *wire.PullRequest, into *wire.PullReply) error {
	into.Home, into.Packs, into.Sums = bytes.Clone(m.Home), m.GetPacks(), m.GetSums()
	if req.Bare {
		return nil
	}
	if len(m.GetRows()) != len(req.IDs) {
		return corruptReplyError("pull", "has rows of %d tables, but %d were requested", len(m.GetRows()), len(req.IDs))
	}
	if len(m.GetBlocks()) > maxBlocks {
		return corruptReplyError("pull", "has %d blocks", len(m.GetBlocks()))
	}
	var err error
	if into.Rows, err = decodeTables(into.Rows, m.GetRows(), m.GetPacked()); err != nil {
		return corruptReplyError("pull", "is malformed (%v)", err)
	}
	for t, values := range into.Rows {
		if n := len(req.IDs[t]); n == 0 && len(values) > 0 || n > 0 && (len(values) == 0 || len(values)%n != 0) {
			return corruptReplyError("pull", "has %d bytes for %d rows of table %d", 4*len(values), n, t)
		}
	}
	into.Blocks = resizeSlice(into.Blocks, len(m.GetBlocks()))
	for i, b := range m.GetBlocks() {
		if validateDenseBlock(b) != nil {
			return corruptReplyError("pull", "has block %d of tensor %d with %d bytes", b.GetIndex(), b.GetTensor(), len(b.GetValues()))
		}
		d := &into.Blocks[i]
		d.Tensor, d.Index = int(b.GetTensor()), int(b.GetIndex())
		d.Values = copyFromRawBytes(d.Values, b.GetValues())
	}
	return nil
}

// Push implements wire.PS.
func (c *client) Push(ctx context.Context, req *wire.PushRequest) error {
	buffer := packings.Get().(*[]byte)
	defer packings.Put(buffer)
	m, err := encodePushRequest(req, buffer)
	if err != nil {
		return err
	}
	// The message is encoded before the call waits for anything, so nothing reads req after
	// Push has returned.
	if proto.Size(m) > c.maxMessage {
		return c.pushInParts(ctx, m)
	}
	if _, err := c.ps.Push(ctx, m); err != nil {
		return convertRPCError("push", err)
	}
	return nil
}

// encodePushRequest converts req to a message that shares memory with req and with *buffer.
func encodePushRequest(req *wire.PushRequest, buffer *[]byte) (*pspb.PushRequest, error) {
	m := &pspb.PushRequest{
		Header: encodeHeader(&req.Header), First: req.Range.First, Next: req.Range.Next, Floor: req.Floor, Examples: req.Examples, ClockMs: req.Clock, EarliestMs: req.Earliest,
		Members: make([]int32, len(req.Members)), Ids: make([][]byte, len(req.IDs)),
		Blocks: encodeBlocks(req.Blocks),
	}
	for i, p := range req.Members {
		m.Members[i] = int32(p)
	}
	for t, ids := range req.IDs {
		m.Ids[t] = toRawBytes(ids)
	}
	m.Grads, m.Packed = encodeTables(req.Grads, req.Pages, buffer)
	if req.Tag == nil {
		return m, nil
	}
	m.Tag = &pspb.Tag{Transforms: req.Tag.Transforms, Sums: req.Tag.Sums, Incidents: req.Tag.Incidents, EventMaxMs: req.Tag.EventMax}
	if len(req.Tag.Sums) == 0 {
		m.Tag.Outcomes, m.Tag.Weights = req.Tag.Outcomes, req.Tag.Weights
	}
	if len(req.Tag.Bad) > 0 {
		var err error
		if m.Tag.Bad, err = json.Marshal(req.Tag.Bad); err != nil {
			return nil, fmt.Errorf("ps: push: encode the list of bad rows: %w: %w", tidemill.ErrInvalid, err)
		}
	}
	return m, nil
}

// Fence implements wire.PS.
func (c *client) Fence(ctx context.Context, req *wire.FenceRequest) (wire.Held, error) {
	m, err := c.ps.Fence(ctx, &pspb.FenceRequest{Job: req.Job, Generation: req.Generation, Partition: int32(req.Partition), Epoch: req.Epoch, Routes: req.Routes})
	if err != nil {
		return wire.Held{}, convertRPCError("fence", err)
	}
	return wire.Held{
		Round: m.GetRound(), Applied: m.GetApplied(),
		Buffered: tidemill.Range{First: m.GetBufferedFirst(), Next: m.GetBufferedNext()},
	}, nil
}

// Snapshot implements wire.PS.
func (c *client) Snapshot(ctx context.Context, req *wire.SnapshotRequest, marked func()) (wire.Written, error) {
	callCtx, cancel := context.WithCancel(ctx)
	defer cancel() // closes the stream even if it was not read to the end
	stream, err := c.ps.Snapshot(callCtx, &pspb.SnapshotRequest{
		Job: req.Job, Generation: req.Generation, Number: req.Number, Round: req.Round, Cut: req.Cut, Base: req.Base, Routes: req.Routes,
		Settled: req.Settled,
	})
	if err != nil {
		return wire.Written{}, convertRPCError("snapshot", err)
	}
	next := func() (*pspb.SnapshotReply, error) {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil, corruptReplyError("snapshot", "ends early")
		}
		if err != nil {
			return nil, convertRPCError("snapshot", err)
		}
		return m, nil
	}
	m, err := next()
	if err != nil {
		return wire.Written{}, err
	}
	if len(m.GetWritten()) > 0 {
		return wire.Written{}, corruptReplyError("snapshot", "reports the written files before it confirms the capture")
	}
	marked()
	if m, err = next(); err != nil {
		return wire.Written{}, err
	}
	return decodeSnapshotReply(m)
}

func decodeSnapshotReply(m *pspb.SnapshotReply) (wire.Written, error) {
	var w wire.Written
	if err := json.Unmarshal(m.GetWritten(), &w); err != nil {
		return wire.Written{}, corruptReplyError("snapshot", "has invalid JSON (%v)", err)
	}
	return w, nil
}

// Status implements wire.PS.
func (c *client) Status(ctx context.Context, job string) (wire.Status, error) {
	return c.status(ctx, &pspb.StatusRequest{Job: job})
}

// Counts implements wire.PS.
func (c *client) Counts(ctx context.Context, job string) (wire.Status, error) {
	return c.status(ctx, &pspb.StatusRequest{Job: job, WithoutProgress: true})
}

func (c *client) status(ctx context.Context, req *pspb.StatusRequest) (wire.Status, error) {
	if err := snapshot.CheckName("job", req.GetJob()); err != nil {
		return wire.Status{}, err
	}
	m, err := c.ps.Status(ctx, req)
	if err != nil {
		return wire.Status{}, convertRPCError("status", err)
	}
	return decodeStatusReply(m)
}

func decodeStatusReply(m *pspb.StatusReply) (wire.Status, error) {
	var st wire.Status
	if err := json.Unmarshal(m.GetStatus(), &st); err != nil {
		return wire.Status{}, corruptReplyError("status", "has invalid JSON (%v)", err)
	}
	return st, nil
}
