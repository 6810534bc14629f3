package guide

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// This file types what pages tell a newcomer to type, word for word and one line after the other, on a machine that has Go and nothing
// of Tidemill: a copy of the repository, an empty home, no terminal.
//
// Blocks marked sh are typed. A block marked text after one is what its last line prints, as far as the page shows it: the lines come in
// that order, numbers may differ, and … stands for anything. A line ends by itself with exit code 0, unless its comment says that it runs
// until Ctrl-C, or it ends in &.

// typed is a line to type.
type typed struct {
	line   string
	prints []string
}

func (c *typed) stays() bool   { return strings.Contains(c.line, "until Ctrl-C") }
func (c *typed) beside() bool  { return strings.HasSuffix(c.line, "&") }
func (c *typed) submits() bool { return strings.Contains(c.line, "tidemill submit") }
func (c *typed) asks() bool    { return strings.Contains(c.line, "tidemill predict") }

// typedLines returns what a page has the reader type.
func typedLines(page string) []typed {
	var all []typed
	marked := "" // the block that this line is in
	for line := range strings.Lines(page) {
		line = strings.TrimRight(line, "\n")
		mark, fence := strings.CutPrefix(line, "```")
		switch {
		case fence && marked == "":
			marked = mark + "."
		case fence:
			marked = ""
		case marked == "sh." && line != "":
			all = append(all, typed{line: line})
		case marked == "text." && len(all) > 0:
			all[len(all)-1].prints = append(all[len(all)-1].prints, line)
		}
	}
	return all
}

var (
	numbers = regexp.MustCompile(`[0-9][0-9.,]*`)
	spaces  = regexp.MustCompile(`\s+`)
)

// like returns a pattern of lines that are as a page shows one.
func like(line string) *regexp.Regexp {
	p := regexp.QuoteMeta(strings.TrimSpace(line))
	p = strings.ReplaceAll(p, `\.`, ".") // of numbers
	p = numbers.ReplaceAllString(p, `[0-9.,]+`)
	p = spaces.ReplaceAllString(strings.ReplaceAll(p, "…", `.*`), `\s+`)
	return regexp.MustCompile(`^\s*` + p + `\s*$`)
}

// lacks returns the first line that a page shows and an output has not, or "".
func lacks(shown []string, output string) string {
	lines := strings.Split(output, "\n")
	for _, want := range shown {
		if want == "" {
			continue
		}
		at, pattern := 0, like(want)
		for at < len(lines) && !pattern.MatchString(lines[at]) {
			at++
		}
		if at == len(lines) {
			return want
		}
		lines = lines[at+1:]
	}
	return ""
}

func TestLines(t *testing.T) {
	lines := typedLines("# A\n```sh\n./a b\n./c &\n```\n\n```text\nready: 12.5 s\n\n…, and 3 more\n```\n```\nno\n```\n```yaml\nmodel: m\n```\n")
	if len(lines) != 2 || lines[0].line != "./a b" || lines[0].prints != nil || !lines[1].beside() || len(lines[1].prints) != 3 {
		t.Fatalf("%+v", lines)
	}
	for output, want := range map[string]string{
		"once\nready:   3 s\n\nthe first, and 1,200 more\nend": "", "ready: 3 s\n": "…, and 3 more", "ready: soon": "ready: 12.5 s", "x, and 3 more\n\nready: 1 s": "…, and 3 more",
	} {
		if got := lacks(lines[1].prints, output); got != want {
			t.Errorf("%q lacks %q, want %q", output, got, want)
		}
	}
}

// machine is where a page is typed.
type machine struct {
	t    *testing.T
	dir  string
	env  []string
	last int
}

// newMachine returns one with a copy of the repository in dir. Machines with the same dir compile once.
func newMachine(t *testing.T, dir string) *machine {
	t.Helper()
	m := &machine{t: t, dir: dir}
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	files, err := exec.Command("git", "-C", "../..", "ls-files", "-z", "--cached", "--others", "--exclude-standard").Output()
	if err != nil {
		t.Fatal(err)
	}
	for name := range strings.SplitSeq(strings.Trim(string(files), "\x00"), "\x00") {
		data, err := os.ReadFile(filepath.Join("../..", name))
		if errors.Is(err, fs.ErrNotExist) {
			continue // deleted, and not committed yet
		}
		to := filepath.Join(m.dir, name)
		if err == nil {
			err = os.MkdirAll(filepath.Dir(to), 0o755)
		}
		if err == nil {
			err = os.WriteFile(to, data, 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); !strings.HasPrefix(name, "TIDEMILL_") && name != "HOME" && name != "XDG_CONFIG_HOME" {
			m.env = append(m.env, v)
		}
	}
	home := t.TempDir()
	m.env = append(m.env, "HOME="+home, "XDG_CONFIG_HOME="+filepath.Join(home, "config"))
	for _, name := range []string{"GOPATH", "GOMODCACHE", "GOCACHE"} {
		value, err := exec.Command("go", "env", name).Output()
		if err != nil {
			t.Fatal(err)
		}
		m.env = append(m.env, name+"="+strings.TrimSpace(string(value)))
	}
	return m
}

// running is a line that was typed.
type running struct {
	typed
	m     *machine
	out   string // file of what it prints
	shell *exec.Cmd
	ended chan error
}

// begin types a line. What a line with & starts has its process id in a file beside the output.
func (m *machine) begin(c typed) *running {
	m.t.Helper()
	m.last++
	r := &running{typed: c, m: m, out: filepath.Join(filepath.Dir(m.dir), strconv.Itoa(m.last)), ended: make(chan error, 1)}
	out, err := os.Create(r.out)
	if err != nil {
		m.t.Fatal(err)
	}
	defer out.Close()
	text := c.line
	if c.beside() {
		text += fmt.Sprintf("\necho $! >%s.pid\nwait $!", r.out)
	}
	r.shell = exec.Command("bash", "-c", text)
	r.shell.Dir, r.shell.Env, r.shell.Stdout, r.shell.Stderr = m.dir, m.env, out, out
	r.shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := r.shell.Start(); err != nil {
		m.t.Fatal(err)
	}
	go func() { r.ended <- r.shell.Wait() }()
	m.t.Cleanup(func() { _ = syscall.Kill(-r.shell.Process.Pid, syscall.SIGKILL) }) // whatever failed
	return r
}

func (r *running) printed() string {
	b, _ := os.ReadFile(r.out)
	return string(b)
}

// ends waits until the line's command has ended, well.
func (r *running) ends(within time.Duration) {
	r.m.t.Helper()
	select {
	case err := <-r.ended:
		if err != nil {
			r.m.t.Fatalf("%s\nended with %v:\n%s", r.line, err, r.printed())
		}
	case <-time.After(within):
		r.m.t.Fatalf("%s\nhas not ended after %v:\n%s", r.line, within, r.printed())
	}
}

// shows waits until everything is printed that the page shows, and text.
func (r *running) shows(text string) {
	r.m.t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(5 * time.Minute); ; {
		lack := lacks(r.prints, r.printed())
		if lack == "" && strings.Contains(r.printed(), text) {
			return
		}
		select {
		case err := <-r.ended:
			r.m.t.Fatalf("%s\nhas ended with %v, and was to go on:\n%s", r.line, err, r.printed())
		case <-tick.C:
		}
		if time.Now().After(end) {
			r.m.t.Fatalf("%s\ndoes not print %q %s:\n%s", r.line, lack, text, r.printed())
		}
	}
}

// signal sends one to the command, as a shell does for Ctrl-C or kill.
func (r *running) signal(s syscall.Signal) {
	r.m.t.Helper()
	pid := -r.shell.Process.Pid // and whatever it has started, but for what was started with &
	if r.beside() {
		text, err := os.ReadFile(r.out + ".pid")
		if err != nil {
			r.m.t.Fatal(err)
		}
		if pid, err = strconv.Atoi(string(bytes.TrimSpace(text))); err != nil {
			r.m.t.Fatal(err)
		}
	}
	if err := syscall.Kill(pid, s); err != nil {
		r.m.t.Fatalf("%s: %v", r.line, err)
	}
}

// answersWithin is how long after `submit` the first prediction may take that is asked for.
const answersWithin = 3 * time.Second

// What README.md and pages of the guide have a newcomer type works as they say.
func TestPagesWordForWord(t *testing.T) {
	if os.Getenv("TIDEMILL_TEST_PAGES") == "" {
		t.Skip("takes minutes and the default ports: bash .ci/run guide")
	}
	dir := filepath.Join(t.TempDir(), "tidemill")
	for _, page := range []string{"../../README.md", "first-job.md", "understand.md", "backtest.md"} {
		t.Run(filepath.Base(page), func(t *testing.T) {
			text, err := os.ReadFile(page)
			if err != nil {
				t.Fatal(err)
			}
			lines := typedLines(string(text))
			if len(lines) < 3 {
				t.Fatalf("the page has only %d lines to type", len(lines))
			}
			m := newMachine(t, dir)
			var nodes []*running
			var submitted time.Time
			for _, c := range lines {
				if strings.HasPrefix(c.line, "go test ./...") {
					t.Logf("%s: left to the step test", c.line)
					continue
				}
				began := time.Now()
				r := m.begin(c)
				switch {
				case c.beside():
					r.shows("")
					nodes = append(nodes, r)
				case c.stays():
					r.shows("until Ctrl-C")
					r.signal(syscall.SIGINT)
					r.ends(time.Minute)
				default:
					r.ends(10 * time.Minute)
					if lack := lacks(c.prints, r.printed()); lack != "" {
						t.Fatalf("%s\ndoes not print %q:\n%s", c.line, lack, r.printed())
					}
				}
				t.Logf("%5.1f s  %s", time.Since(began).Seconds(), c.line)
				switch {
				case c.submits() && submitted.IsZero():
					submitted = time.Now()
				case c.asks() && !submitted.IsZero():
					if took := time.Since(submitted); took > answersWithin {
						t.Errorf("the first prediction came %v after submit, want %v at most", took, answersWithin)
					}
					submitted = time.Now().Add(time.Hour) // the first alone
				}
			}
			for _, n := range nodes {
				n.signal(syscall.SIGTERM)
				n.ends(time.Minute)
			}
		})
	}
}
