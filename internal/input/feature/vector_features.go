package feature

import (
	"cmp"
	"fmt"
	"math"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
)

// A vector is a fixed-length list of numbers. Each element becomes a separate dense number.

// maxVector is the greatest length of a vector.
const maxVector = 4096

// IsVector reports whether a column of type t can only be used as a vector: it holds lists of floats.
func IsVector(t arrow.DataType) bool { return columnTypeClassOf(t) == classVector }

// MostCommonVectorLength returns the most frequent non-zero length of the lists in arrays, or 0 if there is none. In a tie, the
// shorter length wins. It also reports whether all non-null lists have that length.
func MostCommonVectorLength(arrays []arrow.Array) (best int, same bool) {
	counts, lists := map[int]int{}, 0
	for _, arr := range arrays {
		l, ok := newListReader(arr)
		bitmap, off := validityBitmap(arr)
		for i := 0; ok && i < arr.Len(); i++ {
			if !isNotNull(bitmap, off, i) {
				continue
			}
			lists++
			if lo, hi := l.at(i); hi > lo {
				n := hi - lo
				if counts[n]++; counts[n] > counts[best] || counts[n] == counts[best] && n < best {
					best = n
				}
			}
		}
	}
	return best, counts[best] == lists
}

// isNumericList reports whether t is a list of integers or floats.
func isNumericList(t arrow.DataType) bool {
	c := columnTypeClassOf(t)
	return c == classVector || c == classList && columnTypeClassOf(t.(arrow.ListLikeType).Elem()) == classInt
}

// checkVector checks a feature that sets length, or whose column requires a length.
func (c *specChecker) checkVector(path string, f *tidemill.FeatureSpec, r modelInputKind, cl columnTypeClass) {
	at := path + ".length"
	switch {
	case f.Length < 0 || f.Length > maxVector:
		c.addProblem(at, "", "length must be 1 to %d numbers, not %d", maxVector, f.Length)
	case r != roleDense && f.Length > 0:
		c.addProblem(at, "keep either length or the transforms that make categories", "a vector is used as numbers, and cannot become categories")
	case r != roleDense:
		c.addProblem(path+".column", "leave out the transforms that make categories", "column %q is a list of numbers, which is used as a vector", f.Column)
	case cl == classUnknown:
	case f.Length == 0:
		c.addProblem(at, "add length: with the number of elements in each row", "column %q is a vector, and no row shows its length", f.Column)
	case cmp.Or(c.lengths[f.Column], f.Length) != f.Length:
		c.addProblem(at, "give both the same length", "another feature reads column %q as a vector of %d numbers", f.Column, c.lengths[f.Column])
	default:
		c.lengths[f.Column] = f.Length
		t := c.schema.Field(findColumn(c.schema, f.Column, 0)).Type
		fixed, ok := t.(*arrow.FixedSizeListType)
		if !isNumericList(t) {
			c.addProblem(at, "leave it out", "column %q has type %s, and a vector is a list of numbers", f.Column, t)
		} else if ok && int(fixed.Len()) != f.Length {
			c.addProblem(at, "leave it out", "column %q has %d numbers in each row, not %d", f.Column, fixed.Len(), f.Length)
		}
	}
}

// loadVectorElement writes one element of each row's vector to dst; null rows hold garbage.
func loadVectorElement(dst []float64, arr arrow.Array, element, length int) error {
	l, ok := newListReader(arr)
	if !ok || !isNumericList(arr.DataType()) {
		return typeMismatchError(arr, "a list of numbers")
	}
	bitmap, off := validityBitmap(arr)
	inner, innerOff := validityBitmap(l.child)
	at := newListNumberReader(l.child)
	for i := range dst {
		switch lo, hi := l.at(i); {
		case hi-lo == length && !isNotNull(inner, innerOff, lo+element):
			dst[i] = math.NaN()
		case hi-lo == length:
			dst[i] = at.value(lo + element)
		case isNotNull(bitmap, off, i):
			return tidemill.Invalid("row %d: %s", "", i, vectorLengthMessage(hi-lo, length))
		}
	}
	return nil
}

func vectorLengthMessage(have, want int) string {
	return fmt.Sprintf("the list has %d numbers, and the vector needs %d", have, want)
}

// listNumberReader reads the numbers in a list column one by one.
type listNumberReader struct {
	f32 []float32
	f64 []float64
	arr arrow.Array
}

func newListNumberReader(arr arrow.Array) listNumberReader {
	switch a := arr.(type) {
	case *array.Float32:
		return listNumberReader{f32: a.Float32Values()}
	case *array.Float64:
		return listNumberReader{f64: a.Float64Values()}
	}
	return listNumberReader{arr: arr}
}

func (e *listNumberReader) value(i int) float64 {
	switch {
	case e.f32 != nil:
		return float64(e.f32[i])
	case e.f64 != nil:
		return e.f64[i]
	}
	switch a := e.arr.(type) {
	case *array.Float16:
		return float64(a.Value(i).Float32())
	case *array.Int64:
		return float64(a.Value(i))
	case *array.Int32:
		return float64(a.Value(i))
	case *array.Int16:
		return float64(a.Value(i))
	case *array.Int8:
		return float64(a.Value(i))
	case *array.Uint64:
		return float64(a.Value(i))
	case *array.Uint32:
		return float64(a.Value(i))
	case *array.Uint16:
		return float64(a.Value(i))
	case *array.Uint8:
		return float64(a.Value(i))
	}
	return math.NaN()
}

// appendBadVectorRows appends to bad the rows whose list has the wrong length, or a missing or non-finite element.
func appendBadVectorRows(bad []BadRow, c *planColumn, arr arrow.Array) []BadRow {
	l, ok := newListReader(arr)
	if !ok || !isNumericList(arr.DataType()) {
		return bad
	}
	limit := math.MaxFloat64
	if c.bounded {
		limit = math.MaxFloat32
	}
	bitmap, off := validityBitmap(arr)
	inner, innerOff := validityBitmap(l.child)
	at := newListNumberReader(l.child)
	for i := range arr.Len() {
		if !isNotNull(bitmap, off, i) {
			continue
		}
		lo, hi := l.at(i)
		reason := ""
		if hi-lo != c.length {
			reason = vectorLengthMessage(hi-lo, c.length)
		}
		for k := lo; k < hi && reason == ""; k++ {
			if v := at.value(k); c.takesNaN && (v != v || !isNotNull(inner, innerOff, k)) {
				continue
			} else if !isNotNull(inner, innerOff, k) {
				reason = fmt.Sprintf("element %d is missing; a vector has all its numbers, or is null as a whole", k-lo)
			} else if !(math.Abs(v) <= limit) {
				reason = fmt.Sprintf("element %d, %v, is not a finite 32-bit number", k-lo, v)
			}
		}
		if reason != "" {
			bad = append(bad, BadRow{Row: i, Column: c.Name, Reason: reason, Cause: tidemill.BadValue})
		}
	}
	return bad
}
