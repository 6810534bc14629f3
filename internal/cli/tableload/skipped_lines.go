package tableload

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// namedLines is the number of skipped lines that a warning names.
const namedLines = 5

// skippedLines counts the lines of a log that do not parse. Programs write such lines into real logs, and users cannot correct them.
type skippedLines struct {
	name  string
	count int64
	lines []string
	first string // the problem of the first line
}

func (s *skippedLines) add(bad file.BadRow) error {
	if !bad.InLog { // a bad row of a table is an error
		return bad.Err
	}
	if s.count == 0 {
		s.first = bad.Err.What
	}
	if s.count < namedLines {
		s.lines = append(s.lines, strconv.Itoa(bad.Err.Place.Line))
	}
	s.count++
	return nil
}

// warning describes the skipped lines of a file, or returns "" if there are none.
func (s *skippedLines) warning() string {
	name := s.name
	switch s.count {
	case 0:
		return ""
	case 1:
		return fmt.Sprintf("%s: line %s is a bad row and was skipped: %s", name, s.lines[0], s.first)
	}
	return fmt.Sprintf("%s: %d lines are bad rows and were skipped, beginning with line %s. Line %s: %s. To get them all, run tidemill produce with --dead-letter",
		name, s.count, strings.Join(s.lines, ", "), s.lines[0], s.first)
}
