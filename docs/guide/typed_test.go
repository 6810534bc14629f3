package guide

import (
	"cmp"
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

	"github.com/tidemill/tidemill/internal/node"
)

// This file runs the steps of each page in order, in a fresh copy of the repository, with an empty home and no terminal.
// The commands in testdata/PAGE.sh run first, and testdata/PAGE.py precedes each Python block.
//
//	TIDEMILL_TEST_PAGES    enables the test; with the value print, it logs all output
//	TIDEMILL_TEST_PROGRAM  a program that replaces every compilation. Without it, README.md compiles its own, and the other pages share one
//	TIDEMILL_TEST_PYTHON   a Python with the package tidemill, pandas, scikit-learn and LightGBM
//	TIDEMILL_REQUIRE_TENSORFLOW  set if that Python has Keras, and that program the engine tensorflow
//	TIDEMILL_REQUIRE_TORCH       the same for PyTorch
//	TIDEMILL_TEST_DATA     the directory of data that may not be redistributed; by default shared/data next to the repository

const (
	commandLimit  = 10 * time.Minute
	answersWithin = 3 * time.Second // maximum time from the return of "tidemill submit" without --watch to the answer of the next "tidemill predict"
)

// machine runs the steps of one page.
type machine struct {
	t       *testing.T
	name    string // name of the page
	dir     string
	env     []string
	program string          // prebuilt program to use instead of compiling; empty to compile
	node    *process        // the node that the page started in the background
	models  map[string]bool // models that SQL blocks have created
	count   int             // number of commands run so far
	answer  time.Time       // deadline for the next command if that is "tidemill predict"; zero if there is none
}

// newMachine copies the repository to dir. If a prebuilt program is given, it copies only the examples, go.mod and the
// test data.
func newMachine(t *testing.T, name, dir, program string) *machine {
	t.Helper()
	m := &machine{t: t, name: name, dir: dir, program: program, models: map[string]bool{}}
	m.must(os.RemoveAll(dir))
	list := []string{"-C", root, "ls-files", "-z", "--cached", "--others", "--exclude-standard"}
	if program != "" {
		list = append(list, "examples", "go.mod", "docs/guide/testdata")
	}
	files, err := exec.Command("git", list...).Output()
	m.must(err)
	for file := range strings.SplitSeq(strings.Trim(string(files), "\x00"), "\x00") {
		data, err := os.ReadFile(filepath.Join(root, file))
		if errors.Is(err, fs.ErrNotExist) {
			continue // git still lists the file, but it was deleted from the working tree
		}
		m.must(err)
		m.write(file, string(data))
	}
	if program != "" {
		m.must(os.Symlink(program, filepath.Join(dir, "tidemill")))
	}

	for _, v := range os.Environ() {
		if !strings.HasPrefix(v, "TIDEMILL_") {
			m.env = append(m.env, v)
		}
	}
	home, path := t.TempDir(), dir+":"+os.Getenv("PATH")
	if python := os.Getenv("TIDEMILL_TEST_PYTHON"); python != "" {
		path = dir + ":" + filepath.Dir(python) + ":" + os.Getenv("PATH")
	}
	m.env = append(m.env, "HOME="+home, "XDG_CONFIG_HOME="+filepath.Join(home, "config"), "PATH="+path, "TIDEMILL_BINARY="+filepath.Join(dir, "tidemill"))
	for _, name := range []string{"GOPATH", "GOMODCACHE", "GOCACHE"} {
		value, err := exec.Command("go", "env", name).Output()
		m.must(err)
		m.env = append(m.env, name+"="+strings.TrimSpace(string(value)))
	}
	return m
}

func (m *machine) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *machine) write(file, text string) {
	m.t.Helper()
	file = filepath.Join(m.dir, file)
	m.must(os.MkdirAll(filepath.Dir(file), 0o755))
	m.must(os.WriteFile(file, []byte(text), 0o644))
}

// setup returns the contents of the file in testdata that has the page's name and the given extension, or "" if there
// is none.
func (m *machine) setup(extension string) string {
	m.t.Helper()
	data, err := os.ReadFile(filepath.Join("testdata", m.name+extension))
	if !errors.Is(err, fs.ErrNotExist) {
		m.must(err)
	}
	return string(data)
}

// process is a command that was started.
type process struct {
	t     *testing.T
	line  string
	out   string // file that receives the output
	pid   int
	ended chan error
}

func (m *machine) start(line string) *process {
	m.t.Helper()
	m.count++
	p := &process{t: m.t, line: line, out: filepath.Join(filepath.Dir(m.dir), strconv.Itoa(m.count)), ended: make(chan error, 1)}
	out, err := os.Create(p.out)
	m.must(err)
	defer out.Close()
	shell := exec.Command("bash", "-c", line)
	shell.Dir, shell.Env, shell.Stdout, shell.Stderr = m.dir, m.env, out, out
	shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	m.must(shell.Start())
	p.pid = shell.Process.Pid
	go func() { p.ended <- shell.Wait() }()
	m.t.Cleanup(func() { _ = syscall.Kill(-p.pid, syscall.SIGKILL) }) // kill any command that is still running after a failure
	return p
}

func (p *process) printed() string {
	b, _ := os.ReadFile(p.out)
	return string(b)
}

// wait waits for the command to end with exit code 0.
func (p *process) wait() {
	select {
	case err := <-p.ended:
		if err != nil {
			p.t.Errorf("%s\nended with %v:\n%s", p.line, err, p.printed())
		}
	case <-time.After(commandLimit):
		p.t.Fatalf("%s\nhas not ended after %v:\n%s", p.line, commandLimit, p.printed())
	}
}

// waitFor waits until the command has printed a text, and is still running.
func (p *process) waitFor(text string) {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for limit := time.After(commandLimit); !strings.Contains(p.printed(), text); {
		select {
		case err := <-p.ended:
			p.t.Fatalf("%s\nended with %v instead of serving:\n%s", p.line, err, p.printed())
		case <-limit:
			p.t.Fatalf("%s\ndoes not print %q:\n%s", p.line, text, p.printed())
		case <-tick.C:
		}
	}
}

// stop signals the command's process group, as a shell does for Ctrl-C or kill.
func (p *process) stop(s syscall.Signal) {
	if err := syscall.Kill(-p.pid, s); err != nil {
		p.t.Errorf("%s: %v", p.line, err)
	}
	p.wait()
}

func (m *machine) stopNode() {
	if m.node != nil {
		m.node.stop(syscall.SIGTERM)
		m.node = nil
	}
}

// startNode replaces the page's node. The pages send their requests to the default HTTP address. A node of another test may
// hold that address for a while, and the page's node then picks a free one, so it is started again until it has the default.
func (m *machine) startNode(line string) *process {
	retries := time.NewTicker(time.Second)
	defer retries.Stop()
	for began := time.Now(); ; <-retries.C {
		m.stopNode()
		m.node = m.start("exec " + line)
		m.node.waitFor("web page")
		if strings.Contains(m.node.printed(), node.DefaultHTTP+" ") {
			return m.node
		}
		if time.Since(began) > commandLimit {
			m.t.Fatalf("%s\ndoes not get the address %s: stop the program that listens on it", line, node.DefaultHTTP)
		}
	}
}

// run runs one command and returns its output. A node that is started with & replaces the previous one.
func (m *machine) run(line string) string {
	if strings.Contains(line, "go test ") || strings.HasPrefix(line, "pip install ") {
		m.t.Logf("not run, because the steps test and python of .ci/run do it: %s", line)
		return ""
	}
	text := line
	if m.program != "" {
		text = strings.NewReplacer("go build ./cmd/tidemill", "true", "go run ./cmd/tidemill", "./tidemill").Replace(line)
	}
	began := time.Now()
	var p *process
	code, _, _ := strings.Cut(text, " # ")
	switch code, background := strings.CutSuffix(strings.TrimSpace(code), "&"); {
	case background:
		p = m.startNode(code)
	case strings.Contains(line, "until Ctrl-C"):
		p = m.start(text)
		if strings.Contains(line, "tidemill serve ") {
			p.waitFor(" serves: HTTP")
		} else {
			p.waitFor("until Ctrl-C")
		}
		p.stop(syscall.SIGINT)
	default:
		p = m.start(text)
		p.wait()
	}
	if testing.Verbose() { // otherwise a failure stands right below the name of its page
		m.t.Logf("%5.1f s  %s", time.Since(began).Seconds(), line)
	}
	if os.Getenv("TIDEMILL_TEST_PAGES") == "print" {
		fmt.Print(p.printed())
	}

	if strings.Contains(line, "tidemill predict") && !m.answer.IsZero() && time.Now().After(m.answer) {
		m.t.Errorf("the first prediction came %v after submit, want %v at most", time.Since(began), answersWithin)
	}
	m.answer = time.Time{}
	if strings.Contains(line, "tidemill submit") && !strings.Contains(line, "--watch") {
		m.answer = time.Now().Add(answersWithin)
	}
	return p.printed()
}

func (m *machine) script(text string) string {
	var out strings.Builder
	for _, line := range commands(text) {
		out.WriteString(m.run(line))
	}
	return out.String()
}

var createModel = regexp.MustCompile(`CREATE MODEL (\w+)`)

// statement submits a SQL statement and waits for its job to end. It first deletes the model if an earlier statement of
// the page created it.
func (m *machine) statement(text string) string {
	if name := createModel.FindStringSubmatch(text); name != nil {
		if m.models[name[1]] {
			m.script(fmt.Sprintf("tidemill delete job %s --yes\ntidemill delete model %[1]s --yes", name[1]))
		}
		m.models[name[1]] = true
	}
	m.write("statement.sql", text)
	return m.run("tidemill submit statement.sql --until-end --watch")
}

// need skips the rest of the page if Python, Keras, PyTorch or a data file is missing. It links a data file into the directory.
func (m *machine) need(what string) {
	if what == "python" {
		if os.Getenv("TIDEMILL_TEST_PYTHON") == "" {
			m.t.Skip("the rest of the page needs Python: set TIDEMILL_TEST_PYTHON")
		}
		return
	}
	if what == "keras" {
		if os.Getenv("TIDEMILL_REQUIRE_TENSORFLOW") == "" {
			m.t.Skip("the rest of the page needs Keras and the engine tensorflow: bash .ci/run tensorflow")
		}
		return
	}
	if what == "torch" {
		if os.Getenv("TIDEMILL_REQUIRE_TORCH") == "" {
			m.t.Skip("the rest of the page needs PyTorch and the engine tensorflow: bash .ci/run torch")
		}
		return
	}
	file, err := filepath.Abs(filepath.Join(cmp.Or(os.Getenv("TIDEMILL_TEST_DATA"), root+"/../shared/data"), what))
	m.must(err)
	if _, err := os.Stat(file); err != nil {
		m.t.Skipf("the rest of the page needs %s, which may not be redistributed: set TIDEMILL_TEST_DATA to its directory", what)
	}
	m.must(os.Symlink(file, filepath.Join(m.dir, what)))
}

// step runs a step and returns its output.
func (m *machine) step(s step) string {
	switch s.kind {
	case "needs":
		m.need(s.text)
	case "file":
		m.write(s.name, s.text)
	case "sql":
		return m.statement(s.text)
	case "python":
		m.need("python")
		m.write("block.py", m.setup(".py")+s.text)
		return m.run("python block.py")
	default:
		return m.script(s.text)
	}
	return ""
}

func (m *machine) compare(where string, blocks [][]string, output string) {
	for _, shown := range blocks {
		if missing := lacks(shown, output); len(missing) > 0 {
			m.t.Errorf("%s: the output lacks\n%s\nIt is:\n%s", where, strings.Join(missing, "\n"), output)
		}
	}
}

// The commands, statements and Python programs of README.md, the guide and the examples work, and print what the pages show.
func TestPagesWordForWord(t *testing.T) {
	if os.Getenv("TIDEMILL_TEST_PAGES") == "" {
		t.Skip("takes minutes and the default ports: bash .ci/run guide")
	}
	dir := filepath.Join(t.TempDir(), "tidemill") // the same for all pages, so that Go's build cache applies
	given := os.Getenv("TIDEMILL_TEST_PROGRAM")
	shared := given
	if given == "" {
		shared = filepath.Join(t.TempDir(), "tidemill")
		if out, err := exec.Command("go", "build", "-C", root, "-o", shared, "./cmd/tidemill").CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	for _, path := range pages(t) {
		p, _ := parse(read(t, path)) // TestCommandsAreMarked reports the mistakes
		if len(p.steps) == 0 && len(p.opens) == 0 {
			continue
		}
		name := filepath.Base(strings.TrimSuffix(strings.TrimSuffix(path, "/README.md"), ".md"))
		t.Run(name, func(t *testing.T) {
			program := shared
			if path == readme {
				program = given
			}
			m := newMachine(t, name, dir, program)
			defer m.stopNode()
			m.script(m.setup(".sh"))
			var all strings.Builder
			for _, s := range p.steps {
				where := fmt.Sprintf("%s:%d", path, s.line)
				if s.skip != "" {
					t.Logf("%s is not run: %s", where, s.skip)
					continue
				}
				output := m.step(s)
				m.compare(where, s.shows, output)
				all.WriteString(output)
			}
			m.compare(path, p.opens, all.String())
		})
	}
}
