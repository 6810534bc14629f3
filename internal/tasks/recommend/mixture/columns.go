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

// Items reads an Arrow column of items, or of lists of items. An item is identified by its text, and a number by its decimal digits,
// so 7 and "7" are the same item. The zero value is ready for Read.
type Items struct {
	listColumn   array.ListLike // the column, if it holds lists; otherwise nil
	itemValues   arrow.Array    // the column's items, with those of all lists in one array; nil if there is no column
	stringValues *array.String  // the same array as itemValues, if it is a plain string array; otherwise nil
	itemTexts    [][]byte       // the text of each item, if the column holds text but is not a plain string array
	itemIsNull   []bool         // whether each element of itemTexts is null
	digitBuffer  []byte         // the text of the number that was formatted last
}

// Read points r at col, which may be nil. r does not copy the column, so the caller must not release col while it uses r.
func (r *Items) Read(col arrow.Array) error {
	r.itemValues, r.itemTexts = col, r.itemTexts[:0]
	if r.listColumn, _ = col.(array.ListLike); r.listColumn != nil {
		r.itemValues = r.listColumn.ListValues()
	}
	if r.stringValues, _ = r.itemValues.(*array.String); r.stringValues != nil || col == nil {
		return nil
	}
	t := r.itemValues.DataType()
	if feature.IsText(t) {
		r.itemTexts, r.itemIsNull = engine.Sized(r.itemTexts, r.itemValues.Len()), engine.Sized(r.itemIsNull, r.itemValues.Len())
		return feature.ReadTexts(r.itemTexts, r.itemIsNull, r.itemValues)
	}
	if !arrow.IsInteger(t.ID()) && !arrow.IsFloating(t.ID()) && t.ID() != arrow.NULL {
		return tidemill.Invalid("items cannot have the type %s", "send text or integers", t)
	}
	return nil
}

// Span returns the range of indexes that a row's list has among the column's values. ok is false if the row has no list.
func (r *Items) Span(row int) (from, to int, ok bool) {
	if r.listColumn == nil || r.listColumn.IsNull(row) {
		return 0, 0, false
	}
	first, end := r.listColumn.ValueOffsets(row)
	return int(first), int(end), true
}

// name returns the text of the k-th value, which is empty for a null. It is valid until the next call.
func (r *Items) name(k int) []byte {
	switch {
	case r.itemValues == nil || r.itemValues.IsNull(k):
		return nil
	case r.stringValues != nil:
		offsets := r.stringValues.ValueOffsets()
		return r.stringValues.ValueBytes()[offsets[k]-offsets[0] : offsets[k+1]-offsets[0]]
	case len(r.itemTexts) > 0:
		return r.itemTexts[k]
	}
	switch values := r.itemValues.(type) {
	case *array.Int64:
		r.digitBuffer = strconv.AppendInt(r.digitBuffer[:0], values.Value(k), 10)
	case *array.Float64: // integer ids may arrive as floats if the column's type was widened
		r.digitBuffer = strconv.AppendFloat(r.digitBuffer[:0], values.Value(k), 'f', -1, 64)
	default:
		r.digitBuffer = append(r.digitBuffer[:0], values.ValueStr(k)...)
	}
	return r.digitBuffer
}

// ID returns the id of the k-th value, or 0 if it is null or empty.
func (r *Items) ID(k int) uint64 {
	if name := r.name(k); len(name) > 0 {
		return idOf(name)
	}
	return 0
}
