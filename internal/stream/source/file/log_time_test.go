package file

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// logTimes returns the time of each row of a log whose lines are the stamps, each followed by a message.
func logTimes(t *testing.T, stamps ...string) (times []string) {
	t.Helper()
	got, err := readLog(t, "x.log", strings.Join(stamps, " INFO up\n")+" INFO up\n", Options{})
	if err != nil {
		t.Fatalf("%q: %v", stamps, err)
	}
	for _, row := range got.rows {
		ts, _, _ := strings.Cut(row, "|")
		times = append(times, ts)
	}
	return times
}

func TestLogTimeValues(t *testing.T) {
	for stamp, want := range map[string]string{
		"May 14, 2026 12:30:00 AM":        "2026-05-14T00:30:00Z",
		"May 14, 2026 12:30:00 PM":        "2026-05-14T12:30:00Z",
		"May 14, 2026 1:30:00 AM":         "2026-05-14T01:30:00Z",
		"May 14, 2026 11:30:00\u202fpm":   "2026-05-14T23:30:00Z",
		"14.05.68 10:02:03":               "2068-05-14T10:02:03Z",
		"14.05.69 10:02:03":               "1969-05-14T10:02:03Z",
		"14.05.99 10:02:03":               "1999-05-14T10:02:03Z",
		"2024-02-29 10:02":                "2024-02-29T10:02:00Z",
		"2016-12-31 23:59:60":             "2017-01-01T00:00:00Z",
		"2026-05-14 10:02:03,05":          "2026-05-14T10:02:03.05Z",
		"2026-05-14 10:02:03:5":           "2026-05-14T10:02:03.005Z",
		"2026-05-14 10:02:03.123456789":   "2026-05-14T10:02:03.123456Z",
		"2026-05-14 10:02:03 +05:45":      "2026-05-14T04:17:03Z",
		"2026-05-14 22:02:03 -0330":       "2026-05-15T01:32:03Z",
		"Thu May 14 10:02:03 +08 2026":    "2026-05-14T02:02:03Z",
		"Thu May 14 10:02:03 CEST 2026":   "2026-05-14T08:02:03Z",
		"14-Dez-2025 10:02:03":            "2025-12-14T10:02:03Z",
		"1778752923.25":                   "2026-05-14T10:02:03.25Z",
		"1778752923250":                   "2026-05-14T10:02:03.25Z",
		"Thu, 14 May 2026 10:02:03 +0100": "2026-05-14T09:02:03Z",
	} {
		if got := logTimes(t, stamp); !slices.Equal(got, []string{want}) {
			t.Errorf("%s is read as %q, want %s", stamp, got, want)
		}
	}
	for _, stamp := range []string{"2026-02-29 10:02:03", "2026-13-01 10:02:03", "2026-05-00 10:02:03", "2026-05-14 24:02:03", "2026-05-14 10:60:03", "2026-05-14 10:02:61"} {
		if got := logTimes(t, "2026-05-14 10:02:03", stamp); len(got) != 1 {
			t.Errorf("%s is read as %q", stamp, got[1:])
		}
	}
}

func TestYearsOfALog(t *testing.T) {
	for stamps, want := range map[string]string{
		"Dec 31,Jan 1,Dec 31,Jan 1": "2025 2026 2025 2026",
		"Oct 1,Mar 1":               "2025 2026",
		"Sep 1,Mar 1":               "2025 2025",
		"Jun 16":                    "2026",
		"Jun 17":                    "2025",
		"Feb 29,Dec 1,Jan 1":        "2024 2024 2025",
	} {
		var years []string
		for _, ts := range logTimes(t, strings.Split(strings.ReplaceAll(stamps, ",", " 10:00:00,")+" 10:00:00", ",")...) {
			years = append(years, ts[:4])
		}
		if got := strings.Join(years, " "); got != want {
			t.Errorf("%s fall in %s, want %s", stamps, got, want)
		}
	}
}

func TestDaysOfALog(t *testing.T) {
	for stamps, daysAgo := range map[string][]int{
		"23:59:59.900 00:00:00.010 23:59:59.990 00:00:00.020": {1, 0, 1, 0},
		"23:59:00 00:01:00 23:57:00 23:58:00 00:02:00":        {1, 0, 1, 1, 0},
		"00:00:00.010 23:59:59.990 00:00:01":                  {0, 1, 0},
		"23:59:59 00:00:01 23:59:58":                          {1, 0, 1},
		"00:10:00 23:50:00 00:10:00":                          {1, 1, 0},
		"03:00:00 02:59:00 03:01:00":                          {0, 0, 0},
		"12:00:00 10:00:00 23:59:00 00:00:00":                 {2, 1, 1, 0},
	} {
		got := logTimes(t, strings.Fields(stamps)...)
		if !slices.EqualFunc(got, daysAgo, func(ts string, days int) bool {
			return strings.HasPrefix(ts, logWritten.Local().AddDate(0, 0, -days).Format(time.DateOnly))
		}) {
			t.Errorf("%s are read as %q, want them %v days before the file's", stamps, got, daysAgo)
		}
	}
}

// zonedLines has a line of each format that writes abbreviations of zones. Its time is 12:00.
var zonedLines = []string{
	"Thu 2026-05-14 12:00:00 ZONE a sshd[1]: up\n",
	"2026-05-14 12:00:00.000 ZONE [7] LOG:  up\n",
	"2026-05-14 12:00:00 ZONE INFO up\n",
	"Thu May 14 12:00:00 ZONE 2026 up\n",
	`{"time":"2026-05-14 12:00:00 ZONE","msg":"up"}` + "\n",
}

func TestZoneAbbreviations(t *testing.T) {
	applied := map[string]string{
		"UTC": "12", "GMT": "12", "WET": "12", "WEST": "11", "CET": "11", "CEST": "10", "EET": "10", "EEST": "09", "MSK": "09", "JST": "03", "KST": "03",
		"EDT": "16", "EST": "17", "MDT": "18", "MST": "19", "PDT": "19", "PST": "20",
		"+0800": "04", "-0600": "18", // as the notes advise
	}
	for _, line := range zonedLines {
		for zone, hour := range applied {
			got, err := readLog(t, "x.log", strings.Replace(line, "ZONE", zone, 1), Options{})
			notes := strings.Join(got.layout.Warnings, "\n")
			if err != nil || !strings.HasPrefix(got.rows[0], "2026-05-14T"+hour) || (notes != "") != (zone == "PST") || len(got.layout.Warnings) > 1 {
				t.Errorf("%s in %q: %q, notes %q, %v", zone, line, got.rows, notes, err)
			}
		}
		for _, zone := range []string{"CST", "IST", "BST", "AEDT", "WIB"} {
			got, err := readLog(t, "x.log", strings.Repeat(strings.Replace(line, "ZONE", zone, 1), 2), Options{})
			if notes := got.layout.Warnings; err != nil || got.rows[0][11:13] != "12" || len(notes) != 1 || !strings.Contains(notes[0], zone) {
				t.Errorf("%s in %q: %q, notes %q, %v", zone, line, got.rows, notes, err)
			}
		}
	}
	for _, word := range []string{"GET /a", "CRIT [7] down", "TEST passed", "CATALOG read"} {
		if got, err := readLog(t, "x.log", "2026-05-14 12:00:00 "+word+"\n", Options{}); err != nil || got.layout.Warnings != nil {
			t.Errorf("%s: %q, %v", word, got.layout.Warnings, err)
		}
	}
}

// A zone that first appears after the lines from which the format was detected gets its note then, once.
func TestZoneAppearsLate(t *testing.T) {
	for _, line := range zonedLines[:2] {
		var notes []string
		text := strings.Repeat(strings.Replace(line, "ZONE", "GMT", 1), 5) + strings.Repeat(strings.Replace(line, "ZONE", "XYZT", 1), 5)
		_, err := readLog(t, "x.log", text, Options{InferRows: 2, Warn: func(note string) { notes = append(notes, note) }})
		if err != nil || len(notes) != 1 || !strings.Contains(notes[0], "XYZT") {
			t.Errorf("%q: %q, %v", line, notes, err)
		}
	}
}
