package file

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
)

// isNotJSONLines reports whether a JSON text is a list of objects, is pretty-printed or has several objects in its first line,
// instead of one object per line.
func isNotJSONLines(text []byte) bool {
	for len(text) > 0 {
		var line []byte
		line, text, _ = bytes.Cut(text, []byte{'\n'})
		if line = bytes.TrimSpace(bytes.TrimPrefix(line, []byte("\xEF\xBB\xBF"))); len(line) > 0 && !isCommentOrCodeFence(line) {
			beginsList := line[0] == '[' && !bracketedMessage.Match(line)
			return beginsList || (line[0] == '{' && (len(line) == 1 || hasConcatenatedObjects(line)))
		}
	}
	return false
}

// bracketedMessage matches a plain line of a log, such as "[INFO] starting".
var bracketedMessage = regexp.MustCompile(`^\[\w[^\]{"]*\]:? +\S`)

// hasConcatenatedObjects reports whether another object follows the one with which a line begins.
func hasConcatenatedObjects(line []byte) bool {
	rest := bytes.TrimSpace(line[jsonObjectEnd(line):])
	return len(rest) > 0 && rest[0] == '{'
}

// jsonObjectEnd returns the position after the object with which text begins, or the length of text if it is not closed.
func jsonObjectEnd(text []byte) int {
	depth, quoted := 0, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '"':
			quoted = !quoted
		case quoted:
			i += boolToInt(c == '\\')
		case c == '{':
			depth++
		case c == '}':
			if depth--; depth == 0 {
				return i + 1
			}
		}
	}
	return len(text)
}

// CountRows returns the number of rows in a JSON, CSV or TSV text, without parsing them. It may count too few.
func CountRows(text []byte, format Format) (n int) {
	if format == JSONL {
		for at := bytes.IndexByte(text, '{'); at >= 0; at = bytes.IndexByte(text, '{') {
			text, n = text[at+jsonObjectEnd(text[at:]):], n+1
		}
		return n
	}
	quoted := false
	for line := range bytes.Lines(text) {
		n += boolToInt(!quoted && len(bytes.TrimSpace(line)) > 0)
		quoted = quoted != (bytes.Count(line, []byte{'"'})%2 == 1)
	}
	return max(0, n-1)
}

// isCommentOrCodeFence reports whether line is a comment or a Markdown code fence rather than JSON.
func isCommentOrCodeFence(line []byte) bool {
	return line[0] == '#' || bytes.HasPrefix(line, []byte("//")) || bytes.HasPrefix(line, []byte("```"))
}

// nextListObject reads the next object from a list of objects or from pretty-printed JSON.
func (s *jsonScanner) nextListObject() error {
	s.raw = s.raw[:0]
	depth, size := 0, 0
	quoted, escaped, aside := false, false, false
	for {
		c, err := s.l.r.ReadByte()
		if err == io.EOF && size > 0 && !s.part {
			return &recordError{at: len(s.raw), before: s.before, what: "the file ends within an object"}
		}
		if err != nil {
			return err
		}
		column := s.column
		s.column++
		if c == '\n' {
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
				return &recordError{before: s.before, what: fmt.Sprintf("the object is longer than %d bytes", s.l.max)}
			}
			return nil
		}
	}
}
