package file

import (
	"bytes"
	"errors"
	"fmt"
	"unicode/utf8"
)

// maxJoinedBytes is the size up to which continuation lines are joined to a record. It is well below the size limit of a row.
const maxJoinedBytes = 512 << 10

// logLines reads the records of a log. A record is a line and its continuation lines, such as a traceback.
//
// A later run finds the place to resume by counting the records and comparing a running hash of them. Only the first line of each record
// is counted and hashed. The count and the hash therefore stay valid if continuation lines are appended after the log was read.
type logLines struct {
	reader         *lineReader
	isContinuation func(line []byte) bool // reports whether a line belongs to the one before; nil if each line is a record

	recordText      []byte // the lines of the current record, joined by newlines
	firstLine       []byte // the record's first line, as it is in the file
	firstLineNumber int

	lookaheadLine     []byte // the line that was read last; valid until reader is read again
	lookaheadErr      error
	hasLookahead      bool // whether lookaheadLine or lookaheadErr still waits to be consumed
	endedByInputPause bool // whether the last record ended because the input, such as a pipe, had no more text for a while
}

// readAhead reads the next line into lookaheadLine. It reports false if that line is blank and there was no error.
func (s *logLines) readAhead() bool {
	s.lookaheadLine, s.lookaheadErr = s.reader.next()
	s.lookaheadLine = trimLineEnding(s.lookaheadLine)
	s.hasLookahead = s.lookaheadErr != nil || len(bytes.TrimLeft(s.lookaheadLine, " \t")) > 0
	return s.hasLookahead
}

// next reads the next log record into recordText. It returns the same errors as recordScanner.scan.
func (s *logLines) next() error {
	for !s.hasLookahead {
		s.readAhead()
	}
	s.hasLookahead = false
	s.firstLineNumber = s.reader.line
	s.firstLine = append(s.firstLine[:0], s.lookaheadLine...)
	s.recordText = append(s.recordText[:0], trimDamage(s.lookaheadLine)...)
	switch {
	case errors.Is(s.lookaheadErr, errTooLong):
		return &recordError{what: fmt.Sprintf("the line is longer than %d bytes", s.reader.max)}
	case s.lookaheadErr != nil, s.isContinuation == nil:
		return s.lookaheadErr
	case s.endedByInputPause && s.isContinuation(s.recordText):
		return &recordError{what: "the line continues a row that has already been read", remedy: "write all lines of a message at once", uncounted: true}
	}
	for {
		if s.endedByInputPause = s.reader.isIdle(); s.endedByInputPause {
			return nil
		}
		if !s.readAhead() {
			continue
		}
		line := trimDamage(s.lookaheadLine)
		if s.lookaheadErr != nil || len(s.recordText)+len(line) > maxJoinedBytes || !s.isContinuation(line) {
			return nil
		}
		s.recordText = append(append(s.recordText, '\n'), line...)
		s.hasLookahead = false
	}
}

// trimDamage removes the NUL bytes that a crash or a log rotation leaves before a line. It also removes an incomplete UTF-8
// character at the end, which remains when the writer truncates a long line.
func trimDamage(line []byte) []byte {
	if rest := bytes.TrimLeft(line, "\x00"); len(rest) > 0 {
		line = rest
	}
	for at := max(1, len(line)-utf8.UTFMax+1); at < len(line); at++ {
		if !utf8.FullRune(line[at:]) {
			return line[:at]
		}
	}
	return line
}

func isIndented(line []byte) bool { return len(line) > 0 && (line[0] == ' ' || line[0] == '\t') }
