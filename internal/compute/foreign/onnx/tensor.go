package onnx

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// elementType is the type of a tensor's elements, numbered as in onnx.proto.
type elementType int

const (
	float  elementType = 1
	int32s elementType = 6
	int64s elementType = 7
	texts  elementType = 8
	bools  elementType = 9
	double elementType = 11
)

func (k elementType) String() string {
	if s, ok := map[elementType]string{float: "float", int32s: "int32", int64s: "int64", texts: "string", bools: "bool", double: "double"}[k]; ok {
		return s
	}
	return fmt.Sprintf("type %d", int(k))
}

// A tensor stores its elements in the slice that matches its kind; integers and booleans are in i. A tensor is
// immutable once an op has returned it, so several tensors may share a slice.
type tensor struct {
	kind  elementType
	shape []int
	f     []float32
	d     []float64
	i     []int64
	s     []string
}

func floatTensor(shape []int, f []float32) *tensor { return &tensor{kind: float, shape: shape, f: f} }

func intTensor(k elementType, shape []int, i []int64) *tensor {
	return &tensor{kind: k, shape: shape, i: i}
}

func (t *tensor) len() int {
	switch t.kind {
	case float:
		return len(t.f)
	case double:
		return len(t.d)
	case texts:
		return len(t.s)
	}
	return len(t.i)
}

func elementCount(shape []int) int {
	n := 1
	for _, d := range shape {
		n *= d
	}
	return n
}

// matrixDims returns the length of the tensor's last dimension (width), and the product of its other dimensions (rows).
func (t *tensor) matrixDims() (width, rows int) {
	if len(t.shape) == 0 {
		return 1, 1
	}
	width = t.shape[len(t.shape)-1]
	return width, elementCount(t.shape[:len(t.shape)-1])
}

func (t *tensor) reshaped(shape []int) *tensor {
	c := *t
	c.shape = shape
	return &c
}

// convertTo converts t to another element type. Text that is not a number becomes NaN, and NaN becomes math.MinInt64 as an
// integer.
func (t *tensor) convertTo(k elementType) (*tensor, error) {
	if t.kind == k {
		return t, nil
	}
	out := &tensor{kind: k, shape: t.shape}
	if k == texts {
		out.s = make([]string, t.len())
		for i := range out.s {
			switch t.kind {
			case float:
				out.s[i] = strconv.FormatFloat(float64(t.f[i]), 'g', -1, 32)
			case double:
				out.s[i] = strconv.FormatFloat(t.d[i], 'g', -1, 64)
			default:
				out.s[i] = strconv.FormatInt(t.i[i], 10)
			}
		}
		return out, nil
	}
	at := t.floatReader()
	switch k {
	case float:
		out.f = make([]float32, t.len())
		for i := range out.f {
			out.f[i] = float32(at(i))
		}
	case double:
		out.d = make([]float64, t.len())
		for i := range out.d {
			out.d[i] = at(i)
		}
	case bools, int32s, int64s:
		out.i = make([]int64, t.len())
		for i := range out.i {
			if t.i != nil {
				out.i[i] = t.i[i]
			} else {
				out.i[i] = truncateToInt(at(i))
			}
			if k == bools {
				out.i[i] = boolToInt(at(i) != 0)
			}
		}
	default:
		return nil, fmt.Errorf("%v cannot be converted to %v", t.kind, k)
	}
	return out, nil
}

// floatReader returns a function that reads element i as a float64.
func (t *tensor) floatReader() func(i int) float64 {
	switch t.kind {
	case float:
		return func(i int) float64 { return float64(t.f[i]) }
	case double:
		return func(i int) float64 { return t.d[i] }
	case texts:
		return func(i int) float64 {
			v, err := strconv.ParseFloat(strings.TrimSpace(t.s[i]), 64)
			if err != nil {
				return math.NaN()
			}
			return v
		}
	}
	return func(i int) float64 { return float64(t.i[i]) }
}

// truncateToInt truncates v to an integer. NaN and values out of range become math.MinInt64 on every processor.
func truncateToInt(v float64) int64 {
	if !(v > math.MinInt64 && v < math.MaxInt64) {
		return math.MinInt64
	}
	return int64(v)
}

func boolToInt(b bool) int64 {
	if b {
		return 1
	}
	return 0
}

// setElementMissing makes element i a missing value.
func (t *tensor) setElementMissing(i int) {
	switch t.kind {
	case float:
		t.f[i] = float32(math.NaN())
	case double:
		t.d[i] = math.NaN()
	case texts:
		t.s[i] = ""
	default:
		t.i[i] = math.MinInt64
	}
}

// gather returns a tensor of the elements at the given indexes. The index -1 gives a missing value.
func (t *tensor) gather(shape []int, at []int) *tensor {
	out := &tensor{kind: t.kind, shape: shape}
	switch t.kind {
	case float:
		out.f = gatherElements(t.f, at)
	case double:
		out.d = gatherElements(t.d, at)
	case texts:
		out.s = gatherElements(t.s, at)
	default:
		out.i = gatherElements(t.i, at)
	}
	for i, k := range at {
		if k < 0 {
			out.setElementMissing(i)
		}
	}
	return out
}

func gatherElements[T any](from []T, at []int) []T {
	out := make([]T, len(at))
	for i, k := range at {
		if k >= 0 {
			out[i] = from[k]
		}
	}
	return out
}

func mapSlice[T, R any](in []T, f func(T) R) []R {
	out := make([]R, len(in))
	for i, x := range in {
		out[i] = f(x)
	}
	return out
}

func tensorToInts(t *tensor) []int { return mapSlice(t.i, func(x int64) int { return int(x) }) }

// resolveAxis resolves axis a of a tensor with n dimensions. A negative axis counts from the end.
func resolveAxis(a int64, n int) (int, error) {
	if a < 0 {
		a += int64(n)
	}
	if a < 0 || a >= int64(n) {
		return 0, fmt.Errorf("axis %d is out of range for %d dimensions", a, n)
	}
	return int(a), nil
}
