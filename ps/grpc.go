package ps

import (
	"bytes"
	"context"
	"encoding/json"
	"sync"

	"google.golang.org/grpc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/ps/pspb"
)

// These limits on a request are far above what a worker sends. They bound the memory that a request can make this
// process allocate beyond the size of the request itself.
const (
	maxPartitions = 1 << 16
	maxTables     = 1 << 10
	maxIDs        = 1 << 25 // limit on the total number of ids in all tables of a request
	maxBlocks     = 1 << 16
	maxBad        = 1 << 16
	maxOffset     = 1 << 62 // leaves headroom so that additions do not overflow
)

// Register exposes s over gRPC. r must be a server from internal/net/rpc, which maps errors to status codes and authorizes
// callers.
func (s *Server) Register(r grpc.ServiceRegistrar) { Register(r, s) }

// service converts gRPC messages to requests, and replies to gRPC messages. It does not retain the byte fields of a
// pull or push after the method returns.
type service struct {
	pspb.UnimplementedPSServer
	ps         wire.PS
	maxMessage int // maximum size of a message, in bytes
}

// pulls is a pool of pull replies, reused after they have been sent.
var pulls = sync.Pool{New: func() any { return new(wire.PullReply) }}

// pullWithPooledBuffers answers a pull with pooled buffers, which return to the pool once the reply is sent.
func (s *service) pullWithPooledBuffers(ctx context.Context, m *pspb.PullRequest) (*rpc.ZeroCopyOutgoingMessage, error) {
	req, err := decodePullRequest(m)
	if err != nil {
		return nil, err
	}
	reply := pulls.Get().(*wire.PullReply)
	if err := s.ps.Pull(ctx, req, reply); err != nil {
		return nil, err
	}
	buffer := packings.Get().(*[]byte)
	return &rpc.ZeroCopyOutgoingMessage{Message: encodePullReply(req, reply, buffer), Done: func() {
		pulls.Put(reply)
		packings.Put(buffer)
	}}, nil
}

// encodePullReply converts reply to a message that shares memory with reply and with *buffer.
func encodePullReply(req *wire.PullRequest, reply *wire.PullReply, buffer *[]byte) *pspb.PullReply {
	out := &pspb.PullReply{Home: reply.Home, Packs: req.Pages > 0, Sums: reply.Sums}
	if req.Bare {
		return out
	}
	out.Rows, out.Packed = encodeTables(reply.Rows, req.Pages, buffer)
	out.Blocks = encodeBlocks(reply.Blocks)
	return out
}

// Push implements pspb.PSServer.
func (s *service) Push(ctx context.Context, m *pspb.PushRequest) (*pspb.PushReply, error) {
	if err := s.push(ctx, m, nil); err != nil {
		return nil, err
	}
	return &pspb.PushReply{}, nil
}

// push decodes a push and passes it to the server. pulled holds the ids that the push may omit, indexed by table.
func (s *service) push(ctx context.Context, m *pspb.PushRequest, pulled [][]uint64) error {
	req := pushes.Get().(*wire.PushRequest)
	if req.Done == nil {
		req.Done = func() { pushes.Put(req) }
	}
	if err := decodePushRequest(req, m); err != nil {
		return err
	}
	if err := restoreOmittedIDs(req.IDs, m.GetPulled(), pulled); err != nil {
		return err
	}
	return s.ps.Push(ctx, req)
}

// Fence implements pspb.PSServer.
func (s *service) Fence(ctx context.Context, m *pspb.FenceRequest) (*pspb.FenceReply, error) {
	req, err := decodeFenceRequest(m)
	if err != nil {
		return nil, err
	}
	held, err := s.ps.Fence(ctx, req)
	if err != nil {
		return nil, err
	}
	return &pspb.FenceReply{
		Round: held.Round, Applied: held.Applied,
		BufferedFirst: held.Buffered.First, BufferedNext: held.Buffered.Next,
	}, nil
}

// Snapshot implements pspb.PSServer.
func (s *service) Snapshot(m *pspb.SnapshotRequest, stream grpc.ServerStreamingServer[pspb.SnapshotReply]) error {
	req, err := decodeSnapshotRequest(m)
	if err != nil {
		return err
	}
	// If the first message cannot be sent, the call's context has ended, which also stops the writing of the snapshot.
	var unsent error
	written, err := s.ps.Snapshot(stream.Context(), req, func() { unsent = stream.Send(&pspb.SnapshotReply{}) })
	if err != nil {
		return err
	}
	if unsent != nil {
		return unsent
	}
	data, err := json.Marshal(&written)
	if err != nil {
		return err
	}
	return stream.Send(&pspb.SnapshotReply{Written: data})
}

// Status implements pspb.PSServer.
func (s *service) Status(ctx context.Context, m *pspb.StatusRequest) (*pspb.StatusReply, error) {
	if err := snapshot.CheckName("job", m.GetJob()); err != nil {
		return nil, err
	}
	status := s.ps.Status
	if m.GetWithoutProgress() {
		status = s.ps.Counts
	}
	st, err := status(ctx, m.GetJob())
	if err != nil {
		return nil, err
	}
	data, err := json.Marshal(&st)
	if err != nil {
		return nil, err
	}
	return &pspb.StatusReply{Status: data}, nil
}

func decodeHeader(m *pspb.Header) (wire.Header, error) {
	h := wire.Header{
		Job: m.GetJob(), Generation: m.GetGeneration(), Partition: int(m.GetPartition()), Epoch: m.GetEpoch(), Round: m.GetRound(),
		Routes: m.GetRoutes(),
	}
	if err := checkJobPartition(h.Job, h.Partition); err != nil {
		return h, err
	}
	if h.Round < 0 {
		return h, tidemill.Invalid("round %d", "rounds are counted from 1", h.Round)
	}
	return h, nil
}

func checkJobPartition(job string, partition int) error {
	if err := snapshot.CheckName("job", job); err != nil {
		return err
	}
	if partition < 0 || partition >= maxPartitions {
		return tidemill.Invalid("partition %d", "partitions are 0 to 65535", partition)
	}
	return nil
}

// decodeTableIDs decodes the ids of each table from m, reusing the buffers of into if they are large enough.
func decodeTableIDs(into [][]uint64, m [][]byte) ([][]uint64, error) {
	if len(m) > maxTables {
		return nil, tidemill.Invalid("ids for %d tables", "send at most 1024", len(m))
	}
	ids, total := resizeZeroExtended(into, len(m)), 0
	for t, b := range m {
		if !isMultipleOfElementSize[uint64](b) {
			return nil, tidemill.Invalid("table %d: ids of %d bytes", "send 8 bytes for each id, little-endian", t, len(b))
		}
		if total += len(b) / 8; total > maxIDs {
			return nil, tidemill.Invalid("more than 33554432 ids in one request", "use smaller batches")
		}
		ids[t] = copyFromRawBytes(ids[t], b)
	}
	return ids, nil
}

func decodePullRequest(m *pspb.PullRequest) (*wire.PullRequest, error) {
	req := new(wire.PullRequest)
	return req, decodePullRequestInto(req, m)
}

// decodePullRequestInto validates m and decodes it into req, reusing req's buffers if they are large enough. req shares no
// memory with m.
func decodePullRequestInto(req *wire.PullRequest, m *pspb.PullRequest) error {
	h, err := decodeHeader(m.GetHeader())
	if err != nil {
		return err
	}
	ids, err := decodeTableIDs(req.IDs, m.GetIds())
	if err != nil {
		return err
	}
	*req = wire.PullRequest{Header: h, IDs: ids, Bare: m.GetBare(), Known: m.GetKnown(), Apart: m.GetApart(), After: m.GetAfter(), Pages: max(0, int(m.GetPages()))}
	return nil
}

// pushes is a pool of push requests, reused after they have been applied.
var pushes = sync.Pool{New: func() any { return new(wire.PushRequest) }}

// decodePushRequest validates m and decodes it into req, reusing req's buffers if they are large enough. req shares no memory
// with m.
func decodePushRequest(req *wire.PushRequest, m *pspb.PushRequest) (err error) {
	if req.Header, err = decodeHeader(m.GetHeader()); err != nil {
		return err
	}
	req.Range = tidemill.Range{First: m.GetFirst(), Next: m.GetNext()}
	req.Floor, req.Examples, req.Clock, req.Earliest = m.GetFloor(), m.GetExamples(), m.GetClockMs(), m.GetEarliestMs()
	if req.Range.First < 0 || req.Range.Empty() || req.Range.Next > maxOffset || req.Floor < 0 {
		return tidemill.Invalid("range %v with floor %d", "offsets are 0 to 4611686018427387904, and a range must not be empty", req.Range, req.Floor)
	}
	if req.Examples < 0 || req.Examples > req.Range.Next-req.Range.First {
		return tidemill.Invalid("%d examples of range %v", "send at most one example per offset", req.Examples, req.Range)
	}
	if req.Members, err = decodeRoundPartitions(m.GetMembers()); err != nil {
		return err
	}
	if req.IDs, err = decodeTableIDs(req.IDs, m.GetIds()); err != nil {
		return err
	}
	if len(m.GetGrads()) > maxTables {
		return tidemill.Invalid("gradients for %d tables", "send at most 1024", len(m.GetGrads()))
	}
	if req.Grads, err = decodeTables(req.Grads, m.GetGrads(), m.GetPacked()); err != nil {
		return err
	}
	if len(m.GetBlocks()) > maxBlocks {
		return tidemill.Invalid("%d blocks in one request", "send at most 65536", len(m.GetBlocks()))
	}
	req.Blocks = resizeZeroExtended(req.Blocks, len(m.GetBlocks()))
	for i, b := range m.GetBlocks() {
		if err := validateDenseBlock(b); err != nil {
			return err
		}
		own := &req.Blocks[i]
		own.Tensor, own.Index, own.Values = int(b.GetTensor()), int(b.GetIndex()), copyFromRawBytes(own.Values, b.GetValues())
	}
	req.Tag, err = decodeTag(m.GetTag())
	return err
}

// decodeRoundPartitions decodes the partitions of a round. They must be strictly ascending, because a round that lists a partition
// twice would never complete.
func decodeRoundPartitions(m []int32) ([]int, error) {
	if len(m) > maxPartitions {
		return nil, tidemill.Invalid("a round of %d partitions", "a topic has at most 65536", len(m))
	}
	out := make([]int, len(m))
	for i, p := range m {
		if p < 0 || p >= maxPartitions || i > 0 && p <= m[i-1] {
			return nil, tidemill.Invalid("partition %d at position %d of a round", "list each partition of the round once, ascending", p, i)
		}
		out[i] = int(p)
	}
	return out, nil
}

func validateDenseBlock(b *pspb.Block) error {
	if n := len(b.GetValues()); b.GetTensor() < 0 || b.GetIndex() < 0 || !isMultipleOfElementSize[float32](b.GetValues()) || n > 4*tidemill.BlockSize {
		return tidemill.Invalid("block %d of tensor %d with %d bytes", "send at most 16384 values of 4 bytes, little-endian", b.GetIndex(), b.GetTensor(), n)
	}
	return nil
}

func decodeTag(m *pspb.Tag) (*wire.Tag, error) {
	if m == nil {
		return nil, nil
	}
	t := &wire.Tag{
		Transforms: bytes.Clone(m.GetTransforms()), Outcomes: bytes.Clone(m.GetOutcomes()), Weights: bytes.Clone(m.GetWeights()), EventMax: m.GetEventMaxMs(),
		Incidents: bytes.Clone(m.GetIncidents()), Sums: bytes.Clone(m.GetSums()),
	}
	if len(m.GetBad()) == 0 {
		return t, nil
	}
	if err := json.Unmarshal(m.GetBad(), &t.Bad); err != nil {
		return nil, tidemill.Invalid("the list of bad rows is not valid JSON", "send [{partition, offset, reason}, …]")
	}
	if len(t.Bad) > maxBad {
		return nil, tidemill.Invalid("%d bad rows in one batch", "send at most 65536", len(t.Bad))
	}
	return t, nil
}

func decodeFenceRequest(m *pspb.FenceRequest) (*wire.FenceRequest, error) {
	req := &wire.FenceRequest{Job: m.GetJob(), Generation: m.GetGeneration(), Partition: int(m.GetPartition()), Epoch: m.GetEpoch(), Routes: m.GetRoutes()}
	return req, checkJobPartition(req.Job, req.Partition)
}

func decodeSnapshotRequest(m *pspb.SnapshotRequest) (*wire.SnapshotRequest, error) {
	if err := checkJobPartition(m.GetJob(), 0); err != nil {
		return nil, err
	}
	if m.GetNumber() < 1 || m.GetRound() < 0 || m.GetBase() < 0 || len(m.GetCut()) > maxPartitions || len(m.GetSettled()) > maxPartitions {
		return nil, tidemill.Invalid("snapshot %d after round %d at a cut of %d partitions", "numbers begin at 1, rounds at 0, and a topic has at most 65536 partitions",
			m.GetNumber(), m.GetRound(), len(m.GetCut()))
	}
	return &wire.SnapshotRequest{
		Job: m.GetJob(), Generation: m.GetGeneration(), Number: m.GetNumber(), Round: m.GetRound(), Cut: m.GetCut(), Base: m.GetBase(),
		Settled: m.GetSettled(),
		Routes:  m.GetRoutes(),
	}, nil
}

// encodeBlocks converts blocks to messages that share memory with the blocks.
func encodeBlocks(blocks []wire.Block) []*pspb.Block {
	if len(blocks) == 0 {
		return nil
	}
	out := make([]*pspb.Block, len(blocks))
	for i, b := range blocks {
		out[i] = &pspb.Block{Tensor: int32(b.Tensor), Index: int32(b.Index), Values: toRawBytes(b.Values)}
	}
	return out
}
