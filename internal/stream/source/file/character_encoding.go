package file

import (
	"bytes"
	"cmp"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/tidemill/tidemill"
)

// charset describes the character encoding and the line endings of a text file.
type charset struct {
	name string
	enc  encoding.Encoding // the encoding; nil means UTF-8
	cr   bool              // whether lines end in a carriage return without a line feed
}

// chooseCharset returns the encoding of a file that begins with sample. A byte-order mark decides. Without one, the encoding
// is the named one, and UTF-8 if named is "".
func chooseCharset(file string, sample []byte, named string) (charset, error) {
	enc, err := htmlindex.Get(cmp.Or(named, "utf-8"))
	if err != nil {
		return charset{}, tidemill.Invalid("there is no encoding %q", "use a name such as utf-8, windows-1252, iso-8859-2 or shift_jis", named)
	}
	refuse := func(remedy string) (charset, error) {
		return charset{}, &tidemill.InputError{Place: tidemill.Place{File: file, Line: 1}, What: "not UTF-8", Remedy: remedy}
	}
	// Zero bytes are valid UTF-8, so the check of the rows would not notice UTF-16 or UTF-32.
	hasZerosAt := func(i int) bool { return len(sample) > 3 && sample[i] == 0 && sample[i+2] == 0 && sample[1-i] != 0 }
	switch {
	case bytes.HasPrefix(sample, []byte("\xFF\xFE\x00\x00")), bytes.HasPrefix(sample, []byte("\x00\x00\xFE\xFF")):
		return refuse("the file is UTF-32; convert it with iconv -f utf-32 -t utf-8")
	case bytes.HasPrefix(sample, []byte("\xEF\xBB\xBF")):
		enc = unicode.UTF8
	case bytes.HasPrefix(sample, []byte("\xFF\xFE")):
		enc = unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)
	case bytes.HasPrefix(sample, []byte("\xFE\xFF")):
		enc = unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)
	case !strings.HasPrefix(strings.ToLower(named), "utf-16") && hasZerosAt(1):
		return refuse("name its encoding, such as --encoding utf-16le")
	case !strings.HasPrefix(strings.ToLower(named), "utf-16") && hasZerosAt(0):
		return refuse("name its encoding, such as --encoding utf-16be")
	}
	var c charset
	c.name, _ = htmlindex.Name(enc) // the index has a name for each of these encodings
	if enc != unicode.UTF8 {
		c.enc = enc
	}
	text := c.decode(sample)
	c.cr = bytes.IndexByte(text, '\r') >= 0 && bytes.IndexByte(text, '\n') < 0
	return c, nil
}

// IsUTF8BeyondASCII reports whether a whole file is valid UTF-8 and has a character outside ASCII. Text in another encoding is not.
func IsUTF8BeyondASCII(name string, r io.Reader) bool {
	text, err := decompress(name, r, &Options{MaxMemory: 1 << 30})
	if err != nil {
		return false
	}
	var seen beyondASCII
	_, err = io.Copy(&seen, transform.NewReader(text, encoding.UTF8Validator))
	return err == nil && bool(seen)
}

// beyondASCII is a writer that records whether a byte was outside ASCII.
type beyondASCII bool

func (b *beyondASCII) Write(p []byte) (int, error) {
	*b = *b || beyondASCII(slices.ContainsFunc(p, func(c byte) bool { return c >= utf8.RuneSelf }))
	return len(p), nil
}

// check returns an error for the first byte of a decoded text that was not valid in the encoding, or nil.
func (c charset) check(text []byte) *recordError {
	if strings.HasPrefix(c.name, "utf-16") || (c.enc == nil && utf8.Valid(text)) {
		return nil
	}
	for at := 0; at < len(text); {
		r, n := utf8.DecodeRune(text[at:])
		switch {
		case r == utf8.RuneError && c.enc != nil: // a decoder puts this character in place of an invalid byte
			return &recordError{at: at, what: "not " + c.name, remedy: "name the file's encoding with --encoding", badEncoding: true}
		case r == utf8.RuneError && n == 1:
			return &recordError{at: at, what: "not UTF-8", remedy: "name the file's encoding, such as --encoding windows-1252", badEncoding: true}
		}
		at += n
	}
	return nil
}

// decode converts text to UTF-8, removes a byte-order mark, and replaces CR-only line endings with line feeds.
func (c charset) decode(text []byte) []byte {
	if c.enc != nil {
		text, _, _ = transform.Bytes(c.enc.NewDecoder(), text) // ignore the error from a character that is cut off at the end of the sample
	}
	text = bytes.TrimPrefix(text, []byte("\xEF\xBB\xBF"))
	if c.cr {
		text = bytes.ReplaceAll(text, []byte{'\r'}, []byte{'\n'})
	}
	return text
}

// reader returns a reader that converts r to UTF-8, and replaces CR-only line endings with line feeds.
func (c charset) reader(r io.Reader) io.Reader {
	if c.enc != nil {
		r = transform.NewReader(r, c.enc.NewDecoder())
	}
	if c.cr {
		r = crToLFReader{r}
	}
	return r
}

// crToLFReader replaces carriage returns with line feeds.
type crToLFReader struct{ r io.Reader }

func (r crToLFReader) Read(p []byte) (int, error) {
	n, err := r.r.Read(p)
	for i, c := range p[:n] {
		if c == '\r' {
			p[i] = '\n'
		}
	}
	return n, err
}
