package lookup

import (
	"math"
	"slices"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/zeebo/xxh3"
)

// NoKey is the hash of a key with a null or empty part. Such a key matches no row.
const NoKey = 0

// HashKeys returns the hash of each row's key. Keys with equal hashes count as equal. Without parts, all rows have the same key.
func HashKeys(parts []arrow.Array, n int) []uint64 {
	if len(parts) == 0 {
		return slices.Repeat([]uint64{NoKey + 1}, n)
	}
	hashes := make([]uint64, n)
	text := make([]byte, 0, 32)
	for k, part := range parts {
		for i := range hashes {
			if k > 0 && hashes[i] == NoKey {
				continue
			}
			text = AppendKeyText(text[:0], part, i)
			if len(text) == 0 {
				hashes[i] = NoKey
				continue
			}
			hashes[i] = max(1, xxh3.HashSeed(text, hashes[i]))
		}
	}
	return hashes
}

// AppendKeyText appends the text by which value i is compared as a key. A whole number gives its digits, whatever its type, so 42, 42.0
// and '42' are equal. A missing value gives no text.
func AppendKeyText(dst []byte, a arrow.Array, i int) []byte {
	if a.IsNull(i) {
		return dst
	}
	switch a := a.(type) {
	case *array.Int64:
		return strconv.AppendInt(dst, a.Value(i), 10)
	case *array.Int32:
		return strconv.AppendInt(dst, int64(a.Value(i)), 10)
	case *array.Float64:
		return appendNumber(dst, a.Value(i))
	case *array.Float32:
		return appendNumber(dst, float64(a.Value(i)))
	case *array.Timestamp:
		unit := a.DataType().(*arrow.TimestampType).Unit //nolint:forcetypeassert // the array has this type
		return strconv.AppendInt(dst, a.Value(i).ToTime(unit).UnixMicro(), 10)
	case *array.Date32:
		return strconv.AppendInt(dst, a.Value(i).ToTime().UnixMicro(), 10)
	case *array.Date64:
		return strconv.AppendInt(dst, a.Value(i).ToTime().UnixMicro(), 10)
	case interface{ Value(int) string }:
		return append(dst, a.Value(i)...)
	case interface{ Value(int) []byte }:
		return append(dst, a.Value(i)...)
	}
	return append(dst, a.ValueStr(i)...)
}

func appendNumber(dst []byte, v float64) []byte {
	switch {
	case math.IsNaN(v):
		return dst
	case v == math.Trunc(v) && math.Abs(v) < 1<<63:
		return strconv.AppendInt(dst, int64(v), 10)
	}
	return strconv.AppendFloat(dst, v, 'f', -1, 64)
}
