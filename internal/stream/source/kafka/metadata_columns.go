package kafka

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// This file turns a record's key, timestamp and headers into columns. It writes them as one JSON object, so that their
// values are read by the same rules as any other.

// Names of the metadata columns. A field of a structured key is named _key.FIELD.
const (
	keyColumn       = tidemill.KeyColumn
	timestampColumn = "_timestamp"
	headerPrefix    = "_headers."
)

func isMetadataColumn(name string) bool {
	return name == timestampColumn || isKeyColumn(name) || strings.HasPrefix(name, headerPrefix)
}

func isKeyColumn(name string) bool {
	return name == keyColumn || strings.HasPrefix(name, keyColumn+".")
}

// keySchemaHeader is like valueSchemaHeader, for the key.
const keySchemaHeader = "__key_schema_id"

// keyFormat returns the format of keys whose schemas are in f's registry.
func (f *recordFormat) keyFormat() *recordFormat {
	g := f.registry
	return &recordFormat{prefixed: true, current: true, registry: &schemaRegistry{
		client: g.client, url: g.url, format: g.format, http: g.http, maxWait: g.maxWait,
		current: true, keys: true, known: map[topicSchemaKey]schemaLookupResult{},
	}}
}

// recordWithKeyAsValue returns a record whose value is the key of r.
func recordWithKeyAsValue(r *kgo.Record) *kgo.Record {
	key := &kgo.Record{Topic: r.Topic, Value: r.Key}
	for _, h := range r.Headers {
		if h.Key == keySchemaHeader {
			key.Headers = []kgo.RecordHeader{{Key: valueSchemaHeader, Value: h.Value}}
		}
	}
	return key
}

// recordsWithKeyAsValue applies recordWithKeyAsValue to the records that have a key.
func recordsWithKeyAsValue(records []*kgo.Record) (keys []*kgo.Record) {
	for _, r := range records {
		if len(r.Key) > 0 {
			keys = append(keys, recordWithKeyAsValue(r))
		}
	}
	return keys
}

// metadataJSONWriter writes the metadata of records as JSON objects. It is not safe for concurrent use.
type metadataJSONWriter struct {
	keys     *recordFormat // as in recordFormat
	wanted   map[string]*tidemill.ColumnSpec
	wantsKey bool
	needsKey bool // whether the job uses a column of the key
	layouts  map[avroOrProtoType]*keyFieldSlotLayout
	text     []byte
}

func newMetadataJSONWriter(keys *recordFormat, columns []tidemill.ColumnSpec) *metadataJSONWriter {
	w := &metadataJSONWriter{keys: keys, wanted: map[string]*tidemill.ColumnSpec{}, layouts: map[avroOrProtoType]*keyFieldSlotLayout{}}
	for _, c := range columns {
		w.wanted[c.Name] = &c
		w.wantsKey = w.wantsKey || isKeyColumn(c.Name)
		w.needsKey = w.needsKey || isKeyColumn(c.Name) && !c.Unused
	}
	return w
}

// encodeMetadata returns the wanted metadata of r. The result is valid until the next call. If the key or a header cannot be
// read, the object lacks it. That is an error if the job uses its column.
func (w *metadataJSONWriter) encodeMetadata(r *kgo.Record) (_ []byte, err error) {
	w.text = append(w.text[:0], '{')
	if ms := r.Timestamp.UnixMilli(); ms >= 0 && w.wanted[timestampColumn] != nil {
		w.writeMemberIfSelected(timestampColumn, strconv.AppendInt(nil, ms, 10))
	}
	var written []string
	for _, h := range slices.Backward(r.Headers) { // of several headers with one name, the last one counts
		column := w.wanted[headerPrefix+h.Key]
		if column == nil || slices.Contains(written, column.Name) {
			continue
		}
		written = append(written, column.Name)
		if value, bad := encodedBytesAsJSON(h.Value, column.Encoding); bad == nil {
			w.writeMemberIfSelected(column.Name, value)
		} else if !column.Unused {
			err = fmt.Errorf("its header %q cannot be read: %w", h.Key, bad)
		}
	}
	if w.wantsKey && len(r.Key) > 0 {
		if key, bad := w.keyAsJSON(r); bad == nil {
			w.writeMemberIfSelected(keyColumn, keyAsSingleValue(key))
			w.writeSelectedMembers(keyColumn, key)
		} else if w.needsKey {
			err = fmt.Errorf("its key cannot be read: %w", bad)
		}
	}
	w.text = append(bytes.TrimSuffix(w.text, []byte(",")), '}')
	return w.text, err
}

// writeMemberIfSelected writes a JSON value if its name is wanted.
func (w *metadataJSONWriter) writeMemberIfSelected(name string, value []byte) {
	if w.wanted[name] != nil {
		w.text = append(append(append(appendString(w.text, []byte(name)), ':'), value...), ',')
	}
}

// writeSelectedMembers writes the wanted members of a JSON value, if it is an object.
func (w *metadataJSONWriter) writeSelectedMembers(within string, object []byte) {
	for name := range w.wanted {
		if strings.HasPrefix(name, within+".") {
			file.ForEachJSONMember(object, func(field, value []byte) {
				name := within + "." + string(field)
				w.writeMemberIfSelected(name, value)
				w.writeSelectedMembers(name, value)
			})
			return
		}
	}
}

// keyAsJSON returns the key of r as a JSON value, without Kafka Connect's envelope.
func (w *metadataJSONWriter) keyAsJSON(r *kgo.Record) ([]byte, error) {
	if w.keys != nil {
		return w.decodeKeyWithSchema(recordWithKeyAsValue(r))
	}
	if column := w.wanted[keyColumn]; column != nil && column.Encoding != "" && (column.Encoding != encodingDigitsOrInteger || isIntegerWidth(len(r.Key))) {
		return encodedBytesAsJSON(r.Key, column.Encoding)
	}
	text := keyJSONText(r)
	if text == nil {
		return bytesAsJSON(r.Key), nil
	}
	members := map[string][]byte{}
	file.ForEachJSONMember(text, func(name, value []byte) { members[string(name)] = value })
	if len(members) == 2 && members["schema"] != nil && members["payload"] != nil {
		return members["payload"], nil
	}
	return text, nil
}

// keyJSONText returns the key of r if it is a JSON object or string, and otherwise nil.
func keyJSONText(r *kgo.Record) []byte {
	text := recordJSONText(&kgo.Record{Value: r.Key})
	if len(text) == 0 || text[0] != '{' && text[0] != '"' || !utf8.Valid(text) || !json.Valid(text) {
		return nil
	}
	return text
}

// keyAsSingleValue returns a key as one JSON value other than an object. An object with one member stands for that member's
// value, and any other for its own text.
func keyAsSingleValue(key []byte) []byte {
	var values [][]byte
	file.ForEachJSONMember(key, func(_, value []byte) { values = append(values, value) })
	if len(values) == 1 {
		key = values[0]
	}
	if isJSONObject(key) || key[0] == '[' {
		return appendString(nil, key)
	}
	return key
}

// keyFieldSlotLayout binds each field of a key's type to the slot with its index.
type keyFieldSlotLayout struct {
	root   fieldSlotBinding
	leaves []leafField
}

// decodeKeyWithSchema decodes a key with its schema, and returns its fields as a JSON object.
func (w *metadataJSONWriter) decodeKeyWithSchema(key *kgo.Record) ([]byte, error) {
	t, record, err := w.keys.resolveRecordType(key)
	if errors.As(err, new(skippedRecordError)) { // a branch of a union that is not a record
		return []byte("null"), nil
	} else if err != nil {
		return nil, err
	}
	l := w.layouts[t]
	if l == nil {
		l = &keyFieldSlotLayout{leaves: slices.DeleteFunc(t.describe().leafFields(), func(l leafField) bool { return l.shape.kind == kindNone || l.shape.kind > kindTime })}
		for i, leaf := range l.leaves {
			if path, found := t.describe().findNestedField(leaf.name, nil); found != nil {
				l.root.bindSlot(path, i)
			}
		}
		w.layouts[t] = l
	}
	values := make([]fieldValue, len(l.leaves))
	if err := t.read(record, &l.root, values); err != nil {
		return nil, err
	}
	object := []byte{'{'}
	for i := range values {
		text, err := values[i].asJSON()
		if err != nil {
			return nil, fmt.Errorf("field %q: %w", l.leaves[i].name, err)
		}
		object = append(append(append(appendString(object, []byte(l.leaves[i].name)), ':'), text...), ',')
	}
	return append(bytes.TrimSuffix(object, []byte(",")), '}'), nil
}

// asJSON returns the JSON text of a value that is not a list.
func (v *fieldValue) asJSON() ([]byte, error) {
	switch v.kind {
	case kindBool:
		return strconv.AppendBool(nil, v.i != 0), nil
	case kindInt32, kindInt64:
		return strconv.AppendInt(nil, v.i, 10), nil
	case kindFloat32, kindFloat64:
		if !math.IsNaN(v.f) && !math.IsInf(v.f, 0) {
			return strconv.AppendFloat(nil, v.f, 'g', -1, 64), nil
		}
	case kindText, kindEnum:
		return appendString(nil, v.b), v.fault
	case kindBytes:
		return appendString(nil, hex.AppendEncode(nil, v.b)), nil
	case kindDecimal:
		return decimalText(v.b, v.scale)
	case kindTime:
		err := v.toMicros(0)
		return strconv.AppendQuote(nil, time.UnixMicro(v.i).UTC().Format(time.RFC3339Nano)), err
	}
	return []byte("null"), v.fault
}

// appendString appends a text as a JSON string.
func appendString(dst, text []byte) []byte {
	dst = append(dst, '"')
	for _, c := range text {
		if c < ' ' || c == '"' || c == '\\' {
			dst = fmt.Appendf(dst, `\u%04x`, c)
		} else {
			dst = append(dst, c)
		}
	}
	return append(dst, '"')
}

// metadataColumnDecoder implements valueDecoder for the metadata columns.
type metadataColumnDecoder struct {
	*file.Records
	w *metadataJSONWriter
}

func newMetadataColumnDecoder(f *recordFormat, mem memory.Allocator) (_ *metadataColumnDecoder, err error) {
	d := &metadataColumnDecoder{w: newMetadataJSONWriter(f.keys, f.columns)}
	for i, c := range f.columns {
		if c.Name == timestampColumn {
			f.units[i] = time.Millisecond
		}
	}
	d.Records, err = f.newTextParser(file.JSONL, mem, nil)
	return d, err
}

// Parse implements valueDecoder.
func (d *metadataColumnDecoder) Parse(r *kgo.Record) error {
	object, err := d.w.encodeMetadata(r)
	if err != nil {
		return err
	}
	return d.Records.Parse(object)
}
