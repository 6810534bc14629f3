package rows

import (
	"encoding/binary"
	"fmt"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"

	"github.com/tidemill/tidemill"
)

// Validate checks that every value of rec lies within its buffers. The Arrow reader checks most fixed-width values when
// it creates an array, but little else.
func Validate(rec arrow.RecordBatch) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("malformed column data: %v", p)
		}
	}()
	for i, c := range rec.Columns() {
		if int64(c.Len()) != rec.NumRows() {
			return fmt.Errorf("column %q has %d values in %d rows", rec.ColumnName(i), c.Len(), rec.NumRows())
		}
		if err := validateArray(c, 0); err != nil {
			return fmt.Errorf("column %q: %w", rec.ColumnName(i), err)
		}
	}
	return nil
}

func validateArray(a arrow.Array, depth int) error {
	if depth > maxDepth+1 {
		return fmt.Errorf("nested deeper than %d", maxDepth)
	}
	if a.DataType().ID() == arrow.NULL {
		return nil // a null array has no buffers to check
	}
	d := a.Data()
	bits := int(bitutil.BytesForBits(int64(d.Offset() + d.Len())))
	if n := a.NullN(); n < 0 || n > a.Len() {
		return fmt.Errorf("%d nulls in %d values", n, a.Len())
	}
	if a.NullN() > 0 {
		if len(a.NullBitmapBytes()) < bits {
			return fmt.Errorf("%d nulls and %d bytes of validity for %d values", a.NullN(), len(a.NullBitmapBytes()), a.Len())
		}
		if set := bitutil.CountSetBits(a.NullBitmapBytes(), d.Offset(), d.Len()); d.Len()-set != a.NullN() {
			return fmt.Errorf("%d nulls stated, %d marked", a.NullN(), d.Len()-set)
		}
	}
	switch a := a.(type) {
	case *array.Boolean:
		if a.Len() > 0 && (d.Buffers()[1] == nil || d.Buffers()[1].Len() < bits) {
			return fmt.Errorf("%d booleans do not fit their buffer", a.Len())
		}
	// Invalid UTF-8 does not make the array invalid. The code that uses the column rejects the affected row and keeps
	// the others.
	case *array.String:
		if err := a.Validate(); err != nil {
			return err
		}
		if a.Len() > 0 {
			return checkOffsetsAscending(arrow.Int32Traits.CastFromBytes(d.Buffers()[1].Bytes())[d.Offset() : d.Offset()+d.Len()+1])
		}
	case *array.LargeString:
		if err := a.Validate(); err != nil {
			return err
		}
		if a.Len() > 0 {
			return checkOffsetsAscending(arrow.Int64Traits.CastFromBytes(d.Buffers()[1].Bytes())[d.Offset() : d.Offset()+d.Len()+1])
		}
	case interface{ ValidateFull() error }:
		if err := a.ValidateFull(); err != nil {
			return err
		}
	default:
		if w, ok := a.DataType().(arrow.FixedWidthDataType); ok && len(d.Children()) == 0 && a.Len() > 0 {
			if need := (d.Offset() + d.Len()) * w.BitWidth() / 8; d.Buffers()[1] == nil || d.Buffers()[1].Len() < need {
				return fmt.Errorf("%d values do not fit their buffer", a.Len())
			}
		}
	}
	switch a := a.(type) {
	case array.ListLike:
		return validateArray(a.ListValues(), depth+1)
	case *array.Struct:
		for i := range a.NumField() {
			if a.Field(i).Len() < a.Len() {
				return fmt.Errorf("field %d of a struct has %d values of %d", i, a.Field(i).Len(), a.Len())
			}
			if err := validateArray(a.Field(i), depth+1); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkOffsetsAscending checks that offsets are non-negative and never decrease. The caller has checked that the last offset lies
// within the data buffer.
func checkOffsetsAscending[T int32 | int64](offsets []T) error {
	if offsets[0] < 0 {
		return fmt.Errorf("an offset is %d", offsets[0])
	}
	i := 1
	for ; i+8 <= len(offsets); i += 8 { // among numbers that are not negative, a descent has a negative difference
		o := (*[9]T)(offsets[i-1:])
		if (o[1]-o[0])|(o[2]-o[1])|(o[3]-o[2])|(o[4]-o[3])|(o[5]-o[4])|(o[6]-o[5])|(o[7]-o[6])|(o[8]-o[7])|o[1]|o[2]|o[3]|o[4]|o[5]|o[6]|o[7]|o[8] < 0 {
			break
		}
	}
	for ; i < len(offsets); i++ {
		if offsets[i] < offsets[i-1] {
			return fmt.Errorf("offset %d is %d after %d", i, offsets[i], offsets[i-1])
		}
	}
	return nil
}

// CheckUTF8 returns tidemill.ErrInvalid if rec contains text that is not UTF-8. The error names the column and row of
// the first such value. Drivers call it before they store rows.
func CheckUTF8(rec arrow.RecordBatch) error {
	for i, c := range rec.Columns() {
		if row := firstInvalidUTF8(c); row >= 0 {
			return tidemill.Invalid("column %q, row %d of %d: the text is not UTF-8", "convert it, or make the column binary", rec.ColumnName(i), row+1, rec.NumRows())
		}
	}
	return nil
}

// firstInvalidUTF8 returns the index of the first value in a that contains invalid UTF-8, or -1.
func firstInvalidUTF8(a arrow.Array) int {
	text := func(n int, at func(int) string) int {
		for i := range n {
			if a.IsValid(i) && !utf8.ValidString(at(i)) {
				return i
			}
		}
		return -1
	}
	switch a := a.(type) {
	case *array.String:
		if a.Len() > 0 && allUTF8(a.ValueBytes(), a.ValueOffsets()) {
			return -1
		}
		return text(a.Len(), a.Value)
	case *array.LargeString:
		return text(a.Len(), a.Value)
	case *array.Dictionary:
		bad := firstInvalidUTF8(a.Dictionary())
		for i := range a.Len() {
			if bad >= 0 && a.IsValid(i) && hasInvalidUTF8InRange(a.Dictionary(), int64(a.GetValueIndex(i)), int64(a.GetValueIndex(i))+1) {
				return i
			}
		}
	case array.ListLike:
		if firstInvalidUTF8(a.ListValues()) < 0 {
			return -1
		}
		for i := range a.Len() {
			lo, hi := a.ValueOffsets(i)
			if a.IsValid(i) && hasInvalidUTF8InRange(a.ListValues(), lo, hi) {
				return i
			}
		}
	case *array.Struct:
		for f := range a.NumField() {
			if row := firstInvalidUTF8(a.Field(f)); row >= 0 {
				return row
			}
		}
	}
	return -1
}

// IsASCII reports whether all bytes are below 0x80. Any substring of such text is valid UTF-8.
func IsASCII(b []byte) bool {
	var all uint64
	for len(b) >= 32 {
		all |= binary.LittleEndian.Uint64(b) | binary.LittleEndian.Uint64(b[8:]) | binary.LittleEndian.Uint64(b[16:]) | binary.LittleEndian.Uint64(b[24:])
		b = b[32:]
	}
	for _, c := range b {
		all |= uint64(c)
	}
	return all&0x8080808080808080 == 0
}

// allUTF8 reports whether the values of a string array are all UTF-8, including the bytes of null values. It is faster
// than checking each value. text holds the bytes from the first offset to the last.
func allUTF8(text []byte, offsets []int32) bool {
	if IsASCII(text) {
		return true
	}
	for _, offset := range offsets {
		if at := int(offset - offsets[0]); at < len(text) && !utf8.RuneStart(text[at]) {
			return false
		}
	}
	return utf8.Valid(text)
}

// hasInvalidUTF8InRange reports whether values [lo, hi) of a have text that is not UTF-8.
func hasInvalidUTF8InRange(a arrow.Array, lo, hi int64) bool {
	part := array.NewSlice(a, lo, hi)
	defer part.Release()
	return firstInvalidUTF8(part) >= 0
}
