package mixture

import (
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
)

// column returns the named column of rows, or nil.
func column(rows arrow.RecordBatch, name string) arrow.Array {
	if at := rows.Schema().FieldIndices(name); len(at) > 0 {
		return rows.Column(at[0])
	}
	return nil
}

// Items reads a column of items, or of lists of items. An item is identified by its text, and a number by its decimal digits.
// The zero value is ready for Read.
type Items struct {
	lists  array.ListLike // nil unless the column holds lists
	values arrow.Array    // the items; nil if there is no column
	plain  *array.String  // values, if they have this type
	texts  [][]byte       // the values of any other type of text
	null   []bool
	digits []byte
}

// Read makes r read a column, which may be nil. The column must outlive its use.
func (r *Items) Read(col arrow.Array) error {
	r.values, r.texts = col, r.texts[:0]
	if r.lists, _ = col.(array.ListLike); r.lists != nil {
		r.values = r.lists.ListValues()
	}
	if r.plain, _ = r.values.(*array.String); r.plain != nil || col == nil {
		return nil
	}
	t := r.values.DataType()
	if feature.IsText(t) {
		r.texts, r.null = engine.Sized(r.texts, r.values.Len()), engine.Sized(r.null, r.values.Len())
		return feature.ReadTexts(r.texts, r.null, r.values)
	}
	if !arrow.IsInteger(t.ID()) && !arrow.IsFloating(t.ID()) && t.ID() != arrow.NULL {
		return tidemill.Invalid("items cannot have the type %s", "send text or integers", t)
	}
	return nil
}

// Span returns the range of the values of a row, and whether the row has a list.
func (r *Items) Span(row int) (from, to int, ok bool) {
	if r.lists == nil || r.lists.IsNull(row) {
		return 0, 0, false
	}
	first, end := r.lists.ValueOffsets(row)
	return int(first), int(end), true
}

// name returns the text of the k-th value, which is empty for a null. It is valid until the next call.
func (r *Items) name(k int) []byte {
	switch {
	case r.values == nil || r.values.IsNull(k):
		return nil
	case r.plain != nil:
		offsets := r.plain.ValueOffsets()
		return r.plain.ValueBytes()[offsets[k]-offsets[0] : offsets[k+1]-offsets[0]]
	case len(r.texts) > 0:
		return r.texts[k]
	}
	switch values := r.values.(type) {
	case *array.Int64:
		r.digits = strconv.AppendInt(r.digits[:0], values.Value(k), 10)
	case *array.Float64: // a column of integers may have widened
		r.digits = strconv.AppendFloat(r.digits[:0], values.Value(k), 'f', -1, 64)
	default:
		r.digits = append(r.digits[:0], values.ValueStr(k)...)
	}
	return r.digits
}

// ID returns the id of the k-th value, or 0 if it is null or empty.
func (r *Items) ID(k int) uint64 {
	if name := r.name(k); len(name) > 0 {
		return idOf(name)
	}
	return 0
}
