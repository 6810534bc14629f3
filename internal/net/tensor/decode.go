package tensor

import (
	"encoding/binary"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
)

// Decode builds a column from n elements written by Encode and the null positions written by FormatNullPositions. The caller releases
// the column. Malformed input yields an error that wraps tidemill.ErrCorrupt.
func Decode(datatype string, raw []byte, nulls string, n int) (arrow.Array, error) {
	valid, err := parseNullPositions(nulls, n)
	if err != nil {
		return nil, err
	}
	sized := func(size int) error {
		if len(raw) != size*n {
			return fmt.Errorf("%d bytes for %d elements of %s: %w", len(raw), n, datatype, tidemill.ErrCorrupt)
		}
		return nil
	}
	switch datatype {
	case "INT64":
		return buildColumn(array.NewInt64Builder(memory.DefaultAllocator), valid, sized(8), func(i int) int64 { return int64(binary.LittleEndian.Uint64(raw[8*i:])) })
	case "UINT64":
		return buildColumn(array.NewUint64Builder(memory.DefaultAllocator), valid, sized(8), func(i int) uint64 { return binary.LittleEndian.Uint64(raw[8*i:]) })
	case "FP64":
		return buildColumn(array.NewFloat64Builder(memory.DefaultAllocator), valid, sized(8), func(i int) float64 { return math.Float64frombits(binary.LittleEndian.Uint64(raw[8*i:])) })
	case "FP32":
		return buildColumn(array.NewFloat32Builder(memory.DefaultAllocator), valid, sized(4), func(i int) float32 { return math.Float32frombits(binary.LittleEndian.Uint32(raw[4*i:])) })
	case "BOOL":
		return buildColumn(array.NewBooleanBuilder(memory.DefaultAllocator), valid, sized(1), func(i int) bool { return raw[i] != 0 })
	case "BYTES":
		texts := make([]string, n)
		for i := range texts {
			if len(raw) < 4 || uint64(binary.LittleEndian.Uint32(raw)) > uint64(len(raw)-4) {
				return nil, fmt.Errorf("element %d of %s is truncated: %w", i, datatype, tidemill.ErrCorrupt)
			}
			size := binary.LittleEndian.Uint32(raw)
			texts[i], raw = string(raw[4:4+size]), raw[4+size:]
		}
		if len(raw) > 0 {
			return nil, fmt.Errorf("%d extra bytes after the last element of %s: %w", len(raw), datatype, tidemill.ErrCorrupt)
		}
		return buildColumn(array.NewStringBuilder(memory.DefaultAllocator), valid, nil, func(i int) string { return texts[i] })
	}
	return nil, fmt.Errorf("datatype %q: %w", datatype, tidemill.ErrCorrupt)
}

// arrayBuilder is the part of an Arrow array builder that buildColumn uses.
type arrayBuilder[T any] interface {
	array.Builder
	Append(T)
}

// buildColumn builds a column with value(i) at each valid position and nulls elsewhere, and releases b. If err is not
// nil, it returns err instead.
func buildColumn[T any, B arrayBuilder[T]](b B, valid []bool, err error, value func(i int) T) (arrow.Array, error) {
	defer b.Release()
	if err != nil {
		return nil, err
	}
	b.Reserve(len(valid))
	for i, ok := range valid {
		if ok {
			b.Append(value(i))
		} else {
			b.AppendNull()
		}
	}
	return b.NewArray(), nil
}

// parseNullPositions parses a list of null positions and returns, for each of n elements, whether it has a value.
func parseNullPositions(nulls string, n int) ([]bool, error) {
	valid := make([]bool, n)
	for i := range valid {
		valid[i] = true
	}
	if nulls == "" {
		return valid, nil
	}
	for at := range strings.SplitSeq(nulls, ",") {
		i, err := strconv.Atoi(at)
		if err != nil || i < 0 || i >= n {
			return nil, fmt.Errorf("null position %q is not valid for %d elements: %w", at, n, tidemill.ErrCorrupt)
		}
		valid[i] = false
	}
	return valid, nil
}
