// Package brokertest runs NATS servers that are not Tidemill's own, as processes that can be killed: the
// test's own program, started again. A package that uses them calls Main first in its TestMain.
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

	"github.com/tidemill/tidemill/internal/process"
)

// confVariable names the configuration file of the server that a process is to be.
const confVariable = "BROKERTEST_CONF"

// Main is a server where this process was started to be one: then it returns once that has ended, with
// the process' exit status.
func Main() (served bool, code int) {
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

// Servers are a cluster, or one server alone.
type Servers struct {
	t       testing.TB
	conf    []string
	clients []string
	running []*exec.Cmd
}

// Start starts n servers with more in their configuration, such as accounts. Nobody waits until
// they are ready: clients try on.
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

// Start starts server i, on what it kept.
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

// Kill ends server i as a crash does.
func (c *Servers) Kill(i int) {
	cmd := c.running[i]
	if cmd == nil {
		return
	}
	c.running[i] = nil
	_ = cmd.Process.Signal(syscall.SIGKILL) // it may have ended
	_ = cmd.Wait()                          // with the signal, which is no news
}

// URL names all servers; user is "", or user:password.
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

// Ports are drawn from below those that systems give to whoever asks for any: one of these may be given away again before a server has it.
const firstPort, lastPort = 20000, 29999

// Address returns an address on the loopback for a server that is stopped and started again there.
func Address(t testing.TB) string {
	t.Helper()
	return fmt.Sprintf("127.0.0.1:%d", FreePorts(t, 1)[0])
}

// FreePorts returns ports of the loopback that nobody listens on.
func FreePorts(t testing.TB, n int) []int {
	t.Helper()
	var ports []int
	for tries := 0; len(ports) < n; tries++ {
		port := firstPort + rand.IntN(lastPort-firstPort+1)
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
		if err == nil {
			defer l.Close() // all are held until the last is known
			ports = append(ports, port)
		} else if tries > 1000 {
			t.Fatal(err)
		}
	}
	return ports
}
