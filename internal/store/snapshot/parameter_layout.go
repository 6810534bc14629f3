package snapshot

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"unicode/utf8"

	"github.com/tidemill/tidemill"
)

// TableLayout describes a row of a sparse table. A row consists of Width floats:
//
//	weight [Dim] | optimizer state [State] | average [Dim] | at [2] | uses [1]
//
// The moving average and the field "at" exist only if Average is set, and the field "uses" only if Uses is set. "at" is
// the job's example count when the average was last brought up to date. It is a uint64 stored in the bits of two floats
// (see PutAt and At).
type TableLayout struct {
	tidemill.TableSpec
	State   int  `json:"state"`
	Average bool `json:"average"`
	// Uses is set for tables whose rows expire. Each row then ends with a word in which the parameter server tracks its
	// use, stored in the bits of a float (see PutUses and UsesOf).
	Uses bool `json:"uses,omitempty"`
	// Lasts is set only for page tables, whose rows (pages) hold the state of windowed aggregates; see
	// internal/input/windowed. It is the maximum time for which such a row is needed, in hours. Page tables are not part of a
	// version.
	Lasts int64 `json:"lasts,omitempty"`
}

// Width returns the number of floats of a row.
func (t *TableLayout) Width() int {
	w := t.Dim + t.State
	if t.Average {
		w += t.Dim + 2
	}
	if t.Uses {
		w++
	}
	return w
}

// Weight returns the weights of a row.
func (t *TableLayout) Weight(row []float32) []float32 { return row[:t.Dim:t.Dim] }

// StateOf returns the optimizer state of a row.
func (t *TableLayout) StateOf(row []float32) []float32 {
	return row[t.Dim : t.Dim+t.State : t.Dim+t.State]
}

// AverageOf returns the averaged weight of a row, or nil when averaging is off.
func (t *TableLayout) AverageOf(row []float32) []float32 {
	if !t.Average {
		return nil
	}
	from := t.Dim + t.State
	return row[from : from+t.Dim : from+t.Dim]
}

// At returns the example count at which a row's average was last caught up, or 0 if averaging is off.
func (t *TableLayout) At(row []float32) uint64 {
	if !t.Average {
		return 0
	}
	at := row[2*t.Dim+t.State:]
	return uint64(math.Float32bits(at[0])) | uint64(math.Float32bits(at[1]))<<32
}

// PutAt sets the example count at which a row's average was last caught up. Averaging must be on.
//
// Either half of the count can have the bits of a NaN, so copy rows with copy, never by arithmetic.
func (t *TableLayout) PutAt(row []float32, at uint64) {
	dst := row[2*t.Dim+t.State:]
	dst[0], dst[1] = math.Float32frombits(uint32(at)), math.Float32frombits(uint32(at>>32))
}

// UsesOf returns the 32 bits at the end of a row in which the parameter server tracks the row's use. t.Uses must be
// set.
func (t *TableLayout) UsesOf(row []float32) uint32 { return math.Float32bits(row[t.Width()-1]) }

// PutUses sets the 32 bits at the end of a row in which the parameter server tracks the row's use. t.Uses must be set.
func (t *TableLayout) PutUses(row []float32, uses uint32) {
	row[t.Width()-1] = math.Float32frombits(uses)
}

// TensorLayout describes how a dense tensor is stored: in blocks of equal size, except that the last may be shorter. Each
// block has its optimizer state, and averages if Average is set.
type TensorLayout struct {
	tidemill.TensorSpec
	Average bool `json:"average"`
	// BlockSize is the number of values in a block, if that is less than tidemill.BlockSize. Otherwise it is 0.
	BlockSize int `json:"block_size,omitempty"`
}

// FullBlockLen returns the number of values in each block but the last.
func (t TensorLayout) FullBlockLen() int { return cmp.Or(t.BlockSize, tidemill.BlockSize) }

// Blocks returns the number of blocks.
func (t TensorLayout) Blocks() int { return (t.Len() + t.FullBlockLen() - 1) / t.FullBlockLen() }

// BlockStart returns the position of the first value of block b.
func (t TensorLayout) BlockStart(b int) int { return b * t.FullBlockLen() }

// BlockLen returns the number of values of block b, which must be in [0, Blocks()).
func (t TensorLayout) BlockLen(b int) int { return min(t.FullBlockLen(), t.Len()-t.BlockStart(b)) }

// minBlockSize is the number of values in the smallest full block. Smaller ones would not be worth their fixed costs.
const minBlockSize = 1 << 10

// SpreadingBlockSize returns the TensorLayout.BlockSize that spreads a tensor of n values over many shards: the smallest
// power of two that gives at most 32 blocks. It does not depend on the number of shards or servers, so neither does a digest.
func SpreadingBlockSize(n int) int {
	const mostBlocks = 32
	size := minBlockSize
	for size*mostBlocks < n {
		size *= 2
	}
	if n <= size || size >= tidemill.BlockSize {
		return 0
	}
	return size
}

// Layout describes a job's parameters. Tables and tensors are identified by their index in it.
type Layout struct {
	Tables  []TableLayout  `json:"tables"`
	Tensors []TensorLayout `json:"tensors"`
}

// maxValues bounds dimensions read from a manifest, so that sums of them cannot overflow.
const maxValues = 1 << 40

// Validate returns an error that wraps tidemill.ErrInvalid for the first invalid table or tensor.
func (l Layout) Validate() error {
	tables := map[string]bool{}
	for i, t := range l.Tables {
		switch {
		case !validName(t.Name):
			return tidemill.Invalid("table %d has a name of %d bytes", "name it with 1 to 256 bytes of UTF-8", i, len(t.Name))
		case tables[t.Name]:
			return tidemill.Invalid("two tables are named %q", "give each its own name", t.Name)
		case t.Dim < 1 || t.Dim > maxRowFloats || t.State < 0 || t.State > maxRowFloats:
			return tidemill.Invalid("table %q has rows of dimension %d with %d floats of state", "a dimension is at least 1 and at most a million", t.Name, t.Dim, t.State)
		}
		tables[t.Name] = true
	}
	tensors := map[string]bool{}
	for i, t := range l.Tensors {
		switch {
		case !validName(t.Name):
			return tidemill.Invalid("tensor %d has a name of %d bytes", "name it with 1 to 256 bytes of UTF-8", i, len(t.Name))
		case tensors[t.Name]:
			return tidemill.Invalid("two tensors are named %q", "give each its own name", t.Name)
		case t.BlockSize != 0 && (t.BlockSize < minBlockSize || t.BlockSize >= tidemill.BlockSize || tidemill.BlockSize%t.BlockSize != 0):
			return tidemill.Invalid("tensor %q has blocks of %d values", "give 1024, 2048, 4096 or 8192, or no size", t.Name, t.BlockSize)
		}
		n := 1
		for _, d := range t.Shape {
			if d < 1 || d > maxValues/n {
				return tidemill.Invalid("tensor %q has shape %v", "every dimension is at least 1", t.Name, t.Shape)
			}
			n *= d
		}
		tensors[t.Name] = true
	}
	return nil
}

// validName reports whether s can name a table or a tensor.
func validName(s string) bool { return s != "" && len(s) <= 256 && utf8.ValidString(s) }

// maxRowFloats limits the number of weights in a row, and the number of floats of optimizer state.
const maxRowFloats = 1 << 20

// Block is one block of a dense tensor.
type Block struct {
	Tensor int // position in Layout.Tensors
	Block  int // block number within the tensor, in [0, Blocks())
	Weight []float32
	// State is the optimizer state. Its length depends on the optimizer.
	State []float32
	// Average is as long as Weight when the tensor's layout has Average, else empty.
	Average []float32
	At      uint64 // example count at which Average was last caught up; 0 without averaging
}

// checkBlob returns an error if b does not fit the layout.
func (l Layout) checkBlob(b Block) error {
	if b.Tensor < 0 || b.Tensor >= len(l.Tensors) {
		return fmt.Errorf("block belongs to tensor %d, but the layout has %d tensors", b.Tensor, len(l.Tensors))
	}
	t := l.Tensors[b.Tensor]
	if b.Block < 0 || b.Block >= t.Blocks() {
		return fmt.Errorf("tensor %q has %d blocks, so block %d is out of range", t.Name, t.Blocks(), b.Block)
	}
	average := 0
	if t.Average {
		average = t.BlockLen(b.Block)
	}
	if len(b.Weight) != t.BlockLen(b.Block) || len(b.Average) != average || b.At != 0 && !t.Average {
		return fmt.Errorf("block %d of tensor %q has %d weights and %d averages, but the layout requires %d and %d",
			b.Block, t.Name, len(b.Weight), len(b.Average), t.BlockLen(b.Block), average)
	}
	if len(b.State) > maxState {
		return fmt.Errorf("block %d of tensor %q has %d floats of state, but at most %d are allowed", b.Block, t.Name, len(b.State), maxState)
	}
	return nil
}

// maxState limits the optimizer state of a block to 64 floats per value.
const maxState = 64 * tidemill.BlockSize

// AuxTransforms is the name of the aux entry with the state of the feature transforms. This state affects predictions,
// so it is the only aux entry that the digest covers and that versions include.
const AuxTransforms = "transforms"

// AuxRecent is the name of the aux entry with an engine's short-term state, which only its next training steps need.
const AuxRecent = "recent"

// AuxProgress is the name of the aux entry with the state of progressive validation (internal/model/progress).
const AuxProgress = "progress"

// AuxAdmission is the name prefix of the auxiliary entries that count how often ids without a table row have occurred.
// The table's index in the layout follows, as two digits.
const AuxAdmission = "admission-"

// AuxSweeps is the name of the aux entry with the event times that decide when pages expire. All shards hold the same bytes.
const AuxSweeps = "sweeps"

// AuxCounts is the name of the aux entry with a shard's counters for each table, in layout order.
const AuxCounts = "counts"

// FrozenShard is an immutable view of one shard's state. It must not change while WritePart runs.
type FrozenShard struct {
	Shard  int                // shard number, in [0, 65536)
	Tables []FrozenShardTable // tables in layout order; nil if no table has a row
	Blocks []Block
	Aux    map[string][]byte
}

// FrozenShardTable is an immutable view of one table in a shard, with the blobs that already store some of its rows.
type FrozenShardTable struct {
	Rows Rows // nil if the table has no rows in this shard
	// Base lists the blobs of a committed snapshot that hold the unchanged rows, as returned by Part.Base. If it is
	// empty, all rows are written. Clean is the digest of the unchanged rows.
	Base  []Blob
	Clean Digest
	// Removed lists, in any order, the ids of deleted rows that Base may still hold. A row that was created again
	// afterwards is also in Rows, and counts as changed.
	Removed []uint64
}

// Rows gives access to the rows of a table in one shard, numbered from 0. Each Rows is used by one goroutine at a time,
// but those of different tables and shards are used concurrently.
type Rows interface {
	Len() int
	// List yields the number and id of each row once, in any order. If changed is set, it yields only the rows that
	// differ from the base.
	List(changed bool) iter.Seq2[uint32, uint64]
	// Changed reports whether a row differs from the base. CountChanged returns the number of such rows.
	Changed(row uint32) bool
	CountChanged() int
	// Copy copies rows to dst [len(rows) × Width].
	Copy(dst []float32, rows []uint32)
	// Done is called with the digest of the rows once they are no longer needed. It is not called if writing fails.
	Done(sum Digest)
}
