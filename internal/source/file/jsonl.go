package file

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// jsonScanner reads JSON objects, one per line or as the elements of a list. Values may be numbers, strings, booleans,
// null, or lists of numbers or strings. Blank lines are skipped.
type jsonScanner struct {
	name        string
	l           *lines
	raw         []byte
	line        int
	cols        []column
	at          map[string]int
	set         []bool          // whether the current record has a member for each column
	next        int             // predicted column of the next member, assuming that members are in column order
	skipUnknown bool            // whether members that are not columns are skipped; set for the records of a message broker
	text        []byte          // buffer for unescaped strings
	skip        map[string]bool // names of members that are skipped, regardless of their value
	inner       map[string]bool // names of objects that contain columns, such as a for the column a.b
	layer       Layer           // the nested object that is being read, if the record wraps its columns in an envelope
	nulls       int             // number of lines that were null, such as tombstones in a dump of a Kafka topic
	outer       bool            // whether another object of the record's envelope will be read after the current one

	list   bool // whether the objects are in a list or span lines, instead of one per line
	part   bool // whether the text is only the first part of a file
	inside bool // whether the opening bracket of the list has been read
	column int  // position of the next character in its line, from 0
	before int  // number of characters before the current object in its line
}

func (s *jsonScanner) begin() error {
	if b, err := s.l.r.Peek(1); len(b) == 0 {
		if err == nil {
			err = io.EOF
		}
		return err
	}
	return nil
}

func (s *jsonScanner) drained() bool { return s.l.r.Buffered() == 0 }

func (s *jsonScanner) allFieldsEmpty() bool { return false }

func (s *jsonScanner) columns() []string { return nil }

func (s *jsonScanner) record() ([]byte, int) { return s.raw, s.line }

func (s *jsonScanner) scan() error {
	if s.list {
		return s.element()
	}
	for {
		if err := scanLine(s.l, &s.raw, &s.line, 0); err != nil || s.raw[0] == '{' {
			return err
		}
		if string(bytes.TrimSpace(s.raw)) == "null" {
			s.nulls++
		} else if !remark(bytes.TrimLeft(s.raw, " \t")) {
			return nil
		}
	}
}

func (s *jsonScanner) bind(cols []column) error {
	s.cols, s.at, s.set = cols, make(map[string]int, len(cols)), make([]bool, len(cols))
	s.inner = make(map[string]bool)
	for i, c := range cols {
		s.at[c.name] = i
		for k, b := range []byte(c.name) {
			if b == '.' {
				s.inner[c.name[:k]] = true
			}
		}
	}
	return nil
}

func (s *jsonScanner) observe(in *inference) *fault {
	type seen struct {
		name  string
		value jsonValue
	}
	var all []seen
	f := s.object(func(name []byte, _ int, v jsonValue) *fault {
		v.text = append([]byte(nil), v.text...)
		all = append(all, seen{string(name), v})
		return nil
	})
	if f != nil {
		return f
	}
	in.rows++
	for _, o := range all {
		i := in.column(o.name)
		if o.value.kind == jsonNumber || o.value.kind == jsonBool {
			in.cols[i].sample(o.value.text)
		}
		switch o.value.kind {
		case jsonNumber:
			in.typed(i, numberType(o.value.whole))
		case jsonBool:
			in.typed(i, arrow.FixedWidthTypes.Boolean)
		case jsonString:
			in.word(i, o.value.text)
		case jsonNumbers:
			if len(o.value.items) == 0 {
				in.cols[i].empty = true
				continue
			}
			in.typed(i, arrow.ListOf(numberType(o.value.whole)))
		case jsonStrings:
			in.typed(i, arrow.ListOf(arrow.BinaryTypes.String))
		}
	}
	return nil
}

func numberType(whole bool) arrow.DataType {
	if whole {
		return arrow.PrimitiveTypes.Int64
	}
	return arrow.PrimitiveTypes.Float64
}

func (s *jsonScanner) fill(cells []cell) *fault {
	for i := range cells {
		cells[i].reset()
		cells[i].null = true
	}
	return s.fillMissing(cells)
}

// fillMissing parses the current JSON object, and stores its values in those cells that are still null.
func (s *jsonScanner) fillMissing(cells []cell) *fault {
	clear(s.set)
	s.next = 0
	return s.object(func(name []byte, at int, v jsonValue) *fault {
		i, ok := s.next, true
		if i >= len(s.cols) || s.cols[i].name != str(name) {
			i, ok = s.at[str(name)]
		}
		s.next = i + 1
		if !ok && s.inner[str(name)] {
			if v.kind == jsonNull || s.outer {
				return nil // all columns within the object are missing
			}
			return &fault{at: v.at, what: fmt.Sprintf("field %s: object expected, found %s", clip(name), v.kind)}
		}
		if !ok {
			names := make([]string, len(s.cols))
			for k, c := range s.cols {
				names[k] = c.name
			}
			remedy := "add it to the schema, or infer the schema from more rows"
			if near := tidemill.Nearest(string(name), names); near != "" {
				remedy = fmt.Sprintf("did you mean %q?", near)
			}
			return &fault{at: at, what: fmt.Sprintf("unknown field %s", clip(name)), remedy: remedy}
		}
		if s.set[i] {
			return &fault{at: at, what: fmt.Sprintf("field %s appears twice", clip(name))}
		}
		s.set[i] = true
		if !cells[i].null || v.kind == jsonNull || v.kind == jsonString && !s.skipUnknown && (len(v.text) == 0 || !isText(s.cols[i].typ) && noValue(v.text)) {
			return nil // in a file, an empty string is null as in CSV, and so is NA in a non-text column
		}
		if what := s.value(&s.cols[i], v, &cells[i]); what != "" {
			return &fault{at: v.at, what: fmt.Sprintf("field %q: %s", s.cols[i].name, what), column: i + 1}
		}
		cells[i].null = false
		return nil
	})
}

// value converts v to the type of col. It returns a description of the problem, or "" on success.
func (s *jsonScanner) value(col *column, v jsonValue, c *cell) string {
	if l, ok := col.typ.(*arrow.ListType); ok {
		if v.kind != jsonNumbers && v.kind != jsonStrings {
			return "list expected, found " + v.kind.String()
		}
		elem := parserOf(l.Elem(), reading{})
		for _, item := range v.items {
			if (item.kind == jsonString) != (l.Elem().ID() == arrow.STRING) {
				return fmt.Sprintf("list of %s expected, found %s in it", l.Elem(), item.kind)
			}
			if what := elem(item.text, c); what != "" {
				return what
			}
			switch l.Elem().ID() {
			case arrow.INT64:
				c.ints = append(c.ints, c.i)
			case arrow.STRING:
				c.texts = append(c.texts, c.s)
			default:
				c.floats = append(c.floats, c.f)
			}
		}
		return ""
	}
	want := jsonNumber
	switch col.typ.ID() {
	case arrow.STRING, arrow.LARGE_STRING, arrow.TIMESTAMP, arrow.DATE32:
		want = jsonString
	case arrow.BOOL:
		want = jsonBool
	}
	if isText(col.typ) && (v.kind == jsonNumber || v.kind == jsonBool) {
		return col.parse(v.text, c) // a text column accepts an unquoted value, such as a numeric id
	}
	if v.kind == jsonString && want != jsonString && (!s.skipUnknown || want == jsonBool || numeric(v.text)) {
		return col.parse(v.text, c) // a number or a boolean may be quoted
	}
	if t, ok := col.typ.(*arrow.TimestampType); ok && v.kind == jsonNumber {
		if s.skipUnknown {
			return col.parse(v.text, c) // the column's parser applies the column's time unit
		}
		return parseUnix(v.text, 0, t.Unit, c)
	}
	if v.kind != want {
		return fmt.Sprintf("%s expected, found %s", want, v.kind)
	}
	return col.parse(v.text, c)
}

func isText(t arrow.DataType) bool { return t.ID() == arrow.STRING || t.ID() == arrow.LARGE_STRING }

type jsonKind uint8

const (
	jsonNull jsonKind = iota
	jsonNumber
	jsonString
	jsonBool
	jsonNumbers
	jsonStrings
)

func (k jsonKind) String() string {
	return [...]string{"null", "number", "string", "true or false", "list of numbers", "list of strings"}[k]
}

// jsonValue is a JSON value as parsed, before conversion to a column type.
type jsonValue struct {
	kind  jsonKind
	at    int    // byte offset in the record
	text  []byte // text of a number, an unescaped string or a boolean
	whole bool   // whether the number, or every number in the list, is an integer
	items []jsonValue
}

// object calls f with each member of the record.
func (s *jsonScanner) object(f func(name []byte, at int, v jsonValue) *fault) *fault {
	s.text = s.text[:0]
	if cap(s.text) < len(s.raw) {
		s.text = make([]byte, 0, 2*len(s.raw)) // allocate up front, because parsed values keep slices of this buffer
	}
	p := jsonParser{b: s.raw, text: &s.text, loose: !s.skipUnknown}
	bad := s.parse(&p, f)
	if bad != nil {
		bad.before = s.before
	}
	return bad
}

func (s *jsonScanner) parse(p *jsonParser, f func(name []byte, at int, v jsonValue) *fault) *fault {
	p.space()
	if !p.take('{') {
		return p.want("an object: {")
	}
	if bad := s.members(p, nil, f); bad != nil {
		return bad
	}
	p.space()
	if p.i < len(p.b) {
		return p.want("the end of the line")
	}
	return nil
}

// members calls f with each member of the object that p is inside. Members of a nested object get dotted names, such as
// a.b.
func (s *jsonScanner) members(p *jsonParser, within []byte, f func(name []byte, at int, v jsonValue) *fault) *fault {
	p.space()
	if p.take('}') {
		return nil
	}
	for {
		p.space()
		at := p.i
		if p.loose && p.take('}') {
			return nil
		}
		if p.i >= len(p.b) || p.b[p.i] != '"' {
			return p.want("a field's name in quotes")
		}
		name, bad := p.str()
		if bad != nil {
			return bad
		}
		if len(within) > 0 {
			name = append(append(within[:len(within):len(within)], '.'), name...)
		}
		p.space()
		if !p.take(':') {
			return p.want("':'")
		}
		p.space()
		switch object := p.i < len(p.b) && p.b[p.i] == '{'; {
		case len(s.skip) > 0 && s.skip[str(name)] || s.skipUnknown && !s.known(name) && !s.inner[str(name)]:
			bad = p.skip()
		case !s.skipUnknown && str(name) == "schema.fields" && s.connectFields(p):
			bad = p.skip()
		case s.layer.Convert[str(name)] != nil:
			bad = s.converted(p, name, at, f)
		case object && s.outer && !s.inner[str(name)]:
			bad = p.skip() // skip the object, because another object of the envelope supplies the column of this name
		case object && (!s.known(name) || s.inner[str(name)]):
			p.i++
			if bad = s.deeper(p); bad == nil {
				bad = s.members(p, name, f)
				p.depth--
			}
		default:
			var v jsonValue
			if v, bad = p.value(true); bad == nil {
				bad = f(name, at, v)
			}
		}
		if bad != nil {
			return bad
		}
		p.space()
		if p.take('}') {
			return nil
		}
		if !p.take(',') {
			return p.want("',' or '}'")
		}
	}
}

func (s *jsonScanner) known(name []byte) bool {
	_, ok := s.at[str(name)]
	return ok
}

// deeper enters a nested object, and fails if the nesting is too deep.
func (s *jsonScanner) deeper(p *jsonParser) *fault {
	const most = 32
	if p.depth++; p.depth > most {
		return &fault{at: p.i, what: fmt.Sprintf("objects are nested more than %d levels deep", most)}
	}
	return nil
}

// jsonParser parses one JSON object. Unless loose is set, it accepts only input that encoding/json also accepts.
type jsonParser struct {
	b     []byte
	i     int
	depth int
	text  *[]byte
	loose bool // allow a trailing comma after the last member, and NaN as Python writes it
}

func (p *jsonParser) space() {
	for p.i < len(p.b) && (p.b[p.i] == ' ' || p.b[p.i] == '\t' || p.b[p.i] == '\r' || p.b[p.i] == '\n') {
		p.i++
	}
}

func (p *jsonParser) take(c byte) bool {
	if p.i < len(p.b) && p.b[p.i] == c {
		p.i++
		return true
	}
	return false
}

func (p *jsonParser) want(what string) *fault {
	if p.i >= len(p.b) {
		return &fault{at: len(p.b), what: "the line ends where " + what + " was expected"}
	}
	return &fault{at: p.i, what: fmt.Sprintf("%s expected, found %s", what, clip(p.b[p.i:min(len(p.b), p.i+10)]))}
}

func (p *jsonParser) value(lists bool) (jsonValue, *fault) {
	v := jsonValue{at: p.i}
	if p.i >= len(p.b) {
		return v, p.want("a value")
	}
	switch c := p.b[p.i]; {
	case c == '"':
		v.kind = jsonString
		var f *fault
		v.text, f = p.str()
		return v, f
	case c == '-' || (c >= '0' && c <= '9'):
		return p.number()
	case c == '[' && lists:
		return p.list()
	case c == '{' && lists:
		return v, &fault{at: p.i, what: "found an object where other rows have a single value", remedy: "name its members as columns, such as a.b; if the other rows have null, infer the schema from more rows"}
	case c == '[' || c == '{':
		return v, &fault{at: p.i, what: "a list of lists or objects is not supported", remedy: "write it as a string, or leave it out by marking it as skip in a schema"}
	}
	for _, w := range []struct {
		word string
		kind jsonKind
	}{{"true", jsonBool}, {"false", jsonBool}, {"null", jsonNull}} {
		if n := len(w.word); len(p.b)-p.i >= n && string(p.b[p.i:p.i+n]) == w.word {
			v.kind, v.text = w.kind, p.b[p.i:p.i+n]
			p.i += n
			return v, nil
		}
	}
	if n := len("NaN"); p.loose && len(p.b)-p.i >= n && string(p.b[p.i:p.i+n]) == "NaN" {
		p.i += n
		return v, nil
	}
	return v, p.want("a value")
}

// skip skips a JSON value of any kind.
func (p *jsonParser) skip() *fault {
	from, depth := p.i, 0
	for p.i < len(p.b) {
		switch p.b[p.i] {
		case '"':
			if _, f := p.str(); f != nil {
				return f
			}
		case '{', '[':
			depth++
			p.i++
		case '}', ']':
			if depth--; depth >= 0 {
				p.i++
			}
		case ',':
			if depth > 0 {
				p.i++
				continue
			}
			depth = -1
		default:
			p.i++
			if depth == 0 && p.i < len(p.b) && p.b[p.i] != ',' && p.b[p.i] != '}' {
				continue
			}
		}
		if depth <= 0 {
			break
		}
	}
	if value := bytes.TrimSpace(p.b[from:p.i]); !json.Valid(value) {
		return &fault{at: from, what: "not a JSON value"}
	}
	return nil
}

// number parses a number according to JSON's grammar, which forbids a leading zero, a plus sign and a bare point.
func (p *jsonParser) number() (jsonValue, *fault) {
	v := jsonValue{kind: jsonNumber, at: p.i, whole: true}
	p.take('-')
	digits := func() bool {
		from := p.i
		for p.i < len(p.b) && p.b[p.i] >= '0' && p.b[p.i] <= '9' {
			p.i++
		}
		return p.i > from
	}
	zero := p.i < len(p.b) && p.b[p.i] == '0'
	from := p.i
	if !digits() || (zero && p.i-from > 1) {
		return v, &fault{at: v.at, what: "not a JSON number"}
	}
	if p.take('.') {
		v.whole = false
		if !digits() {
			return v, &fault{at: v.at, what: "not a JSON number"}
		}
	}
	if p.i < len(p.b) && (p.b[p.i] == 'e' || p.b[p.i] == 'E') {
		p.i++
		v.whole = false
		if !p.take('+') {
			p.take('-')
		}
		if !digits() {
			return v, &fault{at: v.at, what: "not a JSON number"}
		}
	}
	v.text = p.b[v.at:p.i]
	return v, nil
}

func (p *jsonParser) list() (jsonValue, *fault) {
	v := jsonValue{kind: jsonNumbers, at: p.i, whole: true}
	p.i++
	p.space()
	if p.take(']') {
		return v, nil
	}
	for {
		p.space()
		item, f := p.value(false)
		if f != nil {
			return v, f
		}
		switch {
		case item.kind == jsonString && (len(v.items) == 0 || v.kind == jsonStrings):
			v.kind = jsonStrings
		case item.kind == jsonNumber && v.kind == jsonNumbers:
			v.whole = v.whole && item.whole
		default:
			return v, &fault{at: item.at, what: "a list must hold only numbers or only strings, found " + item.kind.String() + " in it"}
		}
		v.items = append(v.items, item)
		p.space()
		if p.take(']') {
			return v, nil
		}
		if !p.take(',') {
			return v, p.want("',' or ']'")
		}
	}
}

// str reads a string; the result is valid until the next record.
func (p *jsonParser) str() ([]byte, *fault) {
	from := p.i
	p.i++
	escaped := false
	for ; p.i < len(p.b); p.i++ {
		switch c := p.b[p.i]; {
		case c == '\\':
			escaped = true
			p.i++
		case c == '"':
			p.i++
			if !escaped {
				return p.b[from+1 : p.i-1], nil
			}
			var s string
			if err := json.Unmarshal(p.b[from:p.i], &s); err != nil {
				if syn, ok := errors.AsType[*json.SyntaxError](err); ok {
					return nil, &fault{at: from + int(syn.Offset) - 1, what: "bad escape in a string"}
				}
				return nil, &fault{at: from, what: "bad string"}
			}
			begin := len(*p.text)
			*p.text = append(*p.text, s...)
			return (*p.text)[begin:], nil
		case c < 0x20:
			return nil, &fault{at: p.i, what: "control character in a string", remedy: "escape it"}
		}
	}
	return nil, &fault{at: from, what: "a string is never closed"}
}
