package file

import (
	"bytes"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/tidemill/tidemill"
)

// Order specifies whether the day or the month comes first in a date such as 01/02/2024.
type Order string

// Date orders. With the zero value, the order is inferred from the column's values.
const (
	DayFirst   Order = "dmy"
	MonthFirst Order = "mdy"
	YearFirst  Order = "ymd" // only for logs, with dates such as 24/01/31
)

// layouts lists common machine formats of times that contain month names. Go's parser also accepts fractional seconds
// with them.
var layouts = []string{"02/Jan/2006:15:04:05 -0700", time.RFC1123Z, "Mon, 02 Jan 2006 15:04:05 GMT", "Mon Jan _2 15:04:05 2006"}

// eastern rewrites East Asian dates in numeric form: 2024年1月5日 becomes 2024-1-5-.
var eastern = strings.NewReplacer("年", "-", "月", "-", "日", "-", "년 ", "-", "월 ", "-", "일", "-", "- ", " ")

// parseDateTime parses a date or time in any format common in tables. order resolves dates such as 01/02/2024. It does
// not apply to dates that begin with the year or use dots as separators. A time without an offset is in UTC.
func parseDateTime(b []byte, order Order) (time.Time, bool) {
	if len(b) < 6 || len(b) > 40 {
		return time.Time{}, false
	}
	if t, ok := parseNumericDate(b, order); ok {
		return t, true
	}
	// Most texts are no times, and a failed time.Parse allocates its error. The parsers below are therefore called only
	// for a text with a digit, and the layouts only for one with a colon.
	if !hasDigit(b) {
		return time.Time{}, false
	}
	if c := b[0]; len(b) >= 10 && c >= '0' && c <= '9' {
		if t, err := tidemill.ParseTime(unsafeString(b)); err == nil {
			return t, true
		}
	}
	if east := eastern.Replace(unsafeString(b)); len(east) < len(b) {
		return parseNumericDate([]byte(strings.TrimRight(east, "-")), order)
	}
	if bytes.IndexFunc(b, unicode.IsLetter) < 0 {
		return time.Time{}, false
	}
	if t, ok := parseDateWithMonthName(b); ok {
		return t, true
	}
	if bytes.IndexByte(b, ':') < 0 {
		return time.Time{}, false
	}
	for _, l := range layouts {
		if t, err := time.Parse(l, unsafeString(b)); err == nil {
			return t.UTC(), true
		}
	}
	return time.Time{}, false
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

func hasDigit(b []byte) bool { return slices.ContainsFunc(b, isDigit) }

// parseNumericDate parses a date of three numbers, optionally followed by a time of day.
func parseNumericDate(b []byte, order Order) (time.Time, bool) {
	var n [3]int
	var long [3]int
	var sep byte
	for k := range n {
		from := len(b)
		for i, c := range b {
			if c < '0' || c > '9' {
				from = i
				break
			}
			n[k] = 10*n[k] + int(c-'0')
			if i > 3 {
				return time.Time{}, false
			}
		}
		long[k] = from
		if from == 0 {
			return time.Time{}, false
		}
		b = b[from:]
		if k == 2 {
			break
		}
		if len(b) == 0 || b[0] != '-' && b[0] != '/' && b[0] != '.' || k == 1 && b[0] != sep {
			return time.Time{}, false
		}
		sep, b = b[0], b[1:]
	}
	var y, m, d int
	switch {
	case long[0] == 4 && long[1] <= 2 && long[2] <= 2:
		y, m, d = n[0], n[1], n[2]
	case long[0] <= 2 && long[1] <= 2 && (long[2] == 4 || long[2] == 2 && (sep == '/' || sep == '.' && long[0] == 2 && long[1] == 2)):
		y, m, d = n[2], n[1], n[0]
		if sep != '.' && order == MonthFirst {
			m, d = d, m
		}
		if long[2] == 2 {
			if y += 2000; y > 2068 {
				y -= 100
			}
		}
	default:
		return time.Time{}, false
	}
	if m < 1 || m > 12 || d < 1 || d > daysInMonth(y, m) {
		return time.Time{}, false
	}
	if len(b) == 0 {
		return time.Date(y, time.Month(m), d, 0, 0, 0, 0, time.UTC), true
	}
	return parseClockTime(y, m, d, b)
}

func daysInMonth(y, m int) int {
	if m == 2 && y%4 == 0 && (y%100 != 0 || y%400 == 0) {
		return 29
	}
	return [...]int{31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31}[m-1]
}

// parseClockTime parses the time of day after a date: T or a space, hours and minutes, and optionally seconds with a fraction,
// AM or PM, or an offset.
func parseClockTime(y, m, d int, b []byte) (time.Time, bool) {
	no := time.Time{}
	if b[0] == ',' && len(b) > 1 {
		b = b[1:]
	}
	if b[0] != 'T' && b[0] != ' ' || len(b) < 5 {
		return no, false
	}
	if len(b) > 5 && b[3] == '.' && b[4] >= '0' && b[4] <= '9' { // a time with dots, such as 10.30
		b = append([]byte(nil), b...)
		b[3] = ':'
		if len(b) > 8 && b[6] == '.' {
			b[6] = ':'
		}
	}
	b = b[1:]
	var part [3]int
	parts := 0
	for {
		from := 0
		for from < len(b) && from < 2 && b[from] >= '0' && b[from] <= '9' {
			part[parts] = 10*part[parts] + int(b[from]-'0')
			from++
		}
		if from == 0 || parts > 0 && from < 2 {
			return no, false
		}
		b = b[from:]
		if parts++; parts == 3 || len(b) == 0 || b[0] != ':' {
			break
		}
		b = b[1:]
	}
	if parts < 2 || part[0] > 23 || part[1] > 59 || part[2] > 59 {
		return no, false
	}
	nanos := 0
	if parts == 3 && len(b) > 1 && (b[0] == '.' || b[0] == ',') {
		unit := 100_000_000
		i := 1
		for ; i < len(b) && b[i] >= '0' && b[i] <= '9'; i++ {
			nanos += unit * int(b[i]-'0')
			unit /= 10
		}
		if i == 1 {
			return no, false
		}
		b = b[i:]
	}
	rest := b
	if len(b) > 1 {
		rest = bytes.TrimSpace(b)
	}
	if len(rest) == 4 && rest[1] == '.' && rest[3] == '.' { // "a.m." or "p.m." with dots
		rest = []byte{rest[0], rest[2]}
	}
	if len(rest) == 2 && (rest[1]|0x20) == 'm' && ((rest[0]|0x20) == 'a' || (rest[0]|0x20) == 'p') {
		if part[0] < 1 || part[0] > 12 {
			return no, false
		}
		part[0] %= 12
		if (rest[0] | 0x20) == 'p' {
			part[0] += 12
		}
		rest = nil
	}
	offset, ok := parseUTCOffset(rest)
	if !ok {
		return no, false
	}
	t := time.Date(y, time.Month(m), d, part[0], part[1], part[2], nanos, time.UTC)
	if offset != 0 {
		t = t.Add(-offset)
	}
	return t, true
}

// HasZoneOrUTCOffset reports whether a time states its zone or UTC offset, as in 2024-01-31T12:00:00Z, 12:00 +0100 or 12:00 CET.
func HasZoneOrUTCOffset(b []byte) bool {
	b = bytes.TrimSpace(b)
	at := bytes.LastIndexFunc(b, func(r rune) bool { return !unicode.IsLetter(r) }) + 1
	if at < len(b) {
		_, ok := parseUTCOffset(b[at:])
		return ok
	}
	sign := bytes.LastIndexAny(b, "+-")
	return sign > 0 && bytes.IndexByte(b[:sign], ':') > 0
}

// parseUTCOffset parses a UTC offset: Z, a common zone abbreviation, +01, +0100 or +01:00. An empty input means UTC.
func parseUTCOffset(b []byte) (time.Duration, bool) {
	switch string(b) {
	case "", "Z", "z", "UTC", "GMT", "WET":
		return 0, true
	case "CET", "WEST":
		return time.Hour, true
	case "CEST", "EET":
		return 2 * time.Hour, true
	case "EEST", "MSK":
		return 3 * time.Hour, true
	case "JST", "KST":
		return 9 * time.Hour, true
	case "EDT":
		return -4 * time.Hour, true
	case "EST":
		return -5 * time.Hour, true
	case "MDT":
		return -6 * time.Hour, true
	case "MST", "PDT":
		return -7 * time.Hour, true
	case "PST":
		return -8 * time.Hour, true
	}
	if b[0] != '+' && b[0] != '-' {
		return 0, false
	}
	n, digits := 0, 0
	for i, c := range b[1:] {
		switch {
		case c >= '0' && c <= '9':
			n = 10*n + int(c-'0')
			digits++
		case c != ':' || i != 2:
			return 0, false
		}
	}
	switch digits {
	case 2:
		n *= 100
	case 4:
	default:
		return 0, false
	}
	if n/100 > 23 || n%100 > 59 {
		return 0, false
	}
	offset := time.Duration(n/100)*time.Hour + time.Duration(n%100)*time.Minute
	if b[0] == '-' {
		offset = -offset
	}
	return offset, true
}
