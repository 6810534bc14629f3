package delta

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"slices"
	"unsafe"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// # Encoding
//
// A delta consists of the length of a JSON header as a little-endian uint32, the header, and the arrays that the header describes. Spaces
// at the end of the header align the first array to 8 bytes; a reader does not rely on that. The arrays follow each other without padding:
//
//	in the header                                              array
//	tables: dim, rows, gone, in the order of the job's layout  for each table rows ids (uint64), rows × dim weights (float32), gone ids
//	blocks: tensor, block, values                              for each block values float32; block i of a tensor begins at value
//	                                                           16384·i. A parameter server's part has the blocks of the job's layout
//	                                                           instead
//	transforms                                                 that many bytes of state of the feature transforms or of architecture
//	                                                           auto, or anomaly state
//	expected                                                   that many float32: the predictions for the version's probe rows
//
// The other members of the header identify the delta:
//
//	{"job": "clicks", "lineage": "…", "generation": 2, "from": [1200, 980], "cut": [1260, 1010], "examples": 2270, "watermark_ms": 1700000000000, "made_ms": 1700000000500}
//
//   - Weights are values, not differences. They are the same as in a version, so they are averages if the job serves averages. A delta has
//     the table rows that changed between from and cut, by ascending id, and all values of the dense tensors.
//   - gone lists the ids whose rows expired. These ids have their initial weights again. In a full shard they use the shared row for ids
//     without a row of their own.
//   - held is the number of rows in each shard, for a table with a size limit.
//   - Applicability. A delta applies to a state whose cut lies between from and cut in each partition. That state must be a numbered
//     version of the same lineage, or result from deltas of the same generation. A partition that joined the job after the state was made
//     must not be in from either.
//   - A delta that closes a gap is read from a snapshot, and may include rows that did not change. It omits an id that was created and
//     expired within the gap, if the id's shard was rewritten in full since. A replica that got such a row from an earlier delta keeps it
//     until the next version.
//   - A job with label.max_classes also writes classes, its number of classes. The delta fits only versions with that number.
//   - In a single server's part of a delta, from, job and lineage are absent, and ids are in any order. The server with the home shard adds
//     newest_ms, the newest event time of each partition.

// encodingHeader is the JSON at the start of an encoded Delta. It holds the metadata and the lengths of the arrays that follow.
type encodingHeader struct {
	Facts
	Tables     []tableHeader       `json:"tables,omitempty"`
	Blocks     []tensorBlockHeader `json:"blocks,omitempty"`
	Transforms int                 `json:"transforms,omitempty"` // length of Delta.Transforms, in bytes
	Expected   int                 `json:"expected,omitempty"`   // number of values in Delta.Expected
}

type tableHeader struct {
	Dim  int     `json:"dim"`
	Rows int     `json:"rows"`
	Gone int     `json:"gone,omitempty"`
	Held []int64 `json:"held,omitempty"`
}

type tensorBlockHeader struct {
	Tensor int `json:"tensor"`
	Block  int `json:"block"`
	Values int `json:"values"`
}

// AppendBinary appends the encoding of d to b.
func (d *Delta) AppendBinary(b []byte) ([]byte, error) {
	pieces, size, err := d.encodedPieces()
	b = slices.Grow(b, size)
	for _, p := range pieces {
		b = append(b, p...)
	}
	return b, err
}

// NewReader returns a reader of the encoding of d, and its size. It makes no copy of d.
func (d *Delta) NewReader() (r io.Reader, size int, err error) {
	pieces, size, err := d.encodedPieces()
	return &pieces, size, err
}

// encodedPieces returns the encoding of d as slices, which share the memory of its arrays, and their total size.
func (d *Delta) encodedPieces() (pieces net.Buffers, size int, err error) {
	h := encodingHeader{Facts: d.Facts, Transforms: len(d.Transforms), Expected: len(d.Expected)}
	for _, t := range d.Tables {
		h.Tables = append(h.Tables, tableHeader{t.Dim, len(t.IDs), len(t.Gone), t.Held})
	}
	for _, k := range d.Blocks {
		h.Blocks = append(h.Blocks, tensorBlockHeader{k.Tensor, k.Block, len(k.Values)})
	}
	head, err := json.Marshal(&h)
	if err != nil {
		return nil, 0, fmt.Errorf("delta: %w", err)
	}
	for (4+len(head))%8 != 0 { // lets Decode use the arrays where they are
		head = append(head, ' ')
	}
	ids, floats := arrow.Uint64Traits.CastToBytes, arrow.Float32Traits.CastToBytes
	pieces = append(pieces, binary.LittleEndian.AppendUint32(nil, uint32(len(head))), head)
	for _, t := range d.Tables {
		pieces = append(pieces, ids(t.IDs), floats(t.Weights), ids(t.Gone))
	}
	for _, k := range d.Blocks {
		pieces = append(pieces, floats(k.Values))
	}
	pieces = append(pieces, d.Transforms, floats(d.Expected))
	for _, p := range pieces {
		size += len(p)
	}
	return pieces, size, nil
}

// Decode decodes the output of AppendBinary. For malformed input, the error wraps tidemill.ErrCorrupt. The Delta may
// refer to b.
func Decode(b []byte) (*Delta, error) {
	bad := func(format string, args ...any) (*Delta, error) {
		return nil, fmt.Errorf("delta is %w: "+format, append([]any{tidemill.ErrCorrupt}, args...)...)
	}
	if len(b) < 4 || uint64(len(b)-4) < uint64(binary.LittleEndian.Uint32(b)) {
		return bad("%d bytes are too few for its header", len(b))
	}
	n := int(binary.LittleEndian.Uint32(b))
	var h encodingHeader
	if err := json.Unmarshal(b[4:4+n], &h); err != nil {
		return bad("its header: %v", err)
	}
	r := arrayDecoder{left: b[4+n:]}
	d := &Delta{Facts: h.Facts, Tables: make([]Table, len(h.Tables)), Blocks: make([]Block, len(h.Blocks))}
	for i, t := range h.Tables {
		if t.Dim < 1 || t.Dim > maxDim {
			return bad("table %d has rows of %d values", i, t.Dim)
		}
		d.Tables[i] = Table{Dim: t.Dim, Held: t.Held, IDs: nextArray[uint64](&r, t.Rows, 1), Weights: nextArray[float32](&r, t.Rows, t.Dim), Gone: nextArray[uint64](&r, t.Gone, 1)}
	}
	for i, k := range h.Blocks {
		d.Blocks[i] = Block{k.Tensor, k.Block, nextArray[float32](&r, k.Values, 1)}
	}
	d.Transforms = nextArray[byte](&r, h.Transforms, 1)
	d.Expected = nextArray[float32](&r, h.Expected, 1)
	if r.short || len(r.left) > 0 {
		return bad("its size does not match its header")
	}
	return d, nil
}

// maxDim bounds the width of rows, so that sizes do not overflow.
const maxDim = 1 << 20

// arrayDecoder decodes consecutive arrays from a buffer. It never allocates more than the remaining bytes can fill.
type arrayDecoder struct {
	left  []byte
	short bool
}

// inPlaceBytes is the size from which an array is not copied. A small array would keep the whole buffer in memory.
const inPlaceBytes = 1 << 20

// nextArray returns the next array, of rows × dim values.
func nextArray[T byte | float32 | uint64](r *arrayDecoder, rows, dim int) []T {
	size := int(unsafe.Sizeof(T(0)))
	if r.short = r.short || rows < 0 || rows > len(r.left)/(size*dim); r.short || rows == 0 {
		return nil
	}
	b := r.left[:rows*dim*size]
	r.left = r.left[len(b):]
	if first := unsafe.Pointer(&b[0]); len(b) >= inPlaceBytes && uintptr(first)%uintptr(size) == 0 {
		return unsafe.Slice((*T)(first), rows*dim)
	}
	out := make([]T, rows*dim)
	copy(arrow.GetBytes(out), b)
	return out
}
