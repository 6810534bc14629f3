package file

import (
	"bytes"
	"strings"
	"time"
	"unicode/utf8"
)

// months maps prefixes of month names to months, in English, German, French, Spanish, Italian, Portuguese and Dutch.
// Longer prefixes come first.
var months = []struct {
	begins string
	month  time.Month
}{
	{"januar", 1}, {"janv", 1}, {"jänner", 1}, {"ene", 1}, {"gen", 1}, {"jan", 1},
	{"fév", 2}, {"fev", 2}, {"feb", 2},
	{"mär", 3}, {"mrz", 3}, {"mar", 3}, {"maart", 3}, {"mrt", 3},
	{"avr", 4}, {"abr", 4}, {"apr", 4},
	{"may", 5}, {"mai", 5}, {"mag", 5}, {"mei", 5},
	{"juin", 6}, {"giu", 6}, {"jun", 6},
	{"juil", 7}, {"lug", 7}, {"jul", 7},
	{"août", 8}, {"aoû", 8}, {"ago", 8}, {"aug", 8},
	{"set", 9}, {"sep", 9},
	{"ott", 10}, {"out", 10}, {"okt", 10}, {"oct", 10},
	{"nov", 11},
	{"dic", 12}, {"dez", 12}, {"déc", 12}, {"dec", 12},
}

// fillerWords lists words that are ignored in dates. The function weekday recognizes day names, which are also ignored.
const fillerWords = " de of den le at um, the "

// parseDateWithMonthName parses a date with a month name, such as 5. Januar 2024, Mar 17, 2024 6:00 PM or 05-JAN-24 10.30.00
// AM.
func parseDateWithMonthName(b []byte) (time.Time, bool) {
	no := time.Time{}
	var y, m, d int
	for len(b) > 0 {
		switch c := b[0]; {
		case c >= '0' && c <= '9':
			n, digits := 0, 0
			for digits < len(b) && b[digits] >= '0' && b[digits] <= '9' {
				n = 10*n + int(b[digits]-'0')
				if digits > 3 {
					return no, false
				}
				digits++
			}
			if m > 0 && d > 0 && y > 0 { // the date is complete, so the rest is the time of day
				return parseTimeAfterDate(y, m, d, b)
			}
			switch {
			case digits == 4 && y == 0:
				y = n
			case d == 0:
				d = n
			case y == 0 && digits == 2:
				if y = 2000 + n; y > 2068 {
					y -= 100
				}
			default:
				return no, false
			}
			b = b[digits:]
		case c == ' ' || c == ',' || c == '.' || c == '-' || c == '/':
			b = b[1:]
		default:
			n := 0
			for n < len(b) && (b[n] >= utf8.RuneSelf || (b[n]|0x20) >= 'a' && (b[n]|0x20) <= 'z') {
				n++
			}
			word := strings.ToLower(string(b[:n]))
			if n == 0 || !parseMonthName(word, &m) && !strings.Contains(fillerWords, " "+word+" ") && !isWeekdayName(word) {
				return no, false
			}
			b = b[n:]
		}
	}
	if y == 0 || m == 0 || d < 1 || d > daysInMonth(y, m) {
		return no, false
	}
	return time.Date(y, time.Month(m), d, 0, 0, 0, 0, time.UTC), true
}

// parseMonthName reports whether word names a month, and stores the month in *m. It returns false if *m is already set.
func parseMonthName(word string, m *int) bool {
	for _, n := range months {
		if *m == 0 && strings.HasPrefix(word, n.begins) && len(word) <= 10 {
			*m = int(n.month)
			return true
		}
	}
	return false
}

func isWeekdayName(word string) bool {
	switch word {
	case "mon", "tue", "wed", "thu", "fri", "sat", "sun", "mo", "di", "mi", "do", "fr", "sa", "so", "lun", "mar", "mer", "jeu", "ven", "sam", "dim",
		"monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday",
		"montag", "dienstag", "mittwoch", "donnerstag", "freitag", "samstag", "sonntag",
		"lundi", "mardi", "mercredi", "jeudi", "vendredi", "samedi", "dimanche":
		return true
	}
	return false
}

// parseTimeAfterDate parses the time after a date with a month name. It accepts dots in place of colons, as Oracle writes them.
func parseTimeAfterDate(y, m, d int, b []byte) (time.Time, bool) {
	if d > daysInMonth(y, m) {
		return time.Time{}, false
	}
	text := append([]byte{' '}, b...)
	if len(text) > 9 && text[3] == '.' && text[6] == '.' {
		text[3], text[6] = ':', ':'
	}
	return parseClockTime(y, m, d, bytes.TrimRight(text, " "))
}
