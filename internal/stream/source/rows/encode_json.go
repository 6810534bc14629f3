package rows

import (
	"bytes"
	"encoding/json"
	"math"
	"strconv"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
)

// AppendJSON appends row i of rec as one JSON object, with its members in column order. Integers keep all their digits,
// times are RFC 3339 in UTC, and bytes are base64. NaN and the infinities, which JSON numbers cannot represent, are
// written as strings.
func AppendJSON(dst []byte, rec arrow.RecordBatch, i int) []byte {
	dst = append(dst, '{')
	for k, col := range rec.Columns() {
		if k > 0 {
			dst = append(dst, ',')
		}
		dst = append(appendJSONText(dst, rec.ColumnName(k)), ':')
		dst = AppendJSONValue(dst, col, i)
	}
	return append(dst, '}')
}

// AppendJSONValue appends value i of a, as AppendJSON writes it.
func AppendJSONValue(dst []byte, a arrow.Array, i int) []byte {
	if a.IsNull(i) {
		return append(dst, "null"...)
	}
	switch a := a.(type) {
	case *array.String:
		return appendJSONText(dst, a.Value(i))
	case *array.LargeString:
		return appendJSONText(dst, a.Value(i))
	case *array.Int64:
		return strconv.AppendInt(dst, a.Value(i), 10)
	case *array.Uint64:
		return strconv.AppendUint(dst, a.Value(i), 10)
	case *array.Float64:
		return appendJSONFloat(dst, a.Value(i), 64)
	case *array.Float32:
		return appendJSONFloat(dst, float64(a.Value(i)), 32)
	case *array.Timestamp:
		return appendJSONTime(dst, a.Value(i).ToTime(a.DataType().(*arrow.TimestampType).Unit), time.RFC3339Nano)
	case *array.Date32:
		return appendJSONTime(dst, a.Value(i).ToTime(), time.DateOnly)
	case *array.Date64: // Date64.ToTime is not used, because it rounds dates before 1970 up
		return appendJSONTime(dst, time.UnixMilli(int64(a.Value(i))), time.DateOnly)
	case array.ListLike:
		dst = append(dst, '[')
		from, to := a.ValueOffsets(i)
		for k := from; k < to; k++ {
			if k > from {
				dst = append(dst, ',')
			}
			dst = AppendJSONValue(dst, a.ListValues(), int(k))
		}
		return append(dst, ']')
	case *array.Struct:
		dst = append(dst, '{')
		for k, f := range a.DataType().(*arrow.StructType).Fields() {
			if k > 0 {
				dst = append(dst, ',')
			}
			dst = append(appendJSONText(dst, f.Name), ':')
			dst = AppendJSONValue(dst, a.Field(k), i)
		}
		return append(dst, '}')
	}
	if b, err := json.Marshal(a.GetOneForMarshal(i)); err == nil {
		return append(dst, b...)
	}
	return appendJSONText(dst, a.ValueStr(i))
}

func appendJSONTime(dst []byte, t time.Time, layout string) []byte {
	return append(t.UTC().AppendFormat(append(dst, '"'), layout), '"')
}

func appendJSONFloat(dst []byte, v float64, bits int) []byte {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return append(AppendFloat(append(dst, '"'), v, bits), '"')
	}
	return AppendFloat(dst, v, bits)
}

// AppendFloat appends the shortest text that reads back as v, which is a float of the given number of bits.
func AppendFloat(dst []byte, v float64, bits int) []byte {
	if text, ok := appendShortDecimal(dst, v); ok && bits == 64 {
		return text
	}
	format := byte('f')
	if abs := math.Abs(v); abs != 0 && (abs < 1e-6 || abs >= 1e21) {
		format = 'e'
	}
	return strconv.AppendFloat(dst, v, format, -1, bits)
}

// appendShortDecimal is a fast path of strconv.AppendFloat for a number with up to four decimals, as most measurements and prices have.
func appendShortDecimal(dst []byte, v float64) (_ []byte, ok bool) {
	const scale = 10_000
	n := math.RoundToEven(math.Abs(v) * scale)
	if n == 0 || n >= 1e15 || n/scale != math.Abs(v) { // a decimal of up to 15 digits is the only one that rounds to its float64
		return dst, false
	}
	if v < 0 {
		dst = append(dst, '-')
	}
	dst = strconv.AppendUint(dst, uint64(n)/scale, 10)
	if rest := uint64(n) % scale; rest > 0 {
		dst = bytes.TrimRight(append(dst, '.', '0'+byte(rest/1000), '0'+byte(rest/100%10), '0'+byte(rest/10%10), '0'+byte(rest%10)), "0")
	}
	return dst, true
}

// appendJSONText appends s as a JSON string. It does not escape <, > and &, because the output is not embedded in HTML.
func appendJSONText(dst []byte, s string) []byte {
	w := bytes.NewBuffer(dst)
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	_ = e.Encode(s) // encoding a string cannot fail
	return bytes.TrimSuffix(w.Bytes(), []byte{'\n'})
}
