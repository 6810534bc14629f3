package file

import (
	"bytes"
	"fmt"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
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
	sure bool
	like string // sample words as the candidate encodings decode them, for messages
}

// chooseCharset detects the encoding from the first bytes of a file. named is the encoding that the user specified, or
// "".
func chooseCharset(sample []byte, named string) (charset, error) {
	c := charset{name: "utf-8", sure: true}
	zeros := func(at int) int {
		n := 0
		for i := at; i < min(len(sample), 2000); i += 2 {
			n += boolToInt(sample[i] == 0)
		}
		return n
	}
	half := min(len(sample), 2000) / 2
	switch {
	case named != "":
		enc, err := htmlindex.Get(named)
		if err != nil {
			return c, tidemill.Invalid("there is no encoding %q", "use a name such as utf-8, windows-1252, iso-8859-2 or shift_jis", named)
		}
		if c.name, err = htmlindex.Name(enc); err != nil {
			c.name = named
		}
		if c.name != "utf-8" {
			c.enc = enc
		}
	case bytes.HasPrefix(sample, []byte("\xFF\xFE")), len(sample) > 7 && zeros(1) > half*3/4 && zeros(0) == 0:
		c.name, c.enc = "utf-16le", unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)
	case bytes.HasPrefix(sample, []byte("\xFE\xFF")), len(sample) > 7 && zeros(0) > half*3/4 && zeros(1) == 0:
		c.name, c.enc = "utf-16be", unicode.UTF16(unicode.BigEndian, unicode.UseBOM)
	case !mostlyUTF8(sample) && looksLikeWindows1252(sample):
		c.name, c.enc, c.sure = "windows-1252", charmap.Windows1252, false
	case !mostlyUTF8(sample):
		pages := codePages(sample)
		for i, p := range pages {
			c.like += fmt.Sprintf("%s%s reads %s", []string{": ", ", "}[min(i, 1)], p.name, p.word)
		}
		if len(pages) == 1 {
			c.name, c.enc, c.sure = pages[0].name, pages[0].enc, false
			c.like = fmt.Sprintf(" (%s)", pages[0].word)
		}
	}
	text := c.decode(sample)
	c.cr = bytes.IndexByte(text, '\r') >= 0 && bytes.IndexByte(text, '\n') < 0
	return c, nil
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

// mostlyUTF8 reports whether b is valid UTF-8, or has more valid multi-byte characters than invalid bytes. An invalid
// byte then makes only its own row bad.
func mostlyUTF8(b []byte) bool {
	if utf8.Valid(b) {
		return true
	}
	good, bad := 0, 0
	for len(b) > 0 {
		r, n := utf8.DecodeRune(b)
		switch {
		case r == utf8.RuneError && n == 1 && utf8.FullRune(b):
			bad++
		case n > 1:
			good++
		}
		b = b[n:]
	}
	return bad == 0 || good > bad
}

// looksLikeWindows1252 reports whether b is plausible Western European text in Windows-1252. Every non-ASCII byte must be an
// accented letter next to plain letters, or a symbol outside a word. Text in other code pages would show symbols inside
// words, runs of accented letters, or letters of different languages.
func looksLikeWindows1252(b []byte) bool {
	letter := func(i int) bool { return i >= 0 && i < len(b) && (b[i]|0x20) >= 'a' && (b[i]|0x20) <= 'z' }
	run, umlaut, eastern := 0, false, false
	for i, c := range b {
		if c < 0x80 {
			run = 0
			continue
		}
		if run++; run > 2 {
			return false
		}
		inside := letter(i-1) && letter(i+1)
		switch {
		case bytes.IndexByte([]byte("\x80\x82\x84\x85\x91\x92\x93\x94\x95\x96\x97\x99\xa0\xa3\xa7\xa9\xab\xae\xb0\xb1\xb2\xb3\xb4\xb5\xb7\xb9\xba\xbb\xbd"), c) >= 0:
			if c == 0xB3 && i > 0 && b[i-1] == 'z' && !letter(i-2) { // these bytes are "zł" in the Polish code page
				return false
			}
			// only apostrophes, spaces, middle dots and dashes may occur inside a word
			if inside && c != 0x92 && c != 0xa0 && c != 0xb4 && c != 0xb7 && c != 0x96 {
				return false
			}
		case c < 0xC0 || c == 0xD7 || c == 0xF7 || c == 0xD0 || c == 0xDD || c == 0xDE || c == 0xF0 || c >= 0xFD:
			return false // rare symbols, or bytes that are Turkish or Czech letters in other code pages
		case !letter(i-1) && !letter(i+1):
			return false
		default:
			umlaut = umlaut || bytes.IndexByte([]byte("\xc4\xd6\xdc\xe4\xf6\xfc\xdf"), c) >= 0
			eastern = eastern || bytes.IndexByte([]byte("\xd5\xdb\xf5\xfb"), c) >= 0 // these bytes are the Hungarian ő and ű in Windows-1250
		}
	}
	return !umlaut || !eastern
}
