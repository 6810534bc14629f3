package main

import (
	"bytes"
	"strings"
	"testing"
)

// Suggested commands use the name by which the program was called, and repeat the flags that selected the cluster.
func TestCommandsInTexts(t *testing.T) {
	for _, c := range []struct {
		program, typed, text, want string
	}{
		{"tidemill", "jobs", "see `tidemill job m`", "see `tidemill job m`"},
		{"./tidemill", "jobs", "see `tidemill job m`", "see `./tidemill job m`"},
		{"./tidemill", "versions m --data-dir d", "tidemill promote m@3 (tidemill job m cancel)", "./tidemill promote --data-dir d m@3 (./tidemill job --data-dir d m cancel)"},
		{"/opt/tidemill", "jobs --server 10.0.0.1:1 --tls-ca my\\ ca.pem", "with: tidemill submit X", "with: /opt/tidemill submit --server 10.0.0.1:1 --tls-ca 'my ca.pem' X"},
		// The command start has no --server flag, so the suggestion omits it.
		{"tidemill", "topics --stream-url nats://u:p@ss@a:1,nats://token@b:1", "tidemill topic t", "tidemill topic --stream-url nats://a:1,nats://b:1 t"},
		{"./tidemill", "jobs --server 10.0.0.1:1", "start one with `tidemill start`", "start one with `./tidemill start`"},
		{"./tidemill", "jobs", "tidemill: tidemill is a program, /opt/tidemill job another, tidemill tells", "tidemill: tidemill is a program, /opt/tidemill job another, tidemill tells"},
	} {
		a := &app{commands: commandHintRewriter{program: c.program}}
		root := newRootCommand(a)
		cmd, args, err := root.Find(strings.Split(c.typed, " "))
		if err != nil {
			t.Fatal(err)
		}
		i := len(args) - 2
		if strings.HasSuffix(c.typed, `my\ ca.pem`) {
			args = append(args[:i], "my ca.pem")
		}
		if err := cmd.ParseFlags(args); err != nil {
			t.Fatal(err)
		}
		a.commands.running = cmd
		if got := a.commands.rewrite(c.text); got != c.want {
			t.Errorf("%s %s: %q becomes %q, want %q", c.program, c.typed, c.text, got, c.want)
		}
		var out bytes.Buffer
		a.out = &out
		if n, err := a.textWriter().Write([]byte(c.text)); n != len(c.text) || err != nil || out.String() != c.want {
			t.Errorf("%q is written, %d bytes, %v", out.String(), n, err)
		}
	}
	for name, want := range map[string]string{
		"tidemill": "tidemill", "./tidemill": "./tidemill", "/my programs/tidemill": "'/my programs/tidemill'",
		"/tmp/go-build1699195015/b001/exe/tidemill": "go run github.com/tidemill/tidemill/cmd/tidemill",
	} {
		if got := programName(name); got != want {
			t.Errorf("%s is called by %s, want %s", name, got, want)
		}
	}
}
