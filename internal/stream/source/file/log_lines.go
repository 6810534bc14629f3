package file

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
	"unicode/utf8"
)

// maxJoinedBytes is the size up to which continuation lines are joined to a record. It is well below the size limit of a row.
const maxJoinedBytes = 512 << 10

// maxInterleavedBytes is the amount of text, from all containers and streams, after which a record gets no more continuation lines. It
// bounds the memory of the records that wait behind it.
const maxInterleavedBytes = 2 * maxJoinedBytes

// A logEntry is a record of a log before it is parsed: a line and its continuation lines, such as a traceback.
type logEntry struct {
	recordText      []byte // the lines, joined by newlines
	firstLine       []byte // the first line, as it is in the file
	firstLineNumber int
	prefix          linePrefix // the prefix of the first line, in a container's log
	err             error      // the error that stands in the place of the record

	position int           // logLines.position before the first line
	waited   time.Duration // lineReader.waited at the last line
	complete bool          // whether no more lines can belong to the record
	returned bool          // whether next has returned the record
}

// A logSource is a stream of a container. The lines of different sources are interleaved, and never belong to one record.
type logSource struct{ container, stream string }

// logLines reads the records of a log, in the order of their first lines.
//
// A later run finds the place to resume by counting the records and comparing a running hash of them. Only the first line of each record
// is counted and hashed. The count and the hash therefore stay valid if continuation lines are appended after the log was read, and do
// not depend on the pauses of a pipe.
type logLines struct {
	logEntry // the current record

	reader *lineReader
	// continues reports whether a line belongs to the last record of its source. It is nil if each line is a record.
	continues func(last *logEntry, line []byte, prefix linePrefix) bool

	queue    []*logEntry             // the records that have been begun and not returned
	last     map[logSource]*logEntry // the last record of each source
	spare    *logEntry               // a record that is no longer needed, for its buffers
	position int                     // number of bytes in the lines so far, without prefixes and blank lines
}

// next makes the next record the current one. It returns the same errors as recordScanner.scan.
func (s *logLines) next() error {
	for !s.hasCompleteRecord() {
		if len(s.queue) > 0 && s.reader.isIdleSince(s.queue[0].waited) {
			break
		}
		s.readLine()
	}
	s.queue[0].returned = true
	s.logEntry = *s.queue[0]
	if s.complete {
		s.spare = s.queue[0]
	}
	s.queue[0] = nil
	s.queue = s.queue[1:]
	return s.err
}

// hasCompleteRecord reports whether next can return without reading.
func (s *logLines) hasCompleteRecord() bool {
	return len(s.queue) > 0 && (s.queue[0].complete || s.isTooFarBack(s.queue[0]))
}

func (s *logLines) isTooFarBack(e *logEntry) bool { return s.position-e.position > maxInterleavedBytes }

// readLine reads a line, and adds it to the last record of its source or begins a record with it.
func (s *logLines) readLine() {
	line, err := s.reader.next()
	unterminated := !bytes.HasSuffix(line, []byte("\n")) && s.reader.wrapping == (wrapping{})
	line = trimLineEnding(line)
	if err == nil && len(bytes.TrimLeft(line, " \t")) == 0 {
		return
	}
	e := s.spare
	if e == nil {
		e = new(logEntry)
	}
	*e = logEntry{
		recordText: e.recordText[:0], firstLine: e.firstLine[:0],
		firstLineNumber: s.reader.line, prefix: s.reader.prefix, err: err, position: s.position, waited: s.reader.waited,
	}
	text, source := trimDamage(line), logSource{e.prefix.container, e.prefix.stream}
	last := s.last[source]
	fits := last != nil && !last.complete && !s.isTooFarBack(last) && len(last.recordText)+len(text) <= maxJoinedBytes
	s.position += len(text)
	switch {
	case errors.Is(err, errTooLong):
		e.err = &recordError{what: fmt.Sprintf("the line is longer than %d bytes", s.reader.max)}
		s.setLast(source, &logEntry{complete: true})
	case err != nil: // the input has ended
		for _, waiting := range s.queue {
			waiting.complete = true
		}
		clear(s.last)
	case fits && unterminated && beginsLike(text, last.recordText) && s.continues(last, text, e.prefix):
		e.err = &recordError{what: "the last line ends within its time", remedy: "read the log again once the line is complete", uncounted: true}
	case fits && s.continues(last, text, e.prefix):
		last.recordText = append(append(last.recordText, '\n'), text...)
		last.waited = e.waited
		if !last.returned {
			return
		}
		e.err = &recordError{what: "the line continues a row that has already been read", remedy: "write all lines of a message at once", uncounted: true}
	case s.continues != nil:
		s.setLast(source, e)
	}
	if s.reader.wrapping != (wrapping{}) {
		line = s.reader.wrapped
	}
	e.firstLine, e.recordText = append(e.firstLine, line...), append(e.recordText, text...)
	e.complete = e.err != nil || s.continues == nil
	s.queue, s.spare = append(s.queue, e), nil
}

// setLast makes e the last record of its source, which completes the one before.
func (s *logLines) setLast(source logSource, e *logEntry) {
	const sweepEvery = 1024 // number of lines
	if before := s.last[source]; before != nil {
		before.complete = true
	}
	if s.last == nil {
		s.last = map[logSource]*logEntry{}
	}
	s.last[source] = e
	if s.reader.line%sweepEvery == 0 { // forget the containers that have gone
		maps.DeleteFunc(s.last, func(_ logSource, old *logEntry) bool { return s.isTooFarBack(old) })
	}
}

// trimDamage removes the NUL bytes that a crash or a log rotation leaves before a line. It also removes an incomplete UTF-8
// character at the end, which remains when the writer truncates a long line.
func trimDamage(line []byte) []byte {
	if rest := bytes.TrimLeft(line, "\x00"); len(rest) > 0 {
		line = rest
	}
	const leastTruncated = 400 // length in bytes below which few writers truncate
	if n := len(line); n > 1 && n < leastTruncated && 'a' <= line[n-2]|0x20 && line[n-2]|0x20 <= 'z' {
		return line // the last byte may end a word in another encoding, as in café, which must not become caf
	}
	for at := max(1, len(line)-utf8.UTFMax+1); at < len(line); at++ {
		if !utf8.FullRune(line[at:]) {
			return line[:at]
		}
	}
	return line
}

// beginsLike reports whether text equals the beginning of record, except in the values of digits.
func beginsLike(text, record []byte) bool {
	digit := func(c byte) bool { return '0' <= c && c <= '9' }
	return len(text) <= len(record) && slices.EqualFunc(text, record[:len(text)], func(a, b byte) bool { return a == b || (digit(a) && digit(b)) })
}

func isIndented(line []byte) bool { return len(line) > 0 && (line[0] == ' ' || line[0] == '\t') }

// isIndentedFurther is like isIndented, but ignores one space, which may pad a log level.
func isIndentedFurther(line []byte) bool { return isIndented(bytes.TrimPrefix(line, []byte(" "))) }
