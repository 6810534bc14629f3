// Package wire defines the messages between roles as plain types: the requests and responses of
// parameter servers and of the trainer. It lets one role call another without importing it;
// protobuf stays in the clients and servers at the edge.
package wire

import (
	"context"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/delta"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// Header identifies the job, partition and round of a request, and carries its fencing tokens.
type Header struct {
	Job        string
	Generation uint64
	Partition  int
	Epoch      uint64 // epoch of the partition's owner
	Round      int64  // training round that the request belongs to; used only in synchronous training (staleness 0)
	Routes     uint64 // version of the shard map that the sender used (Assignment.Routes)
}

// PullRequest requests parameter rows, and the dense blocks and transform state that the parameter server owns.
type PullRequest struct {
	Header
	IDs   [][]uint64 // row ids, indexed by table; only ids in shards that this server owns
	Bare  bool       // if set, only the transform state is returned
	Apart bool       // if set, the transform state and rows are returned, but no dense blocks
	// Known identifies the frozen part of the transform state that the caller already has (feature.State.Frozen), so
	// that it is not sent again. 0 means that the caller has none.
	Known uint64
	// After is an offset. The server delays its response until it has applied the partition's rows below that offset.
	// It is used only if the staleness is not 0.
	After int64
	// Pages is the number of tables, counted from the last, that hold pages. Their zeros are not sent over the network.
	Pages int
}

// PullReply receives parameters. The caller owns it and may pass it to another Pull, which reuses its slices.
type PullReply struct {
	Rows   [][]float32 // weights for each table, with shape [len(ids) × dim], in the order of the ids
	Blocks []Block     // dense blocks that this server owns; their Values are copies
	// Home is the state of the feature transforms that workers need. It is set only by the server that stores this
	// state (the owner of the home shard), and only if the job learns transforms.
	Home []byte
	// Packs is set by a server in another process that accepts PushRequest.Pages.
	Packs bool
	// Sums is set by a server that accepts Tag.Sums.
	Sums bool
}

// Block holds the values or gradients of one block of a dense tensor.
type Block struct {
	Tensor, Index int
	Values        []float32
}

// PushRequest carries a batch's gradient. The parameter server keeps its slices until the round is applied. At
// staleness 0 the caller may reuse them once a pull for the next round has returned; at any other staleness, once Push
// returns.
type PushRequest struct {
	Header
	Range    tidemill.Range
	Floor    int64 // offset below which every shard has applied all of the partition's rows
	Members  []int // partitions that take part in the round, in ascending order
	Examples int64
	Clock    int64       // median event time of the batch in Unix milliseconds; 0 if the job has no windowed aggregates
	Earliest int64       // earliest event time of the batch in Unix milliseconds; valid if Clock is not 0
	IDs      [][]uint64  // row ids for each table, the same as in the batch's PullRequest
	Grads    [][]float32 // gradients for each table, with shape [len(ids) × dim]
	Blocks   []Block
	Pages    int // as in PullRequest; it must be 0 unless the last pull reported PullReply.Packs
	// Tag holds the batch's updates to state other than parameters. It is sent only to the owner of the home shard.
	Tag *Tag
	// Done, if set, is called once the batch is applied, after which the request is no longer read. It is not called
	// for a rejected or duplicate request.
	Done func()
}

// Tag holds a batch's updates to state other than parameters, such as learned transforms and metrics (PROTOCOL 12). One
// shard of the job, the home shard, holds that state.
type Tag struct {
	Transforms []byte // update to the learned transforms; empty if there is none
	Outcomes   []byte // prediction outcomes, encoded by progress.AppendEncodedOutcomes
	Weights    []byte // example weights, encoded by progress.AppendExampleWeights
	Incidents  []byte // alerts and rows of bursts, encoded by progress.EncodeIncidentRows; empty if there are none
	EventMax   int64  // newest event time in Unix milliseconds; 0 if unknown
	Bad        []snapshot.BadRow
	// Sums is the batch's outcomes, encoded by progress.AppendBatchSums. Unless it is empty, Outcomes and Weights are neither
	// sent nor added. It must be empty unless the last pull reported PullReply.Sums.
	Sums []byte
}

// FenceRequest makes the owner with the given Epoch the only one that may push for the partition.
type FenceRequest struct {
	Job        string
	Generation uint64
	Partition  int
	Epoch      uint64
	Routes     uint64
}

// Held is a parameter server's progress on one partition, which the partition's new owner needs in order to resume.
type Held struct {
	Round   int64 // last round applied
	Applied int64 // offset below which all rows are applied
	// Buffered is the range of the batch that is buffered for round Round+1, or empty if there is none.
	Buffered tidemill.Range
}

// SnapshotRequest requests a snapshot of the state at Cut, which is reached after Round.
type SnapshotRequest struct {
	Job        string
	Generation uint64
	Number     int64
	Round      int64
	Cut        tidemill.Cut
	// Base is the number of the last committed snapshot, or 0 if there is none. Rows that are unchanged since then need
	// not be written again.
	Base int64
	// Settled is the cut below which all skipped rows are in the dead-letter topic, so that snapshots no longer need to
	// list them. It may have fewer partitions than Cut.
	Settled tidemill.Cut
	Routes  uint64
}

// ChangesRequest requests a server's part of the delta with the given Number: the served parameters that have changed
// up to Cut, which is reached after Round.
type ChangesRequest struct {
	Job        string
	Generation uint64
	Routes     uint64
	Number     int64
	// Base is the number of the previous delta, from which changes are counted. If it is 0, changes are counted from
	// the last snapshot, whose number is at most the field Since.
	Base  int64
	Since int64
	Round int64
	Cut   tidemill.Cut
	// MaxBytes limits the size of the table rows; more are refused with tidemill.ErrFull. 0 means no limit.
	MaxBytes int64
}

// Written describes the data that a parameter server has stored for a snapshot.
type Written struct {
	Part     snapshot.Part
	Examples int64 // number of examples that the state includes
	// Home is set by the owner of the home shard.
	Home *Home
}

// Home holds the parts of the home shard's state that the trainer needs for a snapshot's manifest.
type Home struct {
	Progress   []byte // encoded progress.State
	Transforms []byte // state of the feature transforms, in its public form
	EventMax   []int64
	Bad        []snapshot.BadRow // skipped rows that are not yet known to be dead letters, sorted by partition and offset
	BadCounts  map[string]int64  // number of rows skipped so far, by cause
}

// Status is a job's state on one parameter server.
type Status struct {
	Generation uint64
	Ready      bool
	Round      int64
	Examples   int64
	Cut        tidemill.Cut
	Shards     int
	Rows       int64
	Overflow   int64
	Declined   int64            // number of pushed rows that were dropped because their id was not admitted
	Progress   []byte           // progressive validation state; set only by the owner of the home shard
	BadCounts  map[string]int64 // number of rows skipped so far, by cause; set only by the owner of the home shard
	Pulled     int64            // rows read for workers since this server got the job, including shards that it no longer owns
	Pushed     int64            // rows whose gradients were applied, counted in the same way as Pulled
	Load       []ShardLoad      // load of each shard on this server, sorted by shard
	// Serial is the time for which the job has held this server's lock, less the work that several cores can share.
	Serial time.Duration
}

// ShardLoad is one shard's size, and its traffic since its owner restored it or took it over. Dense blocks are not
// counted, because every request touches all of them.
type ShardLoad struct {
	Shard  int
	Rows   int64 // number of rows in the shard's sparse tables
	Pulled int64 // rows read for workers
	Pushed int64 // rows whose gradients were applied
}

// PS is the interface of a parameter server for workers (Pull, Push, Fence) and for the trainer (Snapshot, Status).
// ps.Server implements it in process, and ps.Client over gRPC.
//
// Methods return ErrFenced if the generation or epoch is outdated. They return ErrNotReady if the server has not caught
// up with the caller, which should retry. They return ErrInvalid if the request contradicts batches that are already
// applied.
type PS interface {
	Pull(ctx context.Context, req *PullRequest, into *PullReply) error
	Push(ctx context.Context, req *PushRequest) error
	Fence(ctx context.Context, req *FenceRequest) (Held, error)
	// Snapshot waits for the cut and captures the state. It then calls marked, after which training may continue,
	// writes the state, and returns a description of the written data.
	Snapshot(ctx context.Context, req *SnapshotRequest, marked func()) (Written, error)
	// Changes waits for the cut, calls marked once the state is captured, and returns this server's part of a delta. It
	// returns tidemill.ErrConflict if the changes since req.Base are no longer available. A request with Base 0 then
	// succeeds, at the latest after the next snapshot.
	Changes(ctx context.Context, req *ChangesRequest, marked func()) (*delta.Delta, error)
	Status(ctx context.Context, job string) (Status, error)
	// Counts is a cheaper form of Status, for callers that poll. It may leave out Status.Progress, which is most of the
	// bytes.
	Counts(ctx context.Context, job string) (Status, error)
	ShardHandover
}

// A RemotePS is a PS in another process.
type RemotePS interface {
	// Exchanges returns an Exchanger whose streams end with ctx. It does no I/O. Unused streams are closed after a short
	// time, but not while busy reports true. Any goroutine may call busy.
	Exchanges(ctx context.Context, busy func() bool) Exchanger
}

// An Exchanger is a PS whose pulls and pushes travel on lasting streams, and may share a message. It is safe for
// concurrent use, and no call waits for another.
type Exchanger interface {
	PS
	// Exchange has the effect of a Push for each of pushes, and then of a Pull unless pull is nil. After an error, any
	// of the pushes may have been accepted, and the caller repeats them all. Exchange does not read the requests after
	// it has returned.
	Exchange(ctx context.Context, pushes []*PushRequest, pull *PullRequest, into *PullReply) error
}
