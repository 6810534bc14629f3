package kafka

import (
	"cmp"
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
	symbols []string    // symbols of an enum type
	elem    *avroType   // element type, for an array or a map
	fields  []avroField // fields of a record type
	of      []*avroType // alternative types of a union
	shape   *shape      // the type's shape, cached by the method describe
}

type avroField struct {
	name    string
	aliases []string
	t       *avroType
}

// avroSchema implements writerSchema and recordType for an Avro record.
type avroSchema struct{ root *avroType }

func (s *avroSchema) pick([]byte) (recordType, int, error) { return s, 0, nil }
func (s *avroSchema) describe() *shape                     { return s.root.shape }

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
}

// parseAvro parses an Avro schema whose top-level type must be a record.
func parseAvro(text string) (*avroSchema, error) {
	const remedy = "give the record schema that the producers use, as JSON"
	if text == "" {
		return nil, tidemill.Invalid("format avro needs a schema", "write avro: with the record schema, as JSON")
	}
	if len(text) > maxAvroBytes {
		return nil, tidemill.Invalid("the Avro schema has %d bytes", fmt.Sprintf("use one of at most %d", maxAvroBytes), len(text))
	}
	s, err := newAvroParser().record(text)
	if err != nil {
		return nil, tidemill.Invalid("the Avro schema cannot be used: %v", remedy, err)
	}
	return s, nil
}

func newAvroParser() *avroParser {
	return &avroParser{names: map[string]*avroType{}}
}

// record parses a schema whose top-level type must be a record.
func (p *avroParser) record(text string) (*avroSchema, error) {
	t, err := p.text(text)
	if err != nil {
		return nil, err
	}
	if t.kind != "record" {
		return nil, fmt.Errorf("its top-level type is %s, not a record", t.kind)
	}
	t.describe()
	return &avroSchema{t}, nil
}

// define parses a referenced schema, so that later schemas can use its named types.
func (p *avroParser) define(text string) error {
	_, err := p.text(text)
	return err
}

func (p *avroParser) text(text string) (*avroType, error) {
	var v any
	if err := json.Unmarshal([]byte(text), &v); err != nil {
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
		return p.complex(v, space, depth)
	}
	return nil, fmt.Errorf("%v is not a type", v)
}

func text(m map[string]any, key string) string {
	s, _ := m[key].(string)
	return s
}

func (p *avroParser) complex(m map[string]any, space string, depth int) (*avroType, error) {
	kind, isName := m["type"].(string)
	if !isName {
		if m["type"] == nil {
			return nil, fmt.Errorf("a type without \"type\"")
		}
		return p.parse(m["type"], space, depth+1)
	}
	t := &avroType{kind: kind, logical: text(m, "logicalType"), connect: text(m, "connect.name")}
	if scale, ok := m["scale"].(float64); ok {
		t.scale = int(max(-maxDecimal-1, min(scale, maxDecimal+1)))
	}
	full := ""
	if kind == "record" || kind == "error" || kind == "enum" || kind == "fixed" {
		name := text(m, "name")
		if name == "" {
			return nil, fmt.Errorf("a %s has no name", kind)
		}
		if ns := text(m, "namespace"); ns != "" {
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
		p.names[full] = t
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
			name := text(fm, "name")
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
			field := avroField{name: name, t: ft}
			aliases, _ := fm["aliases"].([]any)
			for _, alias := range aliases {
				if s, ok := alias.(string); ok {
					field.aliases = append(field.aliases, s)
				}
			}
			t.fields = append(t.fields, field)
		}
	case "enum":
		list, _ := m["symbols"].([]any)
		for _, s := range list {
			sym, ok := s.(string)
			if !ok {
				return nil, fmt.Errorf("enum %q has a symbol that is not a string", full)
			}
			t.symbols = append(t.symbols, sym)
		}
		if len(t.symbols) == 0 {
			return nil, fmt.Errorf("enum %q has no symbols", full)
		}
	case "fixed":
		size, ok := m["size"].(float64)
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

// branches returns the types that a value of t can have, other than null.
func (t *avroType) branches() []*avroType {
	if t.kind != "union" {
		return []*avroType{t}
	}
	return slices.DeleteFunc(slices.Clone(t.of), func(b *avroType) bool { return b.kind == "null" })
}

var avroKinds = map[string]kind{
	"boolean": kindBool, "int": kindInt32, "long": kindInt64, "float": kindFloat32, "double": kindFloat64, "string": kindText, "enum": kindText,
	"bytes": kindBytes, "fixed": kindBytes, "record": kindRecord,
}

// describe returns the shape of t. The first call computes and caches it, along with the shapes of nested types.
func (t *avroType) describe() *shape {
	if t.shape != nil {
		return t.shape
	}
	if of := t.branches(); t.kind == "union" && len(of) == 1 {
		t.shape = of[0].describe()
		return t.shape
	}
	s := &shape{kind: avroKinds[t.kind], name: cmp.Or(t.logical, t.kind), local: isLocalTime(t.logical) || isLocalTime(t.connect)}
	t.shape = s
	switch unit := cmp.Or(timeUnit(t.logical), timeUnit(t.connect)); {
	case t.kind == "union":
		s.kind, s.name = numberKind(t.branches()), "union of several types"
	case t.kind == "array":
		item := t.elem.describe()
		if s.name = "array of " + item.name; len(t.elem.branches()) == 1 {
			s.kind = listOf(item.kind)
		}
		if t.elem.kind == "string" {
			s.kind = kindTexts
		}
		if t.elem.kind == "int" || t.elem.kind == "long" { // this includes Avro's time types, which are read as plain integers in an array
			s.kind = kindInts
		}
	case t.isVariableDecimal() || t.kind == "bytes" && t.logical == "big-decimal":
		s.kind, s.scale = kindDecimal, anyScale
	case s.kind == kindRecord:
		for _, f := range t.fields {
			s.fields = append(s.fields, field{f.name, f.aliases, f.t.describe()})
		}
	case s.kind == kindBytes && t.logical == "decimal":
		s.kind, s.scale = kindDecimal, t.scale
	case t.kind == "fixed" && t.logical == "uuid" && t.size == 16:
		s.kind = kindText
	case t.kind == "fixed" && t.logical == "duration":
		s.kind = kindNone
	case unit > 0 && (t.kind == "int" || t.kind == "long"):
		s.kind, s.unit = kindTime, unit
	case t.kind == "string" && isTimeText(t.connect):
		s.kind = kindTime
	}
	return s
}

func (t *avroType) isVariableDecimal() bool {
	return t.connect == variableDecimal && len(t.fields) == 2 && t.fields[0].t.kind == "int" && t.fields[1].t.kind == "bytes"
}

// numberKind returns the kind that can hold the values of all the types, or kindNone if any type is not a plain number.
func numberKind(types []*avroType) (k kind) {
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

// flatColumns returns the columns of a job or pipe whose stored spec lists none: the top-level fields of simple types. Their number
// and types must not change, since such jobs have been trained on them.
func (s *avroSchema) flatColumns() (columns []tidemill.ColumnSpec) {
	for _, f := range s.root.fields {
		of := f.t.branches()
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
			k = listOf(avroKinds[t.elem.kind])
		}
		if name := (&shape{kind: k}).columnType(); name != "" {
			columns = append(columns, tidemill.ColumnSpec{Name: f.name, Type: name})
		}
	}
	return columns
}
