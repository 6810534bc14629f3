package rows

import (
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
)

// MaxColumns is the maximum number of columns in a topic.
const MaxColumns = 4096

// Check validates the schema of a topic and returns it without metadata, except for the part that
// KeptMetadata returns. It returns tidemill.ErrInvalid, naming the column, if a name is empty or repeated or a type is unsupported. The
// unsupported types include dictionary, union, extension, view, run-end encoded and null.
func Check(schema *arrow.Schema) (*arrow.Schema, error) {
	if schema == nil || schema.NumFields() == 0 {
		return nil, tidemill.Invalid("the schema has no columns", "define at least one column")
	}
	if n := schema.NumFields(); n > MaxColumns {
		return nil, tidemill.Invalid("the schema has %d columns, more than %d", "put wide features into list columns", n, MaxColumns)
	}
	seen := make(map[string]bool, schema.NumFields())
	fields := make([]arrow.Field, schema.NumFields())
	for i, f := range schema.Fields() {
		if f.Name == "" {
			return nil, tidemill.Invalid("column %d has no name", "name it", i+1)
		}
		if seen[f.Name] {
			return nil, tidemill.Invalid("column %q appears twice", "rename one", f.Name)
		}
		seen[f.Name] = true
		if t := firstUnsupportedType(f.Type, 0); t != nil {
			return nil, tidemill.Invalid("column %q has type %s, which topics do not support", "cast it to a plain type, such as utf8", f.Name, t)
		}
		fields[i] = arrow.Field{Name: f.Name, Type: f.Type, Nullable: f.Nullable, Metadata: KeptMetadata(f)}
	}
	return arrow.NewSchema(fields, nil), nil
}

// maxDepth is the maximum nesting depth of lists and structs.
const maxDepth = 16

// firstUnsupportedType returns the first type within t that topics do not support, or nil.
func firstUnsupportedType(t arrow.DataType, depth int) arrow.DataType {
	if t == nil {
		return arrow.Null
	}
	if depth > maxDepth {
		return t
	}
	switch t := t.(type) {
	case *arrow.BooleanType, *arrow.BinaryType, *arrow.LargeBinaryType, *arrow.StringType, *arrow.LargeStringType:
		return nil
	case *arrow.ListType:
		return firstUnsupportedType(t.Elem(), depth+1)
	case *arrow.LargeListType:
		return firstUnsupportedType(t.Elem(), depth+1)
	case *arrow.FixedSizeListType:
		if t.Len() == 0 {
			return t
		}
		return firstUnsupportedType(t.Elem(), depth+1)
	case *arrow.StructType:
		if t.NumFields() == 0 {
			return t
		}
		for _, f := range t.Fields() {
			if u := firstUnsupportedType(f.Type, depth+1); u != nil {
				return u
			}
		}
		return nil
	case *arrow.DictionaryType, arrow.ExtensionType, arrow.BinaryViewDataType, *arrow.MapType:
		return t
	case arrow.FixedWidthDataType:
		if t.BitWidth() > 0 && t.BitWidth()%8 == 0 {
			return nil
		}
	}
	return t
}

// SchemaFingerprint returns a hash of the columns' names, types and nullability, in column order. It is never 0.
func SchemaFingerprint(schema *arrow.Schema) uint64 {
	h := xxh3.New()
	for _, f := range schema.Fields() {
		fmt.Fprintf(h, "%q %s %v\n", f.Name, f.Type, f.Nullable)
	}
	return max(h.Sum64(), 1)
}

// Same reports whether a and b have the same columns in the same order, metadata aside.
func Same(a, b *arrow.Schema) bool {
	if a == b {
		return true
	}
	if a.NumFields() != b.NumFields() {
		return false
	}
	for i := range a.NumFields() {
		f, g := a.Field(i), b.Field(i)
		if f.Name != g.Name || f.Nullable != g.Nullable || !arrow.TypeEqual(f.Type, g.Type) {
			return false
		}
	}
	return true
}

// CheckSchemaFitsTopic returns nil if rows with schema may be appended to a topic whose schema is topic: they pass
// CheckTypesFitTopic, and each column passes CheckUnitAndZone.
func CheckSchemaFitsTopic(topic, schema *arrow.Schema) error {
	if err := CheckTypesFitTopic(topic, schema); err != nil {
		return err
	}
	for _, f := range schema.Fields() {
		if err := CheckUnitAndZone(topic.Field(topic.FieldIndices(f.Name)[0]), f); err != nil {
			return err
		}
	}
	return nil
}

// CheckTypesFitTopic returns nil if each column of schema exists in topic with the same or a wider type, and the omitted
// columns are nullable.
func CheckTypesFitTopic(topic, schema *arrow.Schema) error {
	_, err := mapTopicColumnsToSchema(topic, schema)
	return err
}

// EvolveSchema returns a topic's schema after columns were added or widened. want must begin with the topic's columns, each
// with the same or a wider type, and any further columns must be nullable. If want is a prefix of topic, because
// another client has already added columns, the result is topic.
func EvolveSchema(topic, want *arrow.Schema) (*arrow.Schema, error) {
	want, err := Check(want)
	if err != nil {
		return nil, err
	}
	// Existing columns keep the topic's nullability; the caller cannot change it.
	fields, wider := append([]arrow.Field(nil), topic.Fields()...), false
	for i := range want.NumFields() {
		w := want.Field(i)
		if i >= topic.NumFields() {
			if topic.HasField(w.Name) {
				return nil, tidemill.Invalid("column %q is at a different position in the topic", "keep the topic's columns first, in their order", w.Name)
			}
			if !w.Nullable {
				return nil, tidemill.Invalid("new column %q is not nullable, but older rows lack it", "make it nullable", w.Name)
			}
			continue
		}
		t := topic.Field(i)
		if t.Name != w.Name {
			return nil, tidemill.Invalid("column %d is %q in the topic and %q here", "add columns at the end only; none can be renamed, moved or dropped", i+1, t.Name, w.Name)
		}
		switch {
		case arrow.TypeEqual(t.Type, w.Type):
		case CanWiden(t.Type, w.Type):
			fields[i].Type, wider = w.Type, true
		default:
			return nil, typeError(w.Name, t.Type, w.Type)
		}
	}
	if want.NumFields() <= topic.NumFields() && !wider {
		return topic, nil
	}
	if want.NumFields() > topic.NumFields() {
		fields = append(fields, want.Fields()[topic.NumFields():]...)
	}
	return arrow.NewSchema(fields, nil), nil
}

func typeError(column string, topic, got arrow.DataType) error {
	return tidemill.Invalid("column %q is %s in the topic and %s here", "cast it, or use another column name", column, topic, got)
}

// mapTopicColumnsToSchema returns, for each column of topic, its index in schema or -1.
func mapTopicColumnsToSchema(topic, schema *arrow.Schema) ([]int, error) {
	for _, f := range schema.Fields() {
		at := topic.FieldIndices(f.Name)
		if len(at) == 0 {
			var names []string
			for _, t := range topic.Fields() {
				names = append(names, t.Name)
			}
			remedy := "add it to the topic first (evolve), or leave it out"
			if near := tidemill.Nearest(f.Name, names); near != "" {
				remedy += fmt.Sprintf("; the nearest column is %q", near)
			}
			return nil, tidemill.Invalid("the topic has no column %q", remedy, f.Name)
		}
		if t := topic.Field(at[0]); !arrow.TypeEqual(t.Type, f.Type) && !CanWiden(f.Type, t.Type) {
			return nil, typeError(f.Name, t.Type, f.Type)
		}
	}
	idx := make([]int, topic.NumFields())
	for i, t := range topic.Fields() {
		at := schema.FieldIndices(t.Name)
		switch {
		case len(at) == 1:
			idx[i] = at[0]
		case len(at) > 1:
			return nil, tidemill.Invalid("column %q appears twice", "rename one", t.Name)
		case !t.Nullable:
			return nil, tidemill.Invalid("column %q is missing and not nullable", "add the column", t.Name)
		default:
			idx[i] = -1
		}
	}
	return idx, nil
}

// WithColumns returns rec with further columns. The caller releases the result, and still owns the arguments.
func WithColumns(rec arrow.RecordBatch, names []string, columns []arrow.Array) arrow.RecordBatch {
	if len(names) == 0 {
		rec.Retain()
		return rec
	}
	fields := rec.Schema().Fields()
	for i, name := range names {
		fields = append(fields, arrow.Field{Name: name, Type: columns[i].DataType(), Nullable: true})
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), slices.Concat(rec.Columns(), columns), rec.NumRows())
}
