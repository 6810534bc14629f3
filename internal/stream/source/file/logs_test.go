package file

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/text/zone"
)

// A logResult holds what a log was read as. Null values are empty, and bad holds the line numbers of the bad rows.
type logResult struct {
	layout DetectedLayout
	schema *arrow.Schema
	rows   []string
	bad    []int
}

// logWritten is the modification time of the logs in these tests.
var logWritten = time.Date(2026, 6, 15, 12, 0, 0, 0, time.UTC)

func readLog(t *testing.T, name, text string, opts Options) (logResult, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chtimes(path, logWritten, logWritten); err != nil {
		t.Fatal(err)
	}
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	return readLogFrom(name, f, opts)
}

func readLogFrom(name string, r io.Reader, opts Options) (got logResult, err error) {
	opts.Bad = func(b BadRow) error {
		got.bad = append(got.bad, b.Err.Place.Line)
		return nil
	}
	rs, err := OpenRows(name, r, opts)
	if err != nil {
		return got, err
	}
	defer rs.Close()
	got.layout, got.schema = DetectedLayoutOf(rs), rs.Schema()
	got.rows, err = all(rs, 100)
	for i, row := range got.rows {
		_, row, _ = strings.Cut(row, ": ")
		got.rows[i] = strings.ReplaceAll(row, "(null)", "")
	}
	return got, err
}

func gzipped(text string) string {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	_, _ = io.WriteString(z, text)
	_ = z.Close()
	return b.String()
}

const zeekHeader = "#separator \\x09\n#set_separator\t,\n#empty_field\t(empty)\n#unset_field\t-\n#path\tconn\n"

const journalEntry = `{"__REALTIME_TIMESTAMP":"1714557600250000","_HOSTNAME":"a","_COMM":"sshd","_PID":"7","PRIORITY":"6","MESSAGE":"Invalid user x from 192.0.2.1"}` + "\n"

var logCases = []struct {
	name    string
	format  Format
	text    string
	columns string
	rows    []string
	bad     []int
}{
	{
		name: "RFC 3164", format: Syslog,
		text: `ession closed for user root
-- Boot 0123 --
Mar  2 11:55:30 web1 sshd[12]: Accepted password for dave from 10.0.4.23 port 58473 ssh2
Mar 2 11:55:31 web1 sshd(pam_unix)[13]: check pass; user unknown
Mar 02 11:55:32.250000 web1 kernel: [ 1.5] SRC=192.0.2.1 DST=192.0.2.2

Mar 12 11:55:33 web1 last message repeated 2 times
Mar 12 11:55:34 web1 sshd[14]: message repeated 2 times: [ Failed password for root from 192.0.2.7 port 1 ssh2]
Mar 12 11:55:35 web1 sshd[14]: message repeated 10001 times: [ Invalid user a from 192.0.2.7]
Mar 32 11:55:36 web1 cron: no such day
Mar 12 11:55:37 init[1]:
`,
		columns: "ts host program pid message address user",
		rows: []string{
			"2026-03-02T11:55:30Z|web1|sshd|12|Accepted password for dave from 10.0.4.23 port 58473 ssh2|10.0.4.23|dave",
			"2026-03-02T11:55:31Z|web1|sshd(pam_unix)|13|check pass; user unknown||",
			"2026-03-02T11:55:32.25Z|web1|kernel||[ 1.5] SRC=192.0.2.1 DST=192.0.2.2|192.0.2.1|",
			"2026-03-12T11:55:33Z|web1|||last message repeated 2 times||",
			"2026-03-12T11:55:34Z|web1|sshd|14|Failed password for root from 192.0.2.7 port 1 ssh2|192.0.2.7|root",
			"2026-03-12T11:55:34Z|web1|sshd|14|Failed password for root from 192.0.2.7 port 1 ssh2|192.0.2.7|root",
			"2026-03-12T11:55:35Z|web1|sshd|14|message repeated 10001 times: [ Invalid user a from 192.0.2.7]|192.0.2.7|a",
			"2026-03-12T11:55:37Z||init|1|||",
		},
		bad: []int{1, 10},
	},
	{
		name: "ISO times and priorities", format: Syslog,
		text: `2024-05-01T10:00:00.123456+02:00 a CRON[1]: one
<38>2024-05-01T10:00:01+0200 a sshd-session[2]: two
<191>May  1 10:00:02 a x: three
<192>May  1 10:00:03 a x: no such priority
`,
		columns: "ts host program pid message address user severity facility",
		rows: []string{
			"2024-05-01T08:00:00.123456Z|a|CRON|1|one||||",
			"2024-05-01T08:00:01Z|a|sshd-session|2|two|||info|auth",
			"2024-05-01T10:00:02Z|a|x||three|||debug|local7",
		},
		bad: []int{4},
	},
	{
		name: "RFC 5424", format: Syslog,
		text: "<34>1 2024-10-11T22:14:15.003Z a sshd 7 ID1 [o@1 k=\"a\\] b\"] \ufeffInvalid user zoë from 2001:db8::1 port 2\n" +
			"<34>1 2024-10-11T22:14:16Z a\n" +
			"<165>1 2024-10-11T22:14:17-07:00 - - - - -\n",
		columns: "ts host program pid message address user severity facility msgid structured_data",
		rows: []string{
			`2024-10-11T22:14:15.003Z|a|sshd|7|Invalid user zoë from 2001:db8::1 port 2|2001:db8::1|zoë|crit|auth|ID1|[o@1 k="a\] b"]`,
			"2024-10-12T05:14:17Z|||||||notice|local4||",
		},
		bad: []int{2},
	},
	{
		name: "web server", format: AccessLog,
		text: `192.0.2.1 - ann [10/Oct/2024:13:55:36 -0700] "GET /a?b=1 HTTP/1.0" 200 23
::1 - - [10/Oct/2024:13:55:37 +0000] "POST /\"x\" HTTP/2.0" 304 - "http://r/" "M \"q\" \x22\\"
example.org:443 192.0.2.2 - a [b] c [10/Oct/2024:13:55:38 +0000] "\x16\x03\x01\xfc" 400 0 "-" "-" "10.0.0.1" 0.5
192.0.2.3, 10.0.0.1 - "" [10/Oct/2024:13:55:39 +0000] "-" 408 0 "-" ""
h.example - - [10/Oct/2024:13:55:40 +0000] "GET /a" b.html" 404 -
192.0.2.1 - - [10/Oct/2024:13:55:41 +0000] "GET / HTTP/1.1" 200 5 "-" "cut o
192.0.2.1 - - [40/Oct/2024:13:55:41 +0000] "GET / HTTP/1.1" 200 5
`,
		columns: "address user ts method path query protocol status bytes referrer agent host extra",
		rows: []string{
			"192.0.2.1|ann|2024-10-10T20:55:36Z|GET|/a|b=1|HTTP/1.0|200|23||||",
			`::1||2024-10-10T13:55:37Z|POST|/"x"||HTTP/2.0|304|0|http://r/|M "q" "\||`,
			`192.0.2.2|a [b] c|2024-10-10T13:55:38Z||\x16\x03\x01\xfc|||400|0|||example.org:443|"10.0.0.1" 0.5`,
			"192.0.2.3||2024-10-10T13:55:39Z|||||408|0||||",
			`h.example||2024-10-10T13:55:40Z|GET|/a" b.html|||404|0||||`,
		},
		bad: []int{6, 7},
	},
	{
		name: "logfmt", format: Logfmt,
		text: `panic: out of memory
ts=2024-05-01T10:00:00Z msg="a \"b\" c=d" n=1 zip=007 url=/a?b=c
ts=2024-05-01T10:00:01Z n=2.5 zip= cached msg="C:\dir"
ts=2024-05-01T10:00:02Z msg="open
ts=2024-05-01T10:00:03Z n=1 n=2
`,
		columns: "ts msg n zip url cached",
		rows:    []string{`2024-05-01T10:00:00Z|a "b" c=d|1|007|/a?b=c|`, `2024-05-01T10:00:01Z|C:\dir|2.5|||true`, "2024-05-01T10:00:03Z||1|||"},
		bad:     []int{1, 4},
	},
	{
		name: "Zeek", format: Zeek,
		text: zeekHeader + "#fields\tts\tid.resp_p\tduration\tbytes\tlocal\tnames\tttls\n#types\ttime\tport\tinterval\tcount\tbool\tset[string]\tvector[interval]\n" +
			"1700000000.123456\t22\t0.5\t10\tT\ta\\x2cb,c\t1.5,2\n" +
			"1700000001.000000\t80\t-\t-\tF\t(empty)\t-\n" +
			"1700000002.000000\t80\n" +
			"1700000002.000000\t80\t-\tmany\tF\t-\t-\n" +
			"#close\t2023\n#separator \\x7c\n#unset_field|?\n#fields|bytes|ts|note\n#types|count|time|string\n" +
			"?|1700000003.5|-\n",
		columns: "ts id.resp_p duration bytes local names ttls note",
		rows: []string{
			`2023-11-14T22:13:20.123456Z|22|0.5|10|true|["a,b","c"]|[1.5,2]|`,
			"2023-11-14T22:13:21Z|80|||false|[]||",
			"2023-11-14T22:13:23.5Z|||||||-",
		},
		bad: []int{10, 11},
	},
	{
		name: "wrapped count", format: Zeek, text: "#fields\tts\tn\n#types\ttime\tcount\n1700000000.0\t18446744073709551615\n",
		columns: "ts n", rows: []string{"2023-11-14T22:13:20Z|"},
	},
	{
		name: "journal as JSON", format: Syslog,
		text:    journalEntry + `{"__REALTIME_TIMESTAMP":"1714557601000000","MESSAGE":[104,105]}` + "\n{}\n",
		columns: "ts host program pid message address user severity",
		rows:    []string{"2024-05-01T10:00:00.25Z|a|sshd|7|Invalid user x from 192.0.2.1|192.0.2.1|x|info", "2024-05-01T10:00:01Z||||hi|||"},
		bad:     []int{3},
	},
	{
		name: "variants of syslog", format: Syslog,
		text: `2024-05-01T10:00:00Z a b: Traceback
                            File x
                          ValueError
Wed 2024-05-01 12:00:01 CEST a b[1]: full
1714557602.500000 a b: unix
Mai  1 10:00:03 a auth.warn b: größer
<14>1 2024-05-01T10:00:04.123456789Z a b - - - nanoseconds
50 <14>1 2024-05-01T10:00:05Z a b web.1 - no data
` + "\x00\x00May  1 10:00:06 a b: cut \xe2\n",
		columns: "ts host program pid message address user severity facility",
		rows: []string{
			"2024-05-01T10:00:00Z|a|b||Traceback\n  File x\nValueError||||",
			"2024-05-01T10:00:01Z|a|b|1|full||||",
			"2024-05-01T10:00:02.5Z|a|b||unix||||",
			"2024-05-01T10:00:03Z|a|b||größer|||warn|auth",
			"2024-05-01T10:00:04.123456Z|a|b||nanoseconds|||info|user",
			"2024-05-01T10:00:05Z|a|b|web.1|no data|||info|user",
			"2024-05-01T10:00:06Z|a|b||cut||||",
		},
	},
	{
		name: "units and single quotes", format: Logfmt,
		text:    "took=250µs size=2KiB cpu=500m request='GET /m'\ntook=1m2.5s size=\"1.5 MB\" cpu=20m request='a\ntook=0 size=-\n",
		columns: "took size cpu request",
		rows:    []string{"0.25|2048|500m|GET /m", "62500|1.5e+06|20m|'a", "0|||"},
	},
	{
		name: "general", format: GeneralLog,
		text: `a banner
2024-05-01 10:00:00,250 ERROR failed
Traceback (most recent call last):
  2024-05-01 09:00:00 is indented

ValueError: at 2024-05-01 09:00:00
2024-05-41 10:00:01,000 INFO no such day
01-May-2024 10:00:02 another program
`,
		columns: "ts level message",
		rows: []string{
			"2024-05-01T10:00:00.25Z|ERROR|failed\nTraceback (most recent call last):\n  2024-05-01 09:00:00 is indented\nValueError: at 2024-05-01 09:00:00",
			"2024-05-01T10:00:02Z||another program",
		},
		bad: []int{1, 7},
	},
}

func TestLogs(t *testing.T) {
	for _, c := range logCases {
		for variant, text := range map[string]string{
			"plain": c.text, "named": c.text, "gzip": gzipped(c.text), "windows": "\ufeff" + strings.ReplaceAll(c.text, "\n", "\r\n"),
		} {
			t.Run(c.name+"/"+variant, func(t *testing.T) {
				name, opts := "x.log.1", Options{Mem: checked(t)}
				if variant == "named" {
					name, opts.Format = "x.csv", c.format
				}
				got, err := readLog(t, name, text, opts)
				if err != nil {
					t.Fatal(err)
				}
				var names []string
				for _, f := range got.schema.Fields() {
					names = append(names, f.Name)
				}
				if got.layout.Format != c.format || strings.Join(names, " ") != c.columns {
					t.Errorf("format %s with the columns %v", got.layout.Format, names)
				}
				if !slices.Equal(got.rows, c.rows) || !slices.Equal(got.bad, c.bad) {
					t.Errorf("bad lines %v, want %v; rows:\n%s\nwant:\n%s", got.bad, c.bad, strings.Join(got.rows, "\n"), strings.Join(c.rows, "\n"))
				}
			})
		}
	}
}

func TestLogTypes(t *testing.T) {
	const ts = "ts:timestamp[us, tz=UTC]"
	const zeekJSON = `{"ts":1700000000.5,"id.resp_p":22,"n":1}`
	existing := Options{Existing: map[string]arrow.Field{"s": {Type: logText}, "id.resp_p": {Type: logInteger}}}
	for _, c := range []struct {
		text, want string
		local      bool
		opts       Options
	}{
		{text: "Mar  2 11:55:30 a b: c\n", want: ts + " host:utf8 program:utf8 pid:utf8 message:utf8 address:utf8 user:utf8", local: true},
		{
			text: "2024-05-01T10:00:00Z a b[1]: c\n", want: ts + " program:utf8 pid:int64 message:utf8 address:utf8 user:utf8 severity:utf8",
			opts: Options{Columns: []ColumnType{{Name: "host"}, {Name: "pid", Type: logInteger}, {Name: "severity", Type: logText}}},
		},
		{text: "ts=2024-05-01T10:00:00Z n=1 x=0.5 ok=true s=5ms\n", want: ts + " n:int64 x:float64 ok:bool s:float64"},
		{text: "ts=2024-05-01T10:00:00Z n=1\n", want: ts, opts: Options{Columns: []ColumnType{{Name: "n"}}}},
		{text: zeekJSON, want: ts + " id.resp_p:utf8 n:int64"},
		{text: `{"ts":"2024-05-01T10:00:00Z","msg":"a","s":"5ms"}`, want: ts + " msg:utf8 s:float64"},
		{text: `{"ts":"2024-05-01T10:00:00Z","s":"5ms"}`, want: ts + " s:utf8"},
		{text: "ts=2024-05-01T10:00:00Z s=5ms\n", want: ts + " s:utf8", opts: existing},
		{text: zeekJSON, want: ts + " id.resp_p:int64 n:int64", opts: existing},
		{text: "#fields\tts\tp\tn\n#types\ttime\tport\tcount\n1700000000.0\t22\t-\n", want: ts + " p:utf8 n:int64"},
		{text: "#fields\tts\tn\n1700000000.0\t5\n", want: ts + " n:int64"},
	} {
		got, err := readLog(t, "x", c.text, c.opts)
		if err != nil {
			t.Fatalf("%q: %v", c.text, err)
		}
		if types(got.schema) != c.want || zone.IsLocalTimeColumn(got.schema.Field(0)) != c.local || len(got.rows) != 1 {
			t.Errorf("%q has %d rows of %s", c.text, len(got.rows), got.schema)
		}
	}
}

func TestSyslogYears(t *testing.T) {
	const sample = 3000 // lines of the first date, more than detection reads
	for _, c := range []struct{ dates, want string }{
		{"Jun 16", "2026"}, // the log's zone may be ahead of UTC
		{"Jun 17", "2025"},
		{"Dec 31,Jan  1,Dec 31,Jan  1", "2025 2026 2025 2026"},
		{"Jun 10,Jun 20", "2025 2025"},
		{"Mar  1,Oct  1,Feb  1,May  1", "2025 2025 2026 2026"},
		{"Mar  9,Feb 20", "2026 2026"},
		{"Dec 30,Feb 29,Mar  1", "2023 2024 2024"},
		{"Dec 30,2020-01-02T", "2019 2020"},
	} {
		var text strings.Builder
		for i, date := range strings.Split(c.dates, ",") {
			line := strings.Replace(date+" 10:00:00 host program: a message that is long enough to fill the sample\n", "T ", "T", 1)
			text.WriteString(strings.Repeat(line, 1+(sample-1)*boolToInt(i == 0)))
		}
		for _, content := range []string{text.String(), gzipped(text.String())} {
			got, err := readLog(t, "auth.log", content, Options{})
			if err != nil {
				t.Fatal(err)
			}
			var years []string
			for _, row := range got.rows[sample-1:] {
				years = append(years, row[:4])
			}
			if strings.Join(years, " ") != c.want || !strings.Contains(fmt.Sprint(got.layout.Warnings), "begin in "+c.want[:4]) {
				t.Errorf("%s: years %v, want %s; notes %q", c.dates, years, c.want, got.layout.Warnings)
			}
		}
	}
}

func TestAddressAndUser(t *testing.T) {
	for _, c := range [][3]string{
		{"sshd: Failed password for invalid user x from 1.2.3.4 port 1 ssh2 from 192.0.2.9 port 2 ssh2", "192.0.2.9", "x from 1.2.3.4 port 1 ssh2"},
		{"sshd: Failed password for invalid user x from 1.2.3.4 port 1 ssh2: a from 192.0.2.9 port 2 ssh2", "192.0.2.9", "x from 1.2.3.4 port 1 ssh2: a"},
		{"sshd: Failed publickey for ann from 192.0.2.9 port 2 ssh2: RSA-CERT ID x from 1.2.3.4 port 1 ssh2", "192.0.2.9", "ann"},
		{"sshd: Failed none for invalid user  from ::ffff:192.0.2.9 port 2 ssh2", "192.0.2.9", ""},
		{"sshd: Invalid user x from 1.2.3.4 from 192.0.2.9", "192.0.2.9", "x from 1.2.3.4"},
		{"sshd: Invalid user rhost=1.2.3.4 from 192.0.2.9 port 2", "192.0.2.9", "rhost=1.2.3.4"},
		{"sshd: input_userauth_request: invalid user x from 1.2.3.4 [preauth]", "", "x from 1.2.3.4"},
		{"sshd: Connection closed by invalid user x 1.2.3.4 port 1 192.0.2.9 port 2 [preauth]", "192.0.2.9", "x 1.2.3.4 port 1"},
		{"sshd: Disconnected from authenticating user root 2001:db8::9 port 2 [preauth]", "2001:db8::9", "root"},
		{"sshd: Disconnecting: Too many authentication failures for x from 1.2.3.4 [preauth]", "", "x from 1.2.3.4"},
		{"sshd: error: maximum authentication attempts exceeded for root from 192.0.2.9 port 2 ssh2 [preauth]", "192.0.2.9", "root"},
		{"sshd: error: PAM: Authentication failure for illegal user a from h.example", "h.example", "a"},
		{"sshd: User root from 192.0.2.9 not allowed because not listed in AllowUsers", "192.0.2.9", "root"},
		{"sshd: Received disconnect from 192.0.2.9: 11: rhost=1.2.3.4 [preauth]", "192.0.2.9", ""},
		{"sshd: Bad protocol version identification 'a from 1.2.3.4' from 192.0.2.9 port 2", "192.0.2.9", ""},
		{"sshd: reverse mapping checking getaddrinfo for 1.2.3.4.example [192.0.2.9] failed", "192.0.2.9", ""},
		{"sshd: pam_unix(sshd:auth): authentication failure; logname= uid=0 ruser= rhost=h.example  user=root", "h.example", "root"},
		{"sshd: PAM 2 more authentication failures; logname= uid=0 ruser= rhost=192.0.2.9", "192.0.2.9", ""},
		{"sshd: pam_succeed_if(sshd:auth): error retrieving information about user x rhost=1.2.3.4", "", "x rhost=1.2.3.4"},
		{"sshd: pam_unix(sshd:auth): check pass; user unknown", "", ""},
		{"CRON: pam_unix(cron:session): session opened for user root(uid=0) by (uid=0)", "", "root"},
		{"su(pam_unix): session closed for user news", "", "news"},
		{"unix_chkpwd: password check failed for user (ann)", "", "ann"},
		{"sudo: ann : TTY=pts/0 ; PWD=/ ; USER=root ; COMMAND=/bin/ls", "", "ann"},
		{"sudo: pam_unix(sudo:auth): authentication failure; logname=ann ruser=ann rhost=  user=ann", "", "ann"},
		{"su: (to root) ann on pts/0", "", "ann"},
		{"su: FAILED su for root by ann", "", "ann"},
		{"su: + /dev/pts/0 ann:root", "", "ann"},
		{"systemd-logind: New session 4 of user a.b.", "", "a.b"},
		{"app: ann : is not sudo", "", ""},
		{"app: at 10:11:12 aa:bb:cc:dd:ee:01 in Face::add, v1.2.3.4 1.2.3.4.5 300.1.1.1", "", ""},
		{"app: from peer:192.0.2.9:22.", "192.0.2.9", ""},
		{"app: from [2001:db8::9]:22 and 192.0.2.9", "2001:db8::9", ""},
	} {
		program, message, _ := strings.Cut(c[0], ": ")
		if address, user := new(formMatcher).addressAndUser([]byte(program), []byte(message)); string(address) != c[1] || string(user) != c[2] {
			t.Errorf("%s: address %q and user %q", c[0], address, user)
		}
	}
}

func TestLogDetectionLeavesOtherFiles(t *testing.T) {
	const syslogLine = "Mar  2 11:55:30 web1 sshd[12]: Invalid user a from 192.0.2.1"
	zeek := zeekHeader + "#fields\tts\tn\n#types\ttime\tcount\n1700000000.5\t1\n1700000001.5\t2\n"
	for _, c := range []struct {
		name, text string
		opts       Options
		want       Format // "" for an error
	}{
		{name: "x.csv", text: "line,label\n" + strings.Repeat(syslogLine+",0\n", 9), want: CSV},
		{name: "x.log", text: "line\n" + strings.Repeat(syslogLine+"\n", 9), opts: Options{Format: CSV}, want: CSV},
		{name: "x.tsv", text: "a\tb\n" + strings.Repeat("k=1\tv=2\n", 9), want: TSV},
		{name: "x.vw", text: "1 |f a=b c=d\n", want: VW},
		{name: "x.tsv", text: zeek, want: Zeek},
		{name: "x.tsv", text: zeek, opts: Options{Format: TSV}, want: TSV},
		{name: "x.tsv", text: zeek, opts: Options{Names: []string{"c0"}}, want: TSV},
		{name: "x.log", text: `{"message": "` + syslogLine + "\"}\n", want: JSONL},
		{name: "x.txt", text: "id,tags\n1,a=1 b=2\n2,a=2 b=3\n"},
		{name: "x.txt", text: "tree\nversion=v3\nnum_class=1\nfeature_names=a b c\n"},
		{name: "x.txt", text: "1 3:0.5 7:1\n"},
		{name: "x.log", text: "2024-05-01T10:00:00Z INFO main: started\n", want: GeneralLog},
		{name: "x.csv", text: "ts,text\n2024-05-01 10:00:00, INFO started\n", want: CSV},
		{name: "x.txt", text: "2024-05-01 10:00:00,5,ann\n2024-05-01 10:00:01,6,bob\n"},
		{name: "x.txt", text: "ts, user\n2024-05-01 10:00:00, ann\n"},
		{name: "x.txt", text: "ts|user\n2024-05-01 10:00:00|ann\n"},
		{name: "x.txt", text: "ts,text\n2024-05-01 10:00:00,5 apples\n2024-05-01 10:00:00,\"a, b\"\n2024-05-01 10:00:00,c\n2024-05-01 10:00:00,d\n"},
		{name: "x.txt", text: "2024-05-01 10:00:00\tann\t5\n2024-05-01 10:00:01\tbob\t6\n"},
		{name: "x.txt", text: "2024-05-01 10:00:00 0.5 7\n"},
		{name: "x.json", text: journalEntry, want: Syslog},
		{name: "x.log", text: journalEntry, opts: Options{Format: JSONL}, want: JSONL},
		{name: "x.log", text: journalEntry, opts: Options{Names: []string{"MESSAGE"}}, want: JSONL},
	} {
		got, err := readLog(t, c.name, c.text, c.opts)
		if got.layout.Format != c.want || c.want == "" && !strings.Contains(fmt.Sprint(err), "--format") {
			t.Errorf("%s with %q: format %q, error %v", c.name, c.text, got.layout.Format, err)
		}
	}
}

func TestLongLogLineIsABadRow(t *testing.T) {
	for _, c := range logCases {
		got, err := readLog(t, "x.log", c.text+strings.Repeat("a", 1<<20+1)+"\n", Options{})
		want := append(slices.Clone(c.bad), strings.Count(c.text, "\n")+1)
		if err != nil || !slices.Equal(got.bad, want) || !slices.Equal(got.rows, c.rows) {
			t.Errorf("%s: bad lines %v, want %v; error %v", c.name, got.bad, want, err)
		}
	}
}

// A slow pipe delivers its rows without waiting for the end, even after a bad first line.
func TestLogFromAPipe(t *testing.T) {
	r, w := io.Pipe()
	defer w.Close()
	go func() {
		_, _ = io.WriteString(w, "cut off\n")
		_, _ = io.WriteString(w, "Mar  2 11:55:30 a b: message repeated 3 times: [ c]\n")
	}()
	rs, err := OpenRows("standard input", r, Options{Wait: time.Nanosecond, Bad: func(BadRow) error { return nil }})
	if err != nil {
		t.Fatal(err)
	}
	defer rs.Close()
	c, err := rs.Next(10)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Rows.Release()
	if c.First != 1 || c.Rows.NumRows() != 3 {
		t.Errorf("%d rows from index %d", c.Rows.NumRows(), c.First)
	}
}

// fuzzLog checks that any text is either refused, or read in the same way twice with bad rows at lines that exist.
func fuzzLog(f *testing.F, format Format) {
	for _, c := range logCases {
		if c.format == format || format == "" {
			f.Add(c.text)
		}
	}
	f.Fuzz(func(t *testing.T, text string) {
		opts := Options{Format: format, Plain: true, Encoding: "utf-8", Mem: checked(t)}
		got, err := readLogFrom("x", strings.NewReader(text), opts)
		if err != nil {
			return
		}
		again, err := readLogFrom("x", strings.NewReader(text), opts)
		if err != nil || !slices.Equal(got.rows, again.rows) {
			t.Errorf("the second read differs: %v", err)
		}
		for _, line := range got.bad {
			if line < 1 || line > 1+strings.Count(text, "\n")+strings.Count(text, "\r") {
				t.Errorf("a bad row in line %d", line)
			}
		}
		for _, row := range got.rows {
			if !utf8.ValidString(row) {
				t.Errorf("row %q is not UTF-8", row)
			}
		}
	})
}

func FuzzSyslog(f *testing.F)       { fuzzLog(f, Syslog) }
func FuzzAccessLog(f *testing.F)    { fuzzLog(f, AccessLog) }
func FuzzLogfmt(f *testing.F)       { fuzzLog(f, Logfmt) }
func FuzzZeek(f *testing.F)         { fuzzLog(f, Zeek) }
func FuzzLogDetection(f *testing.F) { fuzzLog(f, "") }
