package file

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const (
	podTime   = "2026-05-14T10:02:03.123456789Z "
	podOut    = podTime + "stdout F "
	podErr    = podTime + "stderr F "
	podPart   = podTime + "stdout P "
	podStored = "2026-05-14T10:02:03.123456Z"
)

// prefixes maps a prefix to the container that it names.
var prefixes = map[string]string{
	podOut: "",
	"2026-05-14T12:02:03.123456789+02:00 stderr F ": "",
	podTime:                     "",
	"web-1  | ":                 "web-1",
	"web_1 | ":                  "web_1",
	"nginx | ":                  "nginx",
	"db     | ":                 "db",
	"\x1b[36mweb-1  | \x1b[0m":  "web-1",
	"\x1b[36mweb_1  |\x1b[0m ":  "web_1",
	"web-1  | " + podTime:       "web-1",
	"2fa-1  | ":                 "2fa-1",
	"[web] | ":                  "web",
	"web-7d9f8b6c5d-x2x4z app ": "web-7d9f8b6c5d-x2x4z/app",
	"shop db-0 app " + podTime:  "shop/db-0/app",
	"\x1b[32mdb-0\x1b[0m \x1b[32mapp\x1b[0m ": "db-0/app",
	"[pod/web-5d/app] ":                       "web-5d/app",
	"[pod/web/app] " + podTime:                "web/app",
}

var bareLogs = map[Format]string{
	AccessLog:  `192.0.2.1 - ann [14/May/2026:10:02:03 +0000] "GET /a HTTP/1.1" 200 12 "-" "curl/8"` + "\n",
	JSONL:      `{"time":"2026-05-14T10:02:03Z","msg":"up","took":"1.5s"}` + "\n",
	Logfmt:     "time=2026-05-14T10:02:03Z msg=up took=1.5s\n",
	Syslog:     "May 14 10:02:03 a sshd[1]: Invalid user x from 192.0.2.1\n  more\n",
	GeneralLog: "2026-05-14 10:02:03 ERROR failed\nTraceback (most recent call last):\n  File \"a.py\", line 1\n\nsocket.timeout: late\n",
}

func withPrefix(prefix, text string) (wrapped string) {
	for line := range strings.Lines(text) {
		wrapped += prefix + line
	}
	return wrapped
}

// A log has the same rows behind every prefix, whether its format is detected or named.
func TestPrefixesComeOff(t *testing.T) {
	for format, text := range bareLogs {
		text = strings.Repeat(text, 3)
		bare, err := readLog(t, "x.log", text, Options{})
		if err != nil || bare.layout.Format != format || len(bare.rows) != 3 {
			t.Fatalf("%s: %q, %v", format, bare.rows, err)
		}
		for prefix, container := range prefixes {
			want := slices.Repeat([]string{bare.rows[0]}, 3)
			if container != "" {
				want = slices.Repeat([]string{bare.rows[0] + "|" + container}, 3)
			}
			for _, named := range []Format{"", format} {
				got, err := readLog(t, "x.log", withPrefix(prefix, text), Options{Format: named})
				if err != nil || !slices.Equal(got.rows, want) || got.bad != nil {
					t.Errorf("%s behind %q: %q, bad lines %v, %v; want %q", format, prefix, got.rows, got.bad, err, want)
				}
			}
		}
	}
}

var containerCases = []struct {
	name, text string
	rows       []string
	bad        []int
}{
	{
		name: "split lines of two streams",
		text: podPart + `{"msg":"a` + "\n" + podTime + `stderr P {"ms` + "\n" + podPart + " \xc3\n" + podErr + `g":"ééé"}` + "\n" + podOut + "\xa9\"}\n" + podPart + `{"msg"` + "\n",
		rows: []string{"ééé|" + podStored, "a é|" + podStored}, bad: []int{6},
	},
	{
		name: "tracebacks of two containers",
		text: `Attaching to api-1, db-1
api-1  | 2026-05-14 10:00:00 ERROR failed
db-1   | 2026-05-14 10:00:01 ERROR down
api-1  | Traceback (most recent call last):
db-1   | 	at Main
db-1   | 2026-05-14 10:00:02 INFO up
api-1  | KeyError: 1
`,
		rows: []string{
			"2026-05-14T10:00:00Z|ERROR|failed\nTraceback (most recent call last):\nKeyError: 1|api-1",
			"2026-05-14T10:00:01Z|ERROR|down\n\tat Main|db-1", "2026-05-14T10:00:02Z|INFO|up|db-1",
		},
		bad: []int{1},
	},
	{
		name: "lines without times of their own",
		text: podOut + "INFO up\n" + podErr + "Traceback (most recent call last):\n" + podOut + "next run at 2026-05-15 03:00:00\n" +
			podErr + "  File \"a.py\"\n" + podErr + "KeyboardInterrupt\n" + podErr + "panic: no\n" + podErr + "goroutine 1 [running]:\n" +
			podErr + "main.(*T).run(0x1)\n" + podErr + "\tmain.go:3\n" + "2026-05-14T10:02:09Z stderr F Traceback (most recent call last):\n",
		rows: []string{
			podStored + "|INFO|up", podStored + "||Traceback (most recent call last):\n  File \"a.py\"\nKeyboardInterrupt",
			podStored + "||next run at 2026-05-15 03:00:00", podStored + "|panic|no\ngoroutine 1 [running]:\nmain.(*T).run(0x1)\n\tmain.go:3",
			"2026-05-14T10:02:09Z||Traceback (most recent call last):",
		},
	},
	{
		name: "the prefix completes a time",
		text: podOut + "2026-05-14 15:32:02.5 INFO a\n" + podOut + "I0514 10:02:03.1 b\n" + podOut + "2026-05-14 09:00:00Z INFO c\n" +
			podOut + "body\n" + "2026-05-14T10:02:09Z stdout F later\n",
		rows: []string{"2026-05-14T10:02:02.5Z|INFO|a", podStored + "|I|b", "2026-05-14T09:00:00Z|INFO|c\nbody", "2026-05-14T10:02:09Z||later"},
	},
	{
		name: "containers with different formats",
		text: `db-1     | 2026-05-14 10:00:00 INFO up
cache-1  | 1:M 14 May 2026 10:00:01.5 * Ready
job-1    | one
job-1    | two
db-1     | until 2026-05-15 10:00:00
cache-1  | 1:M 14 May 2026 10:00:02.5 * Saved
db-1     | 2026-05-14 10:00:03 INFO up
db-1     | 2026-05-14 10:00:04 INFO up
`,
		rows: []string{
			"2026-05-14T10:00:00Z|INFO|up\nuntil 2026-05-15 10:00:00|db-1", "2026-05-14T10:00:01.5Z||1:M * Ready|cache-1",
			"2026-05-14T10:00:02.5Z||1:M * Saved|cache-1", "2026-05-14T10:00:03Z|INFO|up|db-1", "2026-05-14T10:00:04Z|INFO|up|db-1",
		},
		bad: []int{3, 4},
	},
	{
		name: "bodies among messages without times",
		text: podOut + "sent\n" + podOut + `{"id":1}` + "\n",
		rows: []string{podStored + "||sent", podStored + `||{"id":1}`},
	},
	{
		name: "a remark is no header",
		text: "Attaching to a-1, b-1\na-1  | 2026-05-14 10:00:00 INFO up\n",
		rows: []string{"2026-05-14T10:00:00Z|INFO|up|a-1"}, bad: []int{1},
	},
	{
		name: "only one prefix comes off",
		text: podOut + "web-1  | up\n",
		rows: []string{podStored + "||web-1  | up"},
	},
	{
		name: "a level is no container",
		text: "INFO   | 2026-05-14 10:02:03 | up\n",
		rows: []string{"2026-05-14T10:02:03Z|INFO|up"},
	},
	{
		name: "a date is no container",
		text: "20260514T100203 | up\n",
		rows: []string{"2026-05-14T10:02:03Z||up"},
	},
	{
		name: "two words are no pod",
		text: "main worker 2026-05-14 10:02:03 up\n",
		rows: []string{"2026-05-14T10:02:03Z||main worker up"},
	},
	{
		name: "a pod with a plain name",
		text: `web nginx 192.0.2.1 - - [14/May/2026:10:02:03 +0000] "GET /a HTTP/1.1" 200 12` + "\n",
		rows: []string{"192.0.2.1||2026-05-14T10:02:03Z|GET|/a||HTTP/1.1|200|12|||web/nginx"},
	},
	{
		name: "dates that messages mention",
		text: podOut + "booked 2026-07-01 14:02:03\n" + podOut + "paid 2026-05-14 09:10:00\n" + podOut + "2026-07-02 14:00:00 is free\n",
		rows: []string{podStored + "||booked 2026-07-01 14:02:03", podStored + "||paid 2026-05-14 09:10:00", podStored + "||2026-07-02 14:00:00 is free"},
	},
	{
		name: "own times after a word, and a date in a message",
		text: podOut + "INFO 2026-05-14 12:02:02 a\n" + podOut + "INFO 2026-05-14 12:02:03 b\n" + "2026-05-14T10:02:09Z stdout F due 2026-01-01 10:02:09\n",
		rows: []string{"2026-05-14T10:02:02Z|INFO|a", "2026-05-14T10:02:03Z|INFO|b", "2026-05-14T10:02:09Z||due 2026-01-01 10:02:09"},
	},
	{
		name: "a time within a long line",
		text: podTime + strings.Repeat(strings.Repeat("a", dockerPartBytes)+podTime, 2) + "b\n",
		rows: []string{podStored + "||" + strings.Repeat("a", 2*dockerPartBytes) + "b"},
	},
	{
		name: "a program's own nanoseconds",
		text: podTime + "a cron[1]: up\n",
		rows: []string{podStored + "|a|cron|1|up||"},
	},
	{
		name: "a member named container",
		text: `web-1  | {"msg":"a","container":"own"}` + "\nweb-1  | panic: no\n" + `web-1  | {"msg":"b"}` + "\n",
		rows: []string{"a|own", "b|web-1"}, bad: []int{2},
	},
}

func TestContainerLogs(t *testing.T) {
	for _, c := range containerCases {
		got, err := readLog(t, "x.log", c.text, Options{})
		if err != nil || !slices.Equal(got.rows, c.rows) || !slices.Equal(got.bad, c.bad) {
			t.Errorf("%s: %q, bad lines %v, %v; want %q and %v", c.name, got.rows, got.bad, err, c.rows, c.bad)
		}
	}
}

// An aligned table looks like the output of docker compose. The error's advice reads it.
func TestTableWithBars(t *testing.T) {
	const text = "name  | age\nbob   | 31\nalice | 28\n"
	if _, err := readLog(t, "x.txt", text, Options{}); err == nil || !strings.Contains(err.Error(), "--format csv") {
		t.Errorf("without a format: %v", err)
	}
	if got, err := readLog(t, "x.txt", text, Options{Format: CSV}); err != nil || len(got.rows) != 2 {
		t.Errorf("as CSV: %q, %v", got.rows, err)
	}
}

func TestSplitLineTooLong(t *testing.T) {
	text := strings.Repeat(podPart+strings.Repeat("a", 60)+"\n", 5) + podOut + "a\n" + podPart + strings.Repeat("b", 300) + "\n" + podOut + "b\n" + podOut + "c\n"
	got, err := readLog(t, "x.log", text, Options{MaxLine: 250})
	if err != nil || !slices.Equal(got.rows, []string{podStored + "||c"}) || !slices.Equal(got.bad, []int{6, 8}) {
		t.Errorf("%q, bad lines %v, %v", got.rows, got.bad, err)
	}
}

// rowSums returns the running hash of each row by its number.
func rowSums(r io.Reader, opts Options) (map[int64]uint64, error) {
	opts.Sums, opts.Bad = true, func(BadRow) error { return nil }
	rs, err := OpenRows("x.log", r, opts)
	if err != nil {
		return nil, err
	}
	defer rs.Close()
	sums := map[int64]uint64{}
	for {
		c, err := rs.Next(10)
		if err == io.EOF {
			return sums, nil
		}
		if err != nil {
			return nil, err
		}
		for i, sum := range c.Sums {
			sums[c.First+int64(i)] = sum
		}
		c.Rows.Release()
	}
}

// A run that has read any number of lines, or has seen a pause after each, can be resumed by one that reads the whole log.
func TestContainerLogsResume(t *testing.T) {
	for _, c := range containerCases[:4] {
		synctest.Test(t, func(t *testing.T) {
			want, err := rowSums(strings.NewReader(c.text), Options{})
			if err != nil {
				t.Fatal(err)
			}
			lines := slices.Collect(strings.Lines(c.text))
			for n := range lines {
				got, _ := rowSums(strings.NewReader(strings.Join(lines[:n], "")), Options{}) // the first lines may hold no row
				for row, sum := range got {
					if sum != want[row] {
						t.Errorf("%s: row %d differs after %d lines", c.name, row, n)
					}
				}
			}
			got, err := rowSums(slowly(lines, time.Second), Options{Wait: time.Millisecond})
			if err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("%s: a pipe gives %v, %v; want %v", c.name, got, err, want)
			}
		})
	}
}

// slowly returns a pipe that delivers the texts with a pause after each.
func slowly(texts []string, pause time.Duration) io.Reader {
	r, w := io.Pipe()
	go func() {
		defer w.Close()
		for _, text := range texts {
			_, _ = io.WriteString(w, text)
			<-time.After(pause)
		}
	}()
	return r
}

// A followed log's first row arrives soon, although another container never pauses, or a split line follows.
func TestFollowedRowsDoNotWait(t *testing.T) {
	const busy = "db-1   | 2026-05-14 10:00:01 INFO up\n"
	for want, texts := range map[string][]string{
		"failed\n\tat Main": append([]string{"api-1  | 2026-05-14 10:00:00 ERROR failed\n", busy, "api-1  | \tat Main\n"}, slices.Repeat([]string{busy}, 50)...),
		"first":             append([]string{podOut + `{"msg":"first"}` + "\n"}, slices.Repeat([]string{podPart + "a\n"}, 50)...),
	} {
		synctest.Test(t, func(t *testing.T) {
			began, pipe := time.Now(), slowly(texts, 100*time.Millisecond)
			defer io.Copy(io.Discard, pipe)
			rs, err := OpenRows("pipe", pipe, Options{Wait: 300 * time.Millisecond})
			if err != nil {
				t.Fatal(err)
			}
			defer rs.Close()
			c, err := rs.Next(100)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Rows.Release()
			message := c.Rows.Column(slices.IndexFunc(DetectedLayoutOf(rs).Columns, func(c Column) bool { return c.Name[0] == 'm' })).ValueStr(0)
			if took := time.Since(began); message != want || took > time.Second {
				t.Errorf("%q after %v; want %q", message, took, want)
			}
		})
	}
}

// The record of a container that falls silent does not hold the others in memory.
func TestSilentContainer(t *testing.T) {
	busy := "db-1   | 2026-05-14 10:00:01 " + strings.Repeat("a", 10_000) + "\n"
	l := lineReaderForText([]byte("api-1  | 2026-05-14 10:00:00 up\n"+strings.Repeat(busy, 300)), 1<<20)
	d := DetectedLayout{Format: GeneralLog, wrapping: wrapping{name: containerName}}
	if err := d.newRecordScanner("x", l, &Options{}).scan(); err != nil || l.line > 110 {
		t.Errorf("the first row took %d lines: %v", l.line, err)
	}
}

// A topic that has a container's JSON as messages goes on getting messages.
func TestTopicKeepsItsMessages(t *testing.T) {
	text := podOut + `{"msg":"up"}` + "\n"
	first, err := readLog(t, "x.log", text, Options{KeepPrefixes: true})
	if err != nil {
		t.Fatal(err)
	}
	var opts Options
	opts.AddTopicTypes(first.schema)
	got, err := readLog(t, "x.log", text, opts)
	if err != nil || !got.schema.Equal(first.schema) || !slices.Equal(got.rows, []string{podStored + `||{"msg":"up"}`}) {
		t.Errorf("%q, %v", got.rows, err)
	}
}

func FuzzContainerLog(f *testing.F) {
	for _, c := range containerCases {
		f.Add(c.text)
	}
	f.Add(dockerLine("stdout", "a") + dockerLine("stdout", "b\n"))
	for prefix := range prefixes {
		for _, text := range bareLogs {
			f.Add(withPrefix(prefix, text))
		}
	}
	fuzzLog(f, "")
}
