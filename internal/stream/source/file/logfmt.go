package file

import (
	"bytes"
	"fmt"
	"strconv"
	"unicode/utf8"
)

// forEachLogfmtPair calls f with each key of a logfmt line, its offset and its value. Every value is passed as a string,
// so a column's type follows from all its values. A key without = has the value true, but cannot begin a line, because
// every sentence would then be a row.
func forEachLogfmtPair(line []byte, f func(key []byte, at int, v jsonValue) *recordError) *recordError {
	const remedy = "remove the line, or name another format with --format"
	// skip returns the offset of the first byte from i on that is, or is not, in set.
	skip := func(i int, set string, in bool) int {
		for i < len(line) && (bytes.IndexByte([]byte(set), line[i]) >= 0) == in {
			i++
		}
		return i
	}
	first := skip(0, " \t\x00", true)
	for at := first; at < len(line); {
		end := skip(at, " \t=\"", false)
		key, v := line[at:end], jsonValue{kind: jsonString, at: min(end+1, len(line))}
		hasValue := end < len(line) && line[end] == '='
		switch {
		case len(key) == 0 || !hasValue && (at == first || end < len(line) && line[end] == '"'):
			return &recordError{at: at, what: fmt.Sprintf("key=value expected, found %s", quoteTruncated(line[at:])), remedy: remedy}
		case len(key) > MaxName:
			return &recordError{at: at, what: fmt.Sprintf("a key is longer than %d bytes", MaxName), remedy: "use shorter keys"}
		case !hasValue:
			v.text = []byte("true")
		case v.at < len(line) && line[v.at] == '"':
			for end = skip(v.at+1, `"\`, false); end < len(line) && line[end] == '\\'; {
				end = skip(end+2, `"\`, false)
			}
			if end >= len(line) {
				return &recordError{at: v.at, what: "a quote is never closed", remedy: remedy}
			}
			end++
			v.text = unquoteLogfmt(line[v.at:end])
		case singleQuotedLength(line[v.at:]) > 0:
			end = v.at + singleQuotedLength(line[v.at:])
			v.text = line[v.at+1 : end-1]
		default:
			end = skip(v.at, " \t", false)
			v.text = line[v.at:end]
		}
		if bad := f(key, at, v); bad != nil {
			return bad
		}
		at = skip(end, " \t", true)
	}
	return nil
}

// singleQuotedLength returns the length of the value in single quotes with which b begins, or 0.
func singleQuotedLength(b []byte) int {
	if len(b) == 0 || b[0] != '\'' {
		return 0
	}
	n := bytes.IndexByte(b[1:], '\'') + 2
	if n < 2 || (n < len(b) && b[n] != ' ' && b[n] != '\t') {
		return 0
	}
	return n
}

// unquoteLogfmt removes the quotes around a value, and decodes Go's escapes. A value with other escapes, or with escaped
// bytes that are not UTF-8, keeps its backslashes.
func unquoteLogfmt(quoted []byte) []byte {
	if bytes.IndexByte(quoted, '\\') >= 0 {
		if s, err := strconv.Unquote(unsafeString(quoted)); err == nil && utf8.ValidString(s) {
			return []byte(s)
		}
	}
	return quoted[1 : len(quoted)-1]
}
