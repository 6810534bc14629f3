package kafka

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/avro"

	"github.com/tidemill/tidemill"
)

// avroType is a type of a parsed Avro schema, with its references resolved.
type avroType struct {
	*avro.SchemaNode
	kind    string // one of null, boolean, int, long, float, double, bytes, string, enum, fixed, array, map, record and union
	logical string
	connect string      // the name of Kafka Connect's or Debezium's logical type
	name    string      // full name of a record, enum or fixed type
	elem    *avroType   // element type, for an array or a map
	fields  []avroField // fields of a record type
	of      []*avroType // alternative types of a union
	shape   *dataType   // the type's shape, cached by the method describe
}

type avroField struct {
	*avro.SchemaField
	t *avroType
}

// avroSchema implements writerSchema and avroOrProtoType for an Avro record, or for a union that has records.
type avroSchema struct {
	root     *avroType
	codec    *avro.Schema  // decodes a record; nil for other types
	branches []*avroSchema // the alternatives, if root is a union
}

func (s *avroSchema) pick([]byte) (avroOrProtoType, int, error) { return s, 0, nil }
func (s *avroSchema) describe() *dataType                       { return s.root.shape }
func (s *avroSchema) fullName() string                          { return s.root.name }
func (s *avroSchema) name() string                              { return s.root.name[strings.LastIndexByte(s.root.name, '.')+1:] }

// readUnionBranch returns the type that a value of a union has, and the rest of its bytes. A null is skipped like a tombstone.
func (s *avroSchema) readUnionBranch(value []byte) (avroOrProtoType, []byte, error) {
	i, n := binary.Varint(value)
	if n <= 0 || i < 0 || i >= int64(len(s.branches)) {
		return nil, nil, fmt.Errorf("it does not begin with the index of one of the union's %d branches", len(s.branches))
	}
	switch t := s.branches[i]; t.root.kind {
	case "record":
		return t, value[n:], nil
	case "null":
		return nil, nil, skippedRecordError(tidemill.Deleted)
	}
	return nil, nil, skippedRecordError(tidemill.OtherType)
}

// record returns the schema's record type. Of a union, it returns the one with the given name, or the first one if name
// is "".
func (s *avroSchema) record(name string) (avroOrProtoType, error) {
	if s.branches == nil {
		return s, nil
	}
	var names []string
	for _, t := range s.branches {
		if t.root.kind != "record" {
			continue
		}
		if name == "" || matchesTypeName(t, name) {
			return t, nil
		}
		names = append(names, t.fullName())
	}
	return nil, tidemill.Invalid("the Avro schema has no record %q", "it has "+joinNamesTruncated(names), name)
}

// nonNullBranches returns the types that a value of t can have, other than null.
func (t *avroType) nonNullBranches() []*avroType {
	if t.kind != "union" {
		return []*avroType{t}
	}
	return slices.DeleteFunc(slices.Clone(t.of), func(b *avroType) bool { return b.kind == "null" })
}

var avroKinds = map[string]valueKind{
	"boolean": kindBool, "int": kindInt32, "long": kindInt64, "float": kindFloat32, "double": kindFloat64, "string": kindText, "enum": kindText,
	"bytes": kindBytes, "fixed": kindBytes, "record": kindRecord,
}

// describe returns the shape of t. The first call computes and caches it, along with the shapes of nested types.
func (t *avroType) describe() *dataType {
	if t.shape != nil {
		return t.shape
	}
	if of := t.nonNullBranches(); t.kind == "union" && len(of) == 1 {
		t.shape = of[0].describe()
		return t.shape
	}
	s := &dataType{kind: avroKinds[t.kind], name: cmp.Or(t.logical, t.kind), local: isLocalTimeType(t.logical) || isLocalTimeType(t.connect)}
	t.shape = s
	switch unit := cmp.Or(logicalTimeUnit(t.logical), logicalTimeUnit(t.connect)); {
	case t.kind == "union":
		s.kind, s.name = commonNumberKind(t.nonNullBranches()), "union of several types"
	case t.kind == "array":
		item := t.elem.describe()
		s.name = "array of " + item.name
		if len(t.elem.nonNullBranches()) == 1 {
			s.kind = listKindOf(item.kind)
		}
		if t.elem.kind == "string" {
			s.kind = kindTexts
		}
		if t.elem.kind == "int" || t.elem.kind == "long" { // this includes Avro's time types, which are read as plain integers in an array
			s.kind = kindInts
		}
	case t.isVariableScaleDecimal() || t.kind == "bytes" && t.logical == "big-decimal":
		s.kind, s.scale = kindDecimal, anyScale
	case s.kind == kindRecord:
		for _, f := range t.fields {
			s.fields = append(s.fields, schemaField{name: f.Name, aliases: f.Aliases, shape: f.t.describe(), fill: f.defaultValueFunc()})
		}
	case s.kind == kindBytes && t.logical == "decimal":
		scale, _ := t.Props["scale"].(int64)
		precision, _ := t.Props["precision"].(int64)
		s.kind, s.scale = kindDecimal, boundedScale(scale)
		s.wide = mayOverflowInt64(s.scale, precision)
	case t.kind == "fixed" && t.logical == "uuid" && t.Size == 16:
		s.kind = kindText
	case t.kind == "fixed" && t.logical == "duration":
		s.kind = kindNone
	case unit > 0 && (t.kind == "int" || t.kind == "long"):
		s.kind, s.unit = kindTime, unit
	case t.kind == "string" && isTextTimeType(t.connect):
		s.kind = kindTime
	}
	return s
}

func (t *avroType) isVariableScaleDecimal() bool {
	return t.connect == variableDecimal && len(t.fields) == 2 && t.fields[0].t.kind == "int" && t.fields[1].t.kind == "bytes"
}

// commonNumberKind returns the kind that can hold the values of all the types, or kindNone if any type is not a plain number.
func commonNumberKind(types []*avroType) (k valueKind) {
	for _, t := range types {
		switch t.describe().kind {
		case kindInt32, kindInt64:
			k = max(k, kindInt64)
		case kindFloat32, kindFloat64:
			k = kindFloat64
		default:
			return kindNone
		}
	}
	return k
}

// defaultTopLevelColumns returns the columns of a job or pipe whose stored spec lists none: the top-level fields of simple types. Their number
// and types must not change, since such jobs have been trained on them.
func (s *avroSchema) defaultTopLevelColumns() (columns []tidemill.ColumnSpec) {
	for _, f := range s.root.fields {
		of := f.t.nonNullBranches()
		if len(of) != 1 {
			continue
		}
		t, k := of[0], avroKinds[of[0].kind]
		switch {
		case k == kindInt64 && (t.logical == "timestamp-millis" || t.logical == "timestamp-micros"):
			k = kindTime
		case k == kindBytes && t.logical != "":
			k = kindNone
		case t.kind == "array" && (t.elem.kind != "long" || t.elem.logical == ""):
			k = listKindOf(avroKinds[t.elem.kind])
		}
		if name := (&dataType{kind: k}).columnType(); name != "" {
			columns = append(columns, tidemill.ColumnSpec{Name: f.Name, Type: name})
		}
	}
	return columns
}

// boundedScale returns the scale of a decimal, or one that decimalText refuses if it is far too large.
func boundedScale(n int64) int { return int(max(-maxDecimal-1, min(n, maxDecimal+1))) }
