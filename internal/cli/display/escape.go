package display

import (
	"bytes"
	"io"
	"strings"
	"unicode/utf8"
)

// Escaper writes to a terminal, or to what is shown on one later, without the control characters that names, values and reasons of strangers
// may have: they could clear the screen, set its title or hide text. Each is written as JSON and Go write it, such as \u001b, so that JSON
// remains the same value.
type Escaper struct{ W io.Writer }

// Raw returns what a writer writes to, for programs that read it and for what draws on a terminal itself.
func Raw(w io.Writer) io.Writer {
	if p, ok := w.(Escaper); ok {
		return p.W
	}
	return w
}

func (p Escaper) Write(b []byte) (int, error) {
	if !bytes.ContainsFunc(b, isControl) {
		return p.W.Write(b)
	}
	if _, err := io.WriteString(p.W, escapeControls(string(b))); err != nil {
		return 0, err
	}
	return len(b), nil
}

// isControl reports characters that a terminal acts on instead of showing them: those of C0 but tabs and line ends, DEL, C1, and the marks
// that change the direction of text.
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

// Cell is visible for a value that has to stay in its line and column.
func Cell(s string) string {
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
