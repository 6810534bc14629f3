package file

import (
	"bytes"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
)

// A timeForm is a notation of times in logs. The groups of its regular expression are named after the parts of a time, such as "hour".
// For an ambiguous date such as 01/02/03, the groups are named "first", "second" and "third". An Order then says which group is the
// day, which the month and which the year.
type timeForm struct {
	pattern            func() *regexp.Regexp
	possibleDateOrders []Order // the orders of day, month and year that fit the form, the most common first; nil if it is unambiguous
}

// compileOnFirstUse is for large patterns. Every command would otherwise compile them at its start, whether or not it reads a log.
func compileOnFirstUse(pattern string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(pattern) })
}

func newTimeForm(pattern string, orders ...Order) *timeForm {
	const fraction = `(?:[.,](?P<fraction>\d{1,9})|:(?P<millis>\d{1,3}))?`
	pattern = strings.NewReplacer(
		"WEEKDAY", `(?:(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun),? )?`,
		"YEAR", `(?P<year>(?:19|20)\d\d)`,
		"MONTH", `(?P<name>\pL{3,9})\.?`,
		"DAY", `(?P<day>\d\d?)`,
		"CLOCK", `(?P<hour>\d\d?)[:.](?P<minute>\d\d?)(?:[:.](?P<seconds>\d\d?)`+fraction+`)?(?:[ \x{202f}]?(?P<half>[AP]M|[ap]m)\b)?`,
		"HH:MM:SS", `(?P<hour>\d\d):(?P<minute>\d\d):(?P<seconds>\d\d)`+fraction,
		"HHMMSS", `(?P<hour>\d\d):?(?P<minute>\d\d):?(?P<seconds>\d\d)`+fraction,
	).Replace(pattern)
	return &timeForm{compileOnFirstUse("^" + pattern), orders}
}

var (
	unixTimeForm  = newTimeForm(`(?P<unix>1\d{9}(?:\.\d{1,9}|\d{3})?)`)
	clockOnlyForm = newTimeForm(`HH:MM:SS`)

	// timeForms lists all recognized notations of times. They are tried in this order, and the first that matches is used.
	timeForms = []*timeForm{
		newTimeForm(`WEEKDAYYEAR[-/.](?P<month>\d\d?)[-/.]DAY(?:[-T_:\t]|,? +| - )CLOCK`),
		newTimeForm(`YEAR[- ]MONTH[- ]DAY CLOCK`),
		newTimeForm(`WEEKDAYDAY[-/ ]MONTH[-/ ]YEAR,?[ :]CLOCK`),                                      // as Tomcat, Redis and PHP write times
		newTimeForm(`WEEKDAYMONTH +DAY,? YEAR,? CLOCK`),                                              // as java.util.logging writes times
		newTimeForm(`WEEKDAYMONTH +DAY HH:MM:SS(?: (?P<zone>[A-Z]{3,4}|[+-]\d\d(?:\d\d)?))? YEAR\b`), // as Apache's error log and the date command write times
		newTimeForm(`WEEKDAYMONTH +DAY HH:MM:SS`),
		newTimeForm(`(?P<level>[IWEF])(?:YEAR)?(?P<month>\d\d)(?P<day>\d\d) CLOCK`), // as glog and Kubernetes write times
		newTimeForm(`YEAR(?P<month>\d\d)(?P<day>\d\d)[-T_ ]CLOCK`),
		newTimeForm(`(?P<year>(?:20)?\d\d)(?P<month>\d\d)(?P<day>\d\d)[-T_ ]HHMMSS`),                               // as HDFS writes times
		newTimeForm(`(?P<year>\d\d)(?P<month>\d\d)(?P<day>\d\d)  (?P<hour>\d):(?P<minute>\d\d):(?P<seconds>\d\d)`), // as MySQL 5 writes times
		newTimeForm(`DAY\.(?P<month>\d\d?)\.(?P<year>(?:20)?\d\d),? CLOCK`),
		newTimeForm(`(?P<first>\d\d?)[-/](?P<second>\d\d?)[-/]YEAR(?:,? +|[-:])CLOCK`, DayFirst, MonthFirst),
		newTimeForm(`(?P<first>\d\d?)[-/](?P<second>\d\d?)[-/](?P<third>\d\d),? CLOCK`, YearFirst, DayFirst, MonthFirst), // as Spark writes times
		newTimeForm(`(?P<first>\d\d)[-/.](?P<second>\d\d) HH:MM:SS`, MonthFirst, DayFirst),                               // as Android writes times
		unixTimeForm,
		clockOnlyForm,
	}

	// exceptionLine matches an unindented line of a traceback, such as "ValueError: ...". A time in such a line is part of the
	// exception's message, so it does not start a new record.
	exceptionLine = regexp.MustCompile(`^(?:Caused by|[\w.$]+(?:Exception|Error)): `)

	// zoneAfterTime matches text that may be a time zone or a UTC offset. A two-digit offset after a space, such as " +02", could also
	// be the start of the message. It therefore matches only if " [" follows, as in PostgreSQL's logs.
	zoneAfterTime = regexp.MustCompile(`^(?: ?(Z|[A-Z]{3,4}|[+-][01]\d:?[034][05])\b|([+-]\d\d)\b| ([+-]\d\d) \[)`)
)

// A timeMatch is a text that has the form of a time. Its numbers may be out of range.
type timeMatch struct {
	form                   *timeForm
	line                   []byte
	startOffset, endOffset int    // position of the time in line, including its zone
	submatchOffsets        []int  // start and end of each group of the pattern, counted from startOffset
	zoneText               []byte // the time's zone name or UTC offset; empty if it has none, or an unknown one
}

// matchAt reports whether line[from:] begins with a time in this notation, and returns the match.
func (f *timeForm) matchAt(line []byte, from int) (timeMatch, bool) {
	const maxTimeBytes = 64
	line = line[:min(len(line), from+maxTimeBytes)]
	groups := f.pattern().FindSubmatchIndex(line[from:])
	if groups == nil {
		return timeMatch{}, false
	}
	m := timeMatch{form: f, line: line, startOffset: from, endOffset: from + groups[1], submatchOffsets: groups}
	if name := m.group("name"); name != nil && monthOfName(name) == 0 {
		return timeMatch{}, false
	}
	written := bytes.TrimSuffix(zoneAfterTime.Find(line[m.endOffset:]), []byte(" ["))
	if zone := bytes.TrimSpace(written); isKnownZone(zone) && f != unixTimeForm {
		m.zoneText = zone
		m.endOffset += len(written)
	} else if isKnownZone(m.group("zone")) {
		m.zoneText = m.group("zone")
	}
	rest := line[m.endOffset:]
	if len(rest) > 1 && rest[0] == ',' && rest[1] != ' ' { // a comma follows the time, so the line is CSV unless a log level comes next
		level, _ := cutLevel(rest[1:])
		return m, level != nil
	}
	return m, len(rest) == 0 || strings.IndexByte(" \t[])|:;>-,", rest[0]) >= 0
}

// hasPlainDate reports whether the time has a date whose day and month cannot be confused.
func (m *timeMatch) hasPlainDate() bool {
	return m.form.possibleDateOrders == nil && m.group("day") != nil
}

// writtenZone returns the zone or offset that stands with the time, also if it is not applied. It returns nil if there is none.
func (m *timeMatch) writtenZone() []byte {
	switch {
	case len(m.zoneText) > 0, m.form == unixTimeForm:
		return m.zoneText
	case m.group("zone") != nil:
		return m.group("zone")
	}
	return zoneNameAt(m.line[m.endOffset:])
}

func isKnownZone(b []byte) bool {
	_, ok := parseUTCOffset(b)
	return ok && len(b) > 0
}

// monthOfName returns the number of the named month, from 1 to 12. It returns 0 if name is not the name of a month.
func monthOfName(name []byte) (month int) {
	parseMonthName(strings.ToLower(string(name)), &month)
	return month
}

// group returns the text of a named part of the matched time, such as "year", or nil if the time has no such part.
func (m *timeMatch) group(name string) []byte {
	i := m.form.pattern().SubexpIndex(name)
	if i < 0 || m.submatchOffsets[2*i] < 0 {
		return nil
	}
	return m.line[m.startOffset:][m.submatchOffsets[2*i]:m.submatchOffsets[2*i+1]]
}

// number returns the value of a group of digits, or 0 if the time has no such part.
func (m *timeMatch) number(name string) (n int) {
	for _, digit := range m.group(name) {
		n = 10*n + int(digit-'0')
	}
	return n
}

// date returns the numbers of the date. The year is 0 if the date has none.
func (m *timeMatch) date(order Order) (year, month, day int) {
	y, mo, d := "year", "month", "day" // names of the regular expression's groups that hold the year, month and day
	if m.group("third") != nil {
		y = "third"
	}
	switch {
	case m.form == clockOnlyForm:
		return 0, 1, 1
	case m.form.possibleDateOrders == nil:
	case order == YearFirst:
		y, mo, d = "first", "second", "third"
	case order == MonthFirst:
		mo, d = "first", "second"
	default:
		d, mo = "first", "second"
	}
	year, month, day = m.number(y), m.number(mo), m.number(d)
	if name := m.group("name"); name != nil {
		month = monthOfName(name)
	}
	if len(m.group(y)) == 2 {
		year = 1969 + (year+31)%100 // a year of two digits lies between 1969 and 2068, as in CSV files
	}
	return year, month, day
}

// stamp converts the match to a time. It reports false if a number is out of range, as in 30 February.
func (m *timeMatch) stamp(order Order) (logTimestamp, bool) {
	if m.form == unixTimeForm {
		return unixLogStamp(m.group("unix"))
	}
	year, month, day := m.date(order)
	hour, minute, seconds := m.number("hour"), m.number("minute"), m.number("seconds")
	if month < 1 || month > 12 || day < 1 || day > daysInMonth(year, month) || hour > 23 || minute > 59 || seconds > 60 {
		return logTimestamp{}, false
	}
	switch lowercaseShortWord(m.group("half")) {
	case "am":
		hour %= 12
	case "pm":
		hour = hour%12 + 12
	}
	nanos, _ := strconv.Atoi((string(m.group("fraction")) + "000000000")[:9])
	nanos += m.number("millis") * int(time.Millisecond)
	location := time.UTC
	if len(m.zoneText) > 0 {
		offset, _ := parseUTCOffset(m.zoneText)
		location = time.FixedZone("", int(offset.Seconds()))
	}
	s := logTimestamp{Time: time.Date(year, time.Month(month), day, hour, minute, seconds, nanos, location)}
	if year > 0 {
		s.textWithYear = formatLogTime(s.Time)
	}
	return s, true
}

// unixLogStamp parses a Unix time. The unit, such as seconds or milliseconds, is inferred from the size of the number.
func unixLogStamp(b []byte) (logTimestamp, bool) {
	var c cell
	if !isPlainNumber(b) || parseUnixTime(b, 0, arrow.Microsecond, &c) != "" {
		return logTimestamp{}, false
	}
	t := time.UnixMicro(c.i).UTC()
	return logTimestamp{Time: t, textWithYear: t.AppendFormat(nil, time.RFC3339Nano)}, true
}

// findTime returns the first time in a line that is written in one of the given notations. If afterPrefix is false, the time must be at
// the start of the line, or follow a "[" there. If afterPrefix is true, up to 120 bytes of other text may precede the time. afterPrefix
// is ignored for a line that matches exceptionLine.
func findTime(line []byte, forms []*timeForm, afterPrefix bool) (timeMatch, bool) {
	const maxPrefixBytes = 120
	// Ignore empty and indented lines. One leading space does not count as indentation, because it may pad a log level.
	if len(line) == 0 || line[0] == '\t' || bytes.HasPrefix(line, []byte("  ")) {
		return timeMatch{}, false
	}
	last := boolToInt(line[0] == '[')
	if afterPrefix && !exceptionLine.Match(line) {
		last = maxPrefixBytes
	}
	for at := range min(last+1, len(line)) {
		if at > 0 && strings.IndexByte(" \t[(<|:", line[at-1]) < 0 {
			continue
		}
		for _, f := range forms {
			if m, ok := f.matchAt(line, at); ok {
				return m, true
			}
		}
	}
	return timeMatch{}, false
}
