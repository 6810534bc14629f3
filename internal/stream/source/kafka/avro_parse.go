package kafka

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/avro"

	"github.com/tidemill/tidemill"
)

// Limits on the size of a schema, far above those of any realistic schema.
const (
	maxAvroBytes = 256 << 10
	maxAvroTypes = 4096
	maxAvroDepth = 32
)

// The library sees logical types and defaults under other names. It then decodes plain values, and does not refuse a whole schema for a
// default of the wrong type or a decimal without a precision. Registries accept such schemas, and a reader cannot correct them.
const (
	hiddenLogicalType = "tidemill.logicalType"
	hiddenDefault     = "tidemill.default"
)

// laxAvroNames accepts every name that a struct tag can hold. Connectors write names with hyphens.
var laxAvroNames = avro.WithLaxNames(func(name string) error {
	if name == "" || name == "-" || strings.Contains(name, ",") {
		return errors.New("it is missing, or has a comma")
	}
	return nil
})

// avroParser parses an Avro schema after the schemas that it references.
type avroParser struct {
	cache avro.SchemaCache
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

// addReferencedSchema parses a referenced schema, so that later schemas can use its named types.
func (p *avroParser) addReferencedSchema(text string) error {
	_, err := p.parse(text)
	return err
}

func (p *avroParser) parse(text string) (*avro.Schema, error) {
	text, err := renameAvroAttributes(text, map[string]string{"logicalType": hiddenLogicalType, "default": hiddenDefault, "doc": ""})
	if err != nil {
		return nil, err
	}
	return p.cache.Parse(text, laxAvroNames)
}

// record parses the schema of whole records.
func (p *avroParser) record(text string) (*avroSchema, error) {
	parsed, err := p.parse(text)
	if err != nil {
		return nil, err
	}
	t, err := p.resolve(parsed.Root(), "", 0)
	if err != nil {
		return nil, err
	}
	hasRecord := slices.ContainsFunc(t.nonNullBranches(), func(b *avroType) bool { return b.kind == "record" })
	if !hasRecord && p.keys {
		node := &avro.SchemaNode{Type: "record", Name: "tidemill.Key", Fields: []avro.SchemaField{{Name: "value", Type: *t.SchemaNode}}}
		t = &avroType{SchemaNode: node, kind: "record", fields: []avroField{{&node.Fields[0], t}}}
	} else if !hasRecord || t.kind != "record" && !p.current {
		return nil, fmt.Errorf("its top-level type is %s, not a record", t.kind)
	}
	return newAvroSchema(t)
}

// newAvroSchema returns the schema of values of type t.
func newAvroSchema(t *avroType) (s *avroSchema, err error) {
	t.describe()
	s = &avroSchema{root: t}
	if t.kind == "record" {
		s.codec, err = t.Schema(laxAvroNames)
	}
	for _, b := range t.of {
		branch, err := newAvroSchema(b)
		if err != nil {
			return nil, err
		}
		s.branches = append(s.branches, branch)
	}
	return s, err
}

// resolve returns the type of a node in the namespace space. A reference gives the type that it names.
func (p *avroParser) resolve(n *avro.SchemaNode, space string, depth int) (t *avroType, err error) {
	if p.types++; p.types > maxAvroTypes || depth > maxAvroDepth {
		return nil, errors.New("it has too many types, or nests too deeply")
	}
	t = &avroType{SchemaNode: n, kind: n.Type}
	t.logical, _ = n.Props[hiddenLogicalType].(string)
	t.connect, _ = n.Props["connect.name"].(string)
	switch n.Type {
	case "null", "boolean", "int", "long", "float", "double", "bytes", "string":
	case "enum", "fixed":
		p.define(t)
	case "record", "error":
		t.kind = "record"
		err = p.resolveFields(t, p.define(t), depth)
	case "array":
		t.elem, err = p.resolve(n.Items, space, depth+1)
	case "map":
		t.elem, err = p.resolve(n.Values, space, depth+1)
	case "union":
		t.of = make([]*avroType, len(n.Branches))
		for i := 0; i < len(t.of) && err == nil; i++ {
			t.of[i], err = p.resolve(&n.Branches[i], space, depth+1)
		}
	default:
		if t = cmp.Or(p.names[space+"."+n.Type], p.names[strings.TrimPrefix(n.Type, ".")]); t == nil {
			err = fmt.Errorf("unknown type %q", n.Type)
		}
	}
	return t, err
}

// define records a named type, and returns its namespace.
func (p *avroParser) define(t *avroType) (space string) {
	t.name, space = t.Name, t.Namespace
	if dot := strings.LastIndexByte(t.name, '.'); dot >= 0 {
		space = t.name[:dot]
	} else if space != "" {
		t.name = space + "." + t.name
	}
	if t.name == variableDecimal {
		t.connect = t.name
	}
	p.names[t.name] = t
	return space
}

func (p *avroParser) resolveFields(record *avroType, space string, depth int) error {
	for i := range record.Fields {
		f := &record.Fields[i]
		t, err := p.resolve(&f.Type, space, depth+1)
		if err != nil {
			return fmt.Errorf("field %q: %w", f.Name, err)
		}
		if t == record {
			return fmt.Errorf("type %q contains itself", record.name)
		}
		record.fields = append(record.fields, avroField{f, t})
	}
	return nil
}

// selfContainedJSON returns the schema of a record without references to other schemas, and without documentation.
func (s *avroSchema) selfContainedJSON() (string, error) {
	return renameAvroAttributes(s.codec.String(), map[string]string{hiddenLogicalType: "logicalType", hiddenDefault: "default"})
}

// renameAvroAttributes gives attributes of a schema's types and fields new names. The name "" removes an attribute.
func renameAvroAttributes(text string, names map[string]string) (string, error) {
	var root any
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber() // a default may have 64 bits
	if err := cmp.Or(json.Unmarshal([]byte(text), new(json.RawMessage)), d.Decode(&root)); err != nil {
		return "", fmt.Errorf("it is not JSON: %w", err)
	}
	for todo := []any{root}; len(todo) > 0; todo = todo[1:] {
		switch v := todo[0].(type) {
		case []any:
			todo = append(todo, v...)
		case map[string]any:
			for from, to := range names {
				if value, ok := v[from]; ok && to != "" {
					v[to] = value
				}
				delete(v, from)
			}
			todo = append(todo, v["type"], v["fields"], v["items"], v["values"])
		}
	}
	renamed, err := json.Marshal(root)
	return string(renamed), err
}
