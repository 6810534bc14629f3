package kafka

import (
	"encoding/binary"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strconv"
)

// This file applies the defaults of a job's Avro schema to records that were written without these fields.

// defaultValueFunc returns the function for schemaField.fill. It decodes the default as if a record held it.
func (f *avroField) defaultValueFunc() func(*fieldSlotBinding, []fieldValue) error {
	given := f.source["default"]
	if given == nil {
		return nil
	}
	var e avroDefaultEncoder
	if !e.value(f.t, given) {
		return nil
	}
	t := f.t
	return func(b *fieldSlotBinding, values []fieldValue) error {
		r := avroReader{b: e.b, slots: values, current: true}
		return r.decodeField(t, b, 0)
	}
}

// avroDefaultEncoder converts a default from JSON to Avro's binary encoding.
type avroDefaultEncoder struct {
	b      []byte
	values int
}

func (e *avroDefaultEncoder) long(n int) { e.b = binary.AppendVarint(e.b, int64(n)) }

// value appends v, and reports whether it is a value of type t.
func (e *avroDefaultEncoder) value(t *avroType, v any) bool {
	if e.values++; e.values > maxAvroTypes { // the defaults of nested records may refer to each other
		return false
	}
	switch t.kind {
	case "union":
		start := len(e.b)
		for i, branch := range t.of {
			e.long(i)
			if e.value(branch, v) {
				return true
			}
			e.b = e.b[:start]
		}
		return false
	case "map": // no column reads a map
		e.long(0)
		_, ok := v.(map[string]any)
		return ok
	}
	switch v := v.(type) {
	case nil:
		return t.kind == "null"
	case bool:
		e.b = append(e.b, map[bool]byte{true: 1}[v])
		return t.kind == "boolean"
	case json.Number:
		return e.number(t, string(v))
	case string:
		return e.text(t, v)
	case []any:
		if len(v) > 0 {
			e.long(len(v))
		}
		ok := t.kind == "array" && !slices.ContainsFunc(v, func(item any) bool { return !e.value(t.elem, item) })
		e.long(0)
		return ok
	case map[string]any:
		return t.kind == "record" && !slices.ContainsFunc(t.fields, func(f avroField) bool {
			member, given := v[f.name]
			if !given {
				member = f.source["default"]
			}
			return !e.value(f.t, member)
		})
	}
	return false
}

func (e *avroDefaultEncoder) number(t *avroType, text string) bool {
	switch x, err := strconv.ParseFloat(text, 64); t.kind {
	case "int", "long":
		n, err := strconv.ParseInt(text, 10, map[string]int{"int": 32, "long": 64}[t.kind])
		e.b = binary.AppendVarint(e.b, n)
		return err == nil
	case "float":
		e.b = binary.LittleEndian.AppendUint32(e.b, math.Float32bits(float32(x)))
		return err == nil
	case "double":
		e.b = binary.LittleEndian.AppendUint64(e.b, math.Float64bits(x))
		return err == nil
	}
	return false
}

func (e *avroDefaultEncoder) text(t *avroType, text string) bool {
	b := []byte(text)
	switch t.kind {
	case "enum":
		i := slices.IndexFunc(t.symbols, func(symbol []byte) bool { return string(symbol) == text })
		e.long(i)
		return i >= 0
	case "bytes", "fixed": // each character stands for one byte
		b = b[:0]
		for _, r := range text {
			b = append(b, byte(r))
		}
	case "string":
	default:
		return false
	}
	if t.kind != "fixed" {
		e.long(len(b))
	}
	e.b = append(e.b, b...)
	return len(e.b) <= maxAvroBytes && (t.kind != "fixed" || int64(len(b)) == t.size)
}

// selfContainedSchemaJSON returns the JSON value that defines t without references to other schemas, and without documentation.
// written holds the named types that are defined already.
func (t *avroType) selfContainedSchemaJSON(written map[*avroType]bool) any {
	switch {
	case written[t]:
		return t.name
	case t.kind == "union":
		of := make([]any, len(t.of))
		for i, branch := range t.of {
			of[i] = branch.selfContainedSchemaJSON(written)
		}
		return of
	case t.source == nil:
		return t.kind
	}
	m := maps.Clone(t.source)
	delete(m, "doc")
	if t.name != "" {
		written[t], m["name"] = true, t.name
		delete(m, "namespace")
	}
	switch t.kind {
	case "array":
		m["items"] = t.elem.selfContainedSchemaJSON(written)
	case "map":
		m["values"] = t.elem.selfContainedSchemaJSON(written)
	case "record":
		fields := make([]map[string]any, len(t.fields))
		for i, f := range t.fields {
			fields[i] = maps.Clone(f.source)
			fields[i]["type"] = f.t.selfContainedSchemaJSON(written)
			delete(fields[i], "doc")
		}
		m["fields"] = fields
	}
	return m
}
