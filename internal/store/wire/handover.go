package wire

import (
	"context"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// AdoptRequest instructs a parameter server to fetch a shard that it will own.
type AdoptRequest struct {
	Job        string
	Generation uint64
	Routes     uint64
	Shard      int
	// Rest is set to select the final phase of a handover, in which the new owner fetches the remaining changes. All
	// parameter servers are then paused after the round in Round, at the offsets in Cut, and no worker pushes. If Rest
	// is false, the shard is copied while training continues.
	Rest  bool
	Round int64
	Cut   tidemill.Cut
}

// CopyRequest requests a shard's state from its current owner.
type CopyRequest struct {
	Job        string
	Generation uint64
	Routes     uint64
	Shard      int
	// Copy is 0 to request the whole shard, or the number of a previous response to request the changes since then.
	// Only the newest response can be continued.
	Copy uint64
	// Rest is set to request the final phase of a handover: the last changes and the remaining state. Training is
	// paused after the round in Round, at the offsets in Cut.
	Rest  bool
	Round int64
	Cut   tidemill.Cut
}

// Piece is a part of a shard's state. The receiver must not keep its slices.
type Piece struct {
	Copy  uint64    // number of the response that this piece belongs to
	Table int       // index of the table in the layout
	IDs   []uint64  // row ids; a row in a later piece replaces the same row in an earlier one
	Rows  []float32 // row values, laid out as in a snapshot, with shape [len(IDs) × width]
	// Removed lists the ids of the table's deleted rows. Later pieces may create them again.
	Removed []uint64
	// Blocks, Aux and Overflow are sent only in the final phase (CopyRequest.Rest). Aux holds admission counts and the
	// home shard's learned state other than parameters. Overflow is indexed by table.
	Blocks   []snapshot.Block
	Aux      map[string][]byte
	Overflow []int64
	// Since is sent in the final phase. It lists the table's changes since the last snapshots, so that the next
	// snapshot can be incremental. If it is nil, the table must be written in full.
	Since *Since
	// Left is set in the last piece of a response. It is the number of rows that have changed again since the response
	// began.
	Left int64
	// Ledger is set in the last piece of the final phase. It records the batches that the owner has applied.
	Ledger *Ledger
}

// Ledger records the batches that a parameter server has applied. Another server adopts it together with its first
// shard of the job.
type Ledger struct {
	Round    int64    `json:"round"`
	Examples int64    `json:"examples"`
	Marks    []Mark   `json:"marks"`  // applied offsets, indexed by partition
	Epochs   []uint64 `json:"epochs"` // for each partition, the newest epoch whose owner has fenced the previous owner
	// Committed and Tried are the numbers of the two snapshots relative to which the server tracks changed rows (see
	// the type Since). Tried is the snapshot that the server captured last, and Committed is the one on which that
	// capture was based. 0 means none.
	Committed int64 `json:"committed,omitempty"`
	Tried     int64 `json:"tried,omitempty"`
}

// Since describes how a table's rows in one shard differ from the last snapshots. Base and Tried.Wrote are nil if they
// are unknown.
type Since struct {
	Rows []uint64 `json:"-"` // ids of the rows changed since the last capture, in row order
	Gone []uint64 `json:"-"` // ids of the rows deleted since the last capture
	// Was is the digest of the old values of the changed rows, as they are in the base snapshot. It leaves out the rows
	// that are listed in the field Tried.
	Was snapshot.Digest `json:"was"`
	// Again is the digest of the changed rows that are also listed in the field Tried. It uses the values that they had
	// when that snapshot was captured.
	Again snapshot.Digest `json:"again"`
	Base  *Stored         `json:"base,omitempty"`
	Tried *Tried          `json:"tried,omitempty"` // the last captured snapshot; nil once it is known to be committed
}

// Tried describes a captured snapshot that is not yet known to be committed.
type Tried struct {
	Rows  []uint64        `json:"-"` // ids of the rows that differ from the base snapshot
	Gone  []uint64        `json:"-"`
	Was   snapshot.Digest `json:"was"`
	Sum   snapshot.Digest `json:"sum"` // digest of all rows at the capture
	Wrote *Stored         `json:"wrote,omitempty"`
}

// Stored lists the blobs in which a snapshot holds one shard of a table.
type Stored struct {
	Blobs  []snapshot.Blob `json:"blobs"`
	Digest snapshot.Digest `json:"digest"` // digest of the stored rows
}

// Mark is a Ledger's entry for one partition. This server has applied all offsets below Next, and every server has
// applied those below Floor. Applied lists the ranges between Floor and Next as they were pushed.
type Mark struct {
	Floor   int64            `json:"floor"`
	Next    int64            `json:"next"`
	Applied []tidemill.Range `json:"applied,omitempty"`
}

// ShardHandover moves a shard from one parameter server to another while its job keeps training. The trainer calls Adopt on
// the new owner twice, once for the bulk copy and once for the final phase. The new owner calls Copy on the old owner.
//
// The methods return the errors of PS. They also return ErrConflict if there is no earlier copy to continue, and the
// handover must then restart.
type ShardHandover interface {
	// Adopt returns once the shard has been copied. After a call with req.Rest set, the copy is complete and current.
	Adopt(ctx context.Context, req *AdoptRequest) error
	// Copy calls piece for each part of the response, in order. An error from piece stops the copy.
	Copy(ctx context.Context, req *CopyRequest, piece func(*Piece) error) error
}
