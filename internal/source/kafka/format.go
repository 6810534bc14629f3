package kafka

import (
	"cmp"
	"fmt"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/source/file"
	"github.com/tidemill/tidemill/internal/source/rows"
	"github.com/tidemill/tidemill/internal/zone"
)

// recordFormat describes how plain records are decoded into rows.
type recordFormat struct {
	name    string          // format name, such as tidemill.KafkaJSON
	schema  *arrow.Schema   // schema of the rows; nil until setColumns is called
	units   []time.Duration // ColumnSpec.Unit of each column
	zones   []*zone.Clock   // time zone of each column that holds local times; nil for other columns
	changes changePolicy

	// The following fields are used only for Avro and Protobuf.
	own      writerSchema // the schema given in the job's spec; nil if the spec has none
	ownType  recordType   // the records' type within the spec's schema
	prefixed bool         // whether each record carries a schema id, as clients of a schema registry write it
	registry *registry    // schema registry; nil if all records use the spec's own schema
}

// newRecordFormat returns the record format that spec describes. address is the URL of the default schema registry, or
// "".
func newRecordFormat(spec *tidemill.KafkaSpec, address string) (*recordFormat, error) {
	f := &recordFormat{name: spec.Format, prefixed: spec.Confluent || spec.Registry != "", changes: changePolicy{spec.Updates, spec.Deletes}}
	key := "avro"
	switch spec.Format {
	case tidemill.KafkaJSON, tidemill.KafkaCSV:
		return f, nil
	case tidemill.KafkaAvro:
		if spec.Avro != "" {
			s, err := parseAvro(spec.Avro)
			if err != nil {
				return nil, err
			}
			f.own, f.ownType = s, s
		}
	case tidemill.KafkaProtobuf:
		if key = "proto"; spec.Proto != "" {
			s, m, err := parseProto(spec.Proto, spec.Message)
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
		f.registry, err = newRegistry(spec, address)
	} else if f.own == nil {
		err = tidemill.Invalid("the schema of the %s records is not known", "name the schema registry with stream.kafka.registry, or give the schema in stream.kafka."+key, spec.Format)
	}
	return f, err
}

// setColumns sets the columns of the rows. All columns are nullable. If the spec contains the records' schema, each
// column must be a field of it.
func (f *recordFormat) setColumns(columns []tidemill.ColumnSpec) (err error) {
	if s, ok := f.own.(*avroSchema); ok && len(columns) == 0 {
		if columns = s.flatColumns(); len(columns) == 0 {
			return tidemill.Invalid("no top-level field of the Avro schema can be a column", "list the columns under stream.kafka.schema, with names such as a.b")
		}
	}
	if len(columns) == 0 {
		return tidemill.Invalid("records of format %s need a schema", "list name and type of each column under stream.kafka.schema", f.name)
	}
	fields := make([]arrow.Field, len(columns))
	f.units, f.zones = make([]time.Duration, len(columns)), make([]*zone.Clock, len(columns))
	for i, c := range columns {
		t := rows.RecordTypeOf(c.Type)
		if t == nil {
			return tidemill.Invalid("column %q has the unknown type %q", "use one of "+fmt.Sprint(rows.RecordTypeNames()), c.Name, c.Type)
		}
		fields[i], f.units[i] = arrow.Field{Name: c.Name, Type: t, Nullable: true}, rows.UnitOf(c.Unit)
		if f.zones[i], err = zone.New(c.Zone); err != nil {
			return err
		}
		if c.Zone != "" {
			fields[i] = zone.Without(fields[i])
		}
	}
	if f.schema, err = rows.Check(arrow.NewSchema(fields, nil)); err != nil || f.ownType == nil {
		return err
	}
	s := f.ownType.describe()
	l := f.newLayout(s, nil)
	if len(l.missing) > 0 {
		return tidemill.Invalid("the records' schema has no field %q", s.suggest(l.missing[0]), l.missing[0])
	}
	return l.err
}

// recordDecoder turns records into rows of one schema. It is not safe for concurrent use.
type recordDecoder interface {
	// Add decodes a record, which must not be a tombstone, and adds its row. If it returns an error, which may be a
	// skippedError, no row is added.
	Add(r *kgo.Record) error
	// Take returns the rows added since the last call; the caller releases them.
	Take() arrow.RecordBatch
	Release()
}

func (f *recordFormat) decoder(mem memory.Allocator) (recordDecoder, error) {
	format := file.JSONL
	switch f.name {
	case tidemill.KafkaAvro, tidemill.KafkaProtobuf:
		return newSchemaDecoder(f, mem), nil
	case tidemill.KafkaCSV:
		format = file.CSV
	}
	records, err := file.NewRecords(format, f.schema, mem)
	if err != nil {
		return nil, err
	}
	for i, unit := range f.units {
		records.SetUnit(i, unit)
		records.SetZone(i, zone.Column{Clock: f.zones[i], Local: true})
	}
	if format == file.CSV {
		return csvDecoder{records}, nil
	}
	return newJSONDecoder(f, records), nil
}

// csvDecoder implements recordDecoder for CSV.
type csvDecoder struct{ *file.Records }

// Add implements recordDecoder.
func (d csvDecoder) Add(r *kgo.Record) error { return d.Records.Add(r.Value) }
