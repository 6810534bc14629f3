package kafka

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// valueKind classifies a value independently of its serialization format.
type valueKind uint8

const (
	kindNone valueKind = iota // a field that no column can hold, or a null value
	kindBool
	kindInt32
	kindInt64
	kindFloat32
	kindFloat64
	kindText
	kindEnum // an enum symbol, which has both a name and a number
	kindBytes
	kindDecimal
	kindTime
	kindInts
	kindFloats
	kindTexts
	kindRecord
)

// A dataType is the type of a field in terms that Avro, Protobuf and JSON share. Shapes of records may be recursive. A
// shape does not change once its schema is parsed.
type dataType struct {
	kind   valueKind
	name   string                       // the schema's own word for the type, for messages
	unit   time.Duration                // the unit of a time that is written as a number; 0 if it is written as text
	local  bool                         // whether a time that is written as a number is a local time without a zone
	scale  int                          // number of digits after the point in a decimal, or anyScale
	values *file.JSONFieldTypeInference // the sampled values of an inferred JSON field; nil for other shapes
	wide   bool                         // whether a whole number may not fit into an int64
	marked bool                         // whether an inferred JSON field had a marker for a missing value
	fields []schemaField                // a record's fields, in the schema's order
}

// anyScale marks a decimal type in which each value carries its own scale.
const anyScale = -1 << 30

type schemaField struct {
	name    string
	aliases []string // former names of the field
	shape   *dataType
	number  int                                                  // Protobuf field number
	fill    func(b *fieldSlotBinding, values []fieldValue) error // stores the parts of the field's Avro default that b selects; nil if it is null or absent
}

// maxFields limits the number of fields of a shape that are considered for columns, at all levels together.
const maxFields = 4 * rows.MaxColumns

// mayOverflowInt64 reports whether a decimal is a whole number that may not fit into an int64. precision is 0 if it is unknown.
func mayOverflowInt64(scale int, precision int64) bool {
	return scale == 0 && (precision == 0 || precision > 18)
}

// listKindOf returns the kind of a list whose elements have the given kind, or kindNone if no column can hold such a list.
func listKindOf(item valueKind) valueKind {
	switch item {
	case kindInt32, kindInt64:
		return kindInts
	case kindFloat32, kindFloat64:
		return kindFloats
	case kindText, kindEnum:
		return kindTexts
	}
	return kindNone
}

// logicalTimeUnit returns the unit of a Unix-time logical type of Avro, Kafka Connect or Debezium. It returns 0 for any other
// type.
func logicalTimeUnit(logical string) time.Duration {
	switch strings.TrimPrefix(logical, "local-") {
	case "date", "org.apache.kafka.connect.data.Date", "io.debezium.time.Date":
		return 24 * time.Hour
	case "timestamp-millis", "org.apache.kafka.connect.data.Timestamp", "io.debezium.time.Timestamp":
		return time.Millisecond
	case "timestamp-micros", "io.debezium.time.MicroTimestamp":
		return time.Microsecond
	case "timestamp-nanos", "io.debezium.time.NanoTimestamp":
		return time.Nanosecond
	}
	return 0
}

// isLocalTimeType reports whether a logical type of Avro or Debezium is a number that stands for a local time.
func isLocalTimeType(logical string) bool {
	return strings.HasPrefix(logical, "local-") || strings.HasPrefix(logical, "io.debezium.time.") && strings.HasSuffix(logical, "Timestamp") && !isTextTimeType(logical)
}

// isTextTimeType reports whether a logical type of Debezium is a time that is written as text.
func isTextTimeType(logical string) bool {
	return logical == "io.debezium.time.ZonedTimestamp" || logical == "io.debezium.time.IsoTimestamp" || logical == "io.debezium.time.IsoDate"
}

// variableDecimal is the name of Debezium's record type that holds a decimal's scale and digits.
const variableDecimal = "io.debezium.data.VariableScaleDecimal"

// columnType returns the name of the column type that holds the values of s, or "" if there is none.
func (s *dataType) columnType() string {
	if s.kind == kindDecimal && s.scale == 0 {
		return "int64"
	}
	return map[valueKind]string{
		kindBool: "bool", kindInt32: "int32", kindInt64: "int64", kindFloat32: "float32", kindFloat64: "float64", kindText: "text", kindEnum: "text",
		kindBytes: "bytes", kindDecimal: "float64", kindTime: "timestamp", kindInts: "int64_list", kindFloats: "float64_list", kindTexts: "text_list",
	}[s.kind]
}

// canReadAs reports whether a column of type t can be read from s. Single values may still be out of its range.
func (s *dataType) canReadAs(t arrow.DataType) bool {
	is := func(kinds ...valueKind) bool { return slices.Contains(kinds, s.kind) }
	switch t.ID() {
	case arrow.INT32, arrow.INT64:
		return is(kindBool, kindInt32, kindInt64, kindEnum, kindDecimal) || is(kindTime) && s.unit > 0
	case arrow.FLOAT32, arrow.FLOAT64:
		return is(kindInt32, kindInt64, kindFloat32, kindFloat64, kindDecimal, kindText) || is(kindTime) && s.unit > 0
	case arrow.TIMESTAMP:
		return is(kindTime, kindInt32, kindInt64, kindFloat64, kindText)
	case arrow.STRING:
		return is(kindText, kindEnum, kindInt32, kindInt64, kindDecimal) || is(kindTime) && s.unit == 0
	}
	own := rows.KafkaColumnTypeOf(s.columnType())
	return own != nil && arrow.TypeEqual(own, t)
}

// fieldIndex returns the position of the field with this name or alias, or -1. reader is the same record in the job's own
// schema, whose aliases also apply; it may be nil.
func (s *dataType) fieldIndex(name string, reader *dataType) int {
	if s == nil {
		return -1
	}
	if i := slices.IndexFunc(s.fields, func(f schemaField) bool { return f.name == name }); i >= 0 {
		return i
	}
	var former []string
	if i := reader.fieldIndex(name, nil); i >= 0 {
		former = reader.fields[i].aliases
	}
	return slices.IndexFunc(s.fields, func(f schemaField) bool { return slices.Contains(f.aliases, name) || slices.Contains(former, f.name) })
}

// fieldType returns the type of the record's field with the given name, or nil if there is no such field.
func (s *dataType) fieldType(name string) *dataType {
	if i := s.fieldIndex(name, nil); i >= 0 {
		return s.fields[i].shape
	}
	return nil
}

// findNestedField returns the field with a name such as a.b, and its position at each level. The shape is nil if there is no such field.
func (s *dataType) findNestedField(name string, reader *dataType) (path []int, found *dataType) {
	if i := s.fieldIndex(name, reader); i >= 0 {
		return []int{i}, s.fields[i].shape
	}
	head, rest, dotted := strings.Cut(name, ".")
	i := s.fieldIndex(head, reader)
	if !dotted || i < 0 {
		return nil, nil
	}
	path, found = s.fields[i].shape.findNestedField(rest, reader.fieldType(head))
	return append([]int{i}, path...), found
}

// protoFieldNumbers returns the Protobuf field numbers along a path, as in ColumnSpec.Numbers.
func (s *dataType) protoFieldNumbers(path []int) string {
	numbers := make([]string, len(path))
	for k, i := range path {
		numbers[k], s = strconv.Itoa(s.fields[i].number), s.fields[i].shape
	}
	return strings.Join(numbers, ".")
}

// findByFieldNumbers is like find, for the Protobuf field numbers in ColumnSpec.Numbers.
func (s *dataType) findByFieldNumbers(numbers string) (path []int, found *dataType) {
	for number := range strings.SplitSeq(numbers, ".") {
		i := slices.IndexFunc(s.fields, func(f schemaField) bool { return strconv.Itoa(f.number) == number })
		if i < 0 {
			return nil, nil
		}
		path, s = append(path, i), s.fields[i].shape
	}
	return path, s
}

// A leafField is a field that is not a record, with its full name.
type leafField struct {
	name  string
	shape *dataType
}

// leafFields lists the fields of s and of the records within it, depth first. It stops after maxFields fields.
func (s *dataType) leafFields() []leafField {
	var (
		out     []leafField
		visited int
		walk    func(prefix string, open []*dataType)
	)
	walk = func(prefix string, open []*dataType) {
		for _, f := range open[len(open)-1].fields {
			switch visited++; {
			case visited > maxFields:
				return
			case len(prefix)+len(f.name) > file.MaxName:
				out = append(out, leafField{fmt.Sprintf("%.40s…", cmp.Or(prefix, f.name)), &dataType{name: "its name is too long"}})
			case f.shape.kind != kindRecord:
				out = append(out, leafField{prefix + f.name, f.shape})
			case slices.Contains(open, f.shape):
				out = append(out, leafField{prefix + f.name, &dataType{name: "a record that contains itself"}})
			default:
				walk(prefix+f.name+".", append(open, f.shape))
			}
		}
	}
	walk("", []*dataType{s})
	return out
}

// missingColumnAdvice returns a remedy for a column that s lacks.
func (s *dataType) missingColumnAdvice(column string) string {
	var names []string
	for _, l := range s.leafFields() {
		if strings.HasSuffix(strings.ToLower("."+l.name), strings.ToLower("."+column)) && l.name != column {
			return fmt.Sprintf("did you mean %q?", l.name)
		}
		names = append(names, l.name)
	}
	if s.isDebeziumEnvelope() {
		for _, l := range s.fieldType("after").leafFields() {
			names = append(names, l.name)
		}
	}
	if near := tidemill.Nearest(column, names); near != "" && near != column {
		return fmt.Sprintf("did you mean %q?", near)
	}
	return "the fields are " + joinNamesTruncated(names)
}

// joinNamesTruncated joins the first few names with commas, and appends the number of remaining names.
func joinNamesTruncated(names []string) string {
	const most = 12
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}
