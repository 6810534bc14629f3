package file

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"strings"
	"time"
)

// A logTimestamp is the time of a line of a log.
type logTimestamp struct {
	time.Time
	textWithYear []byte // the time as text, for the row's time column; nil if the line states no year
	zone         []byte // the word in the place of the zone, in a line of journalctl's format short-full
}

// formatLogTime returns the text of a time. The location time.UTC stands for a time without a zone.
func formatLogTime(t time.Time) []byte {
	if t.Location() == time.UTC {
		text := t.Truncate(time.Microsecond).AppendFormat(make([]byte, 0, len(time.RFC3339Nano)), time.RFC3339Nano) // the fastest layout
		text[bytes.IndexByte(text, 'T')] = ' '
		return bytes.TrimSuffix(text, []byte("Z"))
	}
	return t.AppendFormat(nil, time.RFC3339Nano)
}

// cutSyslogTime parses the time at the start of a syslog line, and also returns the rest of the line. It accepts "Jan 2 15:04:05", ISO
// 8601, and journalctl's output formats short-unix and short-full. Seconds may have a fraction.
func cutSyslogTime(line []byte) (stamp logTimestamp, rest []byte, ok bool) {
	word, rest := cutWord(line)
	if len(word) >= len("2006-01-02T15:04:05") && word[10] == 'T' {
		t, ok := parseDateTime(word, "")
		return logTimestamp{Time: t, textWithYear: word}, rest, ok
	}
	if len(word) == len("1136214245.000000") && word[10] == '.' {
		stamp, ok = unixLogStamp(word)
		return stamp, rest, ok
	}
	date, rest := cutWord(rest)
	clock, rest := cutWord(rest)
	if len(date) == len(time.DateOnly) && isWeekdayName(lowercaseShortWord(word)) {
		zone, rest := cutWord(rest)
		text := fmt.Appendf(nil, "%s %s", date, clock)
		if isKnownZone(zone) {
			text = fmt.Appendf(text, " %s", zone)
		}
		t, ok := parseDateTime(text, "")
		return logTimestamp{Time: t, textWithYear: text, zone: zone}, rest, ok && !logLevel.Match(zone)
	}
	if t, ok := plainStamp(word, date, clock); ok {
		return logTimestamp{Time: t}, rest, true
	}
	t, err := time.Parse(time.Stamp, unsafeString(bytes.TrimRight(line[:len(line)-len(rest)], " ")))
	if err != nil { // the month may be in another language
		t, err = time.Parse("1 2 15:04:05", fmt.Sprintf("%d %s %s", monthOfName(word), date, clock))
	}
	return logTimestamp{Time: t}, rest, err == nil
}

// plainStamp is a fast path of time.Parse for the words of a time such as Jan 2 15:04:05.
func plainStamp(month, day, clock []byte) (t time.Time, ok bool) {
	at := strings.Index("JanFebMarAprMayJunJulAugSepOctNovDec", unsafeString(month))
	if len(month) != 3 || at%3 != 0 || len(day) > 2 || len(clock) != len(time.TimeOnly) || clock[2] != ':' || clock[5] != ':' {
		return t, false
	}
	var n [4]int
	for i, digits := range [...][]byte{day, clock[:2], clock[3:5], clock[6:]} {
		for _, c := range digits {
			if !isDigit(c) {
				return t, false
			}
			n[i] = 10*n[i] + int(c-'0')
		}
	}
	t = time.Date(0, time.Month(at/3+1), n[0], n[1], n[2], n[3], 0, time.UTC)
	return t, n[1] < 24 && n[2] < 60 && n[3] < 60 && t.Day() == n[0]
}

// syslogStampOf returns the time of a syslog line, for inferring the year of a log.
//
// Lines in RFC 5424 format or in JSON always state their year, so their times are not parsed. The result for such a line only signals
// that the year is known: textWithYear is not nil, and Time is zero.
func syslogStampOf(line []byte) (logTimestamp, bool) {
	_, line = cutPriority(line)
	if bytes.HasPrefix(line, []byte(rfc5424Version)) || bytes.Contains(line, []byte(`"`+journalTime+`"`)) {
		return logTimestamp{textWithYear: line}, true
	}
	s, _, ok := cutSyslogTime(line)
	return s, ok
}

// inYear returns the time in the given year. 29 February becomes 1 March if the year is not a leap year.
func (s logTimestamp) inYear(year int) time.Time { return s.AddDate(year-s.Year(), 0, 0) }

// yearTracker infers the year of each line of a log whose dates have none. It must be given the lines in order.
type yearTracker struct {
	year          int
	previousMonth time.Month // month of the previous line; 0 before the first line
}

// advance takes the time of the next line, and returns its year. A new year begins when the month goes back by more than six, as from
// December to January. A December line right after a January line is taken to be a late line of the old year.
func (y *yearTracker) advance(s logTimestamp) int {
	switch {
	case s.textWithYear != nil:
		y.year = s.Year()
	case y.previousMonth-s.Month() > 6:
		y.year++
	case y.previousMonth == time.January && s.Month() == time.December:
		y.year--
	}
	y.previousMonth = s.Month()
	return y.year
}

// textWithYear formats the time of the next line, and adds the inferred year if the line states none.
func (y *yearTracker) textWithYear(s logTimestamp) ([]byte, *recordError) {
	year := y.advance(s)
	if s.textWithYear != nil {
		return s.textWithYear, nil
	}
	t := s.inYear(year)
	if t.Day() != s.Day() {
		return nil, &recordError{what: fmt.Sprintf("the date has no year, and the assumed year %d has no 29 February", year), remedy: "give the log as a file of its own, so that a leap year is assumed"}
	}
	return formatLogTime(t), nil
}

// dayCounter counts the days of a log whose times have no date.
type dayCounter struct {
	daysSinceFirstLine int
	previous           time.Time // time of day of the previous line that was not late; zero before the first line
}

// maxLateness is the delay below which a line from before midnight may follow a line from after it. A longer step back is taken for a
// step forward, in a log with few lines.
const maxLateness = 10 * time.Minute

// advance takes the time of the next line, and returns the number of days since the first line. A new day begins when the hour of the
// day goes back by more than one, as from 23:59 to 00:01. A step back from 03:00 to 02:59 stays in the same day. A line of 23:59 right
// after one of 00:01 is a late line of the day before.
func (c *dayCounter) advance(s logTimestamp) int {
	if !c.previous.IsZero() && s.Sub(c.previous) > 24*time.Hour-maxLateness {
		return c.daysSinceFirstLine - 1
	}
	if c.previous.Hour()-s.Hour() > 1 {
		c.daysSinceFirstLine++
	}
	c.previous = s.Time
	return c.daysSinceFirstLine
}

// A stampFunc returns the time of a line, if it has one.
type stampFunc func(line []byte) (logTimestamp, bool)

// logStamps returns the times of all lines that have one.
func logStamps(l *lineReader, stampOf stampFunc) iter.Seq[logTimestamp] {
	return func(yield func(logTimestamp) bool) {
		for {
			line, err := l.next()
			if err != nil && !errors.Is(err, errTooLong) {
				return // a read error is reported when the rows are read
			}
			if s, ok := stampOf(trimDamage(trimLineEnding(line))); ok && !yield(s) {
				return
			}
		}
	}
}

// firstYear infers the year of the first line of a log whose dates have no year. It returns 0 if that line states its year.
//
// lastWrite is the time when the log was last written. firstYear chooses the latest year that meets two conditions:
//   - No line is more than a day later than lastWrite.
//   - The first line dated 29 February, if there is one, falls in a leap year.
//
// If a later line states its year, only the lines before it count. The time of that line, if known, is then used as lastWrite.
func firstYear(stamps iter.Seq[logTimestamp], lastWrite time.Time) int {
	const base = 2000 // provisional year of the first line; the loop at the end shifts it to the real one
	var (
		years    = yearTracker{year: base}
		latest   time.Time
		leapYear int // provisional year of the first 29 February, or 0 if there is none; its real year must be a leap year
	)
	for s := range stamps {
		if s.textWithYear != nil {
			if !s.IsZero() {
				lastWrite = s.Time
			}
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
	lastWrite = lastWrite.UTC().Add(24 * time.Hour) // the log's local time may be ahead of UTC
	for shift := lastWrite.Year() - latest.Year(); ; shift-- {
		leap := time.Date(leapYear+shift, time.February, 29, 0, 0, 0, 0, time.UTC).Day() == 29
		if !latest.AddDate(shift, 0, 0).After(lastWrite) && (leapYear == 0 || leap) {
			return base + shift
		}
	}
}

// A regularFile allows a file to be read a second time, without disturbing the reader of its rows. This is needed to infer the year or
// the date of a log.
type regularFile struct {
	content  *io.SectionReader
	modified time.Time
}

// newRegularFile returns a regularFile whose content starts at the current offset of r. It returns nil if r does not read a regular
// file.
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

// rereadLog returns the lines of a log from its start, the time when it was written, and a phrase for messages that says where that time
// comes from. A regular file gives all its lines and its modification time. A pipe gives only the lines in sample, and the current time.
func (d *DetectedLayout) rereadLog(name string, sample []byte, opts *Options) (lines *lineReader, written time.Time, source string, err error) {
	lines, written, source = lineReaderForText(sample, opts.MaxLine), time.Now(), "today's date"
	if f := opts.file; f != nil {
		all, err := decompress(name, io.NewSectionReader(f.content, 0, f.content.Size()), opts)
		if err != nil {
			return nil, time.Time{}, "", err
		}
		lines = newLineReader(d.charset.reader(all), opts.MaxLine)
		// Trust the modification time only if it is after 1980. Archives and container images often reset it to 1970 or 1980.
		if f.modified.Year() > 1980 {
			written, source = f.modified, "the file's modification time"
		}
	}
	lines.wrapping = d.wrapping
	return lines, written, source, nil
}

// assumeDay chooses the first day of a log whose times have no date, and adds a warning.
func (d *DetectedLayout) assumeDay(name string, sample []byte, opts *Options) error {
	lines, written, source, err := d.rereadLog(name, sample, opts)
	if err != nil {
		return err
	}
	var counter dayCounter
	for s := range logStamps(lines, d.general.stampOf) {
		counter.advance(s)
	}
	first := written.AddDate(0, 0, -counter.daysSinceFirstLine)
	d.general.assumedFirstDay, d.year = first, first.Year()
	d.Warnings = append(d.Warnings, fmt.Sprintf("the times have no date; the log is assumed to begin on %s, so that its last day fits %s", first.Format(time.DateOnly), source))
	return nil
}

// assumeYear chooses the year of a log's first line. It adds a warning if that line states no year.
func (d *DetectedLayout) assumeYear(name string, sample []byte, opts *Options, stampOf stampFunc) error {
	lines, written, source, err := d.rereadLog(name, sample, opts)
	if err != nil {
		return err
	}
	if d.year = firstYear(logStamps(lines, stampOf), written); d.year == 0 {
		d.year = written.UTC().Year()
		return nil
	}
	d.Warnings = append(d.Warnings, fmt.Sprintf("the dates have no year; the log is assumed to begin in %d, the latest year that fits its dates and %s", d.year, source))
	return nil
}
