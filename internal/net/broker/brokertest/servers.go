// Package brokertest runs external NATS servers for tests, as child processes that can be killed. Each child is the
// test binary itself, so a package that uses them must call RunIfServerProcess at the start of its TestMain.
package brokertest

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/tidemill/tidemill/internal/system/process"
)

// confVariable is the environment variable that makes a child process run as a server. Its value is the path of the
// configuration file.
const confVariable = "BROKERTEST_CONF"

// RunIfServerProcess runs a NATS server if this process was started as one, and then returns true and the exit status. Otherwise it
// returns false at once.
func RunIfServerProcess() (served bool, code int) {
	conf := os.Getenv(confVariable)
	if conf == "" {
		return false, 0
	}
	opts, err := server.ProcessConfigFile(conf)
	if err == nil {
		var srv *server.Server
		if srv, err = server.NewServer(opts); err == nil {
			srv.ConfigureLogger()
			err = server.Run(srv)
			srv.WaitForShutdown()
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return true, 1
	}
	return true, 0
}

// Servers is a NATS cluster, or a single server.
type Servers struct {
	t       testing.TB
	conf    []string
	clients []string
	running []*exec.Cmd
}

// Start starts n servers. more is appended to their configuration, for example to define accounts. Start does not wait
// until the servers are ready, so clients must retry.
func Start(t testing.TB, n int, more string) *Servers {
	t.Helper()
	c := &Servers{t: t, running: make([]*exec.Cmd, n)}
	ports := FreePorts(t, 2*n)
	var routes []string
	for _, p := range ports[n:] {
		routes = append(routes, fmt.Sprintf("nats://127.0.0.1:%d", p))
	}
	dir := t.TempDir()
	for i := range n {
		conf := filepath.Join(dir, fmt.Sprintf("s%d.conf", i))
		text := fmt.Sprintf("server_name: s%d\nlisten: \"127.0.0.1:%d\"\nlog_file: %q\njetstream {store_dir: %q, max_mem: 64MB, max_file: 1GB}\n%s\n",
			i, ports[i], conf+".log", filepath.Join(dir, fmt.Sprint(i)), more)
		if n > 1 {
			text += fmt.Sprintf("cluster {name: test, listen: \"127.0.0.1:%d\", routes: [%s]}\n", ports[n+i], strings.Join(routes, ", "))
		}
		if err := os.WriteFile(conf, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		c.conf, c.clients = append(c.conf, conf), append(c.clients, fmt.Sprintf("127.0.0.1:%d", ports[i]))
		c.Start(i)
	}
	t.Cleanup(func() {
		for i := range c.running {
			c.Kill(i)
		}
	})
	return c
}

// Start starts or restarts server i with its existing data.
func (c *Servers) Start(i int) {
	c.t.Helper()
	exe, err := os.Executable()
	if err != nil {
		c.t.Fatal(err)
	}
	cmd := process.Command(exe)
	cmd.Env = append(os.Environ(), confVariable+"="+c.conf[i])
	if err := cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
	c.running[i] = cmd
}

// Kill kills server i, to simulate a crash.
func (c *Servers) Kill(i int) {
	cmd := c.running[i]
	if cmd == nil {
		return
	}
	c.running[i] = nil
	_ = cmd.Process.Signal(syscall.SIGKILL) // the process may already have exited
	_ = cmd.Wait()                          // Wait always returns an error after SIGKILL
}

// URL returns the comma-separated URLs of all servers. user is "" or user:password.
func (c *Servers) URL(user string) string {
	if user != "" {
		user += "@"
	}
	urls := make([]string, len(c.clients))
	for i, a := range c.clients {
		urls[i] = "nats://" + user + a
	}
	return strings.Join(urls, ",")
}

// Log returns what server i has logged.
func (c *Servers) Log(i int) string {
	b, err := os.ReadFile(c.conf[i] + ".log")
	if err != nil {
		return err.Error()
	}
	return string(b)
}

// Ports are chosen below the ephemeral range, because the operating system could assign an ephemeral port to another
// process before the server binds it.
const firstPort, lastPort = 20000, 29999

// FreeAddress returns a free loopback address, for a server that is stopped and restarted at the same address.
func FreeAddress(t testing.TB) string {
	t.Helper()
	return fmt.Sprintf("127.0.0.1:%d", FreePorts(t, 1)[0])
}

// FreePorts returns n unused loopback ports.
func FreePorts(t testing.TB, n int) []int {
	t.Helper()
	var ports []int
	for tries := 0; len(ports) < n; tries++ {
		port := firstPort + rand.IntN(lastPort-firstPort+1)
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
		if err == nil {
			defer l.Close() // keep each port open until all are chosen, so that they differ
			ports = append(ports, port)
		} else if tries > 1000 {
			t.Fatal(err)
		}
	}
	return ports
}
