package file

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// csvScanner reads delimited text. It skips blank lines.
type csvScanner struct {
	name      string
	l         *lineReader
	comma     byte
	quotes    bool // whether fields may be quoted
	backslash bool // whether a backslash escapes a quote inside a quoted field
	spaces    bool // whether spaces around fields, including quoted fields, are padding
	trim      bool // whether spaces around unquoted fields are removed
	above     int  // number of lines to skip before the header or the first row
	header    bool
	units     bool     // whether the line below the header holds units and is skipped
	short     bool     // whether rows may omit trailing fields
	missing   []string // words that stand for a missing value

	raw        []byte // the current record, without its line ending
	head       []byte // raw bytes of the header
	top        int    // number of the line in which the header ends
	long       []byte // buffer for a record that spans several lines
	line       int    // number of the line in which the current record begins
	fields     [][]byte
	starts     []int    // byte offset of each field in the current record
	at         int      // offset up to which the current record has been parsed
	inside     bool     // whether the parser is inside a quoted field
	open       int      // offset of the last opening quote
	from       int      // offset at which the current quoted field begins in the buffer of unescaped contents
	buf        []byte   // unescaped contents of the quoted fields
	names      []string // name of each field; a field with an empty name is ignored
	fieldIndex []int    // field index of each bound column; -1 if the file lacks the column
	cols       []columnWithParser
}

func (s *csvScanner) drained() bool { return s.l.r.Buffered() == 0 }

func (s *csvScanner) allFieldsEmpty() bool {
	for _, f := range s.fields {
		if len(f) > 0 {
			return false
		}
	}
	return len(s.fields) > 1
}

func (s *csvScanner) columns() []string { return s.names }

func (s *csvScanner) record() ([]byte, int) { return s.raw, s.line }

// skipPreamble skips the lines above the table.
func (s *csvScanner) skipPreamble() error {
	for range s.above {
		if _, err := s.l.next(); err != nil && !errors.Is(err, errTooLong) {
			return err
		}
	}
	return nil
}

func (s *csvScanner) begin() error {
	if err := s.skipPreamble(); err != nil || !s.header {
		return err
	}
	if err := s.scan(); err != nil {
		return err
	}
	s.head, s.top = append([]byte(nil), s.raw...), s.l.line
	if s.units {
		return s.scan()
	}
	return nil
}

func (s *csvScanner) bind(cols []columnWithParser) error {
	s.cols = cols
	want := make(map[string]int, len(cols))
	s.fieldIndex = make([]int, len(cols))
	for i, c := range cols {
		want[c.name] = i
		s.fieldIndex[i] = -1
	}
	for i, n := range s.names {
		if n == "" {
			continue
		}
		at, ok := want[n]
		if !ok {
			return &tidemill.InputError{Place: tidemill.Place{File: s.name, Line: 1}, What: fmt.Sprintf("the file has a column %q that the schema lacks", n), Remedy: "add it to the schema, or take it out of the file"}
		}
		s.fieldIndex[at] = i
	}
	return nil
}

func (s *csvScanner) scan() error {
	for {
		b, err := s.l.next()
		s.line = s.l.line
		if errors.Is(err, errTooLong) {
			s.raw = append(s.long[:0], b...)
			return &recordError{what: fmt.Sprintf("the line is longer than %d bytes", s.l.max)}
		}
		if err != nil {
			s.raw = nil
			return err
		}
		line := trimLineEnding(b)
		if s.comma == '|' || s.comma == ' ' {
			if isTableDecoration(line) {
				continue
			}
		}
		if len(line) == 0 || (line[0] == '#' || line[0] == ' ' || line[0] == '`') && s.isIgnorableLine(line) || len(line) == len(s.head) && s.repeatsHeader(line) {
			continue
		}
		s.raw = line
		if !s.quotes || bytes.IndexByte(line, '"') < 0 {
			s.splitUnquotedRecord(line)
			return nil
		}
		return s.parseQuotedRecord(b)
	}
}

// isTableDecoration reports whether line is decoration that a database prints with a table: a rule under the header, a border, or a
// row count.
func isTableDecoration(line []byte) bool {
	if n := len(line); n > 6 && line[0] == '(' && (string(line[n-5:]) == " row)" || string(line[n-6:]) == " rows)") {
		return true
	}
	for _, c := range line {
		if c != '-' && c != '+' && c != '|' && c != ' ' && c != '=' && c != ':' {
			return false
		}
	}
	return bytes.Contains(line, []byte("--"))
}

// isIgnorableLine reports whether line holds only spaces, is a comment in a table of several columns, or is a Markdown code
// fence.
func (s *csvScanner) isIgnorableLine(line []byte) bool {
	return bytes.IndexByte(line, s.comma) < 0 && (line[0] == '#' && len(s.names) > 1 || bytes.HasPrefix(line, []byte("```")) || len(trimSpaces(line)) == 0)
}

// repeatsHeader reports whether line repeats the header of a table of several columns, as happens when files are
// concatenated.
func (s *csvScanner) repeatsHeader(line []byte) bool {
	return len(s.names) > 1 && s.l.line > s.top+1 && bytes.Equal(line, s.head)
}

// splitUnquotedRecord splits a record without quotes into fields.
func (s *csvScanner) splitUnquotedRecord(line []byte) {
	s.fields, s.starts = s.fields[:0], s.starts[:0]
	at := 0
	for s.comma == ' ' { // with space as the separator, a run of spaces counts as one
		for at < len(line) && line[at] == ' ' {
			at++
		}
		if at == len(line) {
			return
		}
		s.starts = append(s.starts, at)
		i := bytes.IndexByte(line[at:], ' ')
		if i < 0 {
			i = len(line) - at
		}
		s.fields = append(s.fields, line[at:at+i])
		at += i
	}
	// Fields are short, so testing eight bytes at a time is faster than a search per field.
	const ones, low7 = 0x0101010101010101, 0x7f7f7f7f7f7f7f7f
	fields, starts, commas, from := s.fields, s.starts, uint64(s.comma)*ones, 0
	for ; from+8 <= len(line); from += 8 {
		w := binary.LittleEndian.Uint64(line[from:]) ^ commas
		for found := ^((w&low7 + low7) | w | low7); found != 0; found &= found - 1 {
			end := from + bits.TrailingZeros64(found)>>3
			fields, starts, at = append(fields, line[at:end]), append(starts, at), end+1
		}
	}
	for ; from < len(line); from++ {
		if line[from] == s.comma {
			fields, starts, at = append(fields, line[at:from]), append(starts, at), from+1
		}
	}
	s.fields, s.starts = append(fields, line[at:]), append(starts, at)
}

// parseQuotedRecord parses a record with quotes, which may span several lines. An unclosed quote invalidates only its own line,
// not the rest of the file.
func (s *csvScanner) parseQuotedRecord(first []byte) error {
	s.long = append(s.long[:0], first...)
	for f, more := s.splitRecord(trimLineEnding(s.long)); ; f, more = s.resumeRecord(trimLineEnding(s.long)) {
		if !more {
			s.raw = trimLineEnding(s.long)
			if f != nil {
				return f
			}
			return nil
		}
		b, err := s.l.next()
		if err != nil && err != io.EOF && !errors.Is(err, errTooLong) {
			return err
		}
		if err == nil && len(s.long)+len(b) <= s.l.max {
			s.long = append(s.long, b...)
			continue
		}
		if errors.Is(err, errTooLong) {
			s.raw = trimLineEnding(s.long)
			return &recordError{at: s.open, what: fmt.Sprintf("a quote is not closed before a line of more than %d bytes", s.l.max)}
		}
		end := bytes.IndexByte(s.long, '\n') + 1
		if end == 0 {
			end = len(s.long)
		}
		rest := append(append([]byte(nil), s.long[end:]...), b...)
		s.raw = trimLineEnding(s.long[:end:end])
		if len(rest) > 0 {
			s.l.unread(bytes.NewReader(rest), s.line+1)
		}
		return &recordError{at: min(s.open, len(s.raw)), what: "a quote is never closed", remedy: "close it, or double quotes that are part of a value"}
	}
}

// splitRecord splits a record into fields. more is true if the record ends inside a quoted field; resume then parses the
// rest.
func (s *csvScanner) splitRecord(rec []byte) (f *recordError, more bool) {
	s.fields, s.starts, s.buf = s.fields[:0], s.starts[:0], s.buf[:0]
	s.at, s.inside = 0, false
	return s.resumeRecord(rec)
}

// resumeRecord continues parsing rec at the position where the previous call stopped.
func (s *csvScanner) resumeRecord(rec []byte) (f *recordError, more bool) {
	for {
		if !s.inside {
			for s.spaces && s.at < len(rec) && rec[s.at] == ' ' {
				s.at++
			}
			s.starts = append(s.starts, s.at)
			if s.at == len(rec) || rec[s.at] != '"' {
				i := bytes.IndexByte(rec[s.at:], s.comma)
				if i < 0 {
					s.fields = append(s.fields, rec[s.at:])
					return nil, false
				}
				s.fields = append(s.fields, rec[s.at:s.at+i])
				s.at += i + 1
				continue
			}
			s.inside, s.open, s.from = true, s.at, len(s.buf)
			s.at++
		}
		i := bytes.IndexByte(rec[s.at:], '"')
		if i < 0 {
			s.buf = append(s.buf, rec[s.at:]...)
			s.at = len(rec)
			return nil, true
		}
		s.buf = append(s.buf, rec[s.at:s.at+i]...)
		s.at += i + 1
		if n := len(s.buf); s.backslash && n > s.from && s.buf[n-1] == '\\' {
			s.buf[n-1] = '"'
			continue
		}
		if s.at < len(rec) && rec[s.at] == '"' {
			s.buf = append(s.buf, '"')
			s.at++
			continue
		}
		s.inside = false
		s.fields = append(s.fields, s.buf[s.from:len(s.buf):len(s.buf)])
		for s.spaces && s.at < len(rec) && rec[s.at] == ' ' {
			s.at++
		}
		if s.at == len(rec) {
			return nil, false
		}
		if rec[s.at] != s.comma {
			return &recordError{at: s.at, what: "text after a closing quote", remedy: "double quotes that are part of a value"}, false
		}
		s.at++
	}
}

func (s *csvScanner) observe(in *typeInference) *recordError {
	if s.hasWrongFieldCount() {
		return s.fieldCountError()
	}
	in.rows++
	if label := s.totalsLabel(); label >= 0 && in.rows > 2 && s.endsTable() {
		s.fields[label] = nil // the word must not turn a column of ids or dates into text
	}
	for i, f := range s.fields[:min(len(s.fields), len(s.names))] {
		if !s.isMissingField(f) {
			in.cols[i].addText(unwrapExcelFormula(trimSpaces(f)))
		}
	}
	return nil
}

func (s *csvScanner) fill(cells []cell) *recordError {
	if s.hasWrongFieldCount() {
		return s.fieldCountError()
	}
	for i := range cells {
		at := s.fieldIndex[i]
		if at < 0 || at >= len(s.fields) {
			cells[i].null = true
			continue
		}
		if field, what := s.parseField(i, s.fields[at], s.isQuoted(at), &cells[i]); what != "" {
			return &recordError{at: s.starts[at], what: fmt.Sprintf("column %q: %s", s.cols[i].name, what), remedy: s.adviceForField(&s.cols[i], field), column: i + 1}
		}
	}
	return nil
}

// parseField parses a field of bound column i into c. If that fails, it returns the text that was tried, and the problem.
func (s *csvScanner) parseField(i int, field []byte, quoted bool, c *cell) (tried []byte, problem string) {
	if c.null = s.isMissingField(field); c.null {
		return nil, ""
	}
	if field[0] == '=' {
		field = unwrapExcelFormula(field)
	}
	if s.spaces || s.trim && (field[0] <= ' ' || field[len(field)-1] <= ' ') && !quoted {
		field = trimSpaces(bytes.TrimRight(field, "\x00")) // fixed-width fields may be padded with NUL bytes
		if c.null = len(field) == 0; c.null {
			return nil, ""
		}
	}
	if s.cols[i].parse(field, c) == "" {
		return nil, ""
	}
	// Retry without surrounding spaces, which are only padding.
	field = trimSpaces(field)
	if c.null = len(field) == 0 || IsMissingValue(s.cols[i].typ, field); c.null {
		return nil, ""
	}
	return field, s.cols[i].parse(field, c)
}

// unwrapExcelFormula unwraps a value of the form ="01067", which Excel uses to preserve leading zeros.
func unwrapExcelFormula(b []byte) []byte {
	if n := len(b); n > 3 && b[0] == '=' && b[1] == '"' && b[n-1] == '"' {
		return b[2 : n-1]
	}
	return b
}

func (s *csvScanner) isQuoted(at int) bool {
	return s.quotes && s.starts[at] < len(s.raw) && s.raw[s.starts[at]] == '"'
}

// adviceForField returns advice for a field that cannot be parsed as its column's type.
func (s *csvScanner) adviceForField(col *columnWithParser, field []byte) string {
	switch {
	case isDigitIdentifier(field):
		return fmt.Sprintf("keep the value unchanged with a schema that has the line %s: text", col.name)
	case col.typ.ID() == arrow.INT64 && (hasOnlyNumberChars(field) || hasDecimalComma(field)):
		return fmt.Sprintf("make the topic with a schema that has the line %s: float64", col.name)
	}
	return fmt.Sprintf("correct the file, name the word with --missing, or read the column as text with a schema that has the line %s: text", col.name)
}

// isMissingField reports whether a field is empty or is one of the configured words for a missing value.
func (s *csvScanner) isMissingField(f []byte) bool {
	if len(f) == 0 {
		return true
	}
	return len(s.missing) > 0 && slices.Contains(s.missing, string(bytes.TrimSpace(f)))
}

// hasWrongFieldCount reports whether the record has too few fields, or extra fields that are not empty. Empty extra fields
// are allowed, because some programs end each line with a separator.
func (s *csvScanner) hasWrongFieldCount() bool {
	for _, f := range s.fields[min(len(s.names), len(s.fields)):] {
		if len(f) > 0 {
			return true
		}
	}
	return len(s.fields) < len(s.names) && !s.short
}

func (s *csvScanner) fieldCountError() *recordError {
	at, remedy := len(s.raw), "write the empty fields too, or allow short rows (--fill-short)"
	if len(s.fields) > len(s.names) {
		at, remedy = s.starts[len(s.names)], "quote fields that contain the separator"
		if !s.quotes {
			remedy = "tsv values cannot contain tabs"
		}
	}
	of := "the header"
	if !s.header {
		of = "the first line"
	}
	return &recordError{at: at, what: fmt.Sprintf("%d fields where %s has %d", len(s.fields), of, len(s.names)), remedy: remedy}
}
