package file

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// This file chooses the columns that a typed file, such as Arrow or Parquet, gives a topic.

// typedFileColumn maps a column of a typed file, or a member of it, to its output field.
type typedFileColumn struct {
	at    int   // index of the column in the file
	path  []int // index of the member in each struct, from the outermost; empty for a whole column
	field arrow.Field
	how   parseSettings // settings for the values that are converted through their text
}

// membersOf returns the members of a struct, or a list of each member for a list of structs. It returns nil for other types.
func membersOf(t arrow.DataType) []arrow.Field {
	switch t := t.(type) {
	case *arrow.StructType:
		if inner := unwrapLegacyParquetList(t); inner != nil {
			return membersOf(inner)
		}
		return t.Fields()
	case *arrow.MapType:
	case arrow.ListLikeType:
		members := membersOf(t.Elem())
		for i := range members {
			members[i].Type = arrow.ListOf(members[i].Type)
		}
		return members
	}
	return nil
}

// appendFlattened appends c to cols. In place of a struct a it appends the members, such as a.b, unless the options know it as a whole.
func appendFlattened(cols []typedFileColumn, c typedFileColumn, opts *Options) []typedFileColumn {
	members, name := membersOf(c.field.Type), c.field.Name
	if len(members) == 0 || membersOf(opts.specifiedColumnType(name)) != nil ||
		slices.ContainsFunc(opts.Columns, func(d ColumnType) bool { return d.Name == name }) {
		return append(cols, c)
	}
	for k, m := range members {
		member := arrow.Field{Name: name + "." + m.Name, Type: m.Type, Nullable: true}
		cols = appendFlattened(cols, typedFileColumn{at: c.at, path: append(slices.Clip(c.path), k), field: member}, opts)
	}
	return cols
}

// chooseOutputColumns chooses the output name and type of each column in schema. The warnings report renamed and omitted
// columns. first returns the file's first rows, or nil; it is called only if a type depends on the values.
func chooseOutputColumns(name string, schema *arrow.Schema, first func() arrow.RecordBatch, opts *Options) (cols []typedFileColumn, warnings []string, err error) {
	all := make([]typedFileColumn, 0, schema.NumFields())
	for i, f := range schema.Fields() {
		all = appendFlattened(all, typedFileColumn{at: i, field: f}, opts)
	}
	names := make([]string, len(all))
	for i, c := range all {
		names[i] = c.field.Name
	}
	names, warnings = makeNamesUnique(names, func(int) bool { return false })
	warnings = append(warnings, matchKnownNames(names, opts)...)
	described := map[string]ColumnType{}
	for _, c := range opts.Columns {
		described[c.Name] = c
		if !slices.Contains(names, c.Name) {
			return nil, nil, unknownColumnError(name, c, names)
		}
	}
	cols = all[:0]
	for i, c := range all {
		c.field.Name = names[i]
		f := c.field
		d, isDescribed := described[f.Name]
		if isDescribed && d.Type == nil {
			continue
		}
		switch given := opts.specifiedColumnType(f.Name); {
		case c.chooseType(given, isDescribed, first, opts):
		case isDescribed:
			return nil, nil, &tidemill.InputError{Place: d.Place, What: fmt.Sprintf("column %q of %s holds %s, which cannot be read as %s", f.Name, name, f.Type, rows.TypeName(given)), Remedy: "leave the line out, or write skip"}
		case c.field.Type == nil:
			warnings = append(warnings, fmt.Sprintf("column %q is left out: topics do not support %s", f.Name, truncateText(f.Type.String())))
			continue
		}
		if err := c.setUnitAndZone(f, opts); err != nil {
			return nil, nil, fmt.Errorf("%s: %w", name, err)
		}
		cols = append(cols, c)
	}
	if len(cols) == 0 {
		return nil, nil, &tidemill.InputError{Place: tidemill.Place{File: name}, What: "no column can be stored: " + strings.Join(warnings, "; "), Remedy: "cast one to a number, a text or a time"}
	}
	return cols, warnings, nil
}

// chooseType replaces the file's type in c.field with the output type, or with nil if there is none. It reports whether that is
// the type given, which may be nil.
func (c *typedFileColumn) chooseType(given arrow.DataType, isDescribed bool, first func() arrow.RecordBatch, opts *Options) bool {
	f := &c.field
	inFile, leaf := f.Type, leafType(f.Type)
	c.how = parseSettings{mark: '.', lossless: !opts.hasUserDeclaredType(f.Name)}
	if given != nil && arrow.TypeEqual(given, inFile) {
		f.Type, f.Nullable = given, f.Nullable || isDescribed
		return true
	}
	f.Type = topicStorageType(inFile)
	decimal, isDecimal := leaf.(arrow.DecimalType)
	if f.Type != nil && ((isDecimal && decimal.GetPrecision()-decimal.GetScale() > floatDigits) || isBinaryType(leaf)) {
		if rec := first(); rec != nil {
			f.Type = withLeafType(f.Type, typeOfValues(leafValues(rec.Column(c.at), c.path), leafType(f.Type)))
		}
	}
	if given == nil || f.Type == nil {
		return false
	}
	hasNoType := leaf.ID() == arrow.NULL && (inFile.ID() == arrow.NULL || given.ID() == arrow.LIST || given.ID() == arrow.LARGE_LIST)
	isWhole := isDecimal && !arrow.IsFloating(leafType(f.Type).ID()) // such numbers may be ids, which other files give as texts
	wider := rows.CommonType(given, f.Type)
	bothAreIntegers := arrow.IsInteger(given.ID()) && arrow.IsInteger(f.Type.ID()) // those with and without a sign do not become floats
	if !hasNoType && !isDescribed && wider != nil && opts.widens(f.Name, given, wider) && bothAreIntegers == arrow.IsInteger(wider.ID()) {
		f.Type = wider
		return false
	}
	if !hasNoType && !canConvertType(f.Type, given, isDescribed || isWhole) {
		return false
	}
	f.Type, f.Nullable = given, f.Nullable || isDescribed || hasNoType
	return true
}

// widens reports whether a column keeps its own type, so that the type given for it is widened instead.
func (o *Options) widens(name string, given, own arrow.DataType) bool {
	if !rows.CanWiden(given, own) {
		return false
	}
	if _, isList := given.(arrow.ListLikeType); isList {
		return true
	}
	losesValues := arrow.IsInteger(given.ID()) || given.ID() == arrow.DATE32
	return losesValues && o.Widen && name != o.Key && !slices.Contains(o.NeverWiden, name)
}

// setUnitAndZone sets the metadata of c.field, and the conversion to the unit of the topic or model. f is the file's field.
func (c *typedFileColumn) setUnitAndZone(f arrow.Field, opts *Options) error {
	earlier, id := opts.topicColumn(f.Name), c.field.Type.ID()
	c.field.Metadata = rows.KeptMetadata(f)
	own, known := rows.Unit(f), opts.knownUnit(f.Name)
	switch {
	case id == arrow.TIMESTAMP && arrow.IsInteger(f.Type.ID()): // only numbers such as 20260301 are converted
		c.how.times = cmp.Or(timeKindOf(earlier), localTimes)
		c.field = c.how.times.mark(c.field)
	case id == arrow.TIMESTAMP:
		if isStringType(f.Type) {
			c.how.times = timeKindOf(earlier)
		}
		c.field = cmp.Or(timeKindOf(f), timeKindOf(earlier)).mark(c.field)
	case (arrow.IsInteger(id) || arrow.IsFloating(id)) && own != known && canConvertUnit(own, known):
		c.how.unit, c.how.bareUnit, c.field.Metadata = known, own, rows.UnitMetadata(known)
	}
	if earlier.Type == nil {
		return nil
	}
	return rows.CheckUnitAndZone(earlier, c.field)
}

// leafType returns the type of the values within the lists, dictionaries and extension types of t.
func leafType(t arrow.DataType) arrow.DataType {
	switch t := t.(type) {
	case arrow.ListLikeType:
		return leafType(t.Elem())
	case *arrow.DictionaryType:
		return leafType(t.ValueType)
	case arrow.ExtensionType:
		return leafType(t.StorageType())
	}
	return t
}

// withLeafType returns t with another type for the values within its lists.
func withLeafType(t, leaf arrow.DataType) arrow.DataType {
	if leafType(t) == leaf {
		return t
	}
	if l, ok := t.(arrow.ListLikeType); ok {
		return arrow.ListOf(withLeafType(l.Elem(), leaf))
	}
	return leaf
}

// leafValues is like leafType, for the member of an array that path selects.
func leafValues(a arrow.Array, path []int) arrow.Array {
	switch a := a.(type) {
	case array.ListLike:
		return leafValues(a.ListValues(), path)
	case *array.Dictionary:
		return leafValues(a.Dictionary(), path)
	case array.ExtensionArray:
		return leafValues(a.Storage(), path)
	case *array.Struct:
		if unwrapLegacyParquetList(a.DataType().(*arrow.StructType)) != nil {
			return leafValues(a.Field(0), path)
		}
		return leafValues(a.Field(path[0]), path[1:])
	}
	return a
}

func isBinaryType(t arrow.DataType) bool {
	return t.ID() == arrow.BINARY || t.ID() == arrow.LARGE_BINARY || t.ID() == arrow.BINARY_VIEW
}

// typeOfValues returns the type for decimals or bytes, which is usual unless their values need another. Decimals that a float would
// round get the type that they have in CSV. Bytes are text if all of them are, as in Parquet's JSON type and unannotated strings.
func typeOfValues(a arrow.Array, usual arrow.DataType) arrow.DataType {
	if format := decimalFormatter(a); format != nil {
		var e columnTypeEvidence
		for i := range a.Len() {
			if a.IsValid(i) {
				e.addText([]byte(format(i)))
			}
		}
		if e.huge+e.wide == 0 {
			return usual
		}
		t, _ := e.chooseType()
		return t
	}
	values, ok := a.(byteStrings)
	if !ok || a.NullN() == a.Len() {
		return usual
	}
	isBinary := func(r rune) bool { return unicode.IsControl(r) && !unicode.IsSpace(r) }
	for i := range a.Len() {
		if v := values.Value(i); a.IsValid(i) && (!utf8.Valid(v) || bytes.ContainsFunc(v, isBinary)) {
			return usual
		}
	}
	return arrow.BinaryTypes.String
}

// canConvertType reports whether values of type from may be converted to type to. If the user declared the type, any
// conversion between simple types is allowed. Otherwise only conversions within one class of types, and from integers
// to floats, are allowed. Lists and structs are converted as their parts are.
func canConvertType(from, to arrow.DataType, declared bool) bool {
	switch to := to.(type) {
	case *arrow.ListType, *arrow.LargeListType:
		l, ok := from.(arrow.ListLikeType)
		elem := to.(arrow.ListLikeType).ElemField()
		return ok && (elem.Nullable || !l.ElemField().Nullable) && canConvertType(l.Elem(), elem.Type, declared)
	case *arrow.StructType:
		s, ok := from.(*arrow.StructType)
		return ok && slices.EqualFunc(s.Fields(), to.Fields(), func(a, b arrow.Field) bool {
			return a.Name == b.Name && (b.Nullable || !a.Nullable) && canConvertType(a.Type, b.Type, false)
		})
	}
	if arrow.TypeEqual(from, to) {
		return true
	}
	if parserForType(to, parseSettings{}) == nil {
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
