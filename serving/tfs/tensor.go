package tfs

import (
	"encoding/binary"
	"fmt"
	"math"
	"strconv"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/serving"
)

// methodPredict is the method name of a version's only signature.
const methodPredict = "tensorflow/serving/predict"

// dtype is a TensorFlow type, with its names in TensorFlow and in the Open Inference Protocol.
type dtype struct {
	number   int32
	name     string
	datatype string
	size     int // size of an element in bytes; 0 if it varies
}

var dtypes = []dtype{
	{1, "DT_FLOAT", "FP32", 4}, {2, "DT_DOUBLE", "FP64", 8}, {3, "DT_INT32", "INT32", 4}, {4, "DT_UINT8", "UINT8", 1},
	{5, "DT_INT16", "INT16", 2}, {6, "DT_INT8", "INT8", 1}, {7, "DT_STRING", "BYTES", 0}, {9, "DT_INT64", "INT64", 8},
	{10, "DT_BOOL", "BOOL", 1}, {14, "DT_BFLOAT16", "BF16", 2}, {17, "DT_UINT16", "UINT16", 2}, {19, "DT_HALF", "FP16", 2},
	{22, "DT_UINT32", "UINT32", 4}, {23, "DT_UINT64", "UINT64", 8},
}

// dtypeOf returns the TensorFlow type of a column's datatype.
func dtypeOf(datatype string) dtype {
	for _, t := range dtypes {
		if t.datatype == datatype {
			return t
		}
	}
	return dtype{name: "DT_INVALID"}
}

func typeName(datatype string) string { return dtypeOf(datatype).name }

// tensorValues holds a tensor's elements as TensorFlow's clients send them: as raw bytes, or in the field for their type.
type tensorValues struct {
	number int32 // TensorFlow's number for the element type
	shape  []int64
	raw    []byte
	bits   []uint64 // bit patterns of the typed elements
	wide   bool     // a typed element is out of range for its type
	text   [][]byte
}

// maxElements is the maximum number of elements in a tensor.
const maxElements = 1 << 24

// toInputColumn converts a tensor to an input column. If the tensor has fewer elements than its shape, the last one is
// repeated. grow is called with the size of the repeats, and may reject it.
func (v *tensorValues) toInputColumn(name string, grow func(int64) error) (serving.Input, error) {
	in := serving.Input{Name: name, Shape: v.shape}
	var t dtype
	for _, known := range dtypes {
		if known.number == v.number {
			t = known
		}
	}
	if t.name == "" {
		return in, tidemill.Invalid("input %s has type %d", "numbers, strings and booleans are understood", strconv.Quote(truncateForError(name)), v.number)
	}
	in.Datatype = t.datatype
	if len(v.shape) == 0 {
		return in, tidemill.Invalid("input %s is a single value", "its shape is [rows] or [rows, 1]", strconv.Quote(truncateForError(name)))
	}
	n := int64(1)
	for _, d := range v.shape {
		if d < 0 || d > maxElements || n*max(d, 1) > maxElements {
			return in, tidemill.Invalid("input %s has shape %v", "at most 16,777,216 elements", strconv.Quote(truncateForError(name)), v.shape)
		}
		n *= d
	}
	if v.wide {
		return in, tidemill.Invalid("input %s has an element that is not a valid %s", "", strconv.Quote(truncateForError(name)), t.name)
	}
	if len(v.raw) > 0 && t.size > 0 {
		if len(v.bits) > 0 {
			return in, tidemill.Invalid("input %s has tensor_content and typed elements", "send one of them", strconv.Quote(truncateForError(name)))
		}
		in.Raw = v.raw
		return in, nil
	}
	got := int64(max(len(v.bits), len(v.text)))
	if got > n || got == 0 && n > 0 {
		return in, tidemill.Invalid("input %s has %d elements where its shape wants %d", "", strconv.Quote(truncateForError(name)), got, n)
	}
	if got < n {
		size := int64(t.size)
		if size == 0 {
			size = 4 + int64(len(v.text[got-1]))
		}
		if err := grow((n - got) * size); err != nil {
			return in, fmt.Errorf("input %s: %w", strconv.Quote(truncateForError(name)), err)
		}
	}
	in.Raw = make([]byte, 0, n*int64(max(t.size, 4)))
	for i := range n {
		at := min(i, got-1) // the last element fills the remaining positions
		if t.size == 0 {
			in.Raw = binary.LittleEndian.AppendUint32(in.Raw, uint32(len(v.text[at])))
			in.Raw = append(in.Raw, v.text[at]...)
			continue
		}
		for b := range t.size {
			in.Raw = append(in.Raw, byte(v.bits[at]>>(8*b)))
		}
	}
	return in, nil
}

// convertElements converts the elements of a typed field with f.
func convertElements[T any](elements []T, f func(T) uint64) []uint64 {
	out := make([]uint64, len(elements))
	for i, x := range elements {
		out[i] = f(x)
	}
	return out
}

// narrowInt32s converts the elements of an int32 field that carries a narrower type. wide reports whether an element is
// outside [lo, hi].
func narrowInt32s(elements []int32, lo, hi int32) (out []uint64, wide bool) {
	for _, x := range elements {
		wide = wide || x < lo || x > hi
	}
	return convertElements(elements, int32Bits), wide
}

func float32Bits(x float32) uint64 { return uint64(math.Float32bits(x)) }
func float64Bits(x float64) uint64 { return math.Float64bits(x) }
func int32Bits(x int32) uint64     { return uint64(uint32(x)) }
func int64Bits(x int64) uint64     { return uint64(x) }
func boolBits(x bool) uint64 {
	if x {
		return 1
	}
	return 0
}
