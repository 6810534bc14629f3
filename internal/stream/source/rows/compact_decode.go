package rows

import (
	"encoding/binary"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
)

// DecodeCompact decodes n rows that AppendCompact has encoded with the given schema. The result shares no memory with
// data. Any other input returns tidemill.ErrCorrupt.
func DecodeCompact(data []byte, schema *arrow.Schema, n int64) (arrow.RecordBatch, error) {
	if n > int64(len(data)) { // a row takes at least one byte
		return nil, fmt.Errorf("%d rows cannot fit into %d bytes: %w", n, len(data), tidemill.ErrCorrupt)
	}
	columns := make([]compactColumn, schema.NumFields())
	for i := range columns {
		columns[i].init(schema.Field(i).Type, int(n))
	}
	r := CompactReader{Rest: data}
	for row := int64(0); row < n && !r.Failed; row++ {
		r.readNullableValues(len(columns), func(k int) *compactColumn { return &columns[k] })
	}
	if r.Failed || len(r.Rest) > 0 {
		return nil, fmt.Errorf("the %d bytes are not %d rows of the topic's columns: %w", len(data), n, tidemill.ErrCorrupt)
	}
	arrays := make([]arrow.Array, len(columns))
	defer ReleaseAll(arrays)
	for i := range columns {
		d := columns[i].arrayData()
		arrays[i] = array.MakeFromData(d)
		d.Release()
	}
	return array.NewRecordBatch(schema, arrays, n), nil
}

// CompactReader reads the numbers and byte strings that a compact message consists of. After a read beyond the end,
// Failed is true and all reads return zero values.
type CompactReader struct {
	Rest   []byte // the bytes that have not been read
	Failed bool
}

// Bytes returns the next n bytes, without copying them.
func (r *CompactReader) Bytes(n uint64) []byte {
	if n > uint64(len(r.Rest)) {
		r.fail()
		return nil
	}
	b := r.Rest[:n]
	r.Rest = r.Rest[n:]
	return b
}

// Uvarint returns the next unsigned varint.
func (r *CompactReader) Uvarint() uint64 {
	v, size := binary.Uvarint(r.Rest)
	if size <= 0 {
		r.fail()
		return 0
	}
	r.Rest = r.Rest[size:]
	return v
}

// Uint returns the next little-endian number of the given size, which is at most 8 bytes.
func (r *CompactReader) Uint(size uint64) uint64 {
	var b [8]byte
	copy(b[:], r.Bytes(size))
	return binary.LittleEndian.Uint64(b[:])
}

func (r *CompactReader) fail() { r.Rest, r.Failed = nil, true }

// readNullableValues is the inverse of appendNullableValues. It adds the k-th of n values to column(k).
func (r *CompactReader) readNullableValues(n int, column func(k int) *compactColumn) {
	bitmap := r.Bytes(uint64(n+7) / 8)
	for k := 0; k < n && !r.Failed; k++ {
		if bitutil.BitIsSet(bitmap, k) {
			column(k).readValue(r)
		} else {
			column(k).addNull()
		}
	}
}

// compactColumn collects the buffers of an Arrow array while rows are decoded.
type compactColumn struct {
	typ                    arrow.DataType
	width                  int // size of a value in bytes, if the type has a fixed size and is not boolean
	offsetWidth            int // size of an offset in bytes; 0 if the type has no offsets
	length, nulls          int
	valid, offsets, values []byte
	children               []compactColumn
}

// init prepares c for about n values of type t.
func (c *compactColumn) init(t arrow.DataType, n int) {
	c.typ = t
	switch t.ID() {
	case arrow.STRING, arrow.BINARY, arrow.LIST:
		c.offsetWidth = 4
	case arrow.LARGE_STRING, arrow.LARGE_BINARY, arrow.LARGE_LIST:
		c.offsetWidth = 8
	}
	switch t := t.(type) {
	case arrow.FixedWidthDataType:
		c.width = t.BitWidth() / 8
		c.values = alignedBuffer(n * c.width)
	case arrow.NestedType:
		c.children = make([]compactColumn, t.NumFields())
		for i, f := range t.Fields() {
			c.children[i].init(f.Type, n)
		}
	}
	if c.offsetWidth > 0 {
		c.offsets = alignedBuffer((n + 1) * c.offsetWidth)[:c.offsetWidth]
	}
}

// alignedBuffer returns an empty buffer with space for n bytes. Go aligns an allocation whose size is a multiple of 8.
func alignedBuffer(n int) []byte { return make([]byte, 0, pad8(n)) }

// readValue is the inverse of appendCompactValue.
func (c *compactColumn) readValue(r *CompactReader) {
	switch c.typ.ID() {
	case arrow.BOOL:
		c.values = appendBit(c.values, c.length, r.Uint(1) != 0)
	case arrow.INT64, arrow.TIMESTAMP:
		zigzag := r.Uvarint()
		c.values = binary.LittleEndian.AppendUint64(c.values, zigzag>>1^-(zigzag&1))
	case arrow.STRING, arrow.BINARY, arrow.LARGE_STRING, arrow.LARGE_BINARY:
		c.values = append(c.values, r.Bytes(r.Uvarint())...)
	case arrow.STRUCT:
		r.readNullableValues(len(c.children), func(k int) *compactColumn { return &c.children[k] })
	case arrow.LIST, arrow.LARGE_LIST, arrow.FIXED_SIZE_LIST:
		n := r.Uvarint()
		fixed, isFixed := c.typ.(*arrow.FixedSizeListType)
		if n > 8*uint64(len(r.Rest)) || (isFixed && n != uint64(fixed.Len())) {
			r.fail()
			return
		}
		r.readNullableValues(int(n), func(int) *compactColumn { return &c.children[0] })
	default:
		c.values = append(c.values, r.Bytes(uint64(c.width))...)
	}
	c.endValue(true)
}

func (c *compactColumn) addNull() {
	switch t := c.typ.(type) {
	case *arrow.BooleanType:
		c.values = appendBit(c.values, c.length, false)
	case *arrow.StructType:
		for k := range c.children {
			c.children[k].addNull()
		}
	case *arrow.FixedSizeListType:
		for range t.Len() {
			c.children[0].addNull()
		}
	default:
		c.values = append(c.values, make([]byte, c.width)...)
	}
	c.nulls++
	c.endValue(false)
}

// endValue records the validity and the end offset of the value that was just added.
func (c *compactColumn) endValue(valid bool) {
	c.valid = appendBit(c.valid, c.length, valid)
	c.length++
	end := len(c.values)
	if c.children != nil {
		end = c.children[0].length
	}
	switch c.offsetWidth {
	case 4:
		c.offsets = binary.LittleEndian.AppendUint32(c.offsets, uint32(end))
	case 8:
		c.offsets = binary.LittleEndian.AppendUint64(c.offsets, uint64(end))
	}
}

// appendBit adds a bit to a bitmap that has n bits.
func appendBit(bitmap []byte, n int, set bool) []byte {
	if n%8 == 0 {
		bitmap = append(bitmap, 0)
	}
	bitutil.SetBitTo(bitmap, n, set)
	return bitmap
}

// arrayData returns the collected array. The caller releases it.
func (c *compactColumn) arrayData() arrow.ArrayData {
	buffers := make([]*memory.Buffer, 1, 3)
	if c.nulls > 0 {
		buffers[0] = memory.NewBufferBytes(c.valid)
	}
	if c.offsetWidth > 0 {
		buffers = append(buffers, memory.NewBufferBytes(c.offsets))
	}
	if c.children == nil {
		buffers = append(buffers, memory.NewBufferBytes(c.values))
	}
	var children []arrow.ArrayData
	for i := range c.children {
		child := c.children[i].arrayData()
		defer child.Release()
		children = append(children, child)
	}
	return array.NewData(c.typ, c.length, buffers, children, c.nulls, 0)
}
