package logtemplate_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/tidemill/tidemill/internal/text/logtemplate"
)

// examples maps templates to messages. Models store hashes of templates, so these results must not change.
var examples = map[string][]string{
	"": {"", " \t\n"},
	"Failed password for invalid user <user> from <address> port <n> ssh2": {
		"Failed password for invalid user admin from 192.0.2.7 port 52011 ssh2",
		"Failed password for invalid user  from 2001:db8::7 port 1 ssh2",
		"Failed password for invalid user  my name'; x=1 from gate.example.org port 22 ssh2",
		"Failed password for invalid user user from ::ffff:192.0.2.7 port 22 ssh2",
		"Failed password for invalid user from from fe80::1%eth0 port 22 ssh2",
	},
	"Failed password for <user> from <address> port <n> ssh2": {
		"Failed password for root from 192.0.2.7 port 52011 ssh2",
		"Failed password for user from 2001:0db8:0000:0000:0000:ff00:0042:8329 port 4 ssh2",
		"Failed password for jörg.b-2 from ::1 port 4 ssh2",
	},
	"Accepted password for <user> from <address> port <n> ssh2": {"Accepted password for root from 192.0.2.7 port 52011 ssh2"},
	"Accepted publickey for <user> from <address> port <n> ssh2: RSA SHA256:<id>": {
		"Accepted publickey for git from 192.0.2.7 port 9 ssh2: RSA SHA256:/kQ+zRtbLw/xYhUoPa1mNcEdVfGsJiKqWnBr+TyXuAe",
	},
	"Found key <id>":                                             {"Found key 3a:ff:0c:91:ab:cd:10:22:33:e4:5f:60:7a:8b:9c:de"},
	"request: invalid user <user> [preauth]":                     {"request: invalid user test [preauth]", "request: invalid user  [preauth]"},
	"Too many failures for <user> [preauth]":                     {"Too many failures for root [preauth]"},
	"closed by authenticating user <user> <address> port <n>":    {"closed by authenticating user ahmed 192.0.2.1 port 80"},
	"session opened for user <user>(uid=<n>) by <user>(uid=<n>)": {"session opened for user root(uid=0) by bob(uid=1000)"},
	"session opened for user <user> by (uid=<n>)":                {"session opened for user news by (uid=0)"},
	"Successful su for <user> by <user>":                         {"Successful su for nobody by root"},
	"New session <n> of user <user>.":                            {"New session 71 of user bob.", "New session c2 of user www-data."},
	"check pass; user unknown":                                   {"check pass; user unknown"},
	"user deleted":                                               {"user deleted"},
	"User <user> logged in":                                      {"User alice logged in", "User fred logged in"},
	"Access denied for user '<user>'":                            {"Access denied for user 'Jo Doe'"},
	"failure; logname= uid=<n> tty=ssh ruser= rhost=<address> user=<user>": {
		"failure; logname= uid=0 tty=ssh ruser= rhost=192.0.2.9  user=root",
		"failure; logname= uid=0 tty=ssh ruser= rhost=gateway user=guest ",
	},
	"<user> : TTY=pts/<n> ; PWD=<path> ; USER=<user> ; COMMAND=<command>": {"   bob : TTY=pts/0 ; PWD=/srv ; USER=root ; COMMAND=/bin/ls -l a b"},
	"(<user>) CMD (run-parts <path>)":                                     {"(root) CMD (run-parts /etc/cron.hourly)"},
	"new user: name=<name>, UID=<n>, shell=<path>":                        {"new user: name=eve, UID=1003, shell=/bin/sh"},
	`result=success user_name="<user>" event_name=login requestId=<id> took=<n>`: {
		`result=success user_name="Ann Lee" event_name=login requestId=qwErty took=1.5s`,
		`result=success user_name="bo" event_name=login requestId=77 took=830ms`,
	},
	`{"user": "<user>","ok":false}`: {`{"user": "ann","ok":false}`},
	"from <address>: reset": {
		"from 192.0.2.1:443: reset", "from [2001:db8::1]:443: reset", "from 192.0.2.1#53: reset", "from /192.0.2.1:50010: reset", "from 10.0.0.0/8: reset",
		"from 7.2.0.192.dsl.example.net: reset", "from host-7.example.co.uk:25: reset", "from MAIL.EXAMPLE.DE: reset", "from a.b.museum: reset",
		"from 00:1a:2b:3c:4d:5e: reset", "from AA-BB-CC-DD-EE-FF: reset", "from aabb.ccdd.eeff: reset", "from 2001:db8::: reset", "from [::]:22: reset",
	},
	"src outside:<address> denied": {"src outside:192.0.2.1/443 denied"},
	"got <n> bytes":                {"got 0 bytes", "got -17 bytes", "got 1,024 bytes", "got 2.5e-3 bytes", "got 0x7ffe bytes", "got 4F9D195432C bytes", "got deadbeef bytes", "got 1 2 3 bytes"},
	"object <id> gone":             {"object 123e4567-e89b-12d3-a456-426614174000 gone", "object da39a3ee5e6b4b0d3255bfef95601890afd80709 gone"},
	"delete blk_<n>":               {"delete blk_-42", "delete blk_1 blk_-2 blk_3"},
	"eth<n>: link up":              {"eth0: link up", "eth12: link up"},
	"to=<<email>>, sent":           {"to=<ann.lee+x@mail.example.com>, sent", "to=<root@localhost>, sent"},
	"GET <path> HTTP/<n>":          {"GET / HTTP/1.1", "GET /a/b.php?x=1&y=2,3 HTTP/2"},
	"open <path>: denied":          {"open /etc/shadow: denied", "open ../a: denied", "open ~/a: denied", `open C:\Temp\a.txt: denied`, "open var/log/x: denied"},
	"fetch '<url>' failed.":        {"fetch 'https://ann@example.com:8443/a?b=c' failed."},
	"at <time> done": {
		"at 2026-01-31T12:30:15.123Z done", "at 2026-01-31 12:30:15,123+02:00 done", "at Sun Jul  3 10:05:25 2005 done", "at 10/Oct/2000:13:55:36 -0700 done",
		"at Mon, 02 Jan 2006 15:04:05 done", "at 9:05:00 PM done", "at 2026/01/31 done", "at 1/31/2026 12:00:00 done",
	},
	"May not start ssh.service: java.io.IOException in Store.add, I/O std::add": {"May not start ssh.service: java.io.IOException in Store.add, I/O std::add"},
	"用户<n>登录失败": {"用户123登录失败"},
}

func TestExamples(t *testing.T) {
	for want, messages := range examples {
		for _, message := range messages {
			if got := logtemplate.Of(message); got != want {
				t.Errorf("%q\n got %q\nwant %q", message, got, want)
			}
		}
	}
}

// A rare template raises an alert, so no random value may give a message a second template.
func TestRandomValuesKeepTemplate(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for name, value := range map[string]func() string{
		"IPv4": func() string {
			return fmt.Sprintf("%d.%d.%d.%d:%d", r.IntN(256), r.IntN(256), r.IntN(256), r.IntN(256), r.IntN(65536))
		},
		"IPv6": func() string {
			return fmt.Sprintf("%x:%x::%x:%x", r.IntN(65536), r.IntN(65536), r.IntN(300), r.IntN(300))
		},
		"MAC": func() string {
			return strings.ReplaceAll(fmt.Sprintf("% x", fmt.Sprintf("%c%c%c%c%c%c", r.IntN(128), r.IntN(128), r.IntN(128), r.IntN(128), r.IntN(128), r.IntN(128))), " ", ":")
		},
		"hex":      func() string { return fmt.Sprintf("%08x", r.Uint32()) },
		"hash":     func() string { return fmt.Sprintf("%016x%016x", r.Uint64(), r.Uint64()) },
		"float":    func() string { return fmt.Sprint(r.NormFloat64() * float64(r.Int64()>>r.IntN(64))) },
		"duration": func() string { return time.Duration(1e6 + r.Int64N(1e12)>>r.IntN(20)).String() },
		"time":     func() string { return time.Unix(r.Int64N(2e9), r.Int64N(1e9)).UTC().Format(time.RFC3339Nano) },
		"date":     func() string { return time.Unix(r.Int64N(2e9), 0).UTC().Format(time.ANSIC) },
	} {
		want := logtemplate.Of("saw " + value() + ", again")
		for range 20_000 {
			message := "saw " + value() + ", again"
			if got := logtemplate.Of(message); got != want {
				t.Errorf("%s: %q gives %q, and another value gave %q", name, message, got, want)
				break
			}
		}
	}
}

// With quadratic time, each of these messages would take a minute or more.
func TestLongMessages(t *testing.T) {
	for _, part := range []string{"1.", "1-", "1:", "11:", "1 ", "a", "1", " ", "a1 ", "1@", "-1", "1/", "a1/", "Jan ", "1.1.1.1 ", "id=1 ", "user=a ", "for 1 ", "id=\"", "[", "::", "1::1 ", "é"} {
		start := time.Now()
		got := logtemplate.Of(strings.Repeat(part, 1<<18) + "111::z")
		if took := time.Since(start); took > 5*time.Second || len(got) > logtemplate.MaxBytes || !utf8.ValidString(got) {
			t.Errorf("%q repeated takes %v and gives %q", part, took, got)
		}
	}
}

func FuzzOf(f *testing.F) {
	for _, messages := range examples {
		f.Add(messages[0])
	}
	f.Fuzz(func(t *testing.T, message string) {
		got := logtemplate.Of(message)
		if len(got) > logtemplate.MaxBytes || !utf8.ValidString(got) || strings.ContainsAny(got, "\n\t") {
			t.Errorf("%q gives %q", message, got)
		}
		if long := logtemplate.WithException(strings.Repeat(message+"\n", 50)); len(long) > logtemplate.MaxBytes || !utf8.ValidString(long) {
			t.Errorf("many lines of %q give %q", message, long)
		}
		if indented := logtemplate.Of(" " + message); indented != got {
			t.Errorf("%q gives %q, but %q after a space", message, got, indented)
		}
	})
}

func BenchmarkOf(b *testing.B) {
	messages := []string{
		"Failed password for invalid user admin from 192.0.2.7 port 52011 ssh2",
		"pam_unix(sshd:auth): authentication failure; logname= uid=0 euid=0 tty=ssh ruser= rhost=192.0.2.9  user=root",
		"Received disconnect from 192.0.2.7 port 52011:11: Bye Bye [preauth]",
	}
	b.SetBytes(int64(len(strings.Join(messages, ""))))
	b.ReportAllocs()
	for b.Loop() {
		for _, message := range messages {
			logtemplate.Of(message)
		}
	}
}
