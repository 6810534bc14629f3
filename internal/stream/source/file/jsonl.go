package file

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// jsonScanner reads JSON objects, one per line or as the elements of a list. Values may be numbers, strings, booleans,
// null, lists or further objects. Blank lines are skipped. It also reads logfmt, whose pairs it treats as the
// members of an object.
type jsonScanner struct {
	name        string
	l           *lineReader
	raw         []byte
	line        int
	cols        []columnWithParser
	at          map[string]int
	set         []bool           // whether the current record has a member for each column
	next        int              // predicted column of the next member, assuming that members are in column order
	skipUnknown bool             // whether members that are not columns are skipped; set for the records of a message broker
	text        []byte           // buffer for unescaped strings
	path        []byte           // dotted name of the current member, if it is in a nested object
	items       [][]byte         // buffer for the items of a list
	rules       *JSONRecordRules // nil unless Records.SetJSONRecordRules was called
	skip        map[string]bool  // names of members that are skipped, regardless of their value
	inner       map[string]bool  // names of objects that contain columns, such as a for the column a.b
	layer       Layer            // the nested object that is being read, if the record wraps its columns in an envelope
	nulls       int              // number of lines that were null, such as tombstones in a dump of a Kafka topic
	outer       bool             // whether another object of the record's envelope will be read after the current one
	// isStored reports whether earlier rows have fixed a column's type. It may be nil.
	isStored func(name string) bool

	logfmt bool // whether the lines are logfmt instead of JSON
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

func (s *jsonScanner) drained() bool { return s.l.drained() }

func (s *jsonScanner) allFieldsEmpty() bool { return false }

func (s *jsonScanner) columns() []string { return nil }

func (s *jsonScanner) record() ([]byte, int) { return s.raw, s.line }

func (s *jsonScanner) scan() error {
	if s.list {
		return s.nextListObject()
	}
	if s.logfmt {
		return scanNonCommentLine(s.l, &s.raw, &s.line, '#')
	}
	for {
		if err := scanNonCommentLine(s.l, &s.raw, &s.line, 0); err != nil || s.raw[0] == '{' {
			return err
		}
		if string(bytes.TrimSpace(s.raw)) == "null" {
			s.nulls++
		} else if !isCommentOrCodeFence(bytes.TrimLeft(s.raw, " \t")) {
			return nil
		}
	}
}

func (s *jsonScanner) bind(cols []columnWithParser) error {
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

func (s *jsonScanner) observe(in *typeInference) *recordError {
	type seen struct {
		column int // index in the inference; -1 if the column is new
		name   string
		value  jsonValue
	}
	var all []seen
	columns, nameBytes := len(in.names), in.nameBytes
	f := s.forEachRecordMember(func(name []byte, at int, v jsonValue) *recordError {
		v.huge = v.whole && (exceedsInt64(v.text) || slices.ContainsFunc(v.items, exceedsInt64))
		if i, ok := in.at[unsafeString(name)]; ok {
			all = append(all, seen{column: i, value: v})
			return nil
		}
		columns, nameBytes = columns+1, nameBytes+len(name)
		all = append(all, seen{-1, string(name), v})
		return checkJSONMemberCount(columns, nameBytes, at)
	})
	if f != nil {
		return f
	}
	in.rows++
	for _, o := range all {
		i := o.column
		if i < 0 {
			i = in.findOrAddColumn(o.name)
		}
		if o.value.kind == jsonNumber || o.value.kind == jsonBool {
			in.cols[i].addSampleValue(o.value.text)
		}
		in.cols[i].huge += boolToInt(o.value.huge)
		switch o.value.kind {
		case jsonNumber:
			in.addTypedValue(i, int64OrFloat64Type(o.value.whole))
		case jsonBool:
			in.addTypedValue(i, arrow.FixedWidthTypes.Boolean)
		case jsonString:
			in.addString(i, o.value.text)
		case jsonNulls:
			in.cols[i].empty = true
		case jsonBools:
			in.addTypedValue(i, arrow.ListOf(arrow.FixedWidthTypes.Boolean))
		case jsonNumbers:
			in.addTypedValue(i, arrow.ListOf(int64OrFloat64Type(o.value.whole)))
		case jsonStrings:
			in.addTypedValue(i, arrow.ListOf(arrow.BinaryTypes.String))
		case jsonOther:
			in.cols[i].other = true
		}
	}
	return nil
}

// exceedsInt64 reports whether b is an integer that needs more than 64 bits.
func exceedsInt64(b []byte) bool {
	if len(b) < len("9223372036854775808") || !isIntegerText(b) {
		return false
	}
	_, err := strconv.ParseInt(unsafeString(b), 10, 64)
	return err != nil
}

// Limits on the names of JSON members, in bytes. A nested member's name includes those of the objects around it.
const (
	MaxName  = 4096      // one name
	maxNames = 512 << 10 // all different names together, so that a topic's schema fits into one message
)

func nameTooLongError(at int) *recordError {
	return &recordError{at: at, what: fmt.Sprintf("a field's name is longer than %d bytes", MaxName), remedy: "use shorter names"}
}

// checkJSONMemberCount returns a fault if the members that were seen so far cannot all be columns.
func checkJSONMemberCount(n, nameBytes, at int) *recordError {
	switch {
	case n > rows.MaxColumns:
		return &recordError{at: at, fatal: true, what: fmt.Sprintf("the rows have more than %d different fields", rows.MaxColumns), remedy: "put wide features into lists"}
	case nameBytes > maxNames:
		return &recordError{at: at, fatal: true, what: fmt.Sprintf("the names of the fields have more than %d bytes together", maxNames), remedy: "use shorter names"}
	}
	return nil
}

func int64OrFloat64Type(whole bool) arrow.DataType {
	if whole {
		return arrow.PrimitiveTypes.Int64
	}
	return arrow.PrimitiveTypes.Float64
}

func (s *jsonScanner) fill(cells []cell) *recordError {
	for i := range cells {
		cells[i].reset()
		cells[i].null = true
	}
	if bad := s.parseIntoUnsetCells(cells); bad != nil {
		return bad
	}
	for i := range s.cols {
		if advice := s.cols[i].ifOmitted; advice != "" && !s.set[i] {
			return &recordError{what: fmt.Sprintf("field %q is omitted", s.cols[i].name), remedy: advice}
		}
	}
	return nil
}

// parseIntoUnsetCells parses the current JSON object, and stores its values in those cells that are still null.
func (s *jsonScanner) parseIntoUnsetCells(cells []cell) *recordError {
	clear(s.set)
	s.next = 0
	return s.forEachRecordMember(func(name []byte, at int, v jsonValue) *recordError {
		i, ok := s.next, true
		if i >= len(s.cols) || s.cols[i].name != unsafeString(name) {
			i, ok = s.at[unsafeString(name)]
		}
		s.next = i + 1
		if !ok && s.inner[unsafeString(name)] {
			if v.kind == jsonNulls {
				s.fillAbsentMemberLists(name, v, cells)
				return nil
			}
			if v.kind == jsonNull || s.outer || s.rules.isObjectUnused(s.cols, name) {
				return nil // all columns within the object are missing
			}
			return &recordError{at: v.at, what: fmt.Sprintf("field %s: object expected, found %s", quoteTruncated(name), v.kind)}
		}
		if !ok && v.ofObjects && v.kind == jsonNulls {
			return nil // the objects have no member that is read
		}
		if !ok {
			names := make([]string, len(s.cols))
			for k, c := range s.cols {
				names[k] = c.name
			}
			remedy := "the first rows lack it; declare its type with --schema"
			if near := tidemill.Nearest(string(name), names); near != "" {
				remedy = fmt.Sprintf("did you mean %q?", near)
			}
			return &recordError{at: at, what: fmt.Sprintf("unknown field %s", quoteTruncated(name)), remedy: remedy, unknownField: true}
		}
		if s.set[i] && s.logfmt {
			return nil // loggers repeat keys, and the first value counts
		}
		if s.set[i] {
			return &recordError{at: at, what: fmt.Sprintf("field %s appears twice", quoteTruncated(name))}
		}
		s.set[i] = true
		if !cells[i].null || v.kind == jsonNull || v.kind == jsonString && s.isMissingValue(&s.cols[i], v.text) || s.rules.isPlaceholder(i, v.text) {
			return nil
		}
		switch what := s.convertValue(&s.cols[i], v, &cells[i]); {
		case what == "":
			cells[i].null = false
		case s.rules.isColumnUnused(i):
			cells[i].reset()
			cells[i].null = true
		default:
			return &recordError{at: v.at, what: fmt.Sprintf("field %q: %s", s.cols[i].name, what), remedy: s.adviceForValue(&s.cols[i], v), column: i + 1}
		}
		return nil
	})
}

// isMissingValue reports whether a string stands for a missing value. As in CSV, these are the empty string, and words such as
// NA in a column that is not text.
func (s *jsonScanner) isMissingValue(col *columnWithParser, text []byte) bool {
	if s.skipUnknown && (s.rules == nil || isStringType(col.typ)) {
		return false
	}
	return len(text) == 0 || !isStringType(col.typ) && IsMissingValue(col.typ, text)
}

// adviceForValue returns advice for a value that its column cannot hold, or "".
func (s *jsonScanner) adviceForValue(col *columnWithParser, v jsonValue) string {
	if v.kind != jsonString || isStringType(col.typ) || !hasOnlyNumberChars(bytes.ReplaceAll(v.text, []byte(" "), nil)) {
		return ""
	}
	if s.skipUnknown {
		return "if the field holds codes, list it as text under stream.kafka.schema"
	}
	return fmt.Sprintf("if the field holds codes, make the topic with `tidemill produce --schema` and the line %s: text", col.name)
}

// convertValue converts v to the type of col. It returns a description of the problem, or "" on success.
func (s *jsonScanner) convertValue(col *columnWithParser, v jsonValue, c *cell) string {
	if l, ok := col.typ.(*arrow.ListType); ok {
		return s.convertList(l, v, c)
	}
	c.form = bareValue
	if v.kind == jsonString {
		c.form = quotedValue
	}
	want := jsonKindOf(col.typ)
	if isStringType(col.typ) && !s.skipUnknown && v.kind >= jsonNulls && v.text[0] == '[' && (IsListOfLists(v.text) || !s.hasFixedType(col.name)) {
		return col.parse(v.text, c) // a list of lists is stored as its JSON text, and so are the column's other lists
	}
	if isStringType(col.typ) && (v.kind == jsonNumber || v.kind == jsonBool) {
		return col.parse(v.text, c) // a text column accepts an unquoted value, such as a numeric id
	}
	if v.kind == jsonString && want != jsonString && (!s.skipUnknown || s.rules != nil || want == jsonBool || hasOnlyNumberChars(v.text)) {
		return col.parse(v.text, c) // a number or a boolean may be quoted
	}
	if col.typ.ID() == arrow.TIMESTAMP && v.kind == jsonNumber {
		if !s.skipUnknown && !isDigitTime(v.text) { // the parser of a broker's records applies the column's time unit itself
			c.form = unixTimeValue
		}
		return col.parse(v.text, c)
	}
	if col.typ.ID() == arrow.DATE32 && isDigitTime(v.text) {
		return col.parse(v.text, c)
	}
	if v.kind == jsonOther {
		return fmt.Sprintf("%s expected, found %s", want, map[byte]string{'{': "an object", '[': "a list"}[v.text[0]])
	}
	if v.kind != want {
		return fmt.Sprintf("%s expected, found %s", want, v.kind)
	}
	return col.parse(v.text, c)
}

// jsonKindOf returns the kind of the JSON values of a scalar type.
func jsonKindOf(t arrow.DataType) jsonKind {
	switch t.ID() {
	case arrow.STRING, arrow.LARGE_STRING, arrow.TIMESTAMP, arrow.DATE32:
		return jsonString
	case arrow.BOOL:
		return jsonBool
	}
	return jsonNumber
}

func isStringType(t arrow.DataType) bool {
	return t.ID() == arrow.STRING || t.ID() == arrow.LARGE_STRING
}

type jsonKind uint8

const (
	jsonNull jsonKind = iota
	jsonNumber
	jsonString
	jsonBool
	jsonNulls // a list that is empty or has only nulls
	jsonNumbers
	jsonStrings
	jsonBools
	jsonOther // an object, or a list of lists or objects
)

func (k jsonKind) String() string {
	return [...]string{
		"null", "number", "string", "true or false", "list", "list of numbers", "list of strings", "list of true or false",
		"an object, or a list of lists or objects",
	}[k]
}

// list returns the kind of a list whose items have the scalar kind k.
func (k jsonKind) list() jsonKind { return k + jsonNulls }

func (k jsonKind) isList() bool { return k >= jsonNulls && k < jsonOther }

// jsonValue is a JSON value as parsed, before conversion to a column type.
type jsonValue struct {
	kind  jsonKind
	at    int      // byte offset in the record
	text  []byte   // an unescaped string, or the JSON text of any other value
	whole bool     // whether the number, or every number in the list, is an integer
	items [][]byte // text of each item of a list, or nil for null; valid until the next list is parsed

	huge      bool // whether an integer exceeds int64; set only during inference
	ofObjects bool // whether the list holds one member of a list of objects
}

// forEachRecordMember calls f with each member of the record.
func (s *jsonScanner) forEachRecordMember(f func(name []byte, at int, v jsonValue) *recordError) *recordError {
	if s.l != nil && s.l.wrapping != (wrapping{}) {
		return s.forEachMemberWithPrefix(f)
	}
	return s.forEachOwnMember(f)
}

// forEachOwnMember calls f with each member that is written in the record.
func (s *jsonScanner) forEachOwnMember(f func(name []byte, at int, v jsonValue) *recordError) *recordError {
	if s.logfmt {
		return forEachLogfmtPair(s.raw, func(key []byte, at int, v jsonValue) *recordError {
			if s.skip[unsafeString(key)] {
				return nil
			}
			return f(key, at, v)
		})
	}
	s.text = s.text[:0]
	if cap(s.text) < len(s.raw) {
		s.text = make([]byte, 0, 2*len(s.raw)) // allocate up front, because parsed values keep slices of this buffer
	}
	p := newJSONParser(s.raw, &s.text, &s.items, !s.skipUnknown)
	bad := s.forEachFlattenedMember(p, 0, f)
	if bad == nil {
		bad = p.fault(p.End())
	}
	if bad != nil {
		bad.before = s.before
	}
	return bad
}

// forEachFlattenedMember calls f with each member of the object that p is at. Members of a nested object get dotted names, such as
// a.b. The first within bytes of s.path are the object's name and a dot. A name is valid only during the call of f.
func (s *jsonScanner) forEachFlattenedMember(p *jsonParser, within int, f func(name []byte, at int, v jsonValue) *recordError) *recordError {
	return p.fault(p.Members(func(name []byte) error {
		at := p.KeyOffset()
		if within+len(name) > MaxName && !s.skipUnknown {
			return nameTooLongError(at)
		}
		if within > 0 {
			s.path = append(s.path[:within], name...)
			name = s.path
		}
		var bad *recordError
		switch object := p.Next() == '{'; {
		case len(s.skip) > 0 && s.skip[unsafeString(name)] || s.skipUnknown && !s.isKnownColumn(name) && !s.inner[unsafeString(name)]:
			_, bad = p.skipValue()
		case !s.skipUnknown && unsafeString(name) == "schema.fields" && s.atKafkaConnectFields(p):
			_, bad = p.skipValue()
		case s.layer.Convert[unsafeString(name)] != nil:
			bad = s.parseAndConvert(p, name, at, f)
		case object && s.outer && !s.inner[unsafeString(name)]:
			_, bad = p.skipValue() // skip the object, because another object of the envelope supplies the column of this name
		case object && (!s.isKnownColumn(name) || s.inner[unsafeString(name)]):
			if bad = s.enterObject(p); bad == nil {
				s.path = append(append(s.path[:0], name...), '.')
				bad = s.forEachFlattenedMember(p, len(s.path), f)
				p.depth--
			}
		default:
			var v jsonValue
			switch v, bad = p.value(); {
			case bad != nil:
			case v.kind == jsonOther && (!(s.isKnownColumn(name) || s.hasFixedType(unsafeString(name))) || s.inner[unsafeString(name)]):
				bad = s.forEachMemberList(p, name, at, v, f)
			default:
				bad = f(name, at, v)
			}
		}
		return bad.asError()
	}))
}

func (s *jsonScanner) isKnownColumn(name []byte) bool {
	_, ok := s.at[unsafeString(name)]
	return ok
}

func (s *jsonScanner) hasFixedType(name string) bool { return s.isStored != nil && s.isStored(name) }

// enterObject enters a nested object, and fails if the nesting is too deep.
func (s *jsonScanner) enterObject(p *jsonParser) *recordError {
	if p.depth++; p.depth > maxObjectDepth {
		return &recordError{at: p.Offset() + 1, what: fmt.Sprintf("objects are nested more than %d levels deep", maxObjectDepth)}
	}
	return nil
}
