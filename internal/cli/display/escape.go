package display

import (
	"bytes"
	"io"
	"strings"
	"unicode/utf8"
)

// ControlCharEscaper is a writer that escapes control characters. Untrusted names and values could otherwise clear a terminal's
// screen, set its title or hide text. The escapes have the form \u001b, so JSON output still decodes to the same value.
type ControlCharEscaper struct{ W io.Writer }

// UnwrapEscaper returns the underlying writer of an ControlCharEscaper, or w itself. It is for binary output and for drawing on a terminal.
func UnwrapEscaper(w io.Writer) io.Writer {
	if p, ok := w.(ControlCharEscaper); ok {
		return p.W
	}
	return w
}

func (p ControlCharEscaper) Write(b []byte) (int, error) {
	if !bytes.ContainsFunc(b, isControl) {
		return p.W.Write(b)
	}
	if _, err := io.WriteString(p.W, escapeControls(string(b))); err != nil {
		return 0, err
	}
	return len(b), nil
}

// isControl reports whether a terminal acts on r instead of showing it. That is true of C0 characters other than tab and
// newline, DEL, C1 characters, and the marks that change the direction of text.
func isControl(r rune) bool {
	switch {
	case r == '\n' || r == '\t':
		return false
	case r < ' ', r >= 0x7f && r < 0xa0, r >= 0x202a && r <= 0x202e, r >= 0x2066 && r <= 0x2069:
		return true
	}
	return false
}

// escapeControls escapes the control characters of a text.
func escapeControls(s string) string { return escape(s, isControl) }

// EscapeCell escapes the control characters, tabs and newlines of s, so that it stays in its line and column.
func EscapeCell(s string) string {
	return escape(s, func(r rune) bool { return r == '\n' || r == '\t' || isControl(r) })
}

func escape(s string, is func(rune) bool) string {
	if !strings.ContainsFunc(s, is) {
		return s
	}
	const hex = "0123456789abcdef"
	var b strings.Builder
	for i := 0; i < len(s); {
		r, n := utf8.DecodeRuneInString(s[i:])
		switch {
		case !is(r):
			b.WriteString(s[i : i+n])
		case r == '\n':
			b.WriteString(`\n`)
		case r == '\t':
			b.WriteString(`\t`)
		default:
			b.WriteString(`\u`)
			for shift := 12; shift >= 0; shift -= 4 {
				b.WriteByte(hex[r>>shift&15])
			}
		}
		i += n
	}
	return b.String()
}
