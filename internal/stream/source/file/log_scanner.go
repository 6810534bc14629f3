package file

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
)

// A logField is a column that a log format defines.
type logField struct {
	name string
	typ  arrow.DataType // nil if the type is inferred from the values
	// optional is set if only some variants of the format have the field. The field becomes a column if one of the first
	// rows has a value for it, or if the options give it a type.
	optional bool
}

// A logValue is the value of a field, in the notation that parserForType reads. The zero value is a missing value.
type logValue struct {
	text  []byte
	items [][]byte // items of a list; not nil for an empty list
}

func (v logValue) missing() bool { return len(v.text) == 0 && v.items == nil }

// A logRecord is a parsed line of a log. It is valid until the next line is parsed.
type logRecord struct {
	fields []logField // not modified once a parser has returned it
	values []logValue // one for each field
	rows   int        // number of rows that the line stands for; 0 for a header or a comment
	zone   []byte     // the zone as the line writes it, if the time depends on it
}

// logParser parses the records of one log in order.
type logParser interface {
	parse(line []byte) (logRecord, *recordError)
}

// Types of the fields of logs. logTime differs from timestampType by its address, so that the values decide whether a
// column holds local times.
var (
	logText    arrow.DataType = arrow.BinaryTypes.String
	logInteger arrow.DataType = arrow.PrimitiveTypes.Int64
	logTime    arrow.DataType = &arrow.TimestampType{Unit: timestampType.Unit, TimeZone: timestampType.TimeZone}
)

// logScanner reads a log whose format defines its fields. It skips blank lines.
type logScanner struct {
	logLines
	parser logParser
	opts   *Options
	layout *DetectedLayout // gets the notes about zones
	rec    logRecord       // the current record; rows counts down as the rows are read

	lastZone []byte // the last zone that a record had

	cols    []columnWithParser
	matched []logField // the fields that the slice column was computed for
	column  []int      // index in cols of each field, or -1
}

func (s *logScanner) begin() error {
	if b, err := s.reader.r.Peek(1); len(b) == 0 {
		return err
	}
	return nil
}

func (s *logScanner) drained() bool {
	return s.rec.rows <= 1 && !s.hasCompleteRecord() && s.reader.drained()
}

func (s *logScanner) allFieldsEmpty() bool { return false }

func (s *logScanner) columns() []string { return nil }

func (s *logScanner) record() ([]byte, int) { return s.recordText, s.firstLineNumber }

func (s *logScanner) scan() error {
	for s.rec.rows--; s.rec.rows <= 0; {
		if err := s.next(); err != nil {
			return err
		}
		rec, bad := s.parser.parse(s.recordText)
		if bad != nil {
			return bad
		}
		if len(rec.zone) > 0 && !bytes.Equal(rec.zone, s.lastZone) {
			s.lastZone = bytes.Clone(rec.zone)
			s.layout.addWarning(zoneNote(rec.zone))
		}
		if w := s.reader.wrapping; w.name != nil || w.time == dockerRecord {
			rec.fields = append(slices.Clip(rec.fields), containerField, attrsField)
			rec.values = append(slices.Clip(rec.values), logValue{text: []byte(s.prefix.container)}, logValue{text: []byte(s.prefix.attrs)})
		}
		s.rec = rec
	}
	return nil
}

func (s *logScanner) observe(in *typeInference) *recordError {
	in.rows++
	for k, f := range s.rec.fields {
		v := s.rec.values[k]
		if f.optional && v.missing() && s.opts.specifiedColumnType(f.name) == nil {
			continue
		}
		i := in.findOrAddColumn(f.name)
		if bad := checkJSONMemberCount(len(in.names), in.nameBytes, 0); bad != nil {
			return bad
		}
		if f.typ == nil {
			in.addString(i, v.text)
			continue
		}
		in.addTypedValue(i, f.typ)
		switch {
		case f.typ == logTime:
			in.cols[i].addText(v.text)
		case len(v.text) > 0:
			in.cols[i].addSampleValue(v.text)
		}
	}
	return nil
}

func (s *logScanner) bind(cols []columnWithParser) error {
	s.cols, s.matched = cols, nil
	return nil
}

// matchColumns finds the column of each field of the current record, unless the previous record had the same fields.
func (s *logScanner) matchColumns() {
	if len(s.matched) > 0 && &s.matched[0] == &s.rec.fields[0] {
		return
	}
	s.matched, s.column = s.rec.fields, s.column[:0]
	for _, f := range s.matched {
		s.column = append(s.column, slices.IndexFunc(s.cols, func(c columnWithParser) bool { return c.name == f.name }))
	}
}

func (s *logScanner) fill(cells []cell) *recordError {
	for i := range cells {
		cells[i].reset()
		cells[i].null = true
	}
	s.matchColumns()
	for k, v := range s.rec.values {
		f, i := s.rec.fields[k], s.column[k]
		switch {
		case v.missing():
		case i >= 0:
			if what := v.convert(&s.cols[i], &cells[i]); what != "" {
				return &recordError{what: fmt.Sprintf("field %q: %s", f.name, what), column: i + 1}
			}
		case !f.optional && !slices.ContainsFunc(s.opts.Columns, func(c ColumnType) bool { return c.Name == f.name }):
			return &recordError{what: fmt.Sprintf("unknown field %q", f.name), remedy: "put logs with different fields into separate files"}
		}
	}
	return nil
}

// convert stores v in c. It returns a description of the problem, or "" on success.
func (v logValue) convert(col *columnWithParser, c *cell) string {
	c.null, c.form = false, bareValue
	list, isList := col.typ.(*arrow.ListType)
	if !isList || v.items == nil {
		return col.parse(v.text, c)
	}
	return parseListItems(list, v.items, parseSettings{}, c)
}

// unescapeLogText decodes the escapes that web servers and Zeek write: \\, \" and \xHH. Control characters stay escaped.
// If the result would not be UTF-8, it returns b unchanged.
func unescapeLogText(b []byte) []byte {
	if bytes.IndexByte(b, '\\') < 0 {
		return b
	}
	out := make([]byte, 0, len(b))
	for i := 0; i < len(b); i++ {
		c := [1]byte{b[i]}
		switch rest := b[i+1:]; {
		case b[i] != '\\' || len(rest) == 0:
		case rest[0] == '\\' || rest[0] == '"':
			c[0] = rest[0]
			i++
		case rest[0] == 'x' && len(rest) >= 3:
			if _, err := hex.Decode(c[:], rest[1:3]); err != nil || c[0] < ' ' || c[0] == 0x7f {
				c[0] = '\\'
			} else {
				i += 3
			}
		}
		out = append(out, c[0])
	}
	if !utf8.Valid(out) {
		return b
	}
	return out
}
