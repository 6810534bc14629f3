package file

import (
	"bytes"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// OpenExact reads JSON or CSV as programs write it, into a known schema. It infers nothing, which makes it many times faster than
// OpenRows on a short text. The text is UTF-8; CSV has a header in its first line, and commas; numbers have a decimal point, and dates
// begin with the year. Anything else is an error of OpenExact or Next, as is a column that the schema lacks. OpenRows may then still
// read the text.
func OpenExact(name string, text []byte, format Format, schema *arrow.Schema) (Rows, error) {
	opts := Options{Format: format, Schema: schema}
	if err := opts.validate(name); err != nil {
		return nil, err
	}
	d := &Decision{Format: format, Columns: columnsOf(opts.Schema), schema: opts.Schema}
	for range d.Columns {
		d.readings = append(d.readings, reading{mark: '.', exact: true})
	}
	switch header, _, _ := bytes.Cut(text, []byte{'\n'}); {
	case format == JSONL:
		d.list = listed(text)
	case format != CSV || bytes.Contains(header, []byte(", ")):
		return nil, tidemill.Invalid("%s is neither JSON nor plain CSV", "", name)
	default:
		d.Dialect = &Dialect{Separator: ',', Quotes: true, Header: true}
		var err error
		if d.names, err = d.header(name, text, nil, &opts); err != nil {
			return nil, err
		}
	}
	t := &textRows{name: name, opts: opts, decision: d, sc: d.scanner(name, linesOf(text, opts.MaxLine), &opts)}
	if err := t.begin(); err != nil {
		return nil, err
	}
	return t, nil
}

// exactParser is parserOf for the numbers and times that have one reading, whatever the other rows hold.
func exactParser(t arrow.DataType, r reading) parseFunc {
	r.exact = false
	parse, plain := parserOf(t, r), numeric
	switch id := t.ID(); {
	case id == arrow.TIMESTAMP || id == arrow.DATE32:
		plain = func(b []byte) bool { return len(b) >= len("2006-01-02") && b[4] == '-' && b[7] == '-' }
	case parse == nil || !arrow.IsInteger(id) && !arrow.IsFloating(id):
		return parse
	}
	return func(b []byte, c *cell) string {
		if !plain(b) {
			return "the value is not written as programs write it"
		}
		return parse(b, c)
	}
}
