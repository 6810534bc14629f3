package kafka

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// fieldValue holds a decoded field of an Avro or Protobuf record until it is appended to a column.
type fieldValue struct {
	kind   valueKind // kind of the value; kindNone means null
	i      int64     // value of a boolean, integer, enum or time
	f      float64
	b      []byte        // value of a text or bytes field, or a decimal's digits in big-endian two's complement
	unit   time.Duration // unit of a time value; 0 if the time is held as text
	scale  int           // number of digits after the point in a decimal
	local  bool          // the time was written without an offset
	ints   []int64
	floats []float64
	texts  [][]byte

	holes     bool  // null items were dropped from a list of integers
	textBytes int   // total length of texts
	fault     error // reason why the value cannot be read, although the rest of the record can
}

// reset makes v null, and keeps its buffers.
func (v *fieldValue) reset() {
	*v = fieldValue{ints: v.ints[:0], floats: v.floats[:0], texts: v.texts[:0]}
}

// copyFrom makes v a copy of another value. The lists are copied, not shared.
func (v *fieldValue) copyFrom(from *fieldValue) {
	ints, floats, texts := append(v.ints[:0], from.ints...), append(v.floats[:0], from.floats...), append(v.texts[:0], from.texts...)
	*v = *from
	v.ints, v.floats, v.texts = ints, floats, texts
}

// convertToColumnType converts v to the column type t, in preparation for appendTo. v's shape must fit t. unit is the unit of the
// column's Unix times, or 0.
func (v *fieldValue) convertToColumnType(t arrow.DataType, unit time.Duration) (err error) {
	if v.kind == kindNone || v.fault != nil {
		return v.fault
	}
	if v.kind == kindDecimal {
		if v.b, err = decimalText(v.b, v.scale); err != nil {
			return err
		}
	}
	switch t.ID() {
	case arrow.INT32, arrow.INT64:
		if v.kind == kindDecimal {
			whole, fraction, _ := strings.Cut(string(v.b), ".")
			if v.i, err = strconv.ParseInt(whole, 10, 64); err != nil || strings.Trim(fraction, "0") != "" {
				return fmt.Errorf("%s is not a whole number of 64 bits; declare the column as float64 or text", v.b)
			}
		}
		if t.ID() == arrow.INT32 && int64(int32(v.i)) != v.i {
			return fmt.Errorf("%d does not fit into 32 bits", v.i)
		}
	case arrow.FLOAT32, arrow.FLOAT64:
		return v.toFloat()
	case arrow.TIMESTAMP:
		return v.toMicros(unit)
	case arrow.STRING:
		if v.kind == kindInt32 || v.kind == kindInt64 {
			v.b = strconv.AppendInt(nil, v.i, 10)
		}
	}
	return nil
}

func (v *fieldValue) toFloat() (err error) {
	switch v.kind {
	case kindFloat32, kindFloat64:
	case kindText, kindDecimal:
		if len(v.b) == 0 {
			v.kind = kindNone
		} else if v.f, err = strconv.ParseFloat(string(v.b), 64); err != nil {
			return fmt.Errorf("number expected, found %.40q", v.b)
		}
	default:
		v.f = float64(v.i)
		if v.i > 1<<53 || v.i < -(1<<53) {
			return fmt.Errorf("%d is not exact as a 64-bit float", v.i)
		}
	}
	return nil
}

func (v *fieldValue) toMicros(unit time.Duration) (err error) {
	switch {
	case v.kind == kindTime && v.unit > 0:
		v.i, err = file.UnixTimeToMicros(v.i, 0, v.unit)
	case v.kind == kindInt32 || v.kind == kindInt64:
		err = v.setTimeFromInteger(v.i, unit)
	case v.kind == kindFloat64:
		v.i, err = file.FloatUnixTimeToMicros(v.f, unit)
	case len(v.b) == 0:
		v.kind = kindNone
	default:
		if n, notWhole := strconv.ParseInt(string(v.b), 10, 64); notWhole == nil {
			return v.setTimeFromInteger(n, unit)
		}
		t, zoned, err := tidemill.ParseClock(string(v.b))
		if err != nil {
			return fmt.Errorf("time as in 2006-01-02T15:04:05Z expected, found %.40q", v.b)
		}
		v.i, v.local = t.UnixMicro(), !zoned
	}
	return err
}

// setTimeFromInteger reads a Unix time or, unless the column states a unit, a local time such as 20260301.
func (v *fieldValue) setTimeFromInteger(n int64, unit time.Duration) (err error) {
	if millis, ok := zone.ParseDigits(n); ok && unit == 0 {
		v.i, v.local = 1000*millis, true
		return nil
	}
	v.i, err = file.UnixTimeToMicros(n, 0, unit)
	return err
}

// maxDecimal limits both the length in bytes and the scale of a decimal.
const maxDecimal = 1000

// decimalText returns digits × 10^-scale as text, such as -12.30. digits are in two's complement, big-endian.
func decimalText(digits []byte, scale int) ([]byte, error) {
	if len(digits) > maxDecimal || scale > maxDecimal || scale < -maxDecimal {
		return nil, errors.New("the decimal has too many digits")
	}
	n, sign := new(big.Int).SetBytes(digits), ""
	if len(digits) > 0 && digits[0] >= 0x80 {
		n.Sub(new(big.Int).Lsh(big.NewInt(1), uint(8*len(digits))), n)
		sign = "-"
	}
	text := n.String()
	if scale <= 0 {
		return []byte(sign + text + strings.Repeat("0", -scale)), nil
	}
	text = strings.Repeat("0", max(0, scale+1-len(text))) + text
	return []byte(sign + text[:len(text)-scale] + "." + text[len(text)-scale:]), nil
}

// appendTo adds a converted value to its column.
func (v *fieldValue) appendTo(b array.Builder) {
	if v.kind == kindNone {
		b.AppendNull()
		return
	}
	switch b := b.(type) {
	case *array.BooleanBuilder:
		b.Append(v.i != 0)
	case *array.Int32Builder:
		b.Append(int32(v.i))
	case *array.Int64Builder:
		b.Append(v.i)
	case *array.TimestampBuilder:
		b.Append(arrow.Timestamp(v.i))
	case *array.Float32Builder:
		b.Append(float32(v.f))
	case *array.Float64Builder:
		b.Append(v.f)
	case *array.StringBuilder:
		b.BinaryBuilder.Append(v.b)
	case *array.BinaryBuilder:
		b.Append(v.b)
	case *array.ListBuilder:
		b.Append(true)
		switch items := b.ValueBuilder().(type) {
		case *array.Int64Builder:
			items.AppendValues(v.ints, nil)
		case *array.Float64Builder:
			items.AppendValues(v.floats, nil)
		case *array.StringBuilder:
			for _, s := range v.texts {
				items.BinaryBuilder.Append(s)
			}
		}
	}
}

// maxListBytes limits the texts of a list. Enum symbols could otherwise expand a small record without limit.
const maxListBytes = 16 << 20

// appendListItem appends an item to the list v. A null item becomes NaN among floats, and is otherwise dropped.
func (v *fieldValue) appendListItem(item *fieldValue) {
	switch {
	case v.fault != nil:
	case item.fault != nil:
		v.fault = item.fault
	case v.kind == kindTexts && item.kind != kindNone:
		v.texts, v.textBytes = append(v.texts, item.b), v.textBytes+len(item.b)
		if v.textBytes > maxListBytes {
			v.fault = fmt.Errorf("the list has more than %d bytes", maxListBytes)
		}
	case v.kind == kindFloats && item.kind == kindNone:
		v.floats = append(v.floats, math.NaN())
	case v.kind == kindFloats:
		v.floats = append(v.floats, item.f)
	case v.kind == kindInts && item.kind == kindNone:
		v.holes = true
	case v.kind == kindInts && item.kind == kindDecimal:
		v.fault = errListItem
	case v.kind == kindInts:
		v.ints = append(v.ints, item.i)
	}
}

var errListItem = errors.New("an item of the list is null, or not a whole number of 64 bits")

// isMissing reports whether v stands for a missing value in a column of type t: NaN, an infinite time, or a word such
// as NA. unit is that of the column.
func (v *fieldValue) isMissing(t arrow.DataType, unit time.Duration) bool {
	switch {
	case t.ID() == arrow.STRING:
		return false
	case v.kind == kindFloat32 || v.kind == kindFloat64:
		return math.IsNaN(v.f)
	case v.kind == kindText || v.kind == kindTime && v.unit == 0:
		return file.IsMissingValue(t, v.b)
	case v.kind == kindTime:
		return isInfiniteTime(v.i, v.unit)
	}
	return (v.kind == kindInt32 || v.kind == kindInt64) && isInfiniteTime(v.i, unit)
}
