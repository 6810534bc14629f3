package file

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"
)

// A syslogStamp is the time at the beginning of a line of RFC 3164.
type syslogStamp struct {
	time.Time
	text []byte // the time as written, if it has a year; nil otherwise
}

// cutSyslogTime splits a line after its time, which is "Jan 2 15:04:05" or in ISO 8601. Seconds may have a fraction.
func cutSyslogTime(line []byte) (stamp syslogStamp, rest []byte, ok bool) {
	word, rest := cutWord(line)
	if len(word) >= len("2006-01-02T15:04:05") && word[10] == 'T' {
		t, ok := parseDateTime(word, "")
		return syslogStamp{t, word}, rest, ok
	}
	if len(word) != len("Jan") {
		return syslogStamp{}, nil, false
	}
	_, rest = cutWord(rest)
	_, rest = cutWord(rest)
	t, err := time.Parse(time.Stamp, unsafeString(bytes.TrimRight(line[:len(line)-len(rest)], " ")))
	return syslogStamp{Time: t}, rest, err == nil
}

// inYear returns the time in the given year. 29 February becomes 1 March if the year is not a leap year.
func (s syslogStamp) inYear(year int) time.Time { return s.AddDate(year-s.Year(), 0, 0) }

// yearTracker follows the year through the lines of a log.
type yearTracker struct {
	year  int
	month time.Month // month of the previous line; 0 before the first line
}

// advance returns the year of the next line. A step back by more than six months begins a new year. A step from January
// to December is a late line of the old year.
func (y *yearTracker) advance(s syslogStamp) int {
	switch {
	case s.text != nil:
		y.year = s.Year()
	case y.month-s.Month() > 6:
		y.year++
	case y.month == time.January && s.Month() == time.December:
		y.year--
	}
	y.month = s.Month()
	return y.year
}

// firstYear returns the year of a log's first line, or 0 if that line states its year. It is the latest year that puts
// no line after the time when the log was written, and puts 29 February into a leap year. A line that states its year
// ends the search; its time replaces written, unless the line is of RFC 5424.
func firstYear(l *lineReader, written time.Time) int {
	const base = 2000 // the year that the first line has during the search
	var (
		years    = yearTracker{year: base}
		latest   time.Time
		leapYear int // year of the first 29 February, or 0
	)
	for {
		line, err := l.next()
		if err != nil && !errors.Is(err, errTooLong) {
			break // a read error is reported when the rows are read
		}
		_, line = cutPriority(trimLineEnding(line))
		if bytes.HasPrefix(line, []byte(rfc5424Version)) {
			break
		}
		s, _, ok := cutSyslogTime(line)
		if !ok {
			continue
		}
		if s.text != nil {
			written = s.Time
			break
		}
		year := years.advance(s)
		if t := s.inYear(year); t.After(latest) {
			latest = t
		}
		if s.Month() == time.February && s.Day() == 29 && leapYear == 0 {
			leapYear = year
		}
	}
	if latest.IsZero() {
		return 0
	}
	written = written.UTC().Add(24 * time.Hour) // the log's local time may be ahead of UTC
	for shift := written.Year() - latest.Year(); ; shift-- {
		leap := time.Date(leapYear+shift, time.February, 29, 0, 0, 0, 0, time.UTC).Day() == 29
		if !latest.AddDate(shift, 0, 0).After(written) && (leapYear == 0 || leap) {
			return base + shift
		}
	}
}

// A regularFile gives access to the whole of a file while its rows are being read.
type regularFile struct {
	content  *io.SectionReader
	modified time.Time
}

// newRegularFile returns the rest of the file that r reads, or nil if r does not read a regular file.
func newRegularFile(r io.Reader, info fs.FileInfo) *regularFile {
	f, ok := r.(interface {
		io.ReaderAt
		io.Seeker
	})
	if !ok || info == nil {
		return nil
	}
	at, err := f.Seek(0, io.SeekCurrent)
	if err != nil {
		return nil
	}
	return &regularFile{io.NewSectionReader(f, at, info.Size()-at), info.ModTime()}
}

// assumeYear chooses the year of a syslog's first line, and adds a warning if the line has none. For a regular file it
// reads all dates and takes the modification time. For a pipe it has only the sample and the clock.
func (d *DetectedLayout) assumeYear(name string, sample []byte, opts *Options) error {
	lines, written, source := lineReaderForText(sample, opts.MaxLine), time.Now(), "today's date"
	if f := opts.file; f != nil {
		all, err := decompress(name, io.NewSectionReader(f.content, 0, f.content.Size()), opts)
		if err != nil {
			return err
		}
		lines = newLineReader(d.charset.reader(all), opts.MaxLine)
		if f.modified.Year() > 1980 { // archives and images often reset the time to 1970 or 1980
			written, source = f.modified, "the file's modification time"
		}
	}
	if d.year = firstYear(lines, written); d.year == 0 {
		d.year = written.UTC().Year()
		return nil
	}
	d.Warnings = append(d.Warnings, fmt.Sprintf("the dates have no year; the log is assumed to begin in %d, the latest year that fits its dates and %s", d.year, source))
	return nil
}
