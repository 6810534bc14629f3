package tensor

import (
	"encoding/binary"
	"math"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// FlattenAndPadLists flattens lists row by row, padding each row with nulls to the length of the longest. The caller releases the
// elements.
func FlattenAndPadLists(lists array.ListLike) (elements arrow.Array, width int64, err error) {
	bounds := func(i int) (from, to int64) {
		if lists.IsNull(i) {
			return 0, 0
		}
		return lists.ValueOffsets(i)
	}
	for i := range lists.Len() {
		from, to := bounds(i)
		width = max(width, to-from)
	}
	values := lists.ListValues()
	nulls := array.MakeArrayOfNull(memory.DefaultAllocator, values.DataType(), int(width))
	defer nulls.Release()
	parts := []arrow.Array{array.NewSlice(values, 0, 0)}
	for i := range lists.Len() {
		from, to := bounds(i)
		parts = append(parts, array.NewSlice(values, from, to), array.NewSlice(nulls, to-from, width))
	}
	elements, err = concatAndReleaseArrays(parts)
	return elements, width, err
}

// UnflattenPaddedLists is the inverse of FlattenAndPadLists: it divides the flattened, null-padded elements into n lists, one per row. A row without
// elements is null. The caller releases the result.
func UnflattenPaddedLists(elements arrow.Array, n int) (arrow.Array, error) {
	var (
		parts   = []arrow.Array{array.NewSlice(elements, 0, 0)}
		offsets = make([]int32, n+1)
		valid   = make([]byte, bitutil.BytesForBits(int64(n)))
	)
	width := elements.Len() / max(1, n)
	for i := range n {
		length := 0
		for length < width && elements.IsValid(i*width+length) {
			length++
		}
		parts, offsets[i+1] = append(parts, array.NewSlice(elements, int64(i*width), int64(i*width+length))), offsets[i]+int32(length)
		bitutil.SetBitTo(valid, i, length > 0)
	}
	values, err := concatAndReleaseArrays(parts)
	if err != nil {
		return nil, err
	}
	defer values.Release()
	buffers := []*memory.Buffer{memory.NewBufferBytes(valid), memory.NewBufferBytes(arrow.Int32Traits.CastToBytes(offsets))}
	data := array.NewData(arrow.ListOf(values.DataType()), n, buffers, []arrow.ArrayData{values.Data()}, array.UnknownNullCount, 0)
	defer data.Release()
	return array.MakeFromData(data), nil
}

// WithEmptyListsForNulls returns a result of UnflattenPaddedLists in which a row without elements is an empty list. It returns any other
// column as it is. The caller releases the result.
func WithEmptyListsForNulls(col arrow.Array) arrow.Array {
	if col.DataType().ID() != arrow.LIST {
		col.Retain()
		return col
	}
	lists := col.Data()
	data := array.NewData(lists.DataType(), lists.Len(), []*memory.Buffer{nil, lists.Buffers()[1]}, lists.Children(), 0, lists.Offset())
	defer data.Release()
	return array.MakeFromData(data)
}

// concatAndReleaseArrays joins arrays and releases them.
func concatAndReleaseArrays(parts []arrow.Array) (arrow.Array, error) {
	all, err := array.Concatenate(parts, memory.DefaultAllocator)
	for _, part := range parts {
		part.Release()
	}
	return all, err
}

// MarkPadding overwrites the padding in raw, the encoded result of FlattenAndPadLists, if the elements are 64-bit integers. Most
// clients ignore the positions of nulls, and would take the padding for the id 0. It becomes the least INT64 or the greatest UINT64.
func MarkPadding(datatype string, raw []byte, elements arrow.Array) {
	padding, ok := map[string]uint64{"INT64": 1 << 63, "UINT64": math.MaxUint64}[datatype]
	for i := 0; ok && i < elements.Len(); i++ {
		if elements.IsNull(i) {
			binary.LittleEndian.PutUint64(raw[8*i:], padding)
		}
	}
}
