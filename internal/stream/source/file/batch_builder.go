package file

import (
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// batchBuilder collects parsed rows. It writes the commonest types straight into their buffers. The caller must keep the
// texts of a batch below 2 GiB.
type batchBuilder struct {
	schema   *arrow.Schema
	cols     []columnBuilder
	n        int // number of rows so far
	capacity int // number of rows that the buffers can hold
	lastRows int // number of rows of the previous batch
}

// columnBuilder holds the values of one column. Its slices are views of buffers.
type columnBuilder struct {
	id        arrow.Type
	buffers   rows.ArrayBuffers
	valid     []uint64 // validity bitmap, cleared beyond the last row
	nulls     int
	words     []int64 // integers, times, or the bits of floats
	ends      []int32 // end of each text, after a leading 0
	text      []byte
	lastBytes int // size of the previous batch's texts

	// The fields other and add are set if Arrow's builder collects the values.
	other array.Builder
	add   func(*cell)
}

func newBatchBuilder(mem memory.Allocator, schema *arrow.Schema) *batchBuilder {
	b := &batchBuilder{schema: schema, cols: make([]columnBuilder, schema.NumFields())}
	for i, f := range schema.Fields() {
		c := &b.cols[i]
		c.id, c.buffers.Mem = f.Type.ID(), mem
		if c.id != arrow.INT64 && c.id != arrow.TIMESTAMP && c.id != arrow.FLOAT64 && c.id != arrow.STRING {
			c.other = array.NewBuilder(mem, f.Type)
			c.add = cellAppender(c.other)
		}
	}
	return b
}

// reserve enlarges the buffers to n rows.
func (b *batchBuilder) reserve(n int) {
	b.capacity = n
	for i := range b.cols {
		c := &b.cols[i]
		switch {
		case c.other != nil:
			continue
		case c.id == arrow.STRING:
			c.ends = arrow.GetData[int32](c.buffers.Reserve(1, 4*(n+1)))
			c.ends[0] = 0
			c.text = c.buffers.Reserve(2, c.lastBytes+c.lastBytes/8+copiedBytes)[:len(c.text)]
		default:
			c.words = arrow.GetData[int64](c.buffers.Reserve(1, 8*n))
		}
		cleared := len(c.valid)
		c.valid = arrow.GetData[uint64](c.buffers.Reserve(0, (n+63)/64*8))
		clear(c.valid[cleared:])
	}
}

// append adds a row.
func (b *batchBuilder) append(cells []cell) {
	n := b.n
	if n == b.capacity {
		b.reserve(max(2*n, b.lastRows, 16))
	}
	b.n++
	cells = cells[:len(b.cols)]
	for i := range b.cols {
		b.cols[i].set(n, &cells[i])
	}
}

// set adds the value of row n.
func (c *columnBuilder) set(n int, v *cell) {
	switch {
	case c.other != nil:
		c.add(v)
		return
	case v.null:
		c.nulls++
		if c.id == arrow.STRING {
			c.ends[n+1] = c.ends[n]
		} else {
			c.words[n] = 0
		}
		return
	case c.id == arrow.STRING:
		if at := len(c.text); at+len(v.s)+copiedBytes > cap(c.text) {
			c.text = c.buffers.Reserve(2, 2*at+len(v.s)+copiedBytes)[:at]
		}
		c.text = append(c.text, v.s...)
		c.ends[n+1] = int32(len(c.text))
	case c.id == arrow.FLOAT64:
		c.words[n] = int64(math.Float64bits(v.f))
	default:
		c.words[n] = v.i
	}
	c.valid[n>>6] |= 1 << (n & 63)
}

// appendEmpty adds a row whose values are all missing.
func (b *batchBuilder) appendEmpty() { b.append(slices.Repeat([]cell{{null: true}}, len(b.cols))) }

// takeBatch returns the rows, and empties the builder. The caller releases them.
func (b *batchBuilder) takeBatch() arrow.RecordBatch {
	if b.capacity == 0 {
		b.reserve(1)
	}
	n, arrays := b.n, make([]arrow.Array, len(b.cols))
	defer rows.ReleaseAll(arrays)
	for i := range b.cols {
		arrays[i] = b.cols[i].takeArray(b.schema.Field(i).Type, n)
	}
	b.n, b.capacity, b.lastRows = 0, 0, n
	return array.NewRecordBatch(b.schema, arrays, int64(n))
}

// takeArray returns the column's n values as an array of type t, which takes over the buffers.
func (c *columnBuilder) takeArray(t arrow.DataType, n int) (a arrow.Array) {
	switch {
	case c.other != nil:
		return c.other.NewArray()
	case c.id == arrow.STRING:
		a = c.buffers.TakeArray(t, n, c.nulls, (n+7)/8, 4*(n+1), len(c.text))
	default:
		a = c.buffers.TakeArray(t, n, c.nulls, (n+7)/8, 8*n)
	}
	*c = columnBuilder{id: c.id, buffers: c.buffers, lastBytes: len(c.text)}
	return a
}

// release frees the builder.
func (b *batchBuilder) release() {
	for i := range b.cols {
		c := &b.cols[i]
		c.buffers.Release()
		if c.other != nil {
			c.other.Release()
		}
	}
}
