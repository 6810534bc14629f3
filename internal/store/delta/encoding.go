package delta

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"

	"github.com/tidemill/tidemill"
)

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

// AppendBinary appends the encoding of d to b. The format is in docs/format/delta.md.
func (d *Delta) AppendBinary(b []byte) ([]byte, error) {
	h := encodingHeader{Facts: d.Facts, Transforms: len(d.Transforms), Expected: len(d.Expected)}
	for _, t := range d.Tables {
		h.Tables = append(h.Tables, tableHeader{t.Dim, len(t.IDs), len(t.Gone), t.Held})
	}
	for _, k := range d.Blocks {
		h.Blocks = append(h.Blocks, tensorBlockHeader{k.Tensor, k.Block, len(k.Values)})
	}
	head, err := json.Marshal(&h)
	if err != nil {
		return nil, fmt.Errorf("delta: %w", err)
	}
	b = binary.LittleEndian.AppendUint32(b, uint32(len(head)))
	b = append(b, head...)
	for _, t := range d.Tables {
		b = appendIDs(b, t.IDs)
		b = appendFloats(b, t.Weights)
		b = appendIDs(b, t.Gone)
	}
	for _, k := range d.Blocks {
		b = appendFloats(b, k.Values)
	}
	b = append(b, d.Transforms...)
	return appendFloats(b, d.Expected), nil
}

func appendIDs(b []byte, ids []uint64) []byte {
	for _, id := range ids {
		b = binary.LittleEndian.AppendUint64(b, id)
	}
	return b
}

func appendFloats(b []byte, v []float32) []byte {
	for _, x := range v {
		b = binary.LittleEndian.AppendUint32(b, math.Float32bits(x))
	}
	return b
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
		d.Tables[i] = Table{Dim: t.Dim, Held: t.Held, IDs: r.ids(t.Rows), Weights: r.floats(t.Rows, t.Dim), Gone: r.ids(t.Gone)}
	}
	for i, k := range h.Blocks {
		d.Blocks[i] = Block{k.Tensor, k.Block, r.floats(k.Values, 1)}
	}
	d.Transforms = r.nextBytes(h.Transforms, 1)
	d.Expected = r.floats(h.Expected, 1)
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

func (r *arrayDecoder) nextBytes(n, size int) []byte {
	if r.short || n < 0 || n > len(r.left)/size {
		r.short = true
		return nil
	}
	b := r.left[:n*size]
	r.left = r.left[n*size:]
	return b
}

func (r *arrayDecoder) ids(n int) []uint64 {
	b := r.nextBytes(n, 8)
	if len(b) == 0 {
		return nil
	}
	out := make([]uint64, n)
	for i := range out {
		out[i] = binary.LittleEndian.Uint64(b[8*i:])
	}
	return out
}

func (r *arrayDecoder) floats(n, dim int) []float32 {
	b := r.nextBytes(n, 4*dim)
	if len(b) == 0 {
		return nil
	}
	out := make([]float32, n*dim)
	for i := range out {
		out[i] = math.Float32frombits(binary.LittleEndian.Uint32(b[4*i:]))
	}
	return out
}
