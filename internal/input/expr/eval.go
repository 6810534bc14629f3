package expr

import (
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// Bounds on the working memory of an Evaluator. It computes a batch in blocks of rows, so that this memory does not grow with the
// product of the program's size and the batch's.
const (
	blockValues  = 1 << 18  // maximum number of values in all registers together
	minBlockRows = 16       // minimum number of rows per block, however many registers there are
	blockText    = 64 << 20 // maximum bytes of text produced per block; a single row that needs more gives null
)

// Evaluator runs a Program for one goroutine, reusing its memory.
type Evaluator struct {
	p      *Program
	inputs []vector // input columns of the whole batch, indexed like Program.inputs
	result vector   // result for the whole batch, used if the batch has several blocks
	regs   []vector // registers for the current block
	block  int      // maximum number of rows per block
	n      int      // number of rows in the current block
	text   int      // bytes of text produced for the current block
	fixed  int      // number of rows to which the constant registers are filled
	grown  bool     // true if the program has been recompiled because a column's type was widened
}

// NewEvaluator returns an Evaluator for p with its own working memory.
func (p *Program) NewEvaluator() *Evaluator {
	return p.newBlockEvaluator(rowsPerBlock(p.allocatedRegisterCount()))
}

func (p *Program) newBlockEvaluator(block int) *Evaluator {
	return &Evaluator{p: p, inputs: make([]vector, len(p.inputs)), regs: make([]vector, len(p.fixed)), block: block, fixed: -1}
}

// allocatedRegisterCount returns the number of registers that need memory of their own.
func (p *Program) allocatedRegisterCount() int { return len(p.fixed) - len(p.inputs) }

// rowsPerBlock returns the number of rows per block for programs with the given total number of registers.
func rowsPerBlock(registers int) int { return max(minBlockRows, blockValues/max(1, registers)) }

// reserveTextBytes charges the bytes of text that a step is about to produce to the current block of rows. It returns false if
// the block exceeds its limit. The step must then return, and the block is abandoned.
func (e *Evaluator) reserveTextBytes(bytes int) bool {
	e.text += bytes
	return e.text <= blockText
}

// run computes the expression for rows. The result may be longer than rows, and is valid until the next call.
func (e *Evaluator) run(rows arrow.RecordBatch) (*vector, error) {
	for i, in := range e.p.inputs {
		at := rows.Schema().FieldIndices(in.name)
		if len(at) == 0 {
			return nil, missingColumnError(in.name)
		}
		if col := rows.Column(at[0]); !e.loadInputColumn(i, col) {
			if wider := e.p.recompileForWidenedInts(rows.Schema()); wider != nil && e.p.schema != wider.schema && !e.grown {
				*e = *wider.newBlockEvaluator(e.block)
				e.grown = true
				return e.run(rows)
			}
			return nil, tidemill.Invalid("column %q has type %s where %s is needed", "send the stream's own column types", in.name, col.DataType(), in.typ.describe())
		}
	}
	n, block, text := int(rows.NumRows()), e.block, 0
	if n <= block {
		if e.runBlock(0, n) {
			return &e.regs[e.p.result], nil
		}
		block = max(1, n/8)
	}
	e.result.resize(e.p.Type, n)
	for from := 0; from < n; {
		to := min(n, from+block)
		out := e.result.slice(e.p.Type, from, to)
		switch {
		case e.runBlock(from, to):
			out.copyFrom(&e.regs[e.p.result])
		case to-from > 1:
			block = max(1, (to-from)/8)
			continue
		default:
			out.null[0] = isInvalid
		}
		if text += out.textBytes(len(out.texts)); text > math.MaxInt32 {
			return nil, textLimitError(text)
		}
		from = to
	}
	return &e.result, nil
}

// loadInputColumn reads a column as input i of the program. It reports false if the column has an incompatible type.
func (e *Evaluator) loadInputColumn(i int, col arrow.Array) bool {
	typ := e.p.inputs[i].typ
	if typ == VarChar && !e.p.former.EmptyIsText {
		col = rows.EmptyAsNull(col)
		defer col.Release()
	}
	return e.inputs[i].load(col, typ)
}

// runBlock computes all registers for rows [from, to) of the inputs. It returns false if these rows produce more than
// blockText bytes of text.
func (e *Evaluator) runBlock(from, to int) bool {
	e.n, e.text = to-from, 0
	for i, in := range e.p.inputs {
		e.regs[in.reg] = e.inputs[i].slice(in.typ, from, to)
	}
	if e.n > e.fixed {
		e.fixed = min(e.block, e.n+e.n/4)
		for r, fill := range e.p.fixed {
			if fill != nil {
				fill(&e.regs[r], e.fixed)
			}
		}
	}
	for _, s := range e.p.steps {
		s(e)
		if e.text > blockText {
			return false
		}
	}
	return true
}

func missingColumnError(name string) error {
	return tidemill.Invalid("column %q is missing", "send every column that the model needs", name)
}

func textLimitError(bytes int) error {
	return tidemill.Invalid("%d bytes of text in one batch", "use smaller batches", bytes)
}

// Column evaluates the expression for rows. It also returns the number of values that are null because the result was
// invalid or the input could not be parsed.
func (e *Evaluator) Column(rows arrow.RecordBatch) (column arrow.Array, none int, err error) {
	if e.p.list != nil {
		at := rows.Schema().FieldIndices(e.p.columns[0])
		if len(at) == 0 {
			return nil, 0, missingColumnError(e.p.columns[0])
		}
		return array.MakeFromData(rows.Column(at[0]).Data()), 0, nil
	}
	v, err := e.run(rows)
	if err != nil {
		return nil, 0, err
	}
	n, nulls := int(rows.NumRows()), 0
	valid := make([]byte, bitutil.BytesForBits(int64(n)))
	for i, null := range v.null[:n] {
		if null == 0 {
			valid[i>>3] |= 1 << (i & 7)
			continue
		}
		nulls++
		if null == isInvalid {
			none++
		}
	}
	buffers := []*memory.Buffer{nil}
	if nulls > 0 {
		buffers[0] = memory.NewBufferBytes(valid)
	}
	switch e.p.Type {
	case Double:
		buffers = append(buffers, memory.NewBufferBytes(arrow.Float64Traits.CastToBytes(slices.Clone(v.nums[:n]))))
	case Boolean:
		bits := make([]byte, len(valid))
		for i, b := range v.bits[:n] {
			bits[i>>3] |= b & 1 << (i & 7)
		}
		buffers = append(buffers, memory.NewBufferBytes(bits))
	case VarChar:
		total := v.textBytes(n)
		if total > math.MaxInt32 {
			return nil, 0, textLimitError(total)
		}
		offsets, data := make([]int32, 1, n+1), make([]byte, 0, total)
		for i, s := range v.texts[:n] {
			if v.null[i] == 0 {
				data = append(data, s...)
			}
			offsets = append(offsets, int32(len(data)))
		}
		buffers = append(buffers, memory.NewBufferBytes(arrow.Int32Traits.CastToBytes(offsets)), memory.NewBufferBytes(data))
	default:
		buffers = append(buffers, memory.NewBufferBytes(arrow.Int64Traits.CastToBytes(slices.Clone(v.ints[:n]))))
	}
	data := array.NewData(e.p.Type.ArrowType(), n, buffers, nil, nulls, 0)
	defer data.Release()
	return array.MakeFromData(data), none, nil
}

// appendFalseOrNullRows appends to dst the indexes of the rows for which a condition is false or null.
func (e *Evaluator) appendFalseOrNullRows(dst []int, rows arrow.RecordBatch) ([]int, error) {
	v, err := e.run(rows)
	if err != nil {
		return dst, err
	}
	for i, b := range v.bits[:rows.NumRows()] {
		if b == 0 || v.null[i] != 0 {
			dst = append(dst, i)
		}
	}
	return dst, nil
}

// load reads a column into v as type typ. It reports false if the column has an incompatible type.
func (v *vector) load(arr arrow.Array, typ Type) bool {
	n := arr.Len()
	v.resize(typ, n)
	null := v.null
	clear(null)
	if bitmap := arr.NullBitmapBytes(); len(bitmap) > 0 {
		off := arr.Data().Offset()
		for i := range null {
			null[i] = boolToByte(bitutil.BitIsNotSet(bitmap, off+i))
		}
	}
	switch typ {
	case BigInt:
		return v.loadInts(arr)
	case Double:
		return v.loadNumbers(arr)
	case Boolean:
		a, ok := arr.(*array.Boolean)
		for i := 0; ok && i < n; i++ {
			v.bits[i] = boolToByte(a.Value(i))
		}
		return ok
	case VarChar:
		return v.loadTexts(arr)
	}
	return v.loadTimes(arr)
}

func convertNumbers[X, Z int8 | int16 | int32 | int64 | uint8 | uint16 | uint32 | uint64 | float32 | float64](dst []Z, src []X) bool {
	dst = dst[:len(src)]
	for i, x := range src {
		dst[i] = Z(x)
	}
	return true
}

func (v *vector) loadInts(arr arrow.Array) bool {
	switch a := arr.(type) {
	case *array.Int64:
		return convertNumbers(v.ints, a.Int64Values())
	case *array.Int32:
		return convertNumbers(v.ints, a.Int32Values())
	case *array.Int16:
		return convertNumbers(v.ints, a.Int16Values())
	case *array.Int8:
		return convertNumbers(v.ints, a.Int8Values())
	case *array.Uint64:
		for i, x := range a.Uint64Values() {
			v.ints[i] = int64(x)
			if x > math.MaxInt64 && v.null[i] == 0 {
				v.null[i] = isInvalid
			}
		}
		return true
	case *array.Uint32:
		return convertNumbers(v.ints, a.Uint32Values())
	case *array.Uint16:
		return convertNumbers(v.ints, a.Uint16Values())
	case *array.Uint8:
		return convertNumbers(v.ints, a.Uint8Values())
	}
	return false
}

func (v *vector) loadNumbers(arr arrow.Array) bool {
	switch a := arr.(type) {
	case *array.Float64:
		copy(v.nums, a.Float64Values())
	case *array.Float32:
		convertNumbers(v.nums, a.Float32Values())
	case *array.Float16:
		for i, x := range a.Values() {
			v.nums[i] = float64(x.Float32())
		}
	default:
		resize(&v.ints, arr.Len())
		if !v.loadInts(arr) {
			return false
		}
		return convertNumbers(v.nums, v.ints)
	}
	for i, x := range v.nums { // some producers write a missing number as NaN
		if x != x {
			v.null[i] |= isNull
		}
		if x-x != 0 {
			v.nums[i] = 0
			if v.null[i] == 0 {
				v.null[i] = isInvalid
			}
		}
	}
	return true
}

func (v *vector) loadTexts(arr arrow.Array) bool {
	var text func(i int) string
	switch a := arr.(type) {
	case interface{ Value(i int) string }: // matches every Arrow string layout
		text = a.Value
	case interface{ Value(i int) []byte }:
		text = func(i int) string { return string(a.Value(i)) }
	case *array.Dictionary:
		var values vector
		if t, ok := TypeOf(a.Dictionary().DataType()); !ok || t != VarChar || !values.load(a.Dictionary(), VarChar) {
			return false
		}
		for i := range v.texts {
			v.texts[i] = ""
			if v.null[i] == 0 {
				k := a.GetValueIndex(i)
				v.texts[i], v.null[i] = values.texts[k], values.null[k]
			}
		}
		return true
	default:
		return false
	}
	for i := range v.texts {
		v.texts[i] = ""
		if v.null[i] == 0 {
			v.texts[i] = text(i)
		}
	}
	return true
}

func (v *vector) loadTimes(arr arrow.Array) bool {
	by, fits := int64(1), true
	switch a := arr.(type) {
	case *array.Timestamp:
		fits = convertNumbers(v.ints, arrow.Int64Traits.CastFromBytes(arrow.TimestampTraits.CastToBytes(a.TimestampValues())))
		switch a.DataType().(*arrow.TimestampType).Unit {
		case arrow.Second:
			by = second
		case arrow.Millisecond:
			by = 1000
		case arrow.Nanosecond:
			for i, x := range v.ints {
				v.ints[i] = x / 1000
				if x%1000 < 0 {
					v.ints[i]--
				}
			}
		}
	case *array.Date32:
		for i, x := range a.Date32Values() {
			v.ints[i] = int64(x)
		}
		by = day
	case *array.Date64:
		for i, x := range a.Date64Values() {
			v.ints[i] = int64(x)
		}
		by = 1000
	default:
		return false
	}
	if by > 1 {
		for i, x := range v.ints {
			var ok bool
			if v.ints[i], ok = mulInts(x, by); !ok && v.null[i] == 0 {
				v.null[i] = isInvalid
			}
		}
	}
	return fits
}
