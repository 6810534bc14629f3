package file

import (
	"bytes"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// Records converts individual records, such as a broker's messages, to rows. A record is a CSV line whose fields are
// the schema's columns in order, or a JSON object, whose other members are ignored. It is not safe for concurrent use.
type Records struct {
	js     *jsonScanner // scanner for the JSONL format; nil otherwise
	cs     *csvScanner  // scanner for the CSV format; nil otherwise
	schema *arrow.Schema
	units  []time.Duration // unit of numeric times in each column; 0 infers the unit from the magnitude
	zones  []zone.Column   // how each column holds its times
	cols   []columnWithParser
	cells  []cell
	build  *array.RecordBuilder
	add    []func(*cell)
}

// NewRecordParser returns a Records for the CSV or JSONL format. If mem is nil, arrays are allocated on the Go heap.
func NewRecordParser(format Format, schema *arrow.Schema, mem memory.Allocator) (*Records, error) {
	if mem == nil {
		mem = memory.DefaultAllocator
	}
	schema, err := rows.Check(schema)
	if err != nil {
		return nil, err
	}
	d := &Records{schema: schema, cells: make([]cell, schema.NumFields()), units: make([]time.Duration, schema.NumFields())}
	d.zones = make([]zone.Column, schema.NumFields())
	cols := make([]columnWithParser, schema.NumFields())
	names := make([]string, schema.NumFields())
	for i, f := range schema.Fields() {
		var r parseSettings
		if arrow.IsInteger(f.Type.ID()) {
			r.mark = '.' // accept 4.0 as an integer, because some programs have only floats
		}
		parse := parserForType(f.Type, r)
		if parse == nil {
			return nil, tidemill.Invalid("column %q has type %s, which cannot be parsed from text", "use a number, bool, text or timestamp", f.Name, f.Type)
		}
		if t, ok := f.Type.(*arrow.TimestampType); ok {
			parse = withUnixTimesAndZone(parse, t, &d.units[i], &d.zones[i])
		}
		cols[i], names[i] = columnWithParser{name: f.Name, typ: f.Type, parse: parse}, f.Name
	}
	d.cols = cols
	switch format {
	case JSONL:
		d.js = &jsonScanner{skipUnknown: true}
		err = d.js.bind(cols)
	case CSV:
		d.cs = &csvScanner{comma: ',', quotes: true, header: true, names: names}
		err = d.cs.bind(cols)
	default:
		return nil, tidemill.Invalid("records of format %q", "use csv or jsonl", format)
	}
	if err != nil {
		return nil, err
	}
	d.build = array.NewRecordBuilder(mem, schema)
	for i := range cols {
		d.add = append(d.add, cellAppender(d.build.Field(i)))
	}
	return d, nil
}

// SetTimestampUnit sets the unit of the numbers in a timestamp column.
func (d *Records) SetTimestampUnit(column int, unit time.Duration) { d.units[column] = unit }

// SetTimestampZone sets how a timestamp column holds its times. Unix times count as written with an offset from UTC.
func (d *Records) SetTimestampZone(column int, times zone.Column) { d.zones[column] = times.Again() }

// JSONRecordRules selects the rules of files for JSON records: words such as NaN are missing values, except in text columns.
// A list may have null items, which become NaN among floats and are otherwise dropped.
type JSONRecordRules struct {
	// Inferred marks the columns whose type was inferred. A value that the type would alter is an error.
	Inferred []bool
	// Unused marks the columns in which a value that cannot be read is missing, and not an error.
	Unused []bool
	// Marker reports whether a string, or the JSON text of another value, stands for no value. It is called only with
	// texts of at least MinMarker bytes, and may be nil.
	Marker func(column int, text []byte) bool
}

// MinMarker is the length of the shortest text that is passed to JSONRecordRules.Marker.
const MinMarker = 10

func (r *JSONRecordRules) isColumnUnused(column int) bool { return r != nil && r.Unused[column] }

func (r *JSONRecordRules) isPlaceholder(column int, text []byte) bool {
	return r != nil && len(text) >= MinMarker && r.Marker != nil && r.Marker(column, text)
}

// isObjectUnused reports whether all columns within the named object are unused.
func (r *JSONRecordRules) isObjectUnused(cols []columnWithParser, object []byte) bool {
	for i := range cols {
		if !r.isColumnUnused(i) && strings.HasPrefix(cols[i].name, string(object)+".") {
			return false
		}
	}
	return true
}

// SetJSONRecordRules applies further rules to the records. For CSV, only JSONRecordRules.Unused has an effect.
func (d *Records) SetJSONRecordRules(rules *JSONRecordRules) {
	for i := range d.cols {
		c := &d.cols[i]
		if rules.Inferred[i] && (arrow.IsInteger(c.typ.ID()) || arrow.IsFloating(c.typ.ID())) {
			c.parse = parserForType(c.typ, parseSettings{mark: '.', lossless: true})
		}
		if rules.Unused[i] && d.cs != nil {
			parse := c.parse
			c.parse = func(b []byte, to *cell) string {
				to.null = parse(b, to) != ""
				return ""
			}
		}
	}
	if d.js != nil {
		d.js.rules = rules
	}
}

// Add calls Parse, and then Append if the record is valid.
func (d *Records) Add(record []byte, layers ...Layer) error {
	err := d.Parse(record, layers...)
	if err == nil {
		d.Append()
	}
	return err
}

// Parse parses a record. If the record is malformed, it returns a *tidemill.InputError with the position. If layers of
// a JSON record are given, only they are read, and each column takes its value from the first layer that has one.
func (d *Records) Parse(record []byte, layers ...Layer) error {
	record = trimLineEnding(record)
	if f := d.fill(record, layers); f != nil {
		return f.toInputError("", record, 1)
	}
	return nil
}

// Append adds the row of the last record, which Parse must have accepted and which must be unchanged.
func (d *Records) Append() {
	for i := range d.cells {
		d.add[i](&d.cells[i])
	}
}

func (d *Records) fill(record []byte, layers []Layer) *recordError {
	if len(record) == 0 {
		return &recordError{what: "the record is empty"}
	}
	if !utf8.Valid(record) {
		return &recordError{what: "not UTF-8", remedy: "convert it"}
	}
	if d.js != nil && len(layers) == 0 {
		d.js.raw, d.js.layer, d.js.outer = record, Layer{}, false
		return d.js.fill(d.cells)
	}
	if d.js != nil {
		fill := d.js.fill
		for i, l := range layers {
			d.js.raw, d.js.layer, d.js.outer = l.Object, l, i < len(layers)-1
			if f := fill(d.cells); f != nil {
				f.at += max(0, bytes.Index(record, l.Object))
				return f
			}
			fill = d.js.parseIntoUnsetCells
			if len(d.js.text) > 0 {
				d.js.text = nil // cells refer to these unescaped strings, so the next layer must not overwrite them
			}
		}
		return nil
	}
	d.cs.raw = record
	f, more := d.cs.splitRecord(record)
	switch {
	case more:
		return &recordError{at: d.cs.open, what: "a quote is never closed", remedy: "close it, or double quotes that are part of a value"}
	case f != nil:
		return f
	case len(d.cs.fields) != len(d.cells):
		return &recordError{at: len(record), what: fmt.Sprintf("%d fields where the schema has %d columns", len(d.cs.fields), len(d.cells))}
	}
	return d.cs.fill(d.cells)
}

// Take returns the rows added since the last call; the caller releases them.
func (d *Records) Take() arrow.RecordBatch { return d.build.NewRecordBatch() }

// Release frees the builder's memory. The Records must not be used afterwards.
func (d *Records) Release() { d.build.Release() }
