package ps

import (
	"context"
	"encoding/json"
	"errors"
	"io"

	"google.golang.org/grpc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/ps/pspb"
)

// This file holds the gRPC client and server for shard handovers.

const (
	maxShards = 1 << 16
	maxAux    = 64
	maxLedger = 1 << 26 // size of the encoded ledger, in bytes
)

// Adopt implements pspb.PSServer.
func (s *service) Adopt(ctx context.Context, m *pspb.AdoptRequest) (*pspb.AdoptReply, error) {
	req := &wire.AdoptRequest{
		Job: m.GetJob(), Generation: m.GetGeneration(), Routes: m.GetRoutes(), Shard: int(m.GetShard()),
		Rest: m.GetRest(), Round: m.GetRound(), Cut: m.GetCut(),
	}
	if err := checkShard(req.Job, req.Shard, req.Round, req.Cut); err != nil {
		return nil, err
	}
	if err := s.ps.Adopt(ctx, req); err != nil {
		return nil, err
	}
	return &pspb.AdoptReply{}, nil
}

func checkShard(job string, shard int, round int64, cut tidemill.Cut) error {
	if err := checkJobPartition(job, 0); err != nil {
		return err
	}
	if shard < 0 || shard >= maxShards || round < 0 || len(cut) > maxPartitions {
		return tidemill.Invalid("shard %d after round %d at a cut of %d partitions", "shards are 0 to 65535, rounds begin at 0, and a topic has at most 65536 partitions",
			shard, round, len(cut))
	}
	return nil
}

// Copy implements pspb.PSServer.
func (s *service) Copy(m *pspb.CopyRequest, stream grpc.ServerStreamingServer[pspb.Piece]) error {
	req := &wire.CopyRequest{
		Job: m.GetJob(), Generation: m.GetGeneration(), Routes: m.GetRoutes(), Shard: int(m.GetShard()), Copy: m.GetCopy(),
		Rest: m.GetRest(), Round: m.GetRound(), Cut: m.GetCut(),
	}
	if err := checkShard(req.Job, req.Shard, req.Round, req.Cut); err != nil {
		return err
	}
	return s.ps.Copy(stream.Context(), req, func(p *wire.Piece) error {
		out, err := encodeShardPiece(p)
		if err != nil {
			return err
		}
		return stream.Send(out)
	})
}

// encodeShardPiece converts p to a message that shares memory with p. The sender must not change p afterwards.
func encodeShardPiece(p *wire.Piece) (*pspb.Piece, error) {
	m := &pspb.Piece{
		Copy: p.Copy, Table: int32(p.Table), Ids: toRawBytes(p.IDs), Rows: toRawBytes(p.Rows), Aux: p.Aux, Overflow: p.Overflow, Left: p.Left,
		Removed: toRawBytes(p.Removed),
	}
	if p.Since != nil {
		var err error
		if m.Since, err = encodeChangesSinceSnapshot(p.Since); err != nil {
			return nil, err
		}
	}
	for _, b := range p.Blocks {
		m.Blocks = append(m.Blocks, &pspb.BlockState{
			Tensor: int32(b.Tensor), Index: int32(b.Block), At: b.At, Weight: toRawBytes(b.Weight), State: toRawBytes(b.State), Average: toRawBytes(b.Average),
		})
	}
	if p.Ledger != nil {
		var err error
		if m.Ledger, err = json.Marshal(p.Ledger); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// Adopt implements wire.PS.
func (c *client) Adopt(ctx context.Context, req *wire.AdoptRequest) error {
	if _, err := c.ps.Adopt(ctx, &pspb.AdoptRequest{
		Job: req.Job, Generation: req.Generation, Routes: req.Routes, Shard: int32(req.Shard), Rest: req.Rest, Round: req.Round, Cut: req.Cut,
	}); err != nil {
		return convertRPCError("adopt", err)
	}
	return nil
}

// Copy implements wire.PS.
func (c *client) Copy(ctx context.Context, req *wire.CopyRequest, piece func(*wire.Piece) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // closes the stream even if it was not read to the end
	stream, err := c.ps.Copy(ctx, &pspb.CopyRequest{
		Job: req.Job, Generation: req.Generation, Routes: req.Routes, Shard: int32(req.Shard), Copy: req.Copy,
		Rest: req.Rest, Round: req.Round, Cut: req.Cut,
	})
	if err != nil {
		return convertRPCError("copy", err)
	}
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return convertRPCError("copy", err)
		}
		p, err := decodeShardPiece(m)
		if err != nil {
			return err
		}
		if err := piece(p); err != nil {
			return err
		}
	}
}

// decodeShardPiece validates and decodes m. The result takes ownership of m's byte slices.
func decodeShardPiece(m *pspb.Piece) (*wire.Piece, error) {
	if !isMultipleOfElementSize[uint64](m.GetIds()) || !isMultipleOfElementSize[float32](m.GetRows()) || !isMultipleOfElementSize[uint64](m.GetRemoved()) || len(m.GetIds())/8 > maxIDs || len(m.GetRemoved())/8 > maxIDs || m.GetTable() < 0 || m.GetTable() >= maxTables {
		return nil, corruptReplyError("copy", "has %d bytes of ids and %d of rows for table %d", len(m.GetIds()), len(m.GetRows()), m.GetTable())
	}
	if len(m.GetBlocks()) > maxBlocks || len(m.GetAux()) > maxAux || len(m.GetOverflow()) > maxTables || len(m.GetLedger()) > maxLedger || m.GetLeft() < 0 {
		return nil, corruptReplyError("copy", "has %d blocks, %d auxiliary entries and a ledger of %d bytes", len(m.GetBlocks()), len(m.GetAux()), len(m.GetLedger()))
	}
	p := &wire.Piece{
		Copy: m.GetCopy(), Table: int(m.GetTable()), IDs: fromRawBytes[uint64](m.GetIds()), Rows: fromRawBytes[float32](m.GetRows()),
		Aux: m.GetAux(), Overflow: m.GetOverflow(), Left: m.GetLeft(),
		Removed: fromRawBytes[uint64](m.GetRemoved()),
	}
	if s := m.GetSince(); s != nil {
		var err error
		if p.Since, err = decodeChangesSinceSnapshot(s); err != nil {
			return nil, err
		}
	}
	for _, b := range m.GetBlocks() {
		if b.GetTensor() < 0 || b.GetIndex() < 0 || !isMultipleOfElementSize[float32](b.GetWeight()) || !isMultipleOfElementSize[float32](b.GetState()) || !isMultipleOfElementSize[float32](b.GetAverage()) {
			return nil, corruptReplyError("copy", "has block %d of tensor %d with %d bytes of weights", b.GetIndex(), b.GetTensor(), len(b.GetWeight()))
		}
		p.Blocks = append(p.Blocks, snapshot.Block{
			Tensor: int(b.GetTensor()), Block: int(b.GetIndex()), At: b.GetAt(),
			Weight: fromRawBytes[float32](b.GetWeight()), State: fromRawBytes[float32](b.GetState()), Average: fromRawBytes[float32](b.GetAverage()),
		})
	}
	if len(m.GetLedger()) == 0 {
		return p, nil
	}
	p.Ledger = &wire.Ledger{}
	if err := json.Unmarshal(m.GetLedger(), p.Ledger); err != nil {
		return nil, corruptReplyError("copy", "has a ledger with invalid JSON (%v)", err)
	}
	if len(p.Ledger.Marks) > maxPartitions || len(p.Ledger.Epochs) > maxPartitions {
		return nil, corruptReplyError("copy", "has a ledger of %d partitions", len(p.Ledger.Marks))
	}
	return p, nil
}

// maxFacts limits the size in bytes of the snapshot metadata in a piece, not counting ids. It suffices for several
// hundred blobs.
const maxFacts = 1 << 20

// encodeChangesSinceSnapshot converts s to a message that shares memory with s.
func encodeChangesSinceSnapshot(s *wire.Since) (*pspb.Since, error) {
	facts, err := json.Marshal(s)
	if err != nil {
		return nil, err
	}
	m := &pspb.Since{Rows: toRawBytes(s.Rows), Gone: toRawBytes(s.Gone), Facts: facts}
	if s.Tried != nil {
		m.TriedRows, m.TriedGone = toRawBytes(s.Tried.Rows), toRawBytes(s.Tried.Gone)
	}
	return m, nil
}

// decodeChangesSinceSnapshot validates and decodes m. The result takes ownership of m's byte slices.
func decodeChangesSinceSnapshot(m *pspb.Since) (*wire.Since, error) {
	ids := [...][]byte{m.GetRows(), m.GetGone(), m.GetTriedRows(), m.GetTriedGone()}
	for _, b := range ids {
		if !isMultipleOfElementSize[uint64](b) || len(b)/8 > maxSinceIDs {
			return nil, corruptReplyError("copy", "has %d bytes of ids that changed", len(b))
		}
	}
	if len(m.GetFacts()) > maxFacts {
		return nil, corruptReplyError("copy", "has %d bytes of snapshot metadata", len(m.GetFacts()))
	}
	s := &wire.Since{}
	if err := json.Unmarshal(m.GetFacts(), s); err != nil {
		return nil, corruptReplyError("copy", "has snapshot metadata with invalid JSON (%v)", err)
	}
	s.Rows, s.Gone = fromRawBytes[uint64](ids[0]), fromRawBytes[uint64](ids[1])
	if s.Tried != nil {
		s.Tried.Rows, s.Tried.Gone = fromRawBytes[uint64](ids[2]), fromRawBytes[uint64](ids[3])
	}
	return s, nil
}
