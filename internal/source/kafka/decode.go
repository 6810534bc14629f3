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
	"github.com/tidemill/tidemill/internal/source/rows"
	"github.com/tidemill/tidemill/internal/zone"
)

// A writerSchema is the Avro or Protobuf schema that records were written with. It is safe for concurrent use.
type writerSchema interface {
	// pick returns the type with which to decode a record. b holds the bytes after the record's schema id, and is empty
	// if the record has no schema registry prefix. n is the number of leading bytes of b that select the type and are
	// not part of the record.
	pick(b []byte) (t recordType, n int, err error)
}

// A recordType reads records of one Avro record type or Protobuf message type. Implementations must be comparable,
// because they are used as map keys.
type recordType interface {
	describe() *shape
	// read decodes a record. It stores each field that b selects in the elements of values that b assigns to that
	// field.
	read(record []byte, b *binding, values []value) error
}

// A binding says where the decoder stores the value of a record's field: in one or more slots, which are elements of
// its slice of values. The binding is nil for a field that is not read.
type binding struct {
	slots  []int      // indexes of the decoder slots that receive the field's value
	fields []*binding // the bindings of a record's fields, by position; trailing nils are omitted
}

func (b *binding) add(path []int, slot int) {
	for _, i := range path {
		for len(b.fields) <= i {
			b.fields = append(b.fields, nil)
		}
		if b.fields[i] == nil {
			b.fields[i] = &binding{}
		}
		b = b.fields[i]
	}
	b.slots = append(b.slots, slot)
}

func (b *binding) field(i int) *binding {
	if b == nil || i >= len(b.fields) {
		return nil
	}
	return b.fields[i]
}

// share copies a decoded field from the first element of values that b lists to the other elements that b lists.
func (b *binding) share(values []value) {
	for _, slot := range b.slots[1:] {
		values[slot].set(&values[b.slots[0]])
	}
}

// A layout maps the fields of one record type to the slots of a decoder. With n columns, slot i is column i, slot n+i is its value
// before a change, slot 2n is the operation, and slot 2n+1 is the field __deleted.
type layout struct {
	root     binding
	before   []int    // indexes of the columns that are read from "before" in a delete record
	local    []int    // indexes of the columns whose fields are numbers that stand for local times
	readsRow bool     // whether any column is a field of "after"
	missing  []string // names of the columns that the record type lacks
	err      error    // reason why records of this type cannot become rows; nil if they can
}

// newLayout maps each column to its field in s. reader is the shape of the spec's own schema, or nil.
func (f *recordFormat) newLayout(s, reader *shape) *layout {
	l, n := &layout{}, f.schema.NumFields()
	for i, c := range f.schema.Fields() {
		path, found, inRow := s.locate(c.Name, reader)
		if found == nil {
			l.missing = append(l.missing, c.Name)
			continue
		}
		if !found.fits(c.Type) {
			l.err = typeMismatch(c, found)
			return l
		}
		l.root.add(path, i)
		if found.local {
			l.local = append(l.local, i)
		}
		l.readsRow = l.readsRow || inRow || s.isChange() && strings.HasPrefix(c.Name, "after.")
		if inRow && f.changes.deletes == tidemill.ChangeKeep {
			if path, old := s.find("before."+c.Name, reader); old != nil && old.fits(c.Type) {
				l.root.add(path, n+i)
				l.before = append(l.before, i)
			}
		}
	}
	if len(l.missing) == n {
		l.err = tidemill.Invalid("the record's schema has none of the columns", s.suggest(l.missing[0]))
	}
	marks := []string{"__op", "__deleted"}
	if s.isChange() {
		marks = []string{"op"}
	}
	for k, name := range marks {
		if path, found := s.find(name, nil); found != nil && found.kind != kindNone && found.kind != kindRecord {
			l.root.add(path, 2*n+k)
		}
	}
	return l
}

// typeMismatch returns the error for a field whose type does not fit its column.
func typeMismatch(c arrow.Field, found *shape) error {
	remedy := "leave it out"
	if t := found.columnType(); t != "" {
		remedy = "declare it as " + t
	} else if len(found.fields) > 0 {
		remedy = fmt.Sprintf("leave it out, or name its fields, such as %s.%s", c.Name, found.fields[0].name)
	}
	return tidemill.Invalid("field %q, %s, cannot be a column of type %s", remedy, c.Name, found.name, rows.TypeName(c.Type))
}

// typeOf returns the type of an Avro or Protobuf record, and its bytes without the registry's prefix.
func (f *recordFormat) typeOf(r *kgo.Record) (recordType, []byte, error) {
	if !f.prefixed {
		return f.ownType, r.Value, nil
	}
	name, rest, inHeader, ok := named(r)
	if !ok {
		return nil, nil, errors.New("it does not begin with a schema registry's header; write confluent: false, and no registry")
	}
	schema := f.own
	if f.registry != nil {
		var err error
		if schema, err = f.registry.schema(name); err != nil {
			return nil, nil, err
		}
	}
	t, n, err := schema.pick(rest)
	if inHeader {
		return t, r.Value, err
	}
	return t, rest[n:], err
}

// schemaDecoder implements recordDecoder for Avro and Protobuf.
type schemaDecoder struct {
	f       *recordFormat
	build   *array.RecordBuilder
	types   []arrow.DataType // data type of each column
	zones   []*zone.Clock    // time zone of each column that holds local times; nil for other columns
	layouts map[recordType]*layout
	values  []value // values of the current record, indexed by slot; see layout
}

func newSchemaDecoder(f *recordFormat, mem memory.Allocator) *schemaDecoder {
	d := &schemaDecoder{f: f, build: array.NewRecordBuilder(mem, f.schema), layouts: map[recordType]*layout{}, values: make([]value, 2*f.schema.NumFields()+2)}
	for i, c := range f.schema.Fields() {
		d.types, d.zones = append(d.types, c.Type), append(d.zones, f.zones[i].Again())
	}
	return d
}

// Take implements recordDecoder.
func (d *schemaDecoder) Take() arrow.RecordBatch { return d.build.NewRecordBatch() }

// Release implements recordDecoder.
func (d *schemaDecoder) Release() { d.build.Release() }

// Add implements recordDecoder.
func (d *schemaDecoder) Add(r *kgo.Record) error {
	t, record, err := d.f.typeOf(r)
	if err != nil {
		return err
	}
	l := d.layouts[t]
	if l == nil {
		var reader *shape
		if d.f.ownType != nil {
			reader = d.f.ownType.describe()
		}
		l = d.f.newLayout(t.describe(), reader)
		if name, _, _, ok := named(r); ok && l.err != nil && d.f.registry != nil {
			l.err = fmt.Errorf("%s: %w", name, l.err)
		}
		d.layouts[t] = l
	}
	if l.err != nil {
		return l.err
	}
	for i := range d.values {
		d.values[i].reset()
	}
	if err := t.read(record, &l.root, d.values); err != nil {
		return err
	}
	n := len(d.types)
	deleted := &d.values[2*n+1]
	op := flatOp(d.values[2*n].b, deleted.kind == kindBool && deleted.i != 0 || string(deleted.b) == "true")
	if err := d.f.changes.check(op, l.readsRow); err != nil {
		return err
	}
	if string(op) == "d" {
		for _, i := range l.before {
			d.values[i].set(&d.values[n+i])
		}
	}
	for i, t := range d.types {
		v := &d.values[i]
		if err := v.convert(t, d.f.units[i]); err != nil {
			return fmt.Errorf("field %q: %w", d.f.schema.Field(i).Name, err)
		}
		if clock := d.zones[i]; clock != nil && v.kind != kindNone && !v.local && !slices.Contains(l.local, i) {
			v.i = clock.Shows(v.i)
		}
	}
	for i := range d.types {
		d.values[i].appendTo(d.build.Field(i))
	}
	return nil
}
