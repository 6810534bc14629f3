package file

import (
	"bytes"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// OpenWithKnownSchema reads machine-written JSON or CSV into a known schema. It infers nothing, which makes it many times faster
// than OpenRows on a short text. The text must be UTF-8. CSV must be comma-separated with a header in its first line.
// Numbers must use a decimal point, and dates must begin with the year. Any other input, or a column that the schema
// lacks, makes OpenWithKnownSchema or Next fail. OpenRows may still be able to read such a text.
func OpenWithKnownSchema(name string, text []byte, format Format, schema *arrow.Schema) (Rows, error) {
	opts := Options{Format: format, Schema: schema}
	if err := opts.validate(name); err != nil {
		return nil, err
	}
	d := &DetectedLayout{Format: format, Columns: columnsOfSchema(opts.Schema), schema: opts.Schema}
	for i := range d.Columns {
		d.readings = append(d.readings, parseSettings{mark: '.', exact: true, lossless: true, times: timeKindOf(opts.Schema.Field(i))})
	}
	switch {
	case format == JSONL:
		d.list = isNotJSONLines(text)
	case format != CSV || !isPlainCSV(text):
		return nil, tidemill.Invalid("%s is neither JSON nor plain CSV", "", name)
	default:
		d.Dialect = &Dialect{Separator: ',', Quotes: true, Header: true}
		var err error
		if d.names, err = d.readHeader(name, text, nil, &opts); err != nil {
			return nil, err
		}
	}
	t := &textFileRows{name: name, opts: opts, decision: d, lines: lineReaderForText(text, opts.MaxLine)}
	if err := t.begin(); err != nil {
		return nil, err
	}
	return t, nil
}

// isPlainCSV reports whether OpenRows would take each line after the header for a row of comma-separated fields. In a
// table of one column it may take a comma for part of a value, and it takes a second line of dashes for units.
func isPlainCSV(text []byte) bool {
	header, body, _ := bytes.Cut(text, []byte{'\n'})
	first, _, _ := bytes.Cut(body, []byte{'\n'})
	return !bytes.Contains(header, []byte(", ")) && (bytes.Contains(header, []byte(",")) || !bytes.Contains(body, []byte(","))) &&
		len(bytes.Trim(first, "-–—, \t\r")) > 0
}

// strictParserForType is like parserForType, but accepts only numbers and times that are unambiguous without looking at other rows.
func strictParserForType(t arrow.DataType, r parseSettings) parseFunc {
	r.exact = false
	parse, plain := parserForType(t, r), hasOnlyNumberChars
	switch id := t.ID(); {
	case id == arrow.TIMESTAMP || id == arrow.DATE32:
		plain = func(b []byte) bool { return len(b) >= len("2006-01-02") && b[4] == '-' && b[7] == '-' }
	case parse == nil || !arrow.IsInteger(id) && !arrow.IsFloating(id):
		return parse
	}
	return func(b []byte, c *cell) string {
		if c.form != unixTimeValue && !plain(b) {
			return "the value is not a plain number or an ISO date"
		}
		return parse(b, c)
	}
}
