package feature

import (
	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
)

// Reader reads single columns in the same way as transforms do, for callers that have no Plan. It is not safe for
// concurrent use.
type Reader struct{ w Workspace }

// Keys writes the id of each value under seed. Equal values have equal ids, whatever the column's type, and null has
// its own id. dst must be as long as the column.
func (r *Reader) Keys(dst []uint64, seed uint64, arr arrow.Array) error {
	c := newCategoryEncoder(seed)
	return c.hashRawIDs(dst, &r.w, arr, 0)
}

// Numbers writes the values of a column of numbers or booleans; null rows hold garbage.
func (r *Reader) Numbers(dst []float64, arr arrow.Array) error {
	return loadNumbers(dst, arr, &r.w.millis)
}

// ReadIntegers writes the values of an integer column, and reports false for any other column. Null rows hold garbage.
func (r *Reader) ReadIntegers(dst []int64, arr arrow.Array) bool {
	return columnTypeClassOf(arr.DataType()) == classInt && loadInts(dst, arr)
}

// ReadTexts writes the values of a text column to dst, and marks its null rows in null. The values share the column's
// memory.
func ReadTexts(dst [][]byte, null []bool, arr arrow.Array) error {
	values, index := arr, func(i int) int { return i }
	if d, ok := arr.(*array.Dictionary); ok {
		values, index = array.MakeFromData(d.Data().Dictionary()), d.GetValueIndex
		defer values.Release()
	}
	t, err := newTextReader(values)
	if err != nil {
		return err
	}
	for i := range dst {
		dst[i], null[i] = nil, true
		if arr.IsNull(i) {
			continue
		}
		if k := index(i); k < 0 || k >= t.n {
			return typeMismatchError(arr, "a dictionary whose indices are in range")
		} else if values.IsValid(k) {
			dst[i], null[i] = t.at(k), false
		}
	}
	return nil
}

// IsText reports whether values of a type are text or bytes.
func IsText(t arrow.DataType) bool { return columnTypeClassOf(t) == classText }

// UTF8 reports whether values of a type are UTF-8 text, as opposed to arbitrary bytes.
func UTF8(t arrow.DataType) bool { return isUTF8(t) }

// ColumnToUnixMillis returns the times in arr as Unix milliseconds, with NoTime for a null or unparsable value. Times without
// a zone are taken as UTC.
func ColumnToUnixMillis(dst []int64, arr arrow.Array) []int64 {
	return TimeRule{}.UnixMillis(dst, arrow.Field{}, arr)
}

// FillNulls overwrites with v each element of dst whose row is null in arr.
func FillNulls[T any](dst []T, arr arrow.Array, v T) { fillNulls(dst, arr, v) }

// DescribeType describes a type for messages, as in "column x is text".
func DescribeType(t arrow.DataType) string { return columnTypeClassOf(t).String() }

// Keyed reports whether values of a type can be a key.
func Keyed(t arrow.DataType) bool {
	c := columnTypeClassOf(t)
	return c.isNumeric() || c == classBool || c == classTime || c == classText
}

// IsSummable reports whether values of a type can be summed.
func IsSummable(t arrow.DataType) bool {
	c := columnTypeClassOf(t)
	return c.isNumeric() || c == classBool
}

// IsIntegerOrBool reports whether a type holds integers or booleans, so that its sums are integers.
func IsIntegerOrBool(t arrow.DataType) bool {
	c := columnTypeClassOf(t)
	return c == classInt || c == classBool
}
