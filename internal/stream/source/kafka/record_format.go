package kafka

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// recordFormat describes how plain records are decoded into rows.
type recordFormat struct {
	name    string            // format name, such as tidemill.KafkaJSON
	schema  *arrow.Schema     // schema of the rows; nil until setColumns is called
	units   []time.Duration   // ColumnSpec.Unit of each column
	zones   []*zone.Converter // time zone of each column that holds local times; nil for other columns
	columns []tidemill.ColumnSpec
	changes updateDeletePolicy
	current bool          // false with KafkaSpec.PlainRecords
	keys    *recordFormat // decodes keys that have a registered schema; nil if they have none
	// These fields hold KafkaSpec.Tombstones and KafkaSpec.KeyColumns.
	tombstones bool
	keyColumns []string

	// The following fields are used only for Avro and Protobuf.
	own      writerSchema    // the schema given in the job's spec; nil if the spec has none
	ownType  avroOrProtoType // the records' type within the spec's schema
	prefixed bool            // whether each record carries a schema id, as clients of a schema registry write it
	registry *schemaRegistry // schema registry; nil if all records use the spec's own schema
	message  string          // name of the type whose records are rows; "" selects all types
}

// newRecordFormat returns the record format that spec describes. address is the URL of the default schema registry, or
// "".
func newRecordFormat(spec *tidemill.KafkaSpec, address string) (*recordFormat, error) {
	f := &recordFormat{name: spec.Format, prefixed: spec.Confluent || spec.Registry != "", changes: updateDeletePolicy{updates: spec.Updates, deletes: spec.Deletes}}
	f.tombstones, f.keyColumns = spec.Tombstones, spec.KeyColumns
	if f.current = !spec.PlainRecords; f.current {
		f.message = spec.Message
	}
	key := "avro"
	switch spec.Format {
	case tidemill.KafkaJSON, tidemill.KafkaCSV:
		return f, nil
	case tidemill.KafkaAvro:
		if spec.Avro != "" {
			s, err := parseAvro(spec.Avro, f.current)
			if err != nil {
				return nil, err
			}
			f.own = s
			if f.ownType, err = s.record(f.message); err != nil {
				return nil, err
			}
		}
	case tidemill.KafkaProtobuf:
		key = "proto"
		if spec.Proto != "" {
			s, m, err := parseProto(spec.Proto, spec.Message, f.current)
			if err != nil {
				return nil, err
			}
			f.own, f.ownType = s, m
		}
	default:
		return nil, tidemill.Invalid("unknown record format %q", "use arrow, json, csv, avro or protobuf", spec.Format)
	}
	var err error
	if address = cmp.Or(spec.Registry, address); f.prefixed && address != "" {
		if f.registry, err = newRegistry(spec, address); err == nil && spec.KeySchema {
			f.keys = f.keyFormat()
		}
	} else if f.own == nil {
		err = tidemill.Invalid("the schema of the %s records is not known", "name the schema registry with stream.kafka.registry, or give the schema in stream.kafka."+key, spec.Format)
	}
	return f, err
}

// setColumns sets the columns of the rows. All columns are nullable. If the spec contains the records' schema, each
// column must be a field of it.
func (f *recordFormat) setColumns(columns []tidemill.ColumnSpec) (err error) {
	if s, ok := f.ownType.(*avroSchema); ok && len(columns) == 0 {
		if columns = s.defaultTopLevelColumns(); len(columns) == 0 {
			return tidemill.Invalid("no top-level field of the Avro schema can be a column", "list the columns under stream.kafka.schema, with names such as a.b")
		}
	}
	if len(columns) == 0 {
		return tidemill.Invalid("records of format %s need a schema", "list name and type of each column under stream.kafka.schema", f.name)
	}
	if !slices.ContainsFunc(columns, func(c tidemill.ColumnSpec) bool { return !c.Metadata }) {
		return tidemill.Invalid("no column is a field of the records' values", "list at least one under stream.kafka.schema")
	}
	f.columns = columns
	fields := make([]arrow.Field, len(columns))
	f.units, f.zones = make([]time.Duration, len(columns)), make([]*zone.Converter, len(columns))
	for i, c := range columns {
		t := rows.KafkaColumnTypeOf(c.Type)
		if t == nil {
			return tidemill.Invalid("column %q has the unknown type %q", "use one of "+fmt.Sprint(rows.KafkaColumnTypeNames()), c.Name, c.Type)
		}
		fields[i], f.units[i] = arrow.Field{Name: c.Name, Type: t, Nullable: true}, rows.UnixTimeUnit(c.Unit)
		if f.zones[i], err = zone.New(c.Zone); err != nil {
			return err
		}
		if c.Zone != "" {
			fields[i] = zone.MarkColumnAsLocalTime(fields[i])
		}
	}
	if f.schema, err = rows.Check(arrow.NewSchema(fields, nil)); err != nil || f.ownType == nil {
		return err
	}
	s := f.ownType.describe()
	l := f.metadataOrValueSubset(false).newFieldSlotLayout(s, nil)
	if len(l.missing) > 0 && !f.tombstones { // the copy of a table adds optional columns after its own were checked
		return tidemill.Invalid("the records' schema has no field %q", s.missingColumnAdvice(l.missing[0]), l.missing[0])
	}
	return l.err
}

// recordDecoder turns records into rows of one schema. It is not safe for concurrent use.
type recordDecoder interface {
	// Add decodes a record, which is a tombstone only for a tombstoneDecoder, and adds its row. If it returns an error, which may be a
	// skippedRecordError, no row is added.
	Add(r *kgo.Record) error
	// Take returns the rows added since the last call; the caller releases them.
	Take() arrow.RecordBatch
	Release()
}

// A valueDecoder is like a recordDecoder, but adds a row in two steps.
type valueDecoder interface {
	Parse(r *kgo.Record) error
	// Append adds the row of the last record, which Parse has accepted.
	Append()
	Take() arrow.RecordBatch
	Release()
}

// metadataOrValueSubset returns the format of the columns that are metadata, or of the others.
func (f *recordFormat) metadataOrValueSubset(metadata bool) *recordFormat {
	part, fields := *f, []arrow.Field(nil)
	part.columns, part.units, part.zones = nil, nil, nil
	for i, c := range f.columns {
		if c.Metadata == metadata {
			part.columns, fields = append(part.columns, c), append(fields, f.schema.Field(i))
			part.units, part.zones = append(part.units, f.units[i]), append(part.zones, f.zones[i])
		}
	}
	part.schema = arrow.NewSchema(fields, nil)
	return &part
}

func (f *recordFormat) decoder(mem memory.Allocator) (recordDecoder, error) {
	if f.tombstones {
		return newTombstoneDecoder(f, mem)
	}
	value, err := f.metadataOrValueSubset(false).valueDecoder(mem)
	if err != nil {
		return nil, err
	}
	d := &rowDecoder{f: f, parts: []valueDecoder{value}}
	if part := f.metadataOrValueSubset(true); len(part.columns) > 0 {
		metadata, err := newMetadataColumnDecoder(part, mem)
		if err != nil {
			d.Release()
			return nil, err
		}
		d.parts = append(d.parts, metadata)
	}
	return d, nil
}

func (f *recordFormat) valueDecoder(mem memory.Allocator) (valueDecoder, error) {
	switch f.name {
	case tidemill.KafkaAvro, tidemill.KafkaProtobuf:
		return newAvroOrProtoDecoder(f, mem), nil
	case tidemill.KafkaCSV:
		records, err := f.newTextParser(file.CSV, mem, nil)
		return csvDecoder{records}, err
	}
	return newJSONDecoder(f, mem)
}

// newTextParser returns a parser of the columns in a text format. marker is as in file.JSONRecordRules.
func (f *recordFormat) newTextParser(format file.Format, mem memory.Allocator, marker func(int, []byte) bool) (*file.Records, error) {
	records, err := file.NewRecordParser(format, f.schema, mem)
	if err != nil {
		return nil, err
	}
	rules := &file.JSONRecordRules{Marker: marker}
	for i, c := range f.columns {
		records.SetTimestampUnit(i, f.units[i])
		records.SetTimestampZone(i, zone.Column{Clock: f.zones[i], Local: true})
		rules.Inferred, rules.Unused = append(rules.Inferred, c.Inferred), append(rules.Unused, c.Unused)
	}
	if f.current {
		records.SetJSONRecordRules(rules)
	}
	return records, nil
}

// fetchSchemas fetches the schemas that the records' values and keys name, if there is a registry.
func (f *recordFormat) fetchSchemas(ctx context.Context, records []*kgo.Record) error {
	if f.registry == nil {
		return nil
	}
	if err := f.registry.fetchSchemas(ctx, records); err != nil || f.keys == nil {
		return err
	}
	return f.keys.fetchSchemas(ctx, recordsWithKeyAsValue(records))
}

// rowDecoder implements recordDecoder. Its first part decodes the record's value, and the second, if any, its metadata.
type rowDecoder struct {
	f     *recordFormat
	parts []valueDecoder
}

// Add implements recordDecoder.
func (d *rowDecoder) Add(r *kgo.Record) error {
	for _, part := range d.parts {
		if err := part.Parse(r); err != nil {
			return err
		}
	}
	for _, part := range d.parts {
		part.Append()
	}
	return nil
}

// Take implements recordDecoder.
func (d *rowDecoder) Take() arrow.RecordBatch {
	value := d.parts[0].Take()
	if len(d.parts) == 1 {
		return value
	}
	defer value.Release()
	metadata := d.parts[1].Take()
	defer metadata.Release()
	rest := map[bool][]arrow.Array{false: value.Columns(), true: metadata.Columns()}
	arrays := make([]arrow.Array, len(d.f.columns))
	for i, c := range d.f.columns {
		arrays[i], rest[c.Metadata] = rest[c.Metadata][0], rest[c.Metadata][1:]
	}
	return array.NewRecordBatch(d.f.schema, arrays, value.NumRows())
}

// Release implements recordDecoder.
func (d *rowDecoder) Release() {
	for _, part := range d.parts {
		part.Release()
	}
}

// csvDecoder implements valueDecoder for CSV.
type csvDecoder struct{ *file.Records }

// Parse implements valueDecoder.
func (d csvDecoder) Parse(r *kgo.Record) error { return d.Records.Parse(r.Value) }
