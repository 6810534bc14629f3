package file

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// topicStorageType returns the type that a topic uses to store values of type t, or nil if there is none. Dictionaries, views,
// decimals and extension types are converted to plain types.
func topicStorageType(t arrow.DataType) arrow.DataType {
	switch t := t.(type) {
	case *arrow.DictionaryType:
		if t.ValueType.ID() == arrow.LARGE_STRING {
			return arrow.BinaryTypes.String // category names are short, so they do not need 64-bit offsets
		}
		return topicStorageType(t.ValueType)
	case *arrow.RunEndEncodedType:
		return topicStorageType(t.Encoded())
	case arrow.ExtensionType:
		if t.ExtensionName() == "arrow.uuid" {
			return arrow.BinaryTypes.String
		}
		return topicStorageType(t.StorageType())
	case *arrow.StringViewType, *arrow.NullType:
		return arrow.BinaryTypes.String
	case *arrow.BinaryViewType:
		return arrow.BinaryTypes.Binary
	case arrow.DecimalType:
		if t.GetScale() <= 0 {
			return arrow.PrimitiveTypes.Int64
		}
		return arrow.PrimitiveTypes.Float64
	case *arrow.Float16Type:
		return arrow.PrimitiveTypes.Float32
	case *arrow.MapType:
		return topicStorageListType(arrow.StructOf(t.KeyField(), t.ItemField()), nil)
	case *arrow.ListType:
		return topicStorageListType(t.Elem(), t)
	case *arrow.LargeListType:
		return topicStorageListType(t.Elem(), t)
	case *arrow.ListViewType:
		return topicStorageListType(t.Elem(), nil)
	case *arrow.LargeListViewType:
		return topicStorageListType(t.Elem(), nil)
	case *arrow.FixedSizeListType:
		return topicStorageListType(t.Elem(), t)
	case *arrow.StructType:
		if inner := unwrapLegacyParquetList(t); inner != nil {
			return topicStorageType(inner)
		}
		fields := t.Fields()
		same := true
		for i, f := range fields {
			p := topicStorageType(f.Type)
			if p == nil {
				return nil
			}
			same = same && p == f.Type
			fields[i].Type = p
		}
		if !same {
			return typeIfTopicSupports(arrow.StructOf(fields...))
		}
	}
	return typeIfTopicSupports(t)
}

// unwrapLegacyParquetList returns the list that t wraps, or nil. Old Parquet files wrap each nested list in a struct with one field
// named "array".
func unwrapLegacyParquetList(t *arrow.StructType) arrow.DataType {
	if t.NumFields() == 1 && t.Field(0).Name == "array" {
		if l, ok := t.Field(0).Type.(arrow.ListLikeType); ok {
			return l
		}
	}
	return nil
}

// topicStorageListType returns a list type whose element is topicStorageType(elem). The second argument is the original list type, or
// nil. If it is given and the element type does not change, topicStorageListType returns it.
func topicStorageListType(elem, was arrow.DataType) arrow.DataType {
	p := topicStorageType(elem)
	switch {
	case p == nil:
		return nil
	case was != nil && p == elem:
		return typeIfTopicSupports(was)
	}
	return typeIfTopicSupports(arrow.ListOf(p))
}

// typeIfTopicSupports returns t if a topic can have a column of that type, and nil otherwise.
func typeIfTopicSupports(t arrow.DataType) arrow.DataType {
	if _, err := rows.Check(arrow.NewSchema([]arrow.Field{{Name: "c", Type: t}}, nil)); err != nil {
		return nil
	}
	return t
}

// A valueError describes a value of a typed file that its column cannot hold.
type valueError struct {
	row    int // index of the row in its batch
	column string
	err    error
}

func (e *valueError) Error() string { return fmt.Sprintf("column %q: %v", e.column, e.err) }

// convertArray returns the values of column c, given the file's array that holds them. The caller releases the result.
func convertArray(a arrow.Array, c *typedFileColumn, mem memory.Allocator) (arrow.Array, error) {
	if len(c.path) == 0 && c.how.unit == "" && arrow.TypeEqual(a.DataType(), c.field.Type) {
		a.Retain()
		return a, nil
	}
	b := array.NewBuilder(mem, c.field.Type)
	defer b.Release()
	b.Reserve(a.Len())
	put, err := valueAppender(a, b, c.path, c.how)
	if err != nil {
		return nil, err
	}
	for i := range a.Len() {
		if err := put(i); err != nil {
			return nil, &valueError{i, c.field.Name, err}
		}
	}
	return b.NewArray(), nil
}

// valueAppender returns a function that appends value i of a to b. path selects a member of each struct, from the outermost.
func valueAppender(a arrow.Array, b array.Builder, path []int, how parseSettings) (func(i int) error, error) {
	var put func(i int) error
	list := func(values arrow.Array, lb array.ListLikeBuilder, begin func(), bounds func(i int) (int64, int64)) error {
		elem, err := valueAppender(values, lb.ValueBuilder(), path, how)
		put = func(i int) error {
			begin()
			for k, to := bounds(i); k < to; k++ {
				if err := elem(int(k)); err != nil {
					return err
				}
			}
			return nil
		}
		return err
	}
	var err error
	switch a := a.(type) {
	case *array.Dictionary:
		var value func(int) error
		value, err = valueAppender(a.Dictionary(), b, path, how)
		put = func(i int) error { return value(a.GetValueIndex(i)) }
	case *array.RunEndEncoded:
		value, err := valueAppender(a.Values(), b, path, how)
		return func(i int) error { return value(a.GetPhysicalIndex(i)) }, err
	case array.ExtensionArray:
		if b.Type().ID() != arrow.STRING || a.DataType().(arrow.ExtensionType).ExtensionName() != "arrow.uuid" {
			return valueAppender(a.Storage(), b, path, how)
		}
		put = func(i int) error { return b.AppendValueFromString(a.ValueStr(i)) }
	case *array.Null:
		put = func(int) error { b.AppendNull(); return nil }
	case array.ListLike:
		lb, ok := b.(array.ListLikeBuilder)
		if !ok {
			break
		}
		err = list(a.ListValues(), lb, func() { beginListValue(lb) }, a.ValueOffsets)
	case *array.Struct:
		if unwrapLegacyParquetList(a.DataType().(*arrow.StructType)) != nil {
			return valueAppender(a.Field(0), b, path, how)
		}
		if len(path) > 0 {
			put, err = valueAppender(a.Field(path[0]), b, path[1:], how)
			break
		}
		sb, ok := b.(*array.StructBuilder)
		if !ok {
			break
		}
		members := make([]func(int) error, a.NumField())
		for k := range members {
			if members[k], err = valueAppender(a.Field(k), sb.FieldBuilder(k), path, how); err != nil {
				return nil, err
			}
		}
		put = func(i int) error {
			sb.Append(true)
			for _, m := range members {
				if err := m(i); err != nil {
					return err
				}
			}
			return nil
		}
	}
	if put == nil && err == nil {
		put = scalarAppender(a, b, how)
	}
	return func(i int) error {
		if a.IsNull(i) {
			b.AppendNull()
			return nil
		}
		return put(i)
	}, err
}

func beginListValue(b array.ListLikeBuilder) {
	if b, ok := b.(interface{ Append(bool) }); ok {
		b.Append(true)
	}
}

// valueCopier returns a function that appends value i of a to b, which has the same type. It returns nil for rarer types.
func valueCopier(a arrow.Array, b array.Builder) func(i int) error {
	switch a := a.(type) {
	case *array.Binary:
		return func(i int) error { b.(*array.BinaryBuilder).Append(a.Value(i)); return nil }
	case *array.FixedSizeBinary:
		return func(i int) error { b.(*array.FixedSizeBinaryBuilder).Append(a.Value(i)); return nil }
	case *array.Int64:
		return func(i int) error { b.(*array.Int64Builder).Append(a.Value(i)); return nil }
	case *array.Float64:
		return func(i int) error { b.(*array.Float64Builder).Append(a.Value(i)); return nil }
	}
	return nil
}

// byteStrings is an array of binary values.
type byteStrings interface {
	arrow.Array
	Value(i int) []byte
}

// floatDigits is the number of decimal digits that a float64 always preserves.
const floatDigits = 15

// decimalFormatter returns a function that formats value i of a exactly, and a long whole number without a fraction. It
// returns nil unless a holds decimals.
func decimalFormatter(a arrow.Array) func(i int) string {
	var format func(i int, scale int32) string
	switch a := a.(type) {
	case *array.Decimal32:
		format = func(i int, scale int32) string { return a.Value(i).ToString(scale) }
	case *array.Decimal64:
		format = func(i int, scale int32) string { return a.Value(i).ToString(scale) }
	case *array.Decimal128:
		format = func(i int, scale int32) string { return a.Value(i).ToString(scale) }
	case *array.Decimal256:
		format = func(i int, scale int32) string { return a.Value(i).ToString(scale) }
	default:
		return nil
	}
	scale := a.DataType().(arrow.DecimalType).GetScale()
	return func(i int) string {
		text := format(i, scale)
		if whole, fraction, _ := strings.Cut(text, "."); len(whole) > floatDigits && strings.Trim(fraction, "0") == "" {
			return whole
		}
		return text
	}
}

// scalarAppender returns a function that appends the scalar value i of a to b. It copies the value directly if possible, and
// otherwise converts it through its text form.
func scalarAppender(a arrow.Array, b array.Builder, how parseSettings) func(i int) error {
	if put := valueCopier(a, b); put != nil && how.unit == "" && arrow.TypeEqual(a.DataType(), b.Type()) {
		return put
	}
	if values, ok := a.(byteStrings); ok && isStringType(b.Type()) {
		return func(i int) error {
			if !utf8.Valid(values.Value(i)) {
				return errors.New("the value is not text in UTF-8, as the column's first values are")
			}
			return b.AppendValueFromString(string(values.Value(i)))
		}
	}
	switch a := a.(type) {
	case *array.BinaryView:
		if b, ok := b.(*array.BinaryBuilder); ok {
			return func(i int) error { b.Append(a.Value(i)); return nil }
		}
	case *array.Float16:
		if b, ok := b.(*array.Float32Builder); ok {
			return func(i int) error { b.Append(a.Value(i).Float32()); return nil }
		}
	case *array.Float32:
		if b, ok := b.(*array.Float64Builder); ok && how.unit == "" {
			return func(i int) error { b.Append(float64(a.Value(i))); return nil }
		}
	case *array.Timestamp:
		if to, ok := b.Type().(*arrow.TimestampType); ok {
			from := a.DataType().(*arrow.TimestampType).Unit
			return func(i int) error {
				v, err := arrow.TimestampFromTime(a.Value(i).ToTime(from), to.Unit)
				b.(*array.TimestampBuilder).Append(v)
				return err
			}
		}
	}
	parse := parserForType(b.Type(), how)
	if parse == nil {
		return func(i int) error { return b.AppendValueFromString(a.ValueStr(i)) }
	}
	add := cellAppender(b)
	var c cell
	write := decimalFormatter(a) // ValueStr rounds decimals
	if write == nil {
		write = a.ValueStr
	}
	return func(i int) error {
		text := write(i)
		if a.DataType().ID() == arrow.FLOAT64 || a.DataType().ID() == arrow.FLOAT32 {
			var v float64
			if json.Unmarshal([]byte(text), &v) != nil || math.IsNaN(v) {
				b.AppendNull() // NaN and infinities become null
				return nil
			}
		}
		c.reset()
		if what := parse([]byte(text), &c); what != "" {
			return errors.New(what)
		}
		add(&c)
		return nil
	}
}
