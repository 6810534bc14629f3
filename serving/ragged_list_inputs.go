package serving

import (
	"bytes"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/jsonread"
)

// This file reads list inputs whose rows have different lengths or are missing. The shape of such an input is [rows,
// greatest length].

// raggedListShape describes the rows of a list input whose rows differ in length.
type raggedListShape struct {
	offsets []int32 // row i has the elements from offsets[i] up to offsets[i+1]
	missing []bool  // whether a row's list is missing, indexed by row
	flat    []byte  // all elements as one JSON array, if the input has an array for each row
}

// add appends a row of n elements; -1 is a missing list.
func (r *raggedListShape) add(n int) {
	r.offsets, r.missing = append(r.offsets, r.offsets[len(r.offsets)-1]+int32(max(n, 0))), append(r.missing, n < 0)
}

// locateElement returns the row that holds element i, and the element's position in that row.
func (r *raggedListShape) locateElement(i int) (row, place int) {
	row, _ = slices.BinarySearch(r.offsets[1:], int32(i)+1)
	return row, i - int(r.offsets[row])
}

// measureRowLengths determines the row lengths of a list column, from t.Lengths or from JSON with one array per row. It leaves
// t.ragged nil for a rectangular tensor. t must have two dimensions and have passed checkShape.
func (t *Input) measureRowLengths() (err error) {
	t.ragged = nil
	if t.Lengths == "" && !t.isNestedByRow() {
		return nil
	}
	r := &raggedListShape{offsets: []int32{0}}
	add := func(n int) error {
		switch row := len(r.missing); {
		case int64(row) == t.Shape[0]:
			return tidemill.Invalid("it has more lists than the %d rows of its shape", "", row)
		case int64(n) > t.Shape[1]:
			return tidemill.Invalid("row %d has %d elements, and the shape allows %d", "the shape is [rows, the greatest length]", row, n, t.Shape[1])
		case int(r.offsets[row])+n > maxElements:
			return tidemill.Invalid("its lists have more than %d elements", "send smaller batches", maxElements)
		}
		r.add(n)
		return nil
	}
	if t.Lengths != "" {
		err = parseRowLengths(t.Lengths, add)
	} else {
		r.flat, err = flattenNestedArrays(t.JSON, add)
	}
	if err != nil {
		return err
	}
	if int64(len(r.missing)) != t.Shape[0] {
		return tidemill.Invalid("it has %d lists where the shape wants %d", "", len(r.missing), t.Shape[0])
	}
	t.ragged = r
	return nil
}

// maxElements bounds the elements of all lists of one input, so that their offsets fit 32 bits.
const maxElements = 1 << 30

// isNestedByRow reports whether t is JSON with an array or a null for each row, and not a flat array of elements.
func (t *Input) isNestedByRow() bool {
	r := jsonread.New(t.JSON)
	if r.Next() != '[' {
		return false
	}
	rest := bytes.TrimSpace(t.JSON)[1:]
	if t.Shape[1] == 0 {
		// with zero-length rows a flat array would be empty, so any content means one entry per row
		return len(bytes.TrimSpace(rest)) > len("]")
	}
	rest = bytes.TrimLeft(rest, " \t\r\n,nulNa") // skip leading null and NaN values
	return len(rest) > 0 && rest[0] == '['
}

// parseRowLengths calls add with each number of a list such as "2,0,-1".
func parseRowLengths(list string, add func(int) error) error {
	for text := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n < -1 {
			return tidemill.Invalid("%s in parameter lengths is not a valid list length", "write one for each row, and -1 for a missing list, as in 2,0,-1", Quote(text))
		}
		if err := add(n); err != nil {
			return err
		}
	}
	return nil
}

// flattenNestedArrays joins an array of arrays into one. It calls add with the length of each, or with -1 for a null.
func flattenNestedArrays(text []byte, add func(int) error) ([]byte, error) {
	r, flat := jsonread.New(text), append(make([]byte, 0, len(text)), '[')
	err := r.Array(func(row int) error {
		if c := r.Next(); c == 'n' && r.ConsumeLiteral("null") || c == 'N' && r.ConsumeLiteral("NaN") {
			return add(-1)
		} else if c != '[' {
			return tidemill.Invalid("row %d is not a list", "write an array, or null", row)
		}
		n := 0
		err := r.Array(func(int) error {
			element, err := r.Skip()
			n++
			if len(flat) > 1 {
				flat = append(flat, ',')
			}
			flat = append(flat, element...)
			return err
		})
		if err != nil {
			return err
		}
		return add(n)
	})
	if err != nil {
		return nil, err
	}
	return append(flat, ']'), r.End()
}

// buildListArray builds the list array of t from its flattened elements, data. The caller releases the result.
func (c *inputColumn) buildListArray(t *Input, data arrow.ArrayData) arrow.Array {
	r := t.ragged
	if r == nil {
		r = &raggedListShape{offsets: make([]int32, t.Shape[0]+1)}
		for i := range r.offsets {
			r.offsets[i] = int32(int64(i) * t.Shape[1])
		}
	}
	valid, nulls := validityBitmap(r.missing)
	list := array.NewData(c.batch, int(t.Shape[0]), []*memory.Buffer{valid, memory.NewBufferBytes(arrow.Int32Traits.CastToBytes(r.offsets))}, []arrow.ArrayData{data}, nulls, 0)
	defer list.Release()
	return array.MakeFromData(list)
}
