package file

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/zone"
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

// typedFileColumn maps a column of a typed file, such as Arrow or Parquet, to its output field.
type typedFileColumn struct {
	at    int // index of the column in the file
	field arrow.Field
}

// chooseOutputColumns chooses the output name and type of each column in schema. The warnings report renamed and omitted
// columns.
func chooseOutputColumns(name string, schema *arrow.Schema, opts *Options) (cols []typedFileColumn, warnings []string, err error) {
	described := map[string]ColumnType{}
	names := make([]string, schema.NumFields())
	for i, f := range schema.Fields() {
		names[i] = f.Name
	}
	names, warnings = makeNamesUnique(names, func(int) bool { return false })
	warnings = append(warnings, matchKnownNames(names, opts)...)
	for _, c := range opts.Columns {
		described[c.Name] = c
		if !slices.Contains(names, c.Name) {
			return nil, nil, unknownColumnError(name, c, names)
		}
	}
	for i, f := range schema.Fields() {
		f.Name = names[i]
		d, isDescribed := described[f.Name]
		if isDescribed && d.Type == nil {
			continue
		}
		c := typedFileColumn{at: i, field: arrow.Field{Name: f.Name, Type: topicStorageType(f.Type), Nullable: f.Nullable}}
		given := opts.specifiedColumnType(f.Name)
		switch {
		case given != nil && (arrow.TypeEqual(given, f.Type) || canConvertType(c.field.Type, given, isDescribed)):
			c.field.Type, c.field.Nullable = given, f.Nullable || isDescribed
			if arrow.IsInteger(f.Type.ID()) && given.ID() == arrow.TIMESTAMP { // only numbers such as 20260301 are converted
				c.field = zone.MarkColumnAsLocalTime(c.field)
			}
		case isDescribed:
			return nil, nil, &tidemill.InputError{Place: d.Place, What: fmt.Sprintf("column %q of %s holds %s, which cannot be read as %s", f.Name, name, f.Type, rows.TypeName(given)), Remedy: "leave the line out, or write skip"}
		case c.field.Type == nil:
			warnings = append(warnings, fmt.Sprintf("column %q is left out: topics do not support %s", f.Name, truncateText(f.Type.String())))
			continue
		}
		cols = append(cols, c)
	}
	if len(cols) == 0 {
		return nil, nil, &tidemill.InputError{Place: tidemill.Place{File: name}, What: "no column can be stored: " + strings.Join(warnings, "; "), Remedy: "cast one to a number, a text or a time"}
	}
	return cols, warnings, nil
}

// canConvertType reports whether values of type from may be converted to type to. If the user declared the type, any
// conversion between simple types is allowed. Otherwise only conversions within one class of types, and from integers
// to floats, are allowed.
func canConvertType(from, to arrow.DataType, declared bool) bool {
	if from == nil || parserForType(to, parseSettings{}) == nil || to.ID() == arrow.LIST {
		return false
	}
	class := func(t arrow.DataType) int {
		switch id := t.ID(); {
		case id == arrow.STRING || id == arrow.LARGE_STRING:
			return 1
		case arrow.IsInteger(id):
			return 2
		case arrow.IsFloating(id):
			return 3
		case id == arrow.TIMESTAMP || id == arrow.DATE32 || id == arrow.DATE64:
			return 4
		case id == arrow.BOOL:
			return 5
		}
		return 0
	}
	a, b := class(from), class(to)
	return a > 0 && b > 0 && (declared || a == b || a == 2 && b == 3)
}

func unknownColumnError(name string, c ColumnType, names []string) error {
	remedy := "the columns are " + truncateText(strings.Join(names, ", "))
	if near := tidemill.Nearest(c.Name, names); near != "" {
		remedy = fmt.Sprintf("did you mean %q?", near)
	}
	return &tidemill.InputError{Place: c.Place, What: fmt.Sprintf("%s has no column %q", name, c.Name), Remedy: remedy}
}

// convertArray returns the array converted to type to, or the array itself if it already has that type. The caller releases
// the result.
func convertArray(a arrow.Array, to arrow.DataType, mem memory.Allocator) (arrow.Array, error) {
	if arrow.TypeEqual(a.DataType(), to) {
		a.Retain()
		return a, nil
	}
	b := array.NewBuilder(mem, to)
	defer b.Release()
	b.Reserve(a.Len())
	put, err := valueAppender(a, b)
	if err != nil {
		return nil, err
	}
	for i := range a.Len() {
		if err := put(i); err != nil {
			return nil, fmt.Errorf("value %d: %w", i, err)
		}
	}
	return b.NewArray(), nil
}

// valueAppender returns a function that appends value i of a to b.
func valueAppender(a arrow.Array, b array.Builder) (func(i int) error, error) {
	var put func(i int) error
	list := func(values arrow.Array, lb array.ListLikeBuilder, begin func(), bounds func(i int) (int64, int64)) error {
		elem, err := valueAppender(values, lb.ValueBuilder())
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
		value, err = valueAppender(a.Dictionary(), b)
		put = func(i int) error { return value(a.GetValueIndex(i)) }
	case *array.RunEndEncoded:
		value, err := valueAppender(a.Values(), b)
		return func(i int) error { return value(a.GetPhysicalIndex(i)) }, err
	case array.ExtensionArray:
		if b.Type().ID() != arrow.STRING || a.DataType().(arrow.ExtensionType).ExtensionName() != "arrow.uuid" {
			return valueAppender(a.Storage(), b)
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
			return valueAppender(a.Field(0), b)
		}
		sb, ok := b.(*array.StructBuilder)
		if !ok {
			break
		}
		members := make([]func(int) error, a.NumField())
		for k := range members {
			if members[k], err = valueAppender(a.Field(k), sb.FieldBuilder(k)); err != nil {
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
		put = scalarAppender(a, b)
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

// scalarAppender returns a function that appends the scalar value i of a to b. It copies the value directly if possible, and
// otherwise converts it through its text form.
func scalarAppender(a arrow.Array, b array.Builder) func(i int) error {
	if arrow.TypeEqual(a.DataType(), b.Type()) {
		switch a := a.(type) {
		case *array.Binary:
			return func(i int) error { b.(*array.BinaryBuilder).Append(a.Value(i)); return nil }
		case *array.FixedSizeBinary:
			return func(i int) error { b.(*array.FixedSizeBinaryBuilder).Append(a.Value(i)); return nil }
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
		if b, ok := b.(*array.Float64Builder); ok {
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
	parse := parserForType(b.Type(), parseSettings{mark: '.'})
	if parse == nil {
		return func(i int) error { return b.AppendValueFromString(a.ValueStr(i)) }
	}
	add := cellAppender(b)
	var c cell
	write := a.ValueStr
	switch a := a.(type) { // ValueStr rounds decimals, so format them exactly
	case *array.Decimal32:
		write = func(i int) string { return a.Value(i).ToString(a.DataType().(arrow.DecimalType).GetScale()) }
	case *array.Decimal64:
		write = func(i int) string { return a.Value(i).ToString(a.DataType().(arrow.DecimalType).GetScale()) }
	case *array.Decimal128:
		write = func(i int) string { return a.Value(i).ToString(a.DataType().(arrow.DecimalType).GetScale()) }
	case *array.Decimal256:
		write = func(i int) string { return a.Value(i).ToString(a.DataType().(arrow.DecimalType).GetScale()) }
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
			return fmt.Errorf("%s", what)
		}
		add(&c)
		return nil
	}
}
