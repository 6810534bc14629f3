package kafka

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// recordJSONText returns the JSON text of a record, without any schema registry prefix. The prefix is unambiguous, because
// JSON never begins with its first byte.
func recordJSONText(r *kgo.Record) []byte {
	if _, n, ok := parseSchemaID(r.Value); ok {
		return r.Value[n:]
	}
	return r.Value
}

func isJSONObject(value []byte) bool { return len(value) > 0 && value[0] == '{' }
func isNull(value []byte) bool       { return string(bytes.TrimSpace(value)) == "null" }

// splitConnectEnvelope returns the members of Kafka Connect's envelope, an object with only "schema" and "payload". ok is false
// for other records.
func splitConnectEnvelope(record []byte) (schema, payload []byte, ok bool) {
	if !bytes.Contains(record, []byte(`"payload"`)) {
		return nil, nil, false
	}
	members := 0
	ok = file.ForEachJSONMember(record, func(name, value []byte) {
		switch members++; string(name) {
		case "schema":
			schema = value
		case "payload":
			payload = value
		}
	})
	return schema, payload, ok && members == 2 && (isJSONObject(schema) || isNull(schema)) && (isJSONObject(payload) || isNull(payload))
}

// debeziumJSONChange holds the Debezium parts of a JSON record. The zero value stands for an ordinary record.
type debeziumJSONChange struct {
	op            []byte
	enveloped     bool   // whether the record is an envelope rather than a flattened row
	before, after []byte // the row before and after the change, as JSON objects; nil if absent
	extended      bool   // whether the envelope has members that Debezium does not write
}

func parseJSONChange(record []byte) debeziumJSONChange {
	if !bytes.Contains(record, []byte(`"op"`)) && !bytes.Contains(record, []byte(`"__`)) {
		return debeziumJSONChange{}
	}
	var (
		c                        debeziumJSONChange
		flat                     []byte
		deleted, sourced, scalar bool
	)
	ok := file.ForEachJSONMember(record, func(name, value []byte) {
		switch string(name) {
		case "op":
			c.op = bytes.Trim(value, `"`)
		case "__op":
			flat = bytes.Trim(value, `"`)
		case "__deleted":
			deleted = string(bytes.Trim(value, `"`)) == "true"
		case "source":
			sourced = isJSONObject(value)
		case "before", "after":
			switch {
			case !isJSONObject(value):
				scalar = scalar || !isNull(value)
			case name[0] == 'b':
				c.before = value
			default:
				c.after = value
			}
		default:
			c.extended = c.extended || !slices.Contains(envelopeFields, string(name))
		}
	})
	if !ok {
		return debeziumJSONChange{}
	}
	c.enveloped = len(c.op) == 1 && bytes.ContainsAny(c.op, "crudtm") && !scalar && (c.before != nil || c.after != nil || sourced && !c.extended)
	if !c.enveloped {
		return debeziumJSONChange{op: flattenedDebeziumOperation(flat, deleted)}
	}
	return c
}

// connectLogicalTypeDecoders holds the functions that decode the logical types, such as decimals and times, of one Kafka Connect
// schema. There is one map each for the whole record, its payload, and the row before and after a change.
type connectLogicalTypeDecoders struct {
	whole, payload, before, after map[string]func([]byte) ([]byte, error)
}

// maxConnectSchemas limits the number of schemas whose converters a decoder caches.
const maxConnectSchemas = 64

// jsonDecoder implements valueDecoder for JSON. It unwraps Connect and Debezium envelopes, and file.Records parses the
// values.
type jsonDecoder struct {
	*file.Records
	f *recordFormat

	namesPayload bool // whether a column name is a path in Connect's envelope, such as payload.amount
	namesAfter   bool // whether a column name is a path in Debezium's envelope, such as after.amount
	namesOther   bool // whether any column could be a field of the changed row

	schemas     map[string]*connectLogicalTypeDecoders // cached converters, keyed by the text of the Connect schema
	layers      []file.Layer
	unavailable bool // whether a used column of the current record holds the placeholder
}

func newJSONDecoder(f *recordFormat, mem memory.Allocator) (_ *jsonDecoder, err error) {
	d := &jsonDecoder{f: f, schemas: map[string]*connectLogicalTypeDecoders{}}
	for _, c := range f.schema.Fields() {
		head, _, _ := strings.Cut(c.Name, ".")
		name := strings.TrimPrefix(c.Name, "payload.")
		d.namesPayload = d.namesPayload || head == "payload" || head == "schema"
		d.namesAfter = d.namesAfter || strings.HasPrefix(name, "after.")
		d.namesOther = d.namesOther || !isDebeziumEnvelopeColumn(name)
	}
	d.Records, err = f.newTextParser(file.JSONL, mem, d.isUnchangedValueMarker)
	return d, err
}

// isUnchangedValueMarker implements file.JSONRecordRules.Marker.
func (d *jsonDecoder) isUnchangedValueMarker(column int, text []byte) bool {
	if c := &d.f.columns[column]; (text[0] == '-' || text[0] == '9' || text[0] == '2') && c.Type != "text" {
		if len(text) < len("9223372036825200000") && !bytes.HasPrefix(bytes.TrimPrefix(text, []byte("-")), []byte("214")) {
			return false
		}
		n, err := strconv.ParseInt(string(text), 10, 64)
		return err == nil && isInfiniteTime(n, d.f.units[column])
	}
	is := isDebeziumPlaceholder(text)
	d.unavailable = d.unavailable || is && !d.f.columns[column].Unused
	return is
}

// Parse implements valueDecoder.
func (d *jsonDecoder) Parse(r *kgo.Record) error {
	d.unavailable = false
	err := d.parse(r)
	if err == nil && d.unavailable {
		return skippedRecordError(tidemill.Unavailable)
	}
	return err
}

func (d *jsonDecoder) parse(r *kgo.Record) error {
	record := recordJSONText(r)
	row, convert := record, &connectLogicalTypeDecoders{}
	d.layers = d.layers[:0]
	if schema, payload, ok := splitConnectEnvelope(record); ok {
		row, convert = payload, d.connectConvertersFor(schema)
		if d.namesPayload {
			d.layers = append(d.layers, file.Layer{Object: record, Convert: convert.whole})
		}
	}
	if isNull(row) {
		return skippedRecordError(tidemill.Deleted)
	}
	c := parseJSONChange(row)
	if err := d.f.changes.checkOperation(c.op, c.enveloped && (d.namesAfter || d.namesOther && !c.extended)); err != nil {
		return err
	}
	if !c.enveloped && len(row) == len(record) {
		return d.Records.Parse(record)
	}
	d.layers = append(d.layers, file.Layer{Object: row, Convert: convert.payload})
	if c.after != nil {
		d.layers = append(d.layers, file.Layer{Object: c.after, Convert: convert.after})
	} else if c.before != nil && d.f.changes.deletes == tidemill.ChangeKeep {
		d.layers = append(d.layers, file.Layer{Object: c.before, Convert: convert.before})
	}
	return d.Records.Parse(record, d.layers...)
}

func (d *jsonDecoder) connectConvertersFor(schema []byte) *connectLogicalTypeDecoders {
	if c := d.schemas[string(schema)]; c != nil {
		return c
	}
	if len(d.schemas) == maxConnectSchemas {
		clear(d.schemas)
	}
	s := dataTypeOfConnectSchema(schema)
	of := func(layer *dataType) map[string]func([]byte) ([]byte, error) {
		out := map[string]func([]byte) ([]byte, error){}
		for _, c := range d.f.schema.Fields() {
			switch _, found := layer.findNestedField(c.Name, nil); {
			case found == nil:
			case found.kind == kindDecimal && (arrow.IsInteger(c.Type.ID()) || arrow.IsFloating(c.Type.ID()) || d.f.current):
				out[c.Name] = found.connectDecimalToJSON
			case found.kind == kindTime && found.unit > 0 && c.Type.ID() == arrow.TIMESTAMP:
				out[c.Name] = func(text []byte) ([]byte, error) { return found.connectTimeToJSON(text, d.f.current) }
			}
		}
		return out
	}
	c := &connectLogicalTypeDecoders{
		whole: of(&dataType{fields: []schemaField{{name: "payload", shape: s}}}), payload: of(s), before: of(s.fieldType("before")), after: of(s.fieldType("after")),
	}
	d.schemas[string(schema)] = c
	return c
}

// connectDecimalToJSON converts a Kafka Connect decimal to a JSON number. By default, Connect writes the digits in base64.
func (s *dataType) connectDecimalToJSON(text []byte) ([]byte, error) {
	d := struct {
		Scale int    `json:"scale"`
		Value []byte `json:"value"`
	}{Scale: s.scale}
	var into any
	switch {
	case isJSONObject(text):
		into = &d
	case text[0] == '"':
		into = &d.Value
	default:
		return text, nil
	}
	if json.Unmarshal(text, into) != nil || d.Scale == anyScale {
		return nil, errors.New("the decimal does not match its schema")
	}
	return decimalText(d.Value, d.Scale)
}

// connectTimeToJSON converts a Unix time in the schema's unit to a JSON string in RFC 3339 format. If current is true, an
// infinite time becomes null.
func (s *dataType) connectTimeToJSON(text []byte, current bool) ([]byte, error) {
	n, notWhole := strconv.ParseInt(string(text), 10, 64)
	if notWhole != nil {
		return text, nil
	}
	if current && isInfiniteTime(n, s.unit) {
		return []byte("null"), nil
	}
	micros, err := file.UnixTimeToMicros(n, 0, s.unit)
	layout := time.RFC3339Nano
	if s.local {
		layout = strings.TrimSuffix(layout, "Z07:00")
	}
	return strconv.AppendQuote(nil, time.UnixMicro(micros).UTC().Format(layout)), err
}
