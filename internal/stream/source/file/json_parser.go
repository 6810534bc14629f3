package file

import (
	"errors"
	"strings"

	"github.com/tidemill/tidemill/internal/text/jsonread"
)

// jsonParser reads the values of one JSON record, with the scanner that also reads requests.
type jsonParser struct {
	jsonread.Reader
	b     []byte
	depth int       // number of the nested objects whose members become columns
	text  *[]byte   // buffer for unescaped strings
	items *[][]byte // buffer for the items of a list
}

// newJSONParser returns a parser of b. With loose, it allows a comma after the last member, and NaN as Python writes it. Otherwise it
// accepts only input that encoding/json also accepts.
func newJSONParser(b []byte, text *[]byte, items *[][]byte, loose bool) *jsonParser {
	p := &jsonParser{Reader: jsonread.New(b), b: b, text: text, items: items}
	p.TrailingCommas, p.OnlyFinite, p.Unchecked = loose, !loose, true
	return p
}

// fault converts an error of the scanner or of one of its callbacks. It returns nil for nil.
func (p *jsonParser) fault(err error) *recordError {
	if err == nil {
		return nil
	}
	if bad, ok := errors.AsType[*recordError](err); ok {
		return bad
	}
	at := p.Offset()
	if at >= len(p.b) {
		return &recordError{at: at, what: "the line ends early: " + p.Problem()}
	}
	return &recordError{at: at, what: p.Problem() + ", found " + quoteTruncated(p.b[at:min(len(p.b), at+10)])}
}

// asError is the inverse of jsonParser.fault.
func (f *recordError) asError() error {
	if f == nil {
		return nil
	}
	return f
}

func (p *jsonParser) value() (v jsonValue, bad *recordError) {
	c := p.Next()
	v.at = p.Offset()
	var err error
	switch {
	case c == '"':
		v.kind = jsonString
		v.text, err = p.BorrowText(p.text)
	case c == '-' || (c >= '0' && c <= '9'):
		v.kind = jsonNumber
		v.text, v.whole, err = p.Number()
	case c == '[':
		return p.list()
	case c == '{':
		v.kind = jsonOther // a column can hold it only as its JSON text
		v.text, err = p.Skip()
	case p.ConsumeLiteral("true"), p.ConsumeLiteral("false"):
		v.kind, v.text = jsonBool, p.b[v.at:p.Offset()]
	case p.ConsumeLiteral("null"):
		v.text = p.b[v.at:p.Offset()]
	case p.OnlyFinite || !p.ConsumeLiteral("NaN"):
		err = p.ErrorAtOffset("a value is expected")
	}
	return v, p.fault(err)
}

// skipValue skips a JSON value of any kind, and returns its text.
func (p *jsonParser) skipValue() ([]byte, *recordError) {
	text, err := p.Skip()
	return text, p.fault(err)
}

// list parses a list. Its kind is jsonOther if it holds lists or objects, and jsonStrings if its items are of several kinds.
func (p *jsonParser) list() (jsonValue, *recordError) {
	v := jsonValue{kind: jsonNulls, at: p.Offset(), whole: true, items: (*p.items)[:0]}
	err := p.Array(func(int) error {
		if c := p.Next(); c == '[' || c == '{' || v.kind == jsonOther {
			v.kind, v.whole, v.items = jsonOther, false, nil
			_, err := p.Skip()
			return err
		}
		item, bad := p.value()
		switch kind := item.kind.list(); {
		case kind == jsonNulls:
			item.text = nil
		case v.kind == jsonNulls || v.kind == kind:
			v.kind, v.whole = kind, v.whole && item.whole
		default:
			v.kind = jsonStrings
		}
		v.items = append(v.items, item.text)
		return bad.asError()
	})
	v.text = p.b[v.at:p.Offset()]
	if v.kind != jsonOther {
		*p.items = v.items
	}
	return v, p.fault(err)
}

// GivesColumn reports whether a member with this JSON value gives a topic a column. Nulls, empty texts and lists without a value do not.
// The members of an object give columns of their own.
func GivesColumn(value []byte) bool {
	if len(value) == 0 || value[0] != '[' {
		return len(value) > 0 && !strings.ContainsRune("nN{", rune(value[0])) && string(value) != `""`
	}
	v, bad := newJSONParser(value, new([]byte), new([][]byte), false).list()
	return bad == nil && v.kind != jsonNulls
}
