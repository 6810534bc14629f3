package file

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
)

// generalLines maps a line to its row, without the date 2026-05-14.
var generalLines = map[string]string{
	"05-14 10:02:03.811  17  23 D Window: shown":                 "10:02:03.811Z|D|17  23 Window: shown",
	"[Thu May 14 10:02:03 2026] [notice] child up":               "10:02:03Z|notice|child up",
	"[Thu May 14 10:02:03.5 2026] [core:error] [pid 3] gone":     "10:02:03.5Z|error|[core] [pid 3] gone",
	"- 1778752923 2026.05.14 R1:J2 RAS APP FATAL lost":           "10:02:03Z|FATAL|- 2026.05.14 R1:J2 RAS APP lost",
	"- 1778752923 2026.05.14 n1 May 14 03:02:03 n1/n1 a: b":      "10:02:03Z||- 2026.05.14 n1 May 14 03:02:03 n1/n1 a: b",
	"41 node-3 unix.hw up 1778752923 1 ready":                    "10:02:03Z||41 node-3 unix.hw up 1 ready",
	"260514 100203 148 INFO dfs.Node: sent":                      "10:02:03Z|INFO|148 dfs.Node: sent",
	"20260514-10:2:3:74|Step|300|woke":                           "10:02:03.074Z||Step|300|woke",
	"a.log.2026-05-15_13:53:08 2026-05-14 10:02:03.008 7 INFO b": "10:02:03.008Z|INFO|a.log.2026-05-15_13:53:08 7 b",
	"[05.14 10:02:03] a.exe - open":                              "10:02:03Z||a.exe - open",
	"26/05/14 10:02:03 INFO Executor: done":                      "10:02:03Z|INFO|Executor: done",
	"2026-05-14 10:02:03, Info      CBS  loaded":                 "10:02:03Z|Info|CBS  loaded",
	"2026-05-14 10:02:03,747 - WARN  [main:Peer@7] - late":       "10:02:03.747Z|WARN|[main:Peer@7] - late",
	"2026/05/14 10:02:03 [error] 7#7: *1 failed":                 "10:02:03Z|error|7#7: *1 failed",
	"2026-05-14 10:02:03,100 - shop - WARNING - low":             "10:02:03.1Z|WARNING|shop - low",
	"[2026-05-14T10:02:03,100][INFO ][node] up":                  "10:02:03.1Z|INFO|[node] up",
	"2026-05-14T12:02:03.1+02:00  INFO 7 --- [main] App : up":    "10:02:03.1Z|INFO|7 --- [main] App : up",
	"May 14, 2026 1:02:03 PM shop.App main\nSEVERE: down":        "13:02:03Z|SEVERE|shop.App main\ndown",
	"INFO 2026-05-14 10:02:03 views ok":                          "10:02:03Z|INFO|views ok",
	"2026/05/14 10:02:03 error opening a file":                   "10:02:03Z|error|error opening a file",
	"2026/05/14 10:02:03 the peer said ERROR":                    "10:02:03Z||the peer said ERROR",
	"2026/05/14 10:02:03 -12 degrees":                            "10:02:03Z||-12 degrees",
	"2026-05-14T10:02:03Z\tinfo\tmain.go:3\tup":                  "10:02:03Z|info|main.go:3\tup",
	"E0514 10:02:03.5       1 main.go:3] down":                   "10:02:03.5Z|E|1 main.go:3] down",
	"2026-05-14 12:02:03.1 CEST [7] LOG:  ready":                 "10:02:03.1Z|LOG|[7] ready",
	"2026-05-14 13:02:03.1 +03 [7] ERROR:  no table":             "10:02:03.1Z|ERROR|[7] no table",
	"1:M 14 May 2026 10:02:03.1 * Ready":                         "10:02:03.1Z||1:M * Ready",
	"14.05.2026 10:02:03 ERR down":                               "10:02:03Z|ERR|down",
	"5/14/2026 10:02:03 AM up":                                   "10:02:03Z||up",

	"\x1b[2m2026-05-14T10:02:03Z\x1b[0m \x1b[32m INFO\x1b[0m up": "10:02:03Z|INFO|up",
	"260514  9:02:03 [Note] up":                                  "09:02:03Z|Note|up",
	"2026-05-14T10:02:03Z 0 [System] up":                         "10:02:03Z|System|0 up",
	"2026-05-14 10:02:03,INFO,up":                                "10:02:03Z|INFO|up",
	"[2026-05-14 10:02:03] shop.ERROR: down":                     "10:02:03Z|ERROR|shop down",
	"[2026-05-14 10:02:03: INFO/MainProcess] up":                 "10:02:03Z|INFO|[MainProcess] up",
	"WARN 2026-05-14 10:02:03 a\nKeyError: 2020-01-01 10:00":     "10:02:03Z|WARN|a\nKeyError: 2020-01-01 10:00",
}

func TestGeneralLines(t *testing.T) {
	for line, row := range generalLines {
		got, err := readLog(t, "x.log", strings.Repeat(line+"\n", 2), Options{})
		if want := "2026-05-14T" + row; err != nil || !slices.Equal(got.rows, []string{want, want}) {
			t.Errorf("%q gives %q, %v; want %q", line, got.rows, err, want)
		}
	}
}

func TestAssumedDates(t *testing.T) {
	for _, c := range []struct {
		text        string
		order       Order
		first, note string
	}{
		{"03/04/2026 10:00:00 a\n", "", "", "--dates"},
		{"03/04/2026 10:00:00 a\n", MonthFirst, "2026-03-04", ""},
		{"03/04/26 10:00:00 a\n", "", "", "--dates ymd"},
		{"25/04/26 10:00:00 a\n", YearFirst, "2025-04-26", ""},
		{"03/04/2026 10:00:00 a\n", YearFirst, "", "leave --dates ymd out"},
		{"15/10/18 10:00:00 INFO Executor: a\n", "", "2015-10-18", ""},
		{"03-04 10:00:00 a\n", "", "", "--dates"},
		{"03-04 10:00:00.811  17  23 D Window: a\n", "", "2026-03-04", "no year"},
		{"03/04/26 10:00:00 a\n04/04/26 10:00:00 a\n", "", "2026-04-03", "3 April 2026"},
		{"12-31 23:00:00 a\n01-01 01:00:00 a\n", "", "2025-12-31", "no year"},
		{"23:00:00.100 INFO a\n01:00:00.100 INFO a\n", "", logWritten.Local().AddDate(0, 0, -1).Format(time.DateOnly), "no date"},
		{"2026-03-04 10:00:00Z a\n2026-03-04 10:00:00 a\n", "", "2026-03-04", "only some times"},
	} {
		got, err := readLog(t, "x.log", c.text, Options{Dates: c.order})
		first, _, _ := strings.Cut(strings.Join(got.rows, ""), "T")
		if said := fmt.Sprint(got.layout.Warnings, err); first != c.first || !strings.Contains(said, c.note) {
			t.Errorf("%q begins on %q: %s", c.text, first, said)
		}
	}
}

func TestForwardedAddresses(t *testing.T) {
	for client, want := range map[string]string{
		`10.0.0.1 (192.0.2.1, 192.0.2.2)`: "192.0.2.1",
		`a.example 10.0.0.1 (192.0.2.1)`:  "192.0.2.1",
		`10.0.0.1 (-)`:                    "10.0.0.1",
		`10.0.0.1 -`:                      "10.0.0.1",
		`10.0.0.1 "2001:db8::1"`:          "2001:db8::1",
		`"192.0.2.1, 192.0.2.2"`:          "192.0.2.1",
		`192.0.2.1,192.0.2.2`:             "192.0.2.1",
		`unknown, 192.0.2.1, 192.0.2.2`:   "192.0.2.1",
		`"-"`:                             "",
	} {
		got, err := readLog(t, "x", client+` - ann [10/Oct/2024:13:55:36 +0000] "GET / HTTP/1.0" 200 1`, Options{})
		if err != nil || len(got.rows) != 1 || !strings.HasPrefix(got.rows[0], want+"|ann|") {
			t.Errorf("%s: %q, %v", client, got.rows, err)
		}
	}
}

func TestTopicKeepsItsUnit(t *testing.T) {
	const line = "a=x size=2MB\n"
	for want, declared := range map[string][]ColumnType{"x|2e+06": nil, "x|2": {{Name: "size", Type: arrow.PrimitiveTypes.Float64}}} {
		first, err := readLog(t, "x", line, Options{Columns: declared})
		if err != nil {
			t.Fatal(err)
		}
		var opts Options
		opts.AddTopicTypes(first.schema)
		second, err := readLog(t, "x", line, opts)
		if got := append(first.rows, second.rows...); err != nil || !slices.Equal(got, []string{want, want}) {
			t.Errorf("rows %q, %v; want %q", got, err, want)
		}
	}
}

func TestUnconvertedColumnsStay(t *testing.T) {
	for _, c := range []struct{ text, converted string }{
		{`192.0.2.1 - - [10/Oct/2024:13:55:36 +0000] "GET / HTTP/1.0" 304 -`, "|304|0|"},
		{"2024-05-01T10:00:00Z a b: failed\n  at Main\n", "at Main"},
	} {
		first, err := readLog(t, "x", c.text, Options{})
		if err != nil {
			t.Fatal(err)
		}
		bare := first.schema.Fields()
		for i := range bare {
			bare[i].Metadata = arrow.Metadata{}
		}
		for topic, want := range map[*arrow.Schema]bool{first.schema: true, arrow.NewSchema(bare, nil): false} {
			var opts Options
			opts.AddTopicTypes(topic)
			got, err := readLog(t, "x", c.text, opts)
			if err != nil || strings.Contains(got.rows[0], c.converted) != want {
				t.Errorf("rows %q, %v; want conversion: %v", got.rows, err, want)
			}
		}
	}
}

func TestLineTooLargeForARow(t *testing.T) {
	const line = "2024-05-01T10:00:00Z a b: c"
	got, err := readLog(t, "x", line+strings.Repeat("c", 1_000_000)+"\n"+line, Options{})
	if err != nil || len(got.rows) != 1 || !slices.Equal(got.bad, []int{1}) {
		t.Errorf("%d rows, bad lines %v, %v", len(got.rows), got.bad, err)
	}
}

// A further line that arrives after its row is reported, and does not change the numbers of later rows.
func TestLateFurtherLine(t *testing.T) {
	const line = "2024-05-01 10:00:00 ERROR failed\n"
	r, w := io.Pipe()
	defer w.Close()
	go io.WriteString(w, line)
	bad := 0
	rs, err := OpenRows("pipe", r, Options{Wait: time.Millisecond, Bad: func(BadRow) error {
		bad++
		return nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer rs.Close()
	for i := range 2 {
		c, err := rs.Next(10)
		if err != nil || c.First != int64(i) || bad != i {
			t.Fatalf("row %d has the index %d after %d bad lines: %v", i, c.First, bad, err)
		}
		c.Rows.Release()
		go io.WriteString(w, "\tat Main\n"+line)
	}
}

func FuzzGeneralLog(f *testing.F) {
	for line := range generalLines {
		f.Add(line)
	}
	for _, line := range zonedLines {
		f.Add(strings.Replace(line, "ZONE", "CST", 1))
	}
	f.Add("00:00:00.010 a\n23:59:59.990 b\n{\"id\":1}\n")
	fuzzLog(f, GeneralLog)
}

// No-break spaces around a time do not hide it. Elsewhere they are part of the message.
func TestNoBreakSpaces(t *testing.T) {
	got, err := readLog(t, "x.log", "2026-03-13 10:00:01 INFO 5\u00a0kg\n2026-03-13\u00a010:00:02\u00a0 INFO\u00a0up\n", Options{})
	if want := "2026-03-13T10:00:01Z|INFO|5\u00a0kg 2026-03-13T10:00:02Z|INFO|up"; err != nil || strings.Join(got.rows, " ") != want {
		t.Errorf("%q, %v", got.rows, err)
	}
}
