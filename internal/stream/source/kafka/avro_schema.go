package kafka

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
)

// avroType describes a type of the Avro 1.12 specification, in as much detail as binary decoding needs.
type avroType struct {
	kind    string // one of null, boolean, int, long, float, double, bytes, string, enum, fixed, array, map, record and union
	logical string
	connect string      // the name of Kafka Connect's or Debezium's logical type
	scale   int         // number of digits after the point, for a decimal
	size    int64       // size in bytes of a value of the Avro type "fixed"
	symbols [][]byte    // symbols of an enum type
	elem    *avroType   // element type, for an array or a map
	fields  []avroField // fields of a record type
	of      []*avroType // alternative types of a union
	shape   *dataType   // the type's shape, cached by the method describe

	name    string         // full name of a record, enum or fixed type
	aliases []string       // former names of a record type
	source  map[string]any // the type's definition in the schema; nil for a union or the bare name of a primitive type
}

type avroField struct {
	name    string
	aliases []string
	t       *avroType
	source  map[string]any // the field's definition in the schema
}

// avroSchema implements writerSchema and avroOrProtoType for an Avro record, or for a union that has records.
type avroSchema struct {
	root     *avroType
	branches []*avroSchema // the alternatives, if root is a union
	current  bool          // false with KafkaSpec.PlainRecords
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

// Limits on the size of a schema, far above those of any realistic schema.
const (
	maxAvroBytes = 256 << 10
	maxAvroTypes = 4096
	maxAvroDepth = 32
)

// avroParser parses an Avro schema. A named type can be referenced after its definition begins, including recursively.
type avroParser struct {
	names map[string]*avroType
	types int

	current bool // whether to accept a union of records
	keys    bool // whether to accept any type, as a record with one field
}

// parseAvro parses the Avro schema of a spec.
func parseAvro(text string, current bool) (*avroSchema, error) {
	const remedy = "give the record schema that the producers use, as JSON"
	if text == "" {
		return nil, tidemill.Invalid("format avro needs a schema", "write avro: with the record schema, as JSON")
	}
	if len(text) > maxAvroBytes {
		return nil, tidemill.Invalid("the Avro schema has %d bytes", fmt.Sprintf("use one of at most %d", maxAvroBytes), len(text))
	}
	s, err := newAvroParser(current).record(text)
	if err != nil {
		return nil, tidemill.Invalid("the Avro schema cannot be used: %v", remedy, err)
	}
	return s, nil
}

func newAvroParser(current bool) *avroParser {
	return &avroParser{names: map[string]*avroType{}, current: current}
}

// record parses the schema of whole records.
func (p *avroParser) record(text string) (*avroSchema, error) {
	t, err := p.parseText(text)
	if err != nil {
		return nil, err
	}
	hasRecord := slices.ContainsFunc(t.nonNullBranches(), func(b *avroType) bool { return b.kind == "record" })
	if !hasRecord && p.keys {
		t = &avroType{kind: "record", fields: []avroField{{name: "value", t: t}}}
	} else if !hasRecord || t.kind != "record" && !p.current {
		return nil, fmt.Errorf("its top-level type is %s, not a record", t.kind)
	}
	t.describe()
	s := &avroSchema{root: t, current: p.current}
	for _, b := range t.of {
		b.describe()
		s.branches = append(s.branches, &avroSchema{root: b, current: p.current})
	}
	return s, nil
}

// addReferencedSchema parses a referenced schema, so that later schemas can use its named types.
func (p *avroParser) addReferencedSchema(text string) error {
	_, err := p.parseText(text)
	return err
}

func (p *avroParser) parseText(text string) (*avroType, error) {
	var v any
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber() // a default may have 64 bits
	if err := cmp.Or(json.Unmarshal([]byte(text), new(json.RawMessage)), d.Decode(&v)); err != nil {
		return nil, fmt.Errorf("it is not JSON: %w", err)
	}
	return p.parse(v, "", 0)
}

var avroPrimitives = []string{"null", "boolean", "int", "long", "float", "double", "bytes", "string"}

func (p *avroParser) parse(v any, space string, depth int) (*avroType, error) {
	if p.types++; p.types > maxAvroTypes || depth > maxAvroDepth {
		return nil, fmt.Errorf("it has too many types, or nests too deeply")
	}
	switch v := v.(type) {
	case string:
		if slices.Contains(avroPrimitives, v) {
			return &avroType{kind: v}, nil
		}
		for _, full := range []string{v, space + "." + v} {
			if t := p.names[full]; t != nil {
				return t, nil
			}
		}
		return nil, fmt.Errorf("unknown type %q", v)
	case []any:
		t := &avroType{kind: "union"}
		for _, b := range v {
			bt, err := p.parse(b, space, depth+1)
			if err != nil {
				return nil, err
			}
			t.of = append(t.of, bt)
		}
		if len(t.of) == 0 {
			return nil, fmt.Errorf("a union has no branches")
		}
		return t, nil
	case map[string]any:
		return p.parseComplexType(v, space, depth)
	}
	return nil, fmt.Errorf("%v is not a type", v)
}

func jsonStringMember(m map[string]any, key string) string {
	s, _ := m[key].(string)
	return s
}

func jsonNumberMember(m map[string]any, key string) (float64, bool) {
	n, _ := m[key].(json.Number)
	x, err := n.Float64()
	return x, err == nil
}

func avroAliases(m map[string]any) (names []string) {
	list, _ := m["aliases"].([]any)
	for _, alias := range list {
		if s, ok := alias.(string); ok {
			names = append(names, s)
		}
	}
	return names
}

func (p *avroParser) parseComplexType(m map[string]any, space string, depth int) (*avroType, error) {
	kind, isName := m["type"].(string)
	if !isName {
		if m["type"] == nil {
			return nil, fmt.Errorf("a type without \"type\"")
		}
		return p.parse(m["type"], space, depth+1)
	}
	t := &avroType{kind: kind, logical: jsonStringMember(m, "logicalType"), connect: jsonStringMember(m, "connect.name"), source: m}
	if scale, ok := jsonNumberMember(m, "scale"); ok {
		t.scale = int(max(-maxDecimal-1, min(scale, maxDecimal+1)))
	}
	full := ""
	if kind == "record" || kind == "error" || kind == "enum" || kind == "fixed" {
		name := jsonStringMember(m, "name")
		if name == "" {
			return nil, fmt.Errorf("a %s has no name", kind)
		}
		if ns := jsonStringMember(m, "namespace"); ns != "" {
			space = ns
		}
		full = name
		if dot := strings.LastIndexByte(name, '.'); dot >= 0 {
			space = name[:dot]
		} else if space != "" {
			full = space + "." + name
		}
		if p.names[full] != nil {
			return nil, fmt.Errorf("type %q is defined twice", full)
		}
		p.names[full], t.name, t.aliases = t, full, avroAliases(m)
		if full == variableDecimal {
			t.connect = full
		}
	}
	switch kind {
	case "record", "error":
		t.kind = "record"
		list, _ := m["fields"].([]any)
		seen := map[string]bool{}
		for _, f := range list {
			fm, _ := f.(map[string]any)
			name := jsonStringMember(fm, "name")
			if name == "" || seen[name] {
				return nil, fmt.Errorf("record %q has a field with a missing or duplicate name", full)
			}
			seen[name] = true
			ft, err := p.parse(fm["type"], space, depth+1)
			if err != nil {
				return nil, fmt.Errorf("field %q: %w", name, err)
			}
			if ft == t {
				return nil, fmt.Errorf("type %q contains itself", full)
			}
			t.fields = append(t.fields, avroField{name: name, aliases: avroAliases(fm), t: ft, source: fm})
		}
	case "enum":
		list, _ := m["symbols"].([]any)
		for _, s := range list {
			sym, ok := s.(string)
			if !ok {
				return nil, fmt.Errorf("enum %q has a symbol that is not a string", full)
			}
			t.symbols = append(t.symbols, []byte(sym))
		}
		if len(t.symbols) == 0 {
			return nil, fmt.Errorf("enum %q has no symbols", full)
		}
	case "fixed":
		size, ok := jsonNumberMember(m, "size")
		if !ok || size < 0 || size > maxAvroBytes || size != float64(int64(size)) {
			return nil, fmt.Errorf("fixed %q has no size", full)
		}
		t.size = int64(size)
	case "array", "map":
		key := map[string]string{"array": "items", "map": "values"}[kind]
		elem, err := p.parse(m[key], space, depth+1)
		if err != nil {
			return nil, err
		}
		t.elem = elem
	default:
		named, err := p.parse(kind, space, depth+1)
		if err != nil {
			return nil, err
		}
		if slices.Contains(avroPrimitives, kind) {
			return t, nil // return t, which has the logical type, instead of the bare primitive
		}
		return named, nil
	}
	return t, nil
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
			s.fields = append(s.fields, schemaField{name: f.name, aliases: f.aliases, shape: f.t.describe(), fill: f.defaultValueFunc()})
		}
	case s.kind == kindBytes && t.logical == "decimal":
		precision, _ := jsonNumberMember(t.source, "precision")
		s.kind, s.scale, s.wide = kindDecimal, t.scale, mayOverflowInt64(t.scale, int64(precision))
	case t.kind == "fixed" && t.logical == "uuid" && t.size == 16:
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
			columns = append(columns, tidemill.ColumnSpec{Name: f.name, Type: name})
		}
	}
	return columns
}
