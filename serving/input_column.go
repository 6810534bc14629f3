package serving

import (
	"bytes"
	"math"
	"slices"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/text/jsonread"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// inputColumn describes an input column and converts its tensors to Arrow arrays.
type inputColumn struct {
	name     string
	stream   arrow.DataType // type of the column in the stream
	batch    arrow.DataType // type of the column after decoding: a plain Arrow type of the same class as the stream's type
	elem     arrow.DataType // element type of a list column; for other columns, the type after decoding
	list     bool
	datatype string // datatype that the metadata advertises
	role     inputRequirement
	joined   bool        // whether the server looks the column up if a request omits it
	times    zone.Column // how a timestamp column holds its times
}

// newInputColumn returns the decoder for a stream column of type t.
func newInputColumn(name string, t arrow.DataType) (inputColumn, error) {
	c := inputColumn{name: name, stream: t}
	elem := t
	switch t.ID() {
	case arrow.LIST, arrow.LARGE_LIST, arrow.FIXED_SIZE_LIST:
		c.list = true
		elem = t.(arrow.ListLikeType).Elem()
	}
	if d, ok := elem.(*arrow.DictionaryType); ok {
		elem = d.ValueType
	}
	switch elem.ID() {
	case arrow.INT8, arrow.INT16, arrow.INT32, arrow.INT64, arrow.UINT8, arrow.UINT16, arrow.UINT32:
		c.elem, c.datatype = arrow.PrimitiveTypes.Int64, "INT64"
	case arrow.UINT64:
		c.elem, c.datatype = arrow.PrimitiveTypes.Uint64, "UINT64"
	case arrow.FLOAT16, arrow.FLOAT32:
		c.elem, c.datatype = arrow.PrimitiveTypes.Float32, "FP32"
	case arrow.FLOAT64:
		c.elem, c.datatype = arrow.PrimitiveTypes.Float64, "FP64"
	case arrow.BOOL:
		c.elem, c.datatype = arrow.FixedWidthTypes.Boolean, "BOOL"
	case arrow.STRING, arrow.LARGE_STRING, arrow.STRING_VIEW:
		c.elem, c.datatype = arrow.BinaryTypes.String, "BYTES"
	case arrow.BINARY, arrow.LARGE_BINARY, arrow.BINARY_VIEW, arrow.FIXED_SIZE_BINARY:
		c.elem, c.datatype = arrow.BinaryTypes.Binary, "BYTES"
	case arrow.TIMESTAMP, arrow.DATE32, arrow.DATE64:
		c.elem, c.datatype = elem, "INT64"
	default:
		return c, tidemill.Invalid("column %q of type %s cannot be sent in a request", "leave it out of the features", name, t)
	}
	c.batch = c.elem
	if c.list {
		c.batch = arrow.ListOf(c.elem)
	}
	return c, nil
}

// shape returns the column's shape for metadata. -1 means any size.
func (c *inputColumn) shape() []int64 {
	if c.list {
		return []int64{-1, -1}
	}
	return []int64{-1}
}

// intTypeBounds returns the range of values of an integer type.
func intTypeBounds(t arrow.DataType) (lo, hi int64) {
	switch t.ID() {
	case arrow.INT8:
		return math.MinInt8, math.MaxInt8
	case arrow.INT16:
		return math.MinInt16, math.MaxInt16
	case arrow.INT32, arrow.DATE32:
		return math.MinInt32, math.MaxInt32
	case arrow.UINT8:
		return 0, math.MaxUint8
	case arrow.UINT16:
		return 0, math.MaxUint16
	case arrow.UINT32:
		return 0, math.MaxUint32
	}
	return math.MinInt64, math.MaxInt64
}

// decodeWidening is like decodeToArrow. A topic widens a column of integers when an event has a fraction, and versions read such rows. So
// it returns floats for a column of integers if only they can hold the values.
func (c *inputColumn) decodeWidening(t *Input) (arrow.Array, error) {
	sent := *t // decoding changes t
	arr, err := c.decodeToArrow(t)
	if err == nil || c.elem.ID() != arrow.INT64 {
		return arr, err
	}
	asFloats := sent // only this copy is on the heap
	wide := inputColumn{name: c.name, stream: c.stream, list: c.list, datatype: "FP64", elem: arrow.PrimitiveTypes.Float64, batch: arrow.PrimitiveTypes.Float64}
	if c.list {
		wide.batch = arrow.ListOf(wide.elem)
	}
	if arr, _ = wide.decodeToArrow(&asFloats); arr == nil {
		return nil, err
	}
	numbers := arr
	if list, ok := arr.(*array.List); ok {
		numbers = list.ListValues()
	}
	values := numbers.(*array.Float64).Float64Values()
	isFraction := func(x float64) bool { return x == x && x != math.Trunc(x) }
	mayBeRounded := func(x float64) bool { return math.Abs(x) >= jsonread.ExactWhole }
	if !slices.ContainsFunc(values, isFraction) || slices.ContainsFunc(values, mayBeRounded) {
		arr.Release()
		return nil, err
	}
	return arr, nil
}

// decodeToArrow decodes t. The caller releases it. Errors name the row.
func (c *inputColumn) decodeToArrow(t *Input) (arrow.Array, error) {
	if !c.list && len(t.Shape) == 2 && t.Shape[1] != 1 {
		return nil, tidemill.Invalid("it has %d elements per row", "its shape is [rows] or [rows, 1]", t.Shape[1])
	}
	if c.list && len(t.Shape) != 2 {
		return nil, tidemill.Invalid("it is a list column and has one dimension", "its shape is [rows, elements]")
	}
	if t.Datatype == "" {
		t.Datatype = c.defaultDatatype(t.JSON)
	}
	d, v, err := t.decode()
	if err != nil {
		return nil, err
	}
	n := t.elementCount()
	if !c.list && d.kind == kindFloat {
		v.markNaNMissing()
	}
	if !c.list && v.Nulls != nil && !slices.Contains(v.Nulls, false) {
		// If all values are null, the datatype is not checked, because the client may not know it.
		return array.MakeArrayOfNull(memory.DefaultAllocator, c.elem, n), nil
	}
	if c.list && n == 0 { // the same holds for lists without elements
		none := array.MakeArrayOfNull(memory.DefaultAllocator, c.elem, 0)
		defer none.Release()
		return c.buildListArray(t, none.Data()), nil
	}
	if d.kind == kindBytes {
		if parse := file.ValueParser(c.elem, c.times); parse != nil {
			if d, err = c.parseStrings(t, v, parse); err != nil {
				return nil, err
			}
		}
	}
	var buffers []*memory.Buffer
	switch c.elem.ID() {
	case arrow.STRING, arrow.BINARY:
		if d.kind != kindBytes {
			return nil, c.datatypeError(d)
		}
		if len(v.Data) > math.MaxInt32 {
			return nil, tidemill.Invalid("%d bytes of text", "send smaller batches", len(v.Data))
		}
		buffers = []*memory.Buffer{memory.NewBufferBytes(arrow.Int32Traits.CastToBytes(v.Offsets)), memory.NewBufferBytes(v.Data)}
	case arrow.BOOL:
		bits, err := c.boolBitmap(t, d, v, n)
		if err != nil {
			return nil, err
		}
		buffers = []*memory.Buffer{memory.NewBufferBytes(bits)}
	default:
		b, err := c.toLittleEndianBuffer(t, d, v, n)
		if err != nil {
			return nil, err
		}
		buffers = []*memory.Buffer{memory.NewBufferBytes(b)}
	}
	valid, nulls := validityBitmap(v.Nulls)
	data := array.NewData(c.elem, n, append([]*memory.Buffer{valid}, buffers...), nil, nulls, 0)
	defer data.Release()
	if !c.list {
		return array.MakeFromData(data), nil
	}
	return c.buildListArray(t, data), nil
}

// hasFraction reports whether a JSON array has a number with a fraction other than .0, such as a Unix time in seconds.
func hasFraction(text []byte) bool {
	for {
		_, rest, found := bytes.Cut(text, []byte("."))
		if !found {
			return false
		}
		if text = bytes.TrimLeft(rest, "0"); len(text) > 0 && text[0] >= '1' && text[0] <= '9' {
			return true
		}
	}
}

// defaultDatatype returns the datatype of JSON values that were sent without one. Times may be written as text or as
// numbers.
func (c *inputColumn) defaultDatatype(text []byte) string {
	switch c.elem.ID() {
	case arrow.TIMESTAMP, arrow.DATE32, arrow.DATE64:
		if bytes.IndexByte(text, '"') >= 0 || (c.elem.ID() == arrow.TIMESTAMP && hasFraction(text)) {
			return "BYTES"
		}
	}
	return c.datatype
}

func (c *inputColumn) datatypeError(d datatype) error {
	return tidemill.Invalid("datatype %s for a column of type %s", "send "+c.datatype, d.name, c.stream)
}

func validityBitmap(nulls []bool) (*memory.Buffer, int) {
	n := 0
	for _, null := range nulls {
		if null {
			n++
		}
	}
	if n == 0 {
		return nil, 0
	}
	bits := make([]byte, bitutil.BytesForBits(int64(len(nulls))))
	for i, null := range nulls {
		if !null {
			bitutil.SetBit(bits, i)
		}
	}
	return memory.NewBufferBytes(bits), n
}

// toLittleEndianBuffer converts the values to a little-endian buffer of type c.elem. A conversion must be exact, except from a float
// to a narrower float; otherwise the error names the row. A float of at least jsonread.ExactWhole is not accepted as an
// integer, because the client may already have rounded it.
func (c *inputColumn) toLittleEndianBuffer(t *Input, d datatype, v *Values, n int) ([]byte, error) {
	null := func(i int) bool { return v.Nulls != nil && v.Nulls[i] }
	switch id := c.elem.ID(); id {
	case arrow.FLOAT32, arrow.FLOAT64:
		if d.kind == kindBool || d.kind == kindBytes {
			return nil, c.datatypeError(d)
		}
		limit := math.MaxFloat64
		if id == arrow.FLOAT32 {
			limit = math.MaxFloat32
		}
		out := make([]float64, n)
		for i := range out {
			x, exact := 0.0, true
			switch d.kind {
			case kindFloat:
				if x = v.Floats[i]; !(math.Abs(x) <= limit) && !null(i) {
					return nil, tidemill.Invalid("%s: %s is not a finite number of the column's type", "", t.describeElement(i), numtext.Exact(x))
				}
			case kindUint64:
				x = float64(v.Uints[i])
				exact = x < 1<<64 && uint64(x) == v.Uints[i]
			default:
				x = float64(v.Ints[i])
				exact = x < 1<<63 && int64(x) == v.Ints[i]
			}
			if d.kind != kindFloat && (!exact || id == arrow.FLOAT32 && float64(float32(x)) != x) {
				return nil, tidemill.Invalid("%s: the whole number is too large to be exact", "send "+c.datatype, t.describeElement(i))
			}
			out[i] = x
		}
		if id == arrow.FLOAT64 {
			return arrow.Float64Traits.CastToBytes(out), nil
		}
		narrow := make([]float32, n)
		for i, x := range out {
			narrow[i] = float32(x)
		}
		return arrow.Float32Traits.CastToBytes(narrow), nil
	case arrow.UINT64:
		out := make([]uint64, n)
		for i := range out {
			switch {
			case d.kind == kindUint64:
				out[i] = v.Uints[i]
			case d.kind == kindInt && v.Ints[i] >= 0:
				out[i] = uint64(v.Ints[i])
			case d.kind == kindFloat && v.Floats[i] >= 0 && v.Floats[i] < jsonread.ExactWhole && v.Floats[i] == math.Trunc(v.Floats[i]):
				out[i] = uint64(v.Floats[i])
			case d.kind == kindBool || d.kind == kindBytes:
				return nil, c.datatypeError(d)
			case !null(i):
				return nil, tidemill.Invalid("%s: not a whole number that the column can hold", "send "+c.datatype, t.describeElement(i))
			}
		}
		return arrow.Uint64Traits.CastToBytes(out), nil
	}
	lo, hi := intTypeBounds(c.elementType())
	out := make([]int64, n)
	for i := range out {
		ok := true
		switch d.kind {
		case kindInt:
			out[i] = v.Ints[i]
		case kindUint64:
			out[i], ok = int64(v.Uints[i]), v.Uints[i] <= math.MaxInt64
		case kindFloat:
			x := v.Floats[i]
			ok = math.Abs(x) < jsonread.ExactWhole && x == math.Trunc(x)
			if ok {
				out[i] = int64(x)
			}
		default:
			return nil, c.datatypeError(d)
		}
		if null(i) {
			out[i] = 0
		} else if !ok || out[i] < lo || out[i] > hi {
			remedy := ""
			if d.kind == kindFloat {
				remedy = "send " + c.datatype
			}
			return nil, tidemill.Invalid("%s: not a whole number that a column of type %s can hold", remedy, t.describeElement(i), c.stream)
		} else if !v.parsed && c.isImplausibleTime(out[i]) {
			var err error
			if out[i], err = c.timeInOtherUnit(t.describeElement(i), out[i]); err != nil {
				return nil, err
			}
		}
	}
	if c.elem.ID() == arrow.DATE32 {
		days := make([]int32, n)
		for i, x := range out {
			days[i] = int32(x)
		}
		return arrow.Int32Traits.CastToBytes(days), nil
	}
	return arrow.Int64Traits.CastToBytes(out), nil
}

// elementType returns the column's type in the stream or, for a list column, its element type.
func (c *inputColumn) elementType() arrow.DataType {
	if c.list {
		return c.stream.(arrow.ListLikeType).Elem()
	}
	return c.stream
}

// markNaNMissing marks NaN values as missing, following the convention of pandas.
func (v *Values) markNaNMissing() {
	for i, x := range v.Floats {
		if x == x {
			continue
		}
		if v.Nulls == nil {
			v.Nulls = make([]bool, len(v.Floats))
		}
		v.Nulls[i] = true
	}
}

// boolBitmap returns the bitmap of a boolean column. It also accepts the numbers 0 and 1, which TensorFlow examples use, as
// does pandas in columns with missing values.
func (c *inputColumn) boolBitmap(t *Input, d datatype, v *Values, n int) ([]byte, error) {
	if d.kind == kindBytes {
		return nil, c.datatypeError(d)
	}
	bits := make([]byte, bitutil.BytesForBits(int64(n)))
	for i := range n {
		x := 0.0
		switch d.kind {
		case kindFloat:
			x = v.Floats[i]
		case kindUint64:
			x = float64(v.Uints[i])
		default:
			x = float64(v.Ints[i])
		}
		switch {
		case v.Nulls != nil && v.Nulls[i] || x == 0:
		case x == 1:
			bitutil.SetBit(bits, i)
		default:
			return nil, tidemill.Invalid("%s: %s is not a boolean", "send BOOL, or 0 and 1", t.describeElement(i), numtext.Exact(x))
		}
	}
	return bits, nil
}

// parseStrings converts strings to values of the column, by the same rules as for input files.
func (c *inputColumn) parseStrings(t *Input, v *Values, parse func([]byte) (file.Value, string)) (datatype, error) {
	d, n := datatypes[c.datatype], t.elementCount()
	switch d.kind {
	case kindUint64:
		v.Uints = make([]uint64, n)
	case kindFloat:
		v.Floats = make([]float64, n)
	default:
		v.Ints = make([]int64, n)
	}
	v.parsed = true
	for i := range n {
		if v.Nulls != nil && v.Nulls[i] {
			continue
		}
		text := v.Data[v.Offsets[i]:v.Offsets[i+1]]
		var x file.Value
		problem := ""
		if number, err := strconv.ParseInt(string(text), 10, 64); err == nil && c.timeUnit() != "" {
			x.Int = number
			if c.isImplausibleTime(number) {
				if x.Int, err = c.timeInOtherUnit(t.describeElement(i), number); err != nil {
					return d, err
				}
			}
		} else {
			x, problem = parse(text)
		}
		switch {
		case problem != "":
			remedy := "send " + c.datatype
			if c.timeUnit() != "" {
				remedy = "write it as 2006-01-02T15:04:05Z"
			}
			return d, tidemill.Invalid("%s: %s", remedy, t.describeElement(i), problem)
		case x.Null && c.list:
			return d, tidemill.Invalid("%s: a missing value in a list", "leave it out", t.describeElement(i))
		case x.Null:
			if v.Nulls == nil {
				v.Nulls = make([]bool, n)
			}
			v.Nulls[i] = true
		case d.kind == kindUint64:
			v.Uints[i] = x.Uint
		case d.kind == kindFloat:
			v.Floats[i] = x.Float
		default:
			v.Ints[i] = x.Int
		}
	}
	return d, nil
}
