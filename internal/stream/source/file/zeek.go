package file

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
)

// zeekTypes maps the types of Zeek to column types. All other types are text. That includes port, because a port names a
// service and is no quantity.
var zeekTypes = map[string]arrow.DataType{
	"time": logTime, "bool": arrow.FixedWidthTypes.Boolean, "count": logInteger, "int": logInteger,
	"double": arrow.PrimitiveTypes.Float64, "interval": arrow.PrimitiveTypes.Float64,
}

// zeekParser parses Zeek's tab-separated logs. A header may recur, and then applies to the lines after it.
type zeekParser struct {
	separator, setSeparator, empty, unset []byte

	fields []logField
	values []logValue
}

func newZeekParser() *zeekParser {
	return &zeekParser{separator: []byte("\t"), setSeparator: []byte(","), empty: []byte("(empty)"), unset: []byte("-")}
}

func (p *zeekParser) parse(line []byte) (logRecord, *recordError) {
	if line[0] == '#' {
		return logRecord{}, p.parseHeader(line)
	}
	if p.fields == nil {
		return logRecord{}, &recordError{what: "the row has no valid #fields line above it", remedy: "keep the header of the Zeek log"}
	}
	if n := bytes.Count(line, p.separator) + 1; n != len(p.fields) {
		return logRecord{}, &recordError{at: len(line), what: fmt.Sprintf("%d fields where #fields names %d", n, len(p.fields)), remedy: "correct or remove the line"}
	}
	p.values = p.values[:0]
	for text := range bytes.SplitSeq(line, p.separator) {
		p.values = append(p.values, p.value(text, p.fields[len(p.values)].typ))
	}
	return logRecord{fields: p.fields, values: p.values, rows: 1}, nil
}

// parseHeader parses a line that begins with #. It ignores #path, #open, #close and comments.
func (p *zeekParser) parseHeader(line []byte) *recordError {
	if escaped, ok := bytes.CutPrefix(line, []byte("#separator ")); ok {
		separator, err := strconv.Unquote(`"` + string(escaped) + `"`)
		if err != nil || separator == "" {
			return &recordError{what: fmt.Sprintf("%s is not a separator", quoteTruncated(escaped)), remedy: `write it as in #separator \x09`}
		}
		p.separator = []byte(separator)
		return nil
	}
	key, value, _ := bytes.Cut(line, p.separator)
	switch string(key) {
	case "#set_separator":
		p.setSeparator = bytes.Clone(value)
	case "#empty_field":
		p.empty = bytes.Clone(value)
	case "#unset_field":
		p.unset = bytes.Clone(value)
	case "#fields":
		return p.setNames(strings.Split(string(value), string(p.separator)))
	case "#types":
		return p.setTypes(strings.Split(string(value), string(p.separator)))
	}
	return nil
}

func (p *zeekParser) setNames(names []string) *recordError {
	p.fields = nil
	if sorted := slices.Sorted(slices.Values(names)); sorted[0] == "" || len(slices.Compact(sorted)) < len(names) {
		return &recordError{what: "#fields has an empty or repeated name", remedy: "give each field a name of its own"}
	}
	for _, name := range names {
		f := logField{name: name}
		if name == "ts" {
			f.typ = logTime
		}
		p.fields = append(p.fields, f)
	}
	return nil
}

func (p *zeekParser) setTypes(types []string) *recordError {
	if len(types) != len(p.fields) {
		return &recordError{what: fmt.Sprintf("%d types where #fields names %d fields", len(types), len(p.fields)), remedy: "correct the header"}
	}
	p.fields = slices.Clone(p.fields)
	for i, name := range types {
		_, item, isList := strings.Cut(strings.TrimSuffix(name, "]"), "[") // as in set[addr] and vector[count]
		t := zeekTypes[name]
		switch {
		case isList && (zeekTypes[item] == logInteger || zeekTypes[item] == arrow.PrimitiveTypes.Float64):
			t = arrow.ListOf(zeekTypes[item])
		case isList:
			t = arrow.ListOf(logText)
		case t == nil:
			t = logText
		}
		p.fields[i].typ = t
	}
	return nil
}

// value converts the text of a field of type t. A text that does not fit the type is left for the column's parser to refuse.
func (p *zeekParser) value(text []byte, t arrow.DataType) logValue {
	_, isList := t.(*arrow.ListType)
	switch empty := len(text) == 0 || bytes.Equal(text, p.empty); {
	case empty && isList:
		return logValue{items: [][]byte{}}
	case empty || bytes.Equal(text, p.unset):
		return logValue{}
	case isList:
		items := bytes.Split(text, p.setSeparator)
		for i, item := range items {
			items[i] = unescapeLogText(item)
			if bytes.Equal(item, p.unset) {
				items[i] = nil
			}
		}
		return logValue{text: text, items: items}
	case t == logInteger && isWrappedCount(text):
		return logValue{}
	case t == logTime && isPlainNumber(text):
		var c cell
		if parseUnixTime(text, time.Second, arrow.Microsecond, &c) == "" {
			return logValue{text: time.UnixMicro(c.i).UTC().AppendFormat(nil, time.RFC3339Nano)}
		}
	case t == arrow.FixedWidthTypes.Boolean && (string(text) == "T" || string(text) == "F"):
		return logValue{text: strconv.AppendBool(nil, text[0] == 'T')}
	}
	return logValue{text: unescapeLogText(text)}
}

// isWrappedCount reports whether a count is 2⁶³ or more, which results from a negative difference.
func isWrappedCount(text []byte) bool {
	n, err := strconv.ParseUint(unsafeString(text), 10, 64)
	return err == nil && n >= 1<<63
}
