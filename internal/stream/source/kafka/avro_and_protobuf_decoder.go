package kafka

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// A writerSchema is the Avro or Protobuf schema that records were written with. It is safe for concurrent use.
type writerSchema interface {
	// pick returns the type with which to decode a record. b holds the bytes after the record's schema id, and is empty
	// if the record has no schema registry prefix. n is the number of leading bytes of b that select the type and are
	// not part of the record.
	pick(b []byte) (t avroOrProtoType, n int, err error)
	// record returns the type with the given name, or the first one if name is "".
	record(name string) (avroOrProtoType, error)
}

// An avroOrProtoType reads records of one Avro record type or Protobuf message type. Implementations must be comparable,
// because they are used as map keys.
type avroOrProtoType interface {
	describe() *dataType
	// name returns the type's name without its package or namespace, and fullName with it.
	name() string
	fullName() string
	// read decodes a record. It stores each field that b selects in the elements of values that b assigns to that
	// field.
	read(record []byte, b *fieldSlotBinding, values []fieldValue) error
}

// A fieldSlotBinding says where the decoder stores the value of a record's field: in one or more slots, which are elements of
// its slice of values. The binding is nil for a field that is not read.
type fieldSlotBinding struct {
	slots  []int               // indexes of the decoder slots that receive the field's value
	fields []*fieldSlotBinding // the bindings of a record's fields, by position; trailing nils are omitted
	// defaults store the default values of the fields that a record's schema lacks. They run if the record is not null.
	defaults []func(values []fieldValue) error
	avro     *avroTarget // created at the first Avro value that is decoded with this binding as its root
}

// findOrCreateAtPath returns the binding of the field at a path of positions, and creates it if needed.
func (b *fieldSlotBinding) findOrCreateAtPath(path []int) *fieldSlotBinding {
	for _, i := range path {
		for len(b.fields) <= i {
			b.fields = append(b.fields, nil)
		}
		if b.fields[i] == nil {
			b.fields[i] = &fieldSlotBinding{}
		}
		b = b.fields[i]
	}
	return b
}

func (b *fieldSlotBinding) bindSlot(path []int, slot int) {
	b = b.findOrCreateAtPath(path)
	b.slots = append(b.slots, slot)
}

// addDefault binds a slot to the default that the reader's schema gives for a field that s lacks, if there is one. path
// is the field's position in reader.
func (b *fieldSlotBinding) addDefault(s, reader *dataType, path []int, slot int) {
	var within []int
	for k, at := range path {
		f := &reader.fields[at]
		i := s.fieldIndex(f.name, reader)
		if i >= 0 {
			within, s, reader = append(within, i), s.fields[i].shape, f.shape
			continue
		}
		if f.fill != nil && s.kind == kindRecord {
			part, record := &fieldSlotBinding{}, b.findOrCreateAtPath(within)
			part.bindSlot(path[k+1:], slot)
			record.defaults = append(record.defaults, func(values []fieldValue) error { return f.fill(part, values) })
		}
		return
	}
}

func (b *fieldSlotBinding) subfieldBinding(i int) *fieldSlotBinding {
	if b == nil || i >= len(b.fields) {
		return nil
	}
	return b.fields[i]
}

// copyToOtherSlots copies a decoded field from the first element of values that b lists to the other elements that b lists.
func (b *fieldSlotBinding) copyToOtherSlots(values []fieldValue) {
	for _, slot := range b.slots[1:] {
		values[slot].copyFrom(&values[b.slots[0]])
	}
}

// A fieldSlotLayout maps the fields of one record type to the slots of a decoder. With n columns, slot i is column i, slot n+i is its value
// before a change, slot 2n is the operation, and slot 2n+1 is the field __deleted.
type fieldSlotLayout struct {
	root     fieldSlotBinding
	before   []int    // indexes of the columns that are read from "before" in a delete record
	local    []int    // indexes of the columns whose fields are numbers that stand for local times
	readsRow bool     // whether any column is a field of "after"
	missing  []string // names of the columns that the record type lacks
	err      error    // reason why records of this type cannot become rows; nil if they can
}

// newFieldSlotLayout maps each column to its field in s. reader is the shape of the spec's own schema, or nil.
func (f *recordFormat) newFieldSlotLayout(s, reader *dataType) *fieldSlotLayout {
	l, n := &fieldSlotLayout{}, f.schema.NumFields()
	for i, c := range f.schema.Fields() {
		path, found, inRow := s.fieldForColumn(c.Name, reader)
		if numbers := f.columns[i].Numbers; numbers != "" {
			path, found = s.findByFieldNumbers(numbers)
		}
		bind := func(path []int, slot int) { l.root.bindSlot(path, slot) }
		in := s
		if found == nil {
			l.missing = append(l.missing, c.Name)
			if reader == nil || !f.current {
				continue
			}
			in, bind = reader, func(path []int, slot int) { l.root.addDefault(s, reader, path, slot) }
			if path, found, inRow = reader.fieldForColumn(c.Name, nil); found == nil {
				continue
			}
		}
		if !found.canReadAs(c.Type) && f.columns[i].Unused {
			continue
		}
		if !found.canReadAs(c.Type) {
			l.err = typeMismatch(c, found)
			return l
		}
		bind(path, i)
		if found.local {
			l.local = append(l.local, i)
		}
		l.readsRow = l.readsRow || inRow || s.isDebeziumEnvelope() && strings.HasPrefix(c.Name, "after.")
		if inRow && f.changes.deletes == tidemill.ChangeKeep {
			if path, old := in.findNestedField("before."+c.Name, reader); old != nil && old.canReadAs(c.Type) {
				bind(path, n+i)
				l.before = append(l.before, i)
			}
		}
	}
	if len(l.missing) == n {
		l.err = tidemill.Invalid("the record's schema has none of the columns", s.missingColumnAdvice(l.missing[0]))
	}
	marks := []string{"__op", "__deleted"}
	if s.isDebeziumEnvelope() {
		marks = []string{"op"}
	}
	for k, name := range marks {
		if path, found := s.findNestedField(name, nil); found != nil && found.kind != kindNone && found.kind != kindRecord {
			l.root.bindSlot(path, 2*n+k)
		}
	}
	return l
}

// typeMismatch returns the error for a field whose type does not fit its column.
func typeMismatch(c arrow.Field, found *dataType) error {
	remedy := "leave it out"
	if t := found.columnType(); t != "" {
		remedy = "declare it as " + t
	} else if len(found.fields) > 0 {
		remedy = fmt.Sprintf("leave it out, or name its fields, such as %s.%s", c.Name, found.fields[0].name)
	}
	return tidemill.Invalid("field %q, %s, cannot be a column of type %s", remedy, c.Name, found.name, rows.TypeName(c.Type))
}

// resolveRecordType returns the type of an Avro or Protobuf record, and its bytes without those that select the type. For a record
// of a type that the job does not read, it returns a skippedRecordError, along with the type if that is a record type.
func (f *recordFormat) resolveRecordType(r *kgo.Record) (t avroOrProtoType, record []byte, err error) {
	t, record = f.ownType, r.Value
	if own, ok := f.own.(*avroSchema); ok {
		t = own
	}
	if f.prefixed {
		if t, record, err = f.typeFromPrefixOrHeader(r); err != nil {
			return nil, nil, err
		}
	}
	if s, ok := t.(*avroSchema); ok && s.branches != nil {
		if t, record, err = s.readUnionBranch(record); err != nil {
			return nil, nil, err
		}
	} else if !f.prefixed {
		return t, record, nil
	}
	if !f.isTypeReadAsRows(t) {
		return t, nil, skippedRecordError(tidemill.OtherType)
	}
	return t, record, nil
}

// isTypeReadAsRows reports whether records of type t are rows.
func (f *recordFormat) isTypeReadAsRows(t avroOrProtoType) bool {
	if f.message == "" || matchesTypeName(t, f.message) {
		return true
	}
	own, ok := f.ownType.(*avroSchema)
	return ok && slices.ContainsFunc(own.root.Aliases, func(former string) bool { return matchesTypeName(t, former) })
}

// matchesTypeName reports whether name is the full name of t, or its last parts.
func matchesTypeName(t avroOrProtoType, name string) bool {
	rest, ok := strings.CutSuffix(t.fullName(), name)
	return ok && (rest == "" || rest[len(rest)-1] == '.')
}

// typeFromPrefixOrHeader returns the type that a record's prefix or header names, and the record's bytes without that prefix.
func (f *recordFormat) typeFromPrefixOrHeader(r *kgo.Record) (avroOrProtoType, []byte, error) {
	name, rest, inHeader, ok := schemaIDOfRecord(r)
	if !ok {
		return nil, nil, errors.New("it does not begin with a schema registry's header; write confluent: false, and no registry")
	}
	schema := f.own
	if f.registry != nil {
		var err error
		if schema, err = f.registry.cachedSchema(r.Topic, name); err != nil {
			return nil, nil, err
		}
	}
	t, n, err := schema.pick(rest)
	if inHeader {
		return t, r.Value, err
	}
	return t, rest[n:], err
}

// avroOrProtoDecoder implements valueDecoder for Avro and Protobuf.
type avroOrProtoDecoder struct {
	f       *recordFormat
	build   *array.RecordBuilder
	types   []arrow.DataType  // data type of each column
	zones   []*zone.Converter // time zone of each column that holds local times; nil for other columns
	layouts map[avroOrProtoType]*fieldSlotLayout
	values  []fieldValue // values of the current record, indexed by slot; see layout
}

func newAvroOrProtoDecoder(f *recordFormat, mem memory.Allocator) *avroOrProtoDecoder {
	d := &avroOrProtoDecoder{f: f, build: array.NewRecordBuilder(mem, f.schema), layouts: map[avroOrProtoType]*fieldSlotLayout{}, values: make([]fieldValue, 2*f.schema.NumFields()+2)}
	for i, c := range f.schema.Fields() {
		d.types, d.zones = append(d.types, c.Type), append(d.zones, f.zones[i].Again())
	}
	return d
}

// Take implements valueDecoder.
func (d *avroOrProtoDecoder) Take() arrow.RecordBatch { return d.build.NewRecordBatch() }

// Release implements valueDecoder.
func (d *avroOrProtoDecoder) Release() { d.build.Release() }

// Parse implements valueDecoder.
func (d *avroOrProtoDecoder) Parse(r *kgo.Record) error {
	t, record, err := d.f.resolveRecordType(r)
	if err != nil {
		return err
	}
	l := d.layouts[t]
	if l == nil {
		var reader *dataType
		if d.f.ownType != nil {
			reader = d.f.ownType.describe()
		}
		l = d.f.newFieldSlotLayout(t.describe(), reader)
		if name, _, _, ok := schemaIDOfRecord(r); ok && l.err != nil && d.f.registry != nil {
			l.err = fmt.Errorf("%s: %w", name, l.err)
		}
		d.layouts[t] = l
	}
	if l.err != nil {
		return l.err
	}
	n := len(d.types)
	for i := range n {
		d.values[i].reset()
	}
	for _, i := range l.before {
		d.values[n+i].reset()
	}
	d.values[2*n].reset()
	d.values[2*n+1].reset()
	if err := t.read(record, &l.root, d.values); err != nil {
		return err
	}
	deleted := &d.values[2*n+1]
	op := flattenedDebeziumOperation(d.values[2*n].b, deleted.kind == kindBool && deleted.i != 0 || string(deleted.b) == "true")
	if err := d.f.changes.checkOperation(op, l.readsRow); err != nil {
		return err
	}
	if string(op) == "d" {
		for _, i := range l.before {
			d.values[i].copyFrom(&d.values[n+i])
		}
	}
	for i := range d.types {
		v, c := &d.values[i], &d.f.columns[i]
		if v.kind == kindNone && v.fault == nil {
			continue
		}
		switch err := d.convertColumnValue(i); {
		case err == nil:
		case c.Unused:
			v.reset()
		case errors.Is(err, skippedRecordError(tidemill.Unavailable)):
			return err
		default:
			return fmt.Errorf("field %q: %w", c.Name, err)
		}
		if clock := d.zones[i]; clock != nil && v.kind != kindNone && !v.local && !slices.Contains(l.local, i) {
			v.i = clock.ToWallClock(v.i)
		}
	}
	return nil
}

// convertColumnValue converts the value of a column to its type.
func (d *avroOrProtoDecoder) convertColumnValue(i int) error {
	v, t, unit := &d.values[i], d.types[i], d.f.units[i]
	switch {
	case !d.f.current && v.holes:
		return errListItem
	case !d.f.current || v.fault != nil:
	case v.isDebeziumPlaceholder():
		return skippedRecordError(tidemill.Unavailable)
	case v.isMissing(t, unit):
		v.reset()
	case v.kind == kindFloats && len(v.floats) == 0 && d.f.name == tidemill.KafkaProtobuf: // a repeated field cannot be null
		v.reset()
	}
	return v.convertToColumnType(t, unit)
}

// Append implements valueDecoder.
func (d *avroOrProtoDecoder) Append() {
	for i := range d.types {
		d.values[i].appendTo(d.build.Field(i))
	}
}
