package rows

import (
	"bytes"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// EmptyAsNull returns a column in which each empty text is null. Files read an empty text as null, while HTTP events,
// Kafka records and requests keep it. A reader that calls EmptyAsNull therefore gets the same values from all of them.
// Columns of other types are returned unchanged. The caller releases the result, and still owns a.
func EmptyAsNull(a arrow.Array) arrow.Array {
	var (
		valid  []byte
		nulls  = a.NullN()
		offset = a.Data().Offset()
	)
	isEmpty := emptyTextPredicate(a)
	for i := 0; isEmpty != nil && i < a.Len(); i++ {
		if a.IsNull(i) || !isEmpty(i) {
			continue
		}
		if valid == nil {
			valid = bytes.Repeat([]byte{0xff}, int(bitutil.BytesForBits(int64(offset+a.Len()))))
			copy(valid, a.NullBitmapBytes())
		}
		bitutil.ClearBit(valid, offset+i)
		nulls++
	}
	if valid == nil {
		a.Retain()
		return a
	}
	buffers := slices.Clone(a.Data().Buffers())
	buffers[0] = memory.NewBufferBytes(valid)
	data := array.NewData(a.DataType(), a.Len(), buffers, nil, nulls, offset)
	defer data.Release()
	if d, ok := a.(*array.Dictionary); ok {
		data.SetDictionary(d.Data().Dictionary())
	}
	return array.MakeFromData(data)
}

// emptyTextPredicate returns a function that reports whether a non-null value of a is an empty text. It returns nil if a holds
// no texts.
func emptyTextPredicate(a arrow.Array) func(i int) bool {
	switch a := a.(type) {
	case interface{ Value(i int) string }:
		return func(i int) bool { return a.Value(i) == "" }
	case interface{ Value(i int) []byte }:
		return func(i int) bool { return len(a.Value(i)) == 0 }
	case *array.Dictionary:
		if word := emptyTextPredicate(a.Dictionary()); word != nil {
			return func(i int) bool { return word(a.GetValueIndex(i)) }
		}
	}
	return nil
}
