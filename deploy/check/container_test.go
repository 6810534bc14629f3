package check

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// This file runs programs as a container runtime would: each has its own address, a read-only root, and only its own mounts and
// environment. Local programs stand in for images.

const (
	gateway  = "10.99.0.1" // the test's own address
	patience = 5 * time.Minute
)

// run runs a program to its end and returns its standard output. An error includes its standard error.
func run(args ...string) (string, error) { return output(exec.Command(args[0], args[1:]...)) }

func output(cmd *exec.Cmd) (string, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", cmd, err, out, &stderr)
	}
	return string(out), err
}

func mustRun(t *testing.T, args ...string) string {
	t.Helper()
	out, err := run(args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func write(t *testing.T, name, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// eventually retries f until it succeeds.
func eventually(t *testing.T, f func() error) {
	t.Helper()
	for end, tick := time.Now().Add(patience), time.Tick(time.Second); ; <-tick {
		err := f()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("after %s: %v", patience, err)
		}
	}
}

// network is a bridge with one network namespace for each container.
type network struct {
	addresses int
}

// newNetwork creates a network for containers. It skips the test unless full.sh has started it in an isolated
// environment.
func newNetwork(t *testing.T) *network {
	t.Helper()
	if os.Getenv("TIDEMILL_TEST_ISOLATED") == "" {
		t.Skip("needs real servers: make full-kubernetes and make full-s3 start them")
	}
	mustRun(t, "sh", "-ec", `mount -t tmpfs tmpfs /run; ip link set lo up
		ip link add pods type bridge; ip address add `+gateway+`/16 dev pods; ip link set pods up`)
	t.Cleanup(func() { run("ip", "link", "delete", "pods") })
	return &network{}
}

// address allocates a new IP address and creates a network namespace with that address as its name.
func (n *network) address(t *testing.T) string {
	t.Helper()
	n.addresses++
	ip := fmt.Sprintf("10.99.%d.%d", 1+n.addresses/250, 1+n.addresses%250)
	mustRun(t, "sh", "-ec", `ip netns add $0; ip link add $1 type veth peer name eth0 netns $0; ip link set $1 master pods up
		ip -n $0 address add $0/16 dev eth0; ip -n $0 link set eth0 up; ip -n $0 link set lo up`, ip, fmt.Sprint("veth", n.addresses))
	return ip
}

type mount struct {
	from, to string
	readOnly bool
}

type container struct {
	name, ip string
	programs []string // the programs that the container's image contains
	args     []string
	env      []string
	mounts   []mount
	links    [][2]string // symbolic links to create, each as target and name
	log      string      // path of the file with the output since the last call of start

	mu       sync.Mutex
	pid      int // the running program's process id; 0 between runs
	stopping bool
	done     chan struct{}
}

// command returns a command that runs args in the container.
func (c *container) command(args ...string) *exec.Cmd {
	return c.sandbox(nil, args)
}

func (c *container) sandbox(options, args []string) *exec.Cmd {
	all := append([]string{
		"netns", "exec", c.ip, "bwrap", "--unshare-user", "--uid", "65532", "--gid", "65532", "--unshare-uts", "--hostname", c.name,
		"--dev", "/dev", "--bind", "/proc", "/proc", "--clearenv", "--setenv", "PATH", "/image:/usr/bin:/bin", "--chdir", "/",
		"--setenv", "HOME", "/", // container runtimes set HOME to / for a user that is not in the image
	}, options...)
	for _, dir := range []string{"/usr", "/bin", "/lib", "/lib64"} {
		all = append(all, "--ro-bind-try", dir, dir)
	}
	for _, program := range c.programs {
		path, _ := exec.LookPath(program) // ignore the error, because bwrap reports a missing program
		all = append(all, "--ro-bind", path, "/image/"+program)
	}
	for _, m := range c.mounts {
		flag := "--bind"
		if m.readOnly {
			flag = "--ro-bind"
		}
		all = append(all, flag, m.from, m.to)
	}
	for _, link := range c.links {
		all = append(all, "--symlink", link[0], link[1])
	}
	for _, e := range c.env {
		name, value, _ := strings.Cut(e, "=")
		all = append(all, "--setenv", name, value)
	}
	return exec.Command("ip", append(append(all, "--remount-ro", "/", "--"), args...)...)
}

// start runs the container, and restarts it when it exits, as the kubelet does. A failed test prints the end of its log.
func (c *container) start(t *testing.T) {
	t.Helper()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	c.done, c.stopping, c.log = make(chan struct{}), false, log.Name()
	go func() {
		defer close(c.done)
		for {
			stopping, err := c.runOnce(log)
			if stopping {
				return
			}
			t.Logf("%s exited and restarts: %v\n%s", c.name, err, tail(log.Name(), 1))
			select {
			case <-time.After(5 * time.Second):
			case <-t.Context().Done():
			}
		}
	}()
	t.Cleanup(func() {
		c.stop(syscall.SIGKILL)
		log.Close()
		if t.Failed() {
			t.Logf("log of %s:\n%s", c.name, tail(log.Name(), 15))
		}
	})
}

func (c *container) runOnce(log *os.File) (stopping bool, err error) {
	r, w, err := os.Pipe()
	if err != nil {
		return false, err
	}
	defer r.Close()
	// bwrap does not forward signals, so request the program's own process id from it.
	cmd := c.sandbox([]string{"--info-fd", "3"}, c.args)
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = log, log, []*os.File{w}
	var info struct {
		PID int `json:"child-pid"`
	}
	c.mu.Lock()
	if !c.stopping {
		err = cmd.Start()
	}
	w.Close()
	json.NewDecoder(r).Decode(&info) // if bwrap failed, Wait reports it
	c.pid = info.PID
	c.mu.Unlock()
	if cmd.Process != nil {
		err = cmd.Wait()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pid = 0
	return c.stopping, err
}

func (c *container) signal(s syscall.Signal) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pid > 0 {
		syscall.Kill(c.pid, s)
	}
}

// stop sends a signal and reports whether the program ended within the chart's grace period.
func (c *container) stop(s syscall.Signal) bool {
	c.mu.Lock()
	c.stopping = true
	c.mu.Unlock()
	c.signal(s)
	select {
	case <-c.done:
		return true
	case <-time.After(time.Minute):
		c.signal(syscall.SIGKILL)
		<-c.done
		return false
	}
}

func tail(name string, lines int) string {
	text, _ := os.ReadFile(name)
	all := strings.Split(strings.TrimSpace(string(text)), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

// daemon runs a server in the test's own network namespace until the test ends.
func daemon(t *testing.T, args ...string) {
	t.Helper()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
		log.Close()
		if t.Failed() {
			t.Logf("log of %s:\n%s", args[0], tail(log.Name(), 5))
		}
	})
}
