package file

import (
	"bytes"
	"fmt"
	"io"
)

// listed reports whether a JSON text is a list of objects or is pretty-printed, instead of having one object per line.
func listed(text []byte) bool {
	for len(text) > 0 {
		var line []byte
		line, text, _ = bytes.Cut(text, []byte{'\n'})
		if line = bytes.TrimSpace(bytes.TrimPrefix(line, []byte("\xEF\xBB\xBF"))); len(line) > 0 && !remark(line) {
			return line[0] == '[' || len(line) == 1 && line[0] == '{'
		}
	}
	return false
}

// remark reports whether line is a comment or a Markdown code fence rather than JSON.
func remark(line []byte) bool {
	return line[0] == '#' || bytes.HasPrefix(line, []byte("//")) || bytes.HasPrefix(line, []byte("```"))
}

// element reads the next object from a list of objects or from pretty-printed JSON.
func (s *jsonScanner) element() error {
	s.raw = s.raw[:0]
	depth, size := 0, 0
	quoted, escaped, aside := false, false, false
	for {
		c, err := s.l.r.ReadByte()
		if err == io.EOF && size > 0 && !s.part {
			return &fault{at: len(s.raw), before: s.before, what: "the file ends within an object"}
		}
		if err != nil {
			return err
		}
		column := s.column
		if s.column++; c == '\n' {
			s.l.line++
			s.column, aside = 0, false
		} else if c&0xC0 == 0x80 { // a UTF-8 continuation byte does not start a new character
			s.column--
		}
		if aside {
			continue
		}
		if size == 0 {
			switch c {
			case ' ', '\t', '\r', '\n', ',', ']', 0xEF, 0xBB, 0xBF:
				continue
			case '#', '/', '`':
				aside = true
				continue
			case '[':
				if !s.inside {
					s.inside = true
					continue
				}
			}
			s.line, s.before = s.l.line+1, column
		}
		if size++; size <= s.l.max {
			s.raw = append(s.raw, c)
		}
		end := false
		switch {
		case escaped:
			escaped = false
		case quoted:
			quoted, escaped = c != '"', c == '\\'
		case c == '"':
			quoted = true
		case c == '{' || c == '[':
			depth++
		case c == '}' || c == ']':
			depth--
			end = depth <= 0
		case depth == 0 && (c == ',' || c == '\n'):
			end = true
		}
		if end {
			if size > s.l.max {
				return &fault{before: s.before, what: fmt.Sprintf("the object is longer than %d bytes", s.l.max)}
			}
			return nil
		}
	}
}
