package serving

import (
	"errors"
	"math"
	"strconv"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/jsonread"
)

// # Malformed requests
//
// Shapes and sizes are checked before anything is allocated. An oversized or slow body gets 413 or 408. A version that is damaged, not
// finite or larger than the free memory is not loaded, and the champion stays. The tests (strangers_test.go) have the cases.
//
// Rejected:
//   - Accepting duplicate JSON keys, as Go's decoder does. Two programs could read one request differently.

// errOtherKind means that a JSON value does not match its datatype, such as a number in quotes.
var errOtherKind = errors.New("a value does not match its datatype")

// decodeJSONElements reads the elements of a JSON data array, which is either flat or nested according to the shape. Elements
// may be null. If the argument words is true, the datatype d must be BYTES, and numbers and booleans are read as their
// text.
func decodeJSONElements(t *Input, d datatype, words bool) (*Values, error) {
	text, shape, n := t.JSON, t.Shape, t.elementCount()
	if t.ragged != nil {
		shape = []int64{int64(n)}
		if t.ragged.flat != nil {
			text = t.ragged.flat
		}
	}
	if len(text) < 2*n-1 { // n elements need at least 2n-1 characters, as in 1,1,1
		return nil, tidemill.Invalid("the data is too short for %d elements", "", n)
	}
	p := jsonTensorParser{Reader: jsonread.New(text), input: t, d: d, shape: shape, want: n, words: words}
	switch d.kind {
	case kindUint64:
		p.v.Uints = make([]uint64, 0, n)
	case kindFloat:
		if d.size == 2 {
			return nil, tidemill.Invalid("datatype %s has no form in JSON", "send FP32, or binary data", d.name)
		}
		p.v.Floats = make([]float64, 0, n)
	case kindBytes:
		p.v.Offsets = append(make([]int32, 0, n+1), 0)
		p.v.Data = make([]byte, 0, max(0, len(text)-3*n)) // each element has two quotes and a comma that are not stored
	default:
		p.v.Ints = make([]int64, 0, n)
	}
	if p.Next() != '[' {
		return nil, p.ErrorAtOffset("data is an array")
	}
	if err := p.list(0); err != nil {
		return nil, err
	}
	if p.got != n {
		return nil, tidemill.Invalid("the data has %d elements where the shape wants %d", "", p.got, n)
	}
	return &p.v, p.End()
}

// jsonTensorParser is a parser that reads the nested JSON arrays of a tensor into a flat list of values.
type jsonTensorParser struct {
	jsonread.Reader
	input *Input
	d     datatype
	v     Values
	shape []int64
	want  int
	got   int
	words bool // every value is read as text
	leaf  int  // depth of the innermost arrays plus 1; 0 until it is known
}

func (p *jsonTensorParser) list(depth int) error {
	count := int64(0)
	nested := false
	err := p.Array(func(i int) error {
		count++
		if p.Next() == '[' {
			if i > 0 && !nested || depth+1 >= len(p.shape) {
				return p.elementError("the data is not nested as the shape is")
			}
			nested = true
			return p.list(depth + 1)
		}
		if nested || p.leaf != 0 && p.leaf != depth+1 {
			return p.elementError("the data is ragged")
		}
		p.leaf = depth + 1
		if p.got++; p.got > p.want {
			return tidemill.Invalid("more than %d elements, which the shape wants", "", p.want)
		}
		if err := p.element(); err != nil {
			return err
		}
		more, err := p.parseSimpleElements()
		count += int64(more)
		p.got += more
		return err
	})
	if err != nil {
		return err
	}
	// A flat list may hold all elements; a nested one follows the shape at each depth.
	flat := depth == 0 && !nested
	if !flat && count != p.shape[depth] {
		return p.elementError("an array of " + strconv.FormatInt(count, 10) + " elements where the shape wants " + strconv.FormatInt(p.shape[depth], 10))
	}
	return nil
}

func (p *jsonTensorParser) element() error {
	c := p.Next()
	if c == 'n' && p.ConsumeLiteral("null") || c == 'N' && p.ConsumeLiteral("NaN") {
		p.null()
		return nil
	}
	kind := kindFloat // kind of the JSON value; kindFloat stands for any number
	switch c {
	case '"':
		kind = kindBytes
	case 't', 'f':
		kind = kindBool
	case 'I':
		return p.elementError("Infinity is not a finite number")
	case '{':
		return p.elementError("an object is not a valid value")
	}
	if p.words {
		return p.addText(kind)
	}
	switch p.d.kind {
	case kindBool, kindBytes:
		if kind != p.d.kind {
			return errOtherKind
		}
	default:
		if kind != kindFloat {
			return errOtherKind
		}
	}
	switch p.d.kind {
	case kindBool:
		b, err := p.Bool()
		x := int64(0)
		if b {
			x = 1
		}
		p.v.Ints = append(p.v.Ints, x)
		return err
	case kindUint64:
		text, _, err := p.Number()
		if err != nil {
			return err
		}
		x, err := strconv.ParseUint(string(text), 10, 64)
		if err != nil {
			return p.elementError(jsonread.TruncateForMessage(string(text)) + " is not a valid UINT64")
		}
		p.v.Uints = append(p.v.Uints, x)
	case kindFloat:
		text, _, err := p.Number()
		if err != nil {
			return err
		}
		bits := 8 * p.d.size
		x, err := strconv.ParseFloat(string(text), bits)
		if err != nil {
			return p.elementError(jsonread.TruncateForMessage(string(text)) + " is too large for " + p.d.name)
		}
		p.v.Floats = append(p.v.Floats, x)
	case kindBytes:
		return p.addText(kindBytes)
	default:
		text, whole, err := p.Number()
		if err != nil {
			return err
		}
		x, err := parseJSONInteger(text, whole)
		if err != nil {
			return p.elementError(jsonread.TruncateForMessage(string(text)) + " is not a valid " + p.d.name)
		}
		if x < p.d.min || x > p.d.max {
			return p.elementError(strconv.FormatInt(x, 10) + " is not a valid " + p.d.name)
		}
		p.v.Ints = append(p.v.Ints, x)
	}
	return nil
}

// parseSimpleElements is a fast path that reads the simple elements that follow in the same array. It returns their number.
func (p *jsonTensorParser) parseSimpleElements() (int, error) {
	before := p.v.count(p.d.kind)
	switch p.d.kind {
	case kindInt:
		p.v.Ints = p.AppendConsecutiveInts(p.v.Ints, p.d.min, p.d.max)
	case kindBytes:
		if p.v.Data, p.v.Offsets = p.AppendConsecutiveTexts(p.v.Data, p.v.Offsets); len(p.v.Data) > math.MaxInt32 {
			return 0, p.elementError("too much text")
		}
	}
	return p.v.count(p.d.kind) - before, nil
}

// parseJSONInteger parses a JSON number as an integer. It also accepts forms such as 3.0 and 1e3.
func parseJSONInteger(text []byte, whole bool) (int64, error) {
	if whole {
		return strconv.ParseInt(string(text), 10, 64)
	}
	x, err := strconv.ParseFloat(string(text), 64)
	if err == nil && (math.Abs(x) >= jsonread.ExactWhole || x != math.Trunc(x)) {
		err = strconv.ErrRange
	}
	return int64(x), err
}

// null adds a missing element.
func (p *jsonTensorParser) null() {
	if p.v.Nulls == nil {
		p.v.Nulls = make([]bool, p.want)
	}
	p.v.Nulls[p.got-1] = true
	switch p.d.kind {
	case kindUint64:
		p.v.Uints = append(p.v.Uints, 0)
	case kindFloat:
		p.v.Floats = append(p.v.Floats, 0)
	case kindBytes:
		p.v.Offsets = append(p.v.Offsets, int32(len(p.v.Data)))
	default:
		p.v.Ints = append(p.v.Ints, 0)
	}
}

// addText appends a value as text: the contents of a string, or the literal text of any other value.
func (p *jsonTensorParser) addText(kind elementKind) error {
	var err error
	if kind == kindBytes {
		p.v.Data, err = p.AppendText(p.v.Data)
	} else {
		var text []byte
		text, err = p.Skip()
		p.v.Data = append(p.v.Data, text...)
	}
	if err != nil {
		return err
	}
	if len(p.v.Data) > math.MaxInt32 {
		return p.elementError("too much text")
	}
	p.v.Offsets = append(p.v.Offsets, int32(len(p.v.Data)))
	return nil
}

// elementError returns an error about the last element read. It names the row instead of a position in the text, because for
// TensorFlow Serving clients this text is generated by the server.
func (p *jsonTensorParser) elementError(what string) error {
	return tidemill.Invalid("%s: %s", "", p.input.describeElement(p.got-1), what)
}
