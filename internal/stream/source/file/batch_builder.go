package file

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// batchBuilder collects parsed rows. It writes the commonest types straight into their buffers, because Arrow's
// builders take several calls per value, and grow each buffer from nothing for every batch. The caller must keep the
// texts of a batch below 2 GiB.
type batchBuilder struct {
	schema   *arrow.Schema
	cols     []columnBuilder
	n        int // number of rows so far
	capacity int // number of rows that the buffers can hold
	lastRows int // number of rows of the previous batch
}

// columnBuilder holds the values of one column.
type columnBuilder struct {
	id        arrow.Type
	valid     []byte
	nulls     int
	ints      []int64
	floats    []float64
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
		c.id = f.Type.ID()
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
		case c.id == arrow.FLOAT64:
			c.floats = padWithZeros(c.floats, n)
		case c.id == arrow.STRING:
			c.ends = padWithZeros(c.ends, n+1)
			c.text = slices.Grow(c.text, max(0, c.lastBytes+c.lastBytes/8-len(c.text)))
		default:
			c.ints = padWithZeros(c.ints, n)
		}
		c.valid = padWithZeros(c.valid, (n+7)/8)
	}
}

// padWithZeros returns a copy of s that is filled up with zeros to length n.
func padWithZeros[T any](s []T, n int) []T {
	out := make([]T, n)
	copy(out, s)
	return out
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
		c, v := &b.cols[i], &cells[i]
		switch {
		case c.other != nil:
			c.add(v)
			continue
		case v.null:
			c.nulls++
			if c.id == arrow.STRING {
				c.ends[n+1] = c.ends[n]
			}
			continue
		case c.id == arrow.STRING:
			c.text = append(c.text, v.s...)
			c.ends[n+1] = int32(len(c.text))
		case c.id == arrow.FLOAT64:
			c.floats[n] = v.f
		default:
			c.ints[n] = v.i
		}
		c.valid[n>>3] |= 1 << (n & 7)
	}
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
func (c *columnBuilder) takeArray(t arrow.DataType, n int) arrow.Array {
	if c.other != nil {
		return c.other.NewArray()
	}
	buffers := []*memory.Buffer{memory.NewBufferBytes(c.valid[:(n+7)/8])}
	switch c.id {
	case arrow.STRING:
		buffers = append(buffers, memory.NewBufferBytes(arrow.GetBytes(c.ends[:n+1])), memory.NewBufferBytes(c.text))
	case arrow.FLOAT64:
		buffers = append(buffers, memory.NewBufferBytes(arrow.GetBytes(c.floats[:n])))
	default:
		buffers = append(buffers, memory.NewBufferBytes(arrow.GetBytes(c.ints[:n])))
	}
	data := array.NewData(t, n, buffers, nil, c.nulls, 0)
	defer data.Release()
	*c = columnBuilder{id: c.id, lastBytes: len(c.text)}
	return array.MakeFromData(data)
}

// release frees the builder.
func (b *batchBuilder) release() {
	for i := range b.cols {
		if c := &b.cols[i]; c.other != nil {
			c.other.Release()
		}
	}
}
