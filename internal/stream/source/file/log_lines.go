package file

import (
	"bytes"
	"errors"
	"fmt"
	"unicode/utf8"
)

// maxJoinedBytes is the size up to which a record takes further lines. It is well below the limit of a row.
const maxJoinedBytes = 512 << 10

// logLines reads the records of a log. A record is a line and the further lines that belong to it, such as a traceback.
//
// Only a record's first line counts for the numbers and hashes of rows. These are therefore the same whether or not the
// further lines had been written when the log was read, so a later run can resume it.
type logLines struct {
	l         *lineReader
	continues func(line []byte) bool // reports whether a line belongs to the one before; nil if none does

	raw   []byte // the current record
	first []byte // its first line, as it is in the file
	line  int    // number of that line

	ahead    []byte // the line that was read last; valid until l is read again
	aheadErr error
	hasAhead bool // whether ahead is not yet part of a record
	paused   bool // whether the last record was ended by a pause of the pipe
}

// readAhead reads a line into ahead, and reports whether it is more than a blank line.
func (s *logLines) readAhead() bool {
	s.ahead, s.aheadErr = s.l.next()
	s.ahead = trimLineEnding(s.ahead)
	s.hasAhead = s.aheadErr != nil || len(bytes.TrimLeft(s.ahead, " \t")) > 0
	return s.hasAhead
}

// next reads the next record. Its errors are those of recordScanner.scan.
func (s *logLines) next() error {
	for !s.hasAhead {
		s.readAhead()
	}
	s.hasAhead = false
	s.line = s.l.line
	s.first = append(s.first[:0], s.ahead...)
	s.raw = append(s.raw[:0], trimDamage(s.ahead)...)
	switch {
	case errors.Is(s.aheadErr, errTooLong):
		return &recordError{what: fmt.Sprintf("the line is longer than %d bytes", s.l.max)}
	case s.aheadErr != nil, s.continues == nil:
		return s.aheadErr
	case s.paused && s.continues(s.raw):
		return &recordError{what: "the line continues a row that has already been read", remedy: "write all lines of a message at once", uncounted: true}
	}
	for {
		if s.paused = s.l.isIdle(); s.paused {
			return nil
		}
		if !s.readAhead() {
			continue
		}
		line := trimDamage(s.ahead)
		if s.aheadErr != nil || len(s.raw)+len(line) > maxJoinedBytes || !s.continues(line) {
			return nil
		}
		s.raw = append(append(s.raw, '\n'), line...)
		s.hasAhead = false
	}
}

// trimDamage removes the NUL bytes that a crash or a rotation leaves before a line, and a last character that a limit on
// the line's length has cut.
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
