package lookup

import (
	"bytes"
	"encoding/binary"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// A value is encoded as a varint, which is 0 for null and otherwise its length plus 1, and its bytes. A value of fixed width loses its
// trailing zeros. A list or a struct holds the encoded values of its parts.

// appendValue appends value i of a.
func appendValue(dst []byte, a arrow.Array, i int) []byte {
	if a.IsNull(i) {
		return append(dst, 0)
	}
	var b []byte
	switch a := a.(type) {
	case *array.Boolean:
		if a.Value(i) {
			return append(dst, 2, 1)
		}
	case interface{ Value(int) string }:
		return append(binary.AppendUvarint(dst, uint64(len(a.Value(i)))+1), a.Value(i)...)
	case interface{ Value(int) []byte }:
		b = a.Value(i)
	case array.ListLike:
		from, to := a.ValueOffsets(i)
		for k := from; k < to; k++ {
			b = appendValue(b, a.ListValues(), int(k))
		}
	case *array.Struct:
		for k := range a.NumField() {
			b = appendValue(b, a.Field(k), i)
		}
	default:
		width := a.DataType().(arrow.FixedWidthDataType).Bytes() //nolint:forcetypeassert // topics have no other types
		at := (a.Data().Offset() + i) * width
		b = bytes.TrimRight(a.Data().Buffers()[1].Bytes()[at:at+width], "\x00")
	}
	return append(binary.AppendUvarint(dst, uint64(len(b))+1), b...)
}

// cutValue splits off the first value of encoded. If there is none, or it is cut short, it counts as null.
func cutValue(encoded string) (value, rest string, valid bool) {
	var n uint64
	for i := 0; i < len(encoded) && i < binary.MaxVarintLen32; i++ {
		n |= uint64(encoded[i]&0x7f) << (7 * i)
		if encoded[i] >= 0x80 {
			continue
		}
		rest = encoded[i+1:]
		if n == 0 {
			return "", rest, false
		}
		if n-1 <= uint64(len(rest)) {
			return rest[:n-1], rest[n-1:], true
		}
		break
	}
	return "", "", false
}

// takeColumn builds a column from the first value of each text in rows, and removes that value from it.
func takeColumn(t arrow.DataType, rows []string) arrow.Array {
	data := takeData(t, rows)
	defer data.Release()
	return array.MakeFromData(data)
}

func takeData(t arrow.DataType, rows []string) *array.Data {
	var few [4]string
	values, nulls := few[:0], 0
	if len(rows) > len(few) {
		values = make([]string, 0, len(rows))
	}
	validity := make([]byte, bitutil.BytesForBits(int64(len(rows))))
	for i, row := range rows {
		value, rest, valid := cutValue(row)
		values, rows[i] = append(values, value), rest
		if valid {
			bitutil.SetBit(validity, i)
		} else {
			nulls++
		}
	}

	buffers := make([]*memory.Buffer, 1, 3)
	if nulls > 0 {
		buffers[0] = memory.NewBufferBytes(validity)
	}
	var children []arrow.ArrayData
	switch t := t.(type) {
	case *arrow.BooleanType:
		bits := make([]byte, len(validity))
		for i, v := range values {
			bitutil.SetBitTo(bits, i, v != "")
		}
		buffers = append(buffers, memory.NewBufferBytes(bits))
	case *arrow.StringType, *arrow.BinaryType, *arrow.LargeStringType, *arrow.LargeBinaryType:
		var text []byte
		offsets := newOffsets(t, len(values))
		for i, v := range values {
			text = append(text, v...)
			offsets.set(i+1, len(text))
		}
		buffers = append(buffers, memory.NewBufferBytes(offsets.bytes), memory.NewBufferBytes(text))
	case *arrow.FixedSizeListType:
		elements := make([]string, 0, len(values)*int(t.Len()))
		for _, v := range values {
			for range t.Len() {
				elements = append(elements, v)
				_, v, _ = cutValue(v)
			}
		}
		children = append(children, takeData(t.Elem(), elements))
	case arrow.ListLikeType:
		var elements []string
		offsets := newOffsets(t, len(values))
		for i, v := range values {
			for ; v != ""; _, v, _ = cutValue(v) {
				elements = append(elements, v)
			}
			offsets.set(i+1, len(elements))
		}
		buffers = append(buffers, memory.NewBufferBytes(offsets.bytes))
		children = append(children, takeData(t.Elem(), elements))
	case *arrow.StructType:
		for _, f := range t.Fields() {
			children = append(children, takeData(f.Type, values))
		}
	case arrow.FixedWidthDataType:
		width := t.Bytes()
		fixed := make([]byte, width*len(values))
		for i, v := range values {
			copy(fixed[i*width:(i+1)*width], v)
		}
		buffers = append(buffers, memory.NewBufferBytes(fixed))
	}
	return array.NewData(t, len(rows), buffers, children, nulls, 0)
}

// offsetBuffer holds the offsets of an Arrow array of texts or lists.
type offsetBuffer struct {
	bytes []byte
	width int
}

func newOffsets(t arrow.DataType, rows int) offsetBuffer {
	width := t.Layout().Buffers[1].ByteWidth
	return offsetBuffer{make([]byte, width*(rows+1)), width}
}

func (b offsetBuffer) set(i, offset int) {
	if b.width == 8 {
		binary.LittleEndian.PutUint64(b.bytes[8*i:], uint64(offset))
	} else {
		binary.LittleEndian.PutUint32(b.bytes[4*i:], uint32(offset))
	}
}
