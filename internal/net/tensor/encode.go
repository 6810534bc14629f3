package tensor

import (
	"encoding/binary"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// FormatNullPositions returns the positions of a column's null elements as a comma-separated list.
func FormatNullPositions(col arrow.Array) string {
	if col.NullN() == 0 {
		return ""
	}
	var at []string
	for i := range col.Len() {
		if col.IsNull(i) {
			at = append(at, strconv.Itoa(i))
		}
	}
	return strings.Join(at, ",")
}

// Encode returns a column's datatype and its elements, row-major and little-endian. The bytes of null elements are
// unspecified. Times are encoded as text.
func Encode(col arrow.Array) (datatype string, raw []byte, err error) {
	switch a := col.(type) {
	case *array.Int64:
		return "INT64", encodeInt64s(a), nil
	case *array.Int32:
		return "INT64", encodeInt64s(a), nil
	case *array.Int16:
		return "INT64", encodeInt64s(a), nil
	case *array.Int8:
		return "INT64", encodeInt64s(a), nil
	case *array.Uint64:
		return "UINT64", encodeInt64s(a), nil
	case *array.Uint32:
		return "INT64", encodeInt64s(a), nil
	case *array.Uint16:
		return "INT64", encodeInt64s(a), nil
	case *array.Uint8:
		return "INT64", encodeInt64s(a), nil
	case *array.Float64:
		b := make([]byte, 0, 8*a.Len())
		for i := range a.Len() {
			b = binary.LittleEndian.AppendUint64(b, math.Float64bits(a.Value(i)))
		}
		return "FP64", b, nil
	case *array.Float32:
		return "FP32", encodeFloat32s(a.Len(), a.Value), nil
	case *array.Float16:
		return "FP32", encodeFloat32s(a.Len(), func(i int) float32 { return a.Value(i).Float32() }), nil
	case *array.Boolean:
		b := make([]byte, a.Len())
		for i := range b {
			if a.Value(i) {
				b[i] = 1
			}
		}
		return "BOOL", b, nil
	}
	text := valueAsTextFunc(col)
	if text == nil {
		return "", nil, tidemill.Invalid("values of type %s cannot be sent", "send numbers, text or booleans", col.DataType())
	}
	return "BYTES", encodeTexts(col, text), nil
}

// EncodeColumnWithField is like Encode, for a column that is described by f. It writes local times without a zone, so that the
// receiver applies the model's.
func EncodeColumnWithField(f arrow.Field, col arrow.Array) (datatype string, raw []byte, err error) {
	a, ok := col.(*array.Timestamp)
	if !ok || !zone.IsLocalTimeColumn(f) {
		return Encode(col)
	}
	unit := a.DataType().(*arrow.TimestampType).Unit //nolint:forcetypeassert // the array has this type
	return "BYTES", encodeTexts(col, func(i int) string { return a.Value(i).ToTime(unit).UTC().Format("2006-01-02T15:04:05.999999999") }), nil
}

// encodeTexts encodes the text of each element that is not null.
func encodeTexts(col arrow.Array, text func(i int) string) []byte {
	const usualBytes = 12
	b := make([]byte, 0, usualBytes*col.Len())
	for i := range col.Len() {
		var s string
		if col.IsValid(i) {
			s = text(i)
		}
		b = binary.LittleEndian.AppendUint32(b, uint32(len(s))) //nolint:gosec // Arrow's offsets have 32 bits
		b = append(b, s...)
	}
	return b
}

// encodeInt64s encodes integers as 64 bits each.
func encodeInt64s[T int8 | int16 | int32 | int64 | uint8 | uint16 | uint32 | uint64](a interface {
	Len() int
	Value(i int) T
}) []byte {
	b := make([]byte, 0, 8*a.Len())
	for i := range a.Len() {
		b = binary.LittleEndian.AppendUint64(b, uint64(a.Value(i)))
	}
	return b
}

func encodeFloat32s(n int, value func(i int) float32) []byte {
	b := make([]byte, 0, 4*n)
	for i := range n {
		b = binary.LittleEndian.AppendUint32(b, math.Float32bits(value(i)))
	}
	return b
}

// valueAsTextFunc returns a function that reads a column's values as text, or nil if the type has no text form. Times are
// converted to text, because a number would be interpreted in the unit of the model's column, which is unknown here.
func valueAsTextFunc(col arrow.Array) func(i int) string {
	when := func(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }
	switch a := col.(type) {
	case interface{ Value(i int) string }:
		return a.Value
	case interface{ Value(i int) []byte }:
		return func(i int) string { return string(a.Value(i)) }
	case *array.Timestamp:
		unit := a.DataType().(*arrow.TimestampType).Unit
		return func(i int) string { return when(a.Value(i).ToTime(unit)) }
	case *array.Date32:
		return func(i int) string { return a.Value(i).ToTime().Format(time.DateOnly) }
	case *array.Date64:
		return func(i int) string { return a.Value(i).ToTime().Format(time.DateOnly) }
	case *array.Dictionary:
		if word := valueAsTextFunc(a.Dictionary()); word != nil {
			return func(i int) string { return word(a.GetValueIndex(i)) }
		}
	}
	return nil
}

// FillNullsHeader is the gRPC header with which a command that holds a version has the replica fill in the nulls of windowed
// aggregates and joined columns, as it does for any other client.
const FillNullsHeader = "tidemill-fill-nulls"

// TrialHeader is the HTTP and gRPC header of a request that only tries or measures a model, and so counts as no traffic.
const TrialHeader = "tidemill-trial"
