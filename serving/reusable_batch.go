package serving

import (
	"encoding/binary"
	"math"
	"slices"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/quality/skew"
	"github.com/tidemill/tidemill/internal/text/jsonread"
)

// requestBuffers holds the reusable buffers for one request at a time to a version.
type requestBuffers struct {
	scorer *predict.Scorer
	forms  [4]*reusableBatch // reusable batches, each for a different number of rows
	oldest int
	values []skew.Value
	joiner *lookup.Joiner // nil until a request needs a look-up
}

// batchFor returns the reusable batch for requests with the given number of rows.
func (h *requestBuffers) batchFor(v *version, rows int) *reusableBatch {
	for _, f := range h.forms {
		if f != nil && f.rows == rows {
			return f
		}
	}
	f := newReusableBatch(v, rows)
	h.forms[h.oldest] = f
	h.oldest = (h.oldest + 1) % len(h.forms)
	return f
}

// reusableBatch is a reusable batch that each request with the same number of rows overwrites. For a row with many columns,
// allocating a batch takes longer than the prediction. A form handles only the common case: binary or flat JSON tensors
// of the columns' own types without missing values. version.decodeInputs handles all other requests.
type reusableBatch struct {
	rows   int
	cells  []columnBuffers
	arrays []arrow.Array
	schema *arrow.Schema
	batch  arrow.RecordBatch // cached batch of the arrays; nil after an array was replaced
	anew   bool              // each request needs a new batch, because computed columns are cached with their batch
	parsed []byte            // the binary form of the JSON tensor that was read last
}

// columnBuffers holds the buffers of one column of a reusable request batch (type form).
type columnBuffers struct {
	column  *inputColumn
	lo, hi  int64 // value range of an integer column
	values  []byte
	offsets []int32 // offsets into values, for a string or binary column
}

func newReusableBatch(v *version, rows int) *reusableBatch {
	f := &reusableBatch{rows: rows, cells: make([]columnBuffers, len(v.columns)), arrays: make([]arrow.Array, len(v.columns)), schema: v.schema, anew: v.computes}
	for i := range v.columns {
		c := &v.columns[i]
		f.cells[i].column = c
		if c.list {
			continue
		}
		f.cells[i].lo, f.cells[i].hi = intTypeBounds(c.elementType())
		size := rows * 16 // initial buffer size for strings
		if t, ok := c.elem.(arrow.FixedWidthDataType); ok {
			size = (rows*t.BitWidth() + 7) / 8
		}
		f.reallocColumn(i, size)
	}
	return f
}

// reallocColumn reallocates column i with size bytes for its values.
func (f *reusableBatch) reallocColumn(i, size int) {
	c := &f.cells[i]
	c.values = make([]byte, size)
	buffers := []*memory.Buffer{nil, memory.NewBufferBytes(c.values)}
	switch c.column.elem.ID() {
	case arrow.STRING, arrow.BINARY:
		c.offsets = make([]int32, f.rows+1)
		buffers = []*memory.Buffer{nil, memory.NewBufferBytes(arrow.Int32Traits.CastToBytes(c.offsets)), buffers[1]}
	}
	data := array.NewData(c.column.elem, f.rows, buffers, nil, 0, 0)
	f.arrays[i] = array.MakeFromData(data)
	data.Release()
	f.batch = nil
}

// fill copies a request's inputs into the reusable batch, and returns the batch. The argument place maps columns to
// inputs, as in matchedInputs. fill returns nil if the request is unusual or invalid; version.decodeInputs must
// then handle it.
func (f *reusableBatch) fill(inputs []Input, place []int) arrow.RecordBatch {
	if slices.Contains(place, 0) { // omitted columns are rare, so leave them to the general path, version.decodeInputs
		return nil
	}
	for i, p := range place {
		c := &f.cells[i]
		raw := f.binaryElements(&inputs[p-1], c.column)
		if raw == nil {
			return nil
		}
		if c.offsets != nil {
			if need := len(raw) - 4*f.rows; need > len(c.values) {
				f.reallocColumn(i, 2*need)
			}
			if !c.copyStrings(raw) {
				return nil
			}
		} else if !c.copyNumbers(raw, f.rows) {
			return nil
		}
	}
	if f.batch == nil || f.anew {
		f.batch = array.NewRecordBatch(f.schema, f.arrays, int64(f.rows))
	}
	return f.batch
}

// binaryElements returns the elements of an input as in Input.Raw, or nil if the input is unusual. The result is valid until the next
// call.
func (f *reusableBatch) binaryElements(in *Input, c *inputColumn) []byte {
	onePerRow := in.Shape[0] == int64(f.rows) && (len(in.Shape) == 1 || in.Shape[1] == 1)
	ownType := in.Datatype == c.datatype || (in.Datatype == "" && in.JSON != nil)
	if !onePerRow || !ownType || in.Nulls != "" || c.list {
		return nil
	}
	if in.JSON == nil {
		return in.Raw
	}
	r := jsonread.New(in.JSON)
	f.parsed = f.parsed[:0]
	err := r.Array(func(i int) (err error) {
		if i == f.rows {
			return errOtherKind
		}
		f.parsed, err = appendBinaryElement(f.parsed, &r, c.datatype)
		return err
	})
	if err != nil || r.End() != nil {
		return nil
	}
	return f.parsed
}

// appendBinaryElement reads a JSON value of the given datatype, and appends its binary form. It fails for any other value, even for one
// that decodeJSONElements converts.
func appendBinaryElement(raw []byte, r *jsonread.Reader, datatype string) ([]byte, error) {
	switch datatype {
	case "BYTES":
		start := len(raw) + 4
		raw, err := r.AppendText(append(raw, 0, 0, 0, 0))
		binary.LittleEndian.PutUint32(raw[start-4:], uint32(len(raw)-start))
		return raw, err
	case "BOOL":
		x, err := r.Bool()
		if x {
			return append(raw, 1), err
		}
		return append(raw, 0), err
	case "INT64":
		x, err := r.Int()
		return binary.LittleEndian.AppendUint64(raw, uint64(x)), err
	}
	text, _, err := r.Number()
	if err != nil {
		return raw, err
	}
	switch datatype {
	case "UINT64":
		x, err := strconv.ParseUint(string(text), 10, 64)
		return binary.LittleEndian.AppendUint64(raw, x), err
	case "FP32":
		x, err := strconv.ParseFloat(string(text), 32)
		return binary.LittleEndian.AppendUint32(raw, math.Float32bits(float32(x))), err
	}
	x, err := strconv.ParseFloat(string(text), 64)
	return binary.LittleEndian.AppendUint64(raw, math.Float64bits(x)), err
}

// copyStrings copies the length-prefixed strings of a BYTES tensor into the column. It returns false if the bytes are
// malformed.
func (c *columnBuffers) copyStrings(raw []byte) bool {
	at := 0
	for i := range c.offsets[1:] {
		if len(raw) < 4 {
			return false
		}
		n := binary.LittleEndian.Uint32(raw)
		if raw = raw[4:]; uint64(n) > uint64(len(raw)) {
			return false
		}
		at += copy(c.values[at:], raw[:n])
		raw = raw[n:]
		c.offsets[i+1] = int32(at)
	}
	return len(raw) == 0
}

// copyNumbers copies the fixed-size elements of a binary tensor into the column. It returns false if the bytes are
// malformed or have values that need further checks.
func (c *columnBuffers) copyNumbers(raw []byte, rows int) bool {
	switch c.column.elem.ID() {
	case arrow.BOOL:
		if len(raw) != rows {
			return false
		}
		for i, b := range raw {
			if b > 1 {
				return false
			}
			bitutil.SetBitTo(c.values, i, b == 1)
		}
		return true
	case arrow.DATE32:
		if len(raw) != 8*rows {
			return false
		}
		for i := range rows {
			days := int64(binary.LittleEndian.Uint64(raw[8*i:]))
			if days < c.lo || days > c.hi || c.column.isImplausibleTime(days) {
				return false
			}
			binary.LittleEndian.PutUint32(c.values[4*i:], uint32(days))
		}
		return true
	}
	if len(raw) != len(c.values) {
		return false
	}
	copy(c.values, raw)
	switch c.column.elem.ID() {
	case arrow.FLOAT32:
		for _, x := range arrow.Float32Traits.CastFromBytes(c.values) {
			if x-x != 0 {
				return false
			}
		}
	case arrow.FLOAT64:
		for _, x := range arrow.Float64Traits.CastFromBytes(c.values) {
			if x-x != 0 {
				return false
			}
		}
	case arrow.UINT64:
	case arrow.TIMESTAMP, arrow.DATE64:
		return !slices.ContainsFunc(arrow.Int64Traits.CastFromBytes(c.values), c.column.isImplausibleTime)
	default:
		if c.lo == math.MinInt64 && c.hi == math.MaxInt64 {
			return true
		}
		for _, x := range arrow.Int64Traits.CastFromBytes(c.values) {
			if x < c.lo || x > c.hi {
				return false
			}
		}
	}
	return true
}
