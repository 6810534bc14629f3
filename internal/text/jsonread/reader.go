package jsonread

import (
	"math"
	"slices"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/tidemill/tidemill"
)

// ExactWhole is the limit below which a float64 represents every integer exactly.
const ExactWhole = 1 << 53

// maxDepth limits the nesting of JSON. maxKeys limits the keys of an object and its enclosing objects together, because
// each key is stored to detect duplicates.
const (
	maxDepth = 100
	maxKeys  = 1 << 16
)

// Reader reads JSON text without building a tree. It reads objects through callbacks, and arrays of numbers straight
// into typed slices. It rejects duplicate keys, invalid UTF-8, nesting deeper than maxDepth, and more
// than maxKeys keys. It accepts NaN and Infinity as values, because Python's json writes them. Half a surrogate pair, which a text cut by
// JavaScript may end with, is read as U+FFFD, as in files. Errors wrap tidemill.ErrInvalid and
// give the byte offset.
type Reader struct {
	// TrailingCommas allows a comma after the last member of an object, as in files.
	TrailingCommas bool
	// OnlyFinite refuses NaN and Infinity.
	OnlyFinite bool
	// Unchecked leaves duplicate keys and invalid UTF-8 to the caller, who may not care about them in a value that it skips.
	Unchecked bool

	data  []byte
	pos   int
	depth int
	keys  int // number of keys of the open objects that count towards maxKeys

	keyAt   int    // see KeyOffset
	problem string // see Problem
}

// New returns a Reader that reads from data. It does not copy data.
func New(data []byte) Reader { return Reader{data: data} }

// ErrorAtOffset returns an error with the message what and the Reader's current byte offset.
func (r *Reader) ErrorAtOffset(what string) error {
	r.problem = what
	return &tidemill.InputError{Place: tidemill.Place{Offset: -1}, What: "JSON: " + what + " at byte " + strconv.Itoa(r.pos)}
}

// Problem returns the message of the Reader's last error, without its offset.
func (r *Reader) Problem() string { return r.problem }

// Offset returns the number of bytes that the Reader has consumed.
func (r *Reader) Offset() int { return r.pos }

// KeyOffset returns the offset of the key that Members has read last.
func (r *Reader) KeyOffset() int { return r.keyAt }

// Next skips white space and returns the next byte without consuming it. It returns 0 at the end of the input.
func (r *Reader) Next() byte {
	for r.pos < len(r.data) {
		c := r.data[r.pos]
		if c > ' ' || (c != ' ' && c != '\n' && c != '\t' && c != '\r') {
			return c
		}
		r.pos++
	}
	return 0
}

// End returns an error if anything but white space remains.
func (r *Reader) End() error {
	r.Next()
	if r.pos < len(r.data) {
		return r.ErrorAtOffset("more text after the value")
	}
	return nil
}

func (r *Reader) enterNesting() error {
	if r.depth++; r.depth > maxDepth {
		return r.ErrorAtOffset("nested deeper than " + strconv.Itoa(maxDepth) + " levels")
	}
	r.pos++
	return nil
}

// Array reads an array and calls the function element for each element. That function must consume the element. It may
// also consume the elements that follow, as AppendConsecutiveInts does; the index i does not count those.
func (r *Reader) Array(element func(i int) error) error {
	if r.Next() != '[' {
		return r.ErrorAtOffset("an array is expected")
	}
	if err := r.enterNesting(); err != nil {
		return err
	}
	for i := 0; ; i++ {
		c := r.Next()
		if c == ']' {
			break
		}
		if i > 0 {
			if c != ',' {
				return r.ErrorAtOffset("a comma or ] is expected")
			}
			r.pos++
			if r.Next() == ']' {
				return r.ErrorAtOffset("a value is expected")
			}
		}
		if err := element(i); err != nil {
			return err
		}
	}
	r.pos++
	r.depth--
	return nil
}

// Text reads a string.
func (r *Reader) Text() (string, error) {
	b, err := r.AppendText(nil)
	return string(b), err
}

// plainText reads the string whose opening quote is next, and returns its contents without a copy. If the string has an escape or is
// not ASCII, plainText consumes nothing and returns false.
func (r *Reader) plainText() ([]byte, bool) {
	start := r.pos + 1
	end := endOfUnescapedASCII(r.data, start)
	if end == len(r.data) || r.data[end] != '"' {
		return nil, false
	}
	r.pos = end + 1
	return r.data[start:end:end], true
}

// BorrowText reads a string. The result is a part of the input if the string is plain ASCII, and is otherwise appended to *buffer.
func (r *Reader) BorrowText(buffer *[]byte) (text []byte, err error) {
	if r.Next() == '"' {
		if text, plain := r.plainText(); plain {
			return text, nil
		}
	}
	start := len(*buffer)
	*buffer, err = r.AppendText(*buffer)
	return slices.Clip((*buffer)[start:]), err
}

// AppendText appends the contents of a string to dst.
func (r *Reader) AppendText(dst []byte) ([]byte, error) {
	if r.Next() != '"' {
		return dst, r.ErrorAtOffset("a string is expected")
	}
	r.pos++
	for {
		start := r.pos
		r.pos = endOfUnescapedASCII(r.data, start)
		dst = append(dst, r.data[start:r.pos]...)
		if r.pos == len(r.data) {
			return dst, r.ErrorAtOffset("the text ends within a string")
		}
		switch c := r.data[r.pos]; {
		case c == '"':
			r.pos++
			return dst, nil
		case c == '\\':
			var err error
			if dst, err = r.appendUnescaped(dst); err != nil {
				return dst, err
			}
		case c < ' ':
			return dst, r.ErrorAtOffset("a control character in a string")
		default:
			x, size := utf8.DecodeRune(r.data[r.pos:])
			if x == utf8.RuneError && size == 1 && !r.Unchecked {
				return dst, r.ErrorAtOffset("invalid UTF-8")
			}
			dst = append(dst, r.data[r.pos:r.pos+size]...)
			r.pos += size
		}
	}
}

func (r *Reader) appendUnescaped(dst []byte) ([]byte, error) {
	if r.pos+1 >= len(r.data) {
		return dst, r.ErrorAtOffset("the text ends within a string")
	}
	c := r.data[r.pos+1]
	switch c {
	case '"', '\\', '/':
	case 'b':
		c = '\b'
	case 'f':
		c = '\f'
	case 'n':
		c = '\n'
	case 'r':
		c = '\r'
	case 't':
		c = '\t'
	case 'u':
		x := r.parseHex4(r.pos + 2)
		if x < 0 {
			return dst, r.ErrorAtOffset("four hexadecimal digits are expected")
		}
		size := 6
		if utf16.IsSurrogate(x) {
			low := rune(-1)
			if p := r.pos + 6; p+1 < len(r.data) && r.data[p] == '\\' && r.data[p+1] == 'u' {
				low = r.parseHex4(p + 2)
			}
			if x = utf16.DecodeRune(x, low); x != utf8.RuneError {
				size = 12
			}
		}
		r.pos += size
		return utf8.AppendRune(dst, x), nil
	default:
		return dst, r.ErrorAtOffset("an unknown escape")
	}
	r.pos += 2
	return append(dst, c), nil
}

// parseHex4 parses four hexadecimal digits at position p, or returns -1 if they are not there.
func (r *Reader) parseHex4(p int) rune {
	if p+4 > len(r.data) {
		return -1
	}
	var x rune
	for _, c := range r.data[p : p+4] {
		switch {
		case c >= '0' && c <= '9':
			c -= '0'
		case c >= 'a' && c <= 'f':
			c -= 'a' - 10
		case c >= 'A' && c <= 'F':
			c -= 'A' - 10
		default:
			return -1
		}
		x = x<<4 | rune(c)
	}
	return x
}

// Number returns the text of a number, and whether it has neither fraction nor exponent.
func (r *Reader) Number() (text []byte, whole bool, err error) {
	r.Next()
	start := r.pos
	at := func() byte {
		if r.pos < len(r.data) {
			return r.data[r.pos]
		}
		return 0
	}
	digits := func() bool {
		from, end := r.pos, r.pos
		for end < len(r.data) && r.data[end]-'0' <= 9 {
			end++
		}
		r.pos = end
		return end > from
	}
	whole = true
	if at() == '-' {
		r.pos++
	}
	if at() == '0' {
		r.pos++
		if at()-'0' <= 9 {
			r.pos = start
			return nil, false, r.ErrorAtOffset("a number without a leading zero is expected")
		}
	} else if !digits() {
		return nil, false, r.ErrorAtOffset("a number is expected")
	}
	if at() == '.' {
		whole = false
		r.pos++
		if !digits() {
			return nil, false, r.ErrorAtOffset("a digit is expected")
		}
	}
	if c := at(); c == 'e' || c == 'E' {
		whole = false
		r.pos++
		if c := at(); c == '+' || c == '-' {
			r.pos++
		}
		if !digits() {
			return nil, false, r.ErrorAtOffset("a digit is expected")
		}
	}
	return r.data[start:r.pos], whole, nil
}

// ConsumeLiteral consumes the literal w, such as true, false or null, if it comes next, and reports whether it did.
func (r *Reader) ConsumeLiteral(w string) bool {
	r.Next()
	if !r.isNext(w) {
		return false
	}
	r.pos += len(w)
	return true
}

func (r *Reader) isNext(w string) bool {
	return len(r.data)-r.pos >= len(w) && string(r.data[r.pos:r.pos+len(w)]) == w
}

// Bool reads true or false.
func (r *Reader) Bool() (bool, error) {
	switch {
	case r.ConsumeLiteral("true"):
		return true, nil
	case r.ConsumeLiteral("false"):
		return false, nil
	}
	return false, r.ErrorAtOffset("true or false is expected")
}

// Int reads a 64-bit integer. It also accepts forms such as 3.0 and 1e3.
func (r *Reader) Int() (int64, error) {
	if r.Next() != 0 {
		if x, end := parseFewDigitInt(r.data, r.pos); end >= 0 {
			r.pos = end
			return x, nil
		}
	}
	text, whole, err := r.Number()
	if err != nil {
		return 0, err
	}
	if whole {
		if x, err := strconv.ParseInt(string(text), 10, 64); err == nil {
			return x, nil
		}
		return 0, r.ErrorAtOffset("the whole number " + TruncateForMessage(string(text)) + " is out of range")
	}
	x, err := strconv.ParseFloat(string(text), 64)
	if err != nil || math.Abs(x) >= ExactWhole || x != math.Trunc(x) {
		return 0, r.ErrorAtOffset("a whole number is expected, not " + TruncateForMessage(string(text)))
	}
	return int64(x), nil
}

// Skip consumes any value and returns its raw text.
func (r *Reader) Skip() ([]byte, error) {
	c := r.Next()
	start := r.pos
	var err error
	switch {
	case c == '{':
		err = r.Members(func([]byte) error { _, err := r.Skip(); return err })
	case c == '[':
		err = r.Array(func(int) error {
			_, err := r.Skip()
			if err == nil {
				r.skipPlainIntsAndStrings()
			}
			return err
		})
	case c == '"':
		if _, plain := r.plainText(); !plain {
			var few [64]byte // most strings need no allocation
			_, err = r.AppendText(few[:0])
		}
	case (c == '-' && !r.isNext("-Infinity")) || (c >= '0' && c <= '9'):
		_, _, err = r.Number()
	case r.ConsumeLiteral("true"), r.ConsumeLiteral("false"), r.ConsumeLiteral("null"):
	case !r.OnlyFinite && (r.ConsumeLiteral("NaN") || r.ConsumeLiteral("Infinity") || r.ConsumeLiteral("-Infinity")):
	case r.pos == len(r.data):
		err = r.ErrorAtOffset("the text ends early")
	default:
		err = r.ErrorAtOffset("a value is expected")
	}
	return r.data[start:r.pos], err
}

// TruncateForMessage shortens s to about 200 bytes for use in an error message.
func TruncateForMessage(s string) string {
	const most = 200
	if len(s) <= most {
		return s
	}
	cut := most
	for cut > 0 && !utf8.RuneStart(s[cut]) {
		cut--
	}
	return s[:cut] + "…"
}
