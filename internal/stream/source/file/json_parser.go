package file

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
)

// jsonParser parses one JSON object. Unless loose is set, it accepts only input that encoding/json also accepts.
type jsonParser struct {
	b     []byte
	i     int
	depth int
	text  *[]byte   // buffer for unescaped strings
	items *[][]byte // buffer for the items of a list
	loose bool      // allow a trailing comma after the last member, and NaN as Python writes it
}

func (p *jsonParser) skipSpace() {
	for p.i < len(p.b) && (p.b[p.i] == ' ' || p.b[p.i] == '\t' || p.b[p.i] == '\r' || p.b[p.i] == '\n') {
		p.i++
	}
}

func (p *jsonParser) acceptByte(c byte) bool {
	if p.i < len(p.b) && p.b[p.i] == c {
		p.i++
		return true
	}
	return false
}

func (p *jsonParser) expectedError(what string) *recordError {
	if p.i >= len(p.b) {
		return &recordError{at: len(p.b), what: "the line ends where " + what + " was expected"}
	}
	return &recordError{at: p.i, what: fmt.Sprintf("%s expected, found %s", what, quoteTruncated(p.b[p.i:min(len(p.b), p.i+10)]))}
}

func (p *jsonParser) value() (jsonValue, *recordError) {
	v := jsonValue{at: p.i}
	if p.i >= len(p.b) {
		return v, p.expectedError("a value")
	}
	switch c := p.b[p.i]; {
	case c == '"':
		v.kind = jsonString
		var f *recordError
		v.text, f = p.readString()
		return v, f
	case c == '-' || (c >= '0' && c <= '9'):
		return p.number()
	case c == '[':
		return p.list()
	case c == '{':
		return p.unsupportedValue()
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
	return v, p.expectedError("a value")
}

// skipValue skips a JSON value of any kind.
func (p *jsonParser) skipValue() *recordError {
	from, depth := p.i, 0
	for p.i < len(p.b) {
		switch p.b[p.i] {
		case '"':
			if _, f := p.readString(); f != nil {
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
		return &recordError{at: from, what: "not a JSON value"}
	}
	return nil
}

// number parses a number according to JSON's grammar, which forbids a leading zero, a plus sign and a bare point.
func (p *jsonParser) number() (jsonValue, *recordError) {
	v := jsonValue{kind: jsonNumber, at: p.i, whole: true}
	p.acceptByte('-')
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
		return v, &recordError{at: v.at, what: "not a JSON number"}
	}
	if p.acceptByte('.') {
		v.whole = false
		if !digits() {
			return v, &recordError{at: v.at, what: "not a JSON number"}
		}
	}
	if p.i < len(p.b) && (p.b[p.i] == 'e' || p.b[p.i] == 'E') {
		p.i++
		v.whole = false
		if !p.acceptByte('+') {
			p.acceptByte('-')
		}
		if !digits() {
			return v, &recordError{at: v.at, what: "not a JSON number"}
		}
	}
	v.text = p.b[v.at:p.i]
	return v, nil
}

// unsupportedValue parses a value that a column can hold only as its JSON text.
func (p *jsonParser) unsupportedValue() (jsonValue, *recordError) {
	v := jsonValue{kind: jsonOther, at: p.i}
	bad := p.skipValue()
	v.text = p.b[v.at:p.i]
	return v, bad
}

// list parses a list. Its kind is jsonOther if it holds lists or objects, and jsonStrings if its items are of several kinds.
func (p *jsonParser) list() (jsonValue, *recordError) {
	v := jsonValue{kind: jsonNulls, at: p.i, whole: true, items: (*p.items)[:0]}
	p.i++
	p.skipSpace()
	for more := !p.acceptByte(']'); more; {
		p.skipSpace()
		if p.i < len(p.b) && (p.b[p.i] == '[' || p.b[p.i] == '{') {
			p.i = v.at
			return p.unsupportedValue()
		}
		item, f := p.value()
		if f != nil {
			return v, f
		}
		switch kind := item.kind.list(); {
		case kind == jsonNulls:
			item.text = nil
		case v.kind == jsonNulls || v.kind == kind:
			v.kind, v.whole = kind, v.whole && item.whole
		default:
			v.kind = jsonStrings
		}
		v.items = append(v.items, item.text)
		p.skipSpace()
		if more = p.acceptByte(','); !more && !p.acceptByte(']') {
			return v, p.expectedError("',' or ']'")
		}
	}
	*p.items, v.text = v.items, p.b[v.at:p.i]
	return v, nil
}

// readString reads a string; the result is valid until the next record.
func (p *jsonParser) readString() ([]byte, *recordError) {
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
					return nil, &recordError{at: from + int(syn.Offset) - 1, what: "bad escape in a string"}
				}
				return nil, &recordError{at: from, what: "bad string"}
			}
			begin := len(*p.text)
			*p.text = append(*p.text, s...)
			return (*p.text)[begin:], nil
		case c < 0x20:
			return nil, &recordError{at: p.i, what: "control character in a string", remedy: "escape it"}
		}
	}
	return nil, &recordError{at: from, what: "a string is never closed"}
}

// GivesColumn reports whether a member with this JSON value gives a topic a column. Nulls, empty texts and lists without a value do not.
// The members of an object give columns of their own.
func GivesColumn(value []byte) bool {
	if len(value) == 0 || value[0] != '[' {
		return len(value) > 0 && !strings.ContainsRune("nN{", rune(value[0])) && string(value) != `""`
	}
	v, bad := (&jsonParser{b: value, text: new([]byte), items: new([][]byte)}).list()
	return bad == nil && v.kind != jsonNulls
}
