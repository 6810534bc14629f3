package owner

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
)

// maxText is the limit on a greeting and on a file of tokens, in bytes.
const maxText = 64 << 10

// Caller holds the settings with which a process dials nodes. The zero value suits a command.
type Caller struct {
	// Strict refuses every listener that is not a running node of this user on this machine. A closed node sets it.
	Strict bool
	// Shared is the SharedToken for listeners on other machines, or "".
	Shared string
}

// A Ticket is the token for one address. The zero Ticket has none.
type Ticket struct {
	Token     string
	dir, addr string // the data directory and the "ip:port" of a node on this machine
}

// Current reports whether the process that issued the ticket still runs.
func (t Ticket) Current() bool {
	now, running, _ := readTicket(t.dir, t.addr)
	return running && now == t
}

// ErrStranger is the error of a strict caller for a listener that it refuses.
var ErrStranger = fmt.Errorf("the listener is not a running node of this user on this machine: %w", tidemill.ErrUnavailable)

// ErrSilent is the error for a listener that accepts a connection, and sends no greeting in time.
var ErrSilent = fmt.Errorf("the listener sends no greeting: %w", tidemill.ErrUnavailable)

// DialFunc opens a TCP connection.
type DialFunc func(ctx context.Context, addr string) (net.Conn, error)

// DialTCP is the usual DialFunc.
func DialTCP(ctx context.Context, addr string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", addr)
}

// Dial connects to a port whose callers speak first, and returns the ticket to show on that connection. If this user gets none, the
// listener decides whether to refuse.
func (c Caller) Dial(ctx context.Context, dial DialFunc, addr string) (net.Conn, Ticket, error) {
	conn, err := dial(ctx, addr)
	if err != nil {
		return nil, Ticket{}, err
	}
	if !isLocal(conn) {
		return c.admit(conn, Ticket{Token: c.Shared}, false)
	}
	_, _ = io.WriteString(conn, question) // a failure shows in the read
	_, dir, err := readGreeting(ctx, conn)
	conn.Close()
	if errors.Is(err, ErrSilent) {
		return nil, Ticket{}, err
	}
	t, running, _ := readTicket(dir, conn.RemoteAddr().String())
	return c.redial(ctx, dial, conn, t, running)
}

// DialStream is like Dial, for a NATS server. A server other than a node's embedded one gets no token, and only one connection.
func (c Caller) DialStream(ctx context.Context, dial DialFunc, addr string) (net.Conn, Ticket, error) {
	conn, err := dial(ctx, addr)
	if err != nil {
		return nil, Ticket{}, err
	}
	read, dir, err := readGreeting(ctx, conn)
	switch {
	case err != nil:
		conn.Close()
		return nil, Ticket{}, err
	case dir == "":
		return c.admit(Rewind(conn, read), Ticket{}, false)
	case !isLocal(conn):
		return c.admit(Rewind(conn, read), Ticket{Token: c.Shared}, false)
	}
	conn.Close()
	t, running, ports := readTicket(dir, conn.RemoteAddr().String())
	if running && !slices.Contains(ports, StreamPort) { // this port greets before the node can announce it
		return nil, Ticket{}, fmt.Errorf("the stream is starting: %w", tidemill.ErrUnavailable)
	}
	return c.redial(ctx, dial, conn, t, running)
}

// redial opens a second connection to the address that answered on first. A listener could have kept the first one open, and left its
// port to the node since.
func (c Caller) redial(ctx context.Context, dial DialFunc, first net.Conn, t Ticket, running bool) (net.Conn, Ticket, error) {
	conn, err := dial(ctx, first.RemoteAddr().String())
	if err != nil {
		return nil, Ticket{}, err
	}
	return c.admit(conn, t, running && t.Current())
}

// admit returns its arguments, unless a strict caller refuses the listener. ownNode tells whether that is a running node of this user.
func (c Caller) admit(conn net.Conn, t Ticket, ownNode bool) (net.Conn, Ticket, error) {
	if c.Strict && !ownNode {
		conn.Close()
		return nil, Ticket{}, ErrStranger
	}
	return conn, t, nil
}

// isLocal reports whether the other end of a connection is on this machine.
func isLocal(conn net.Conn) bool {
	here, _ := conn.LocalAddr().(*net.TCPAddr)
	there, _ := conn.RemoteAddr().(*net.TCPAddr)
	return here != nil && there != nil && (there.IP.IsLoopback() || there.IP.Equal(here.IP))
}

// readGreeting returns the bytes that it has read, and the data directory that the greeting names. That is "" if the listener is no node
// without certificates. It closes conn if ctx ends first.
func readGreeting(ctx context.Context, conn net.Conn) (read []byte, dir string, err error) {
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	var all bytes.Buffer
	r := bufio.NewReader(io.TeeReader(io.LimitReader(conn, maxText), &all))
	var line []byte
	first, err := r.Peek(1)
	if err == nil && first[0] == greetingStart[0] {
		line, err = r.ReadBytes('\n')
	}
	if !stop() {
		return nil, "", ErrSilent
	}
	var info struct {
		Name string `json:"server_name"`
	}
	_ = json.Unmarshal(bytes.TrimPrefix(line, []byte(greetingStart)), &info) // any other line names no directory
	if escaped, ok := strings.CutPrefix(info.Name, namePrefix); ok {
		dir, _ = url.PathUnescape(escaped)
	}
	return all.Bytes(), dir, err
}

// readTicket returns the ticket for addr from the file in dir, and the names of the ports that the file lists. running tells whether a
// running node of this user holds the file. dir comes from a listener, so it may be any text.
func readTicket(dir, addr string) (t Ticket, running bool, ports []string) {
	if !filepath.IsAbs(dir) || len(filepath.VolumeName(dir)) > len("C:") { // Windows would sign in to the host of a network path
		return t, false, nil
	}
	name := filepath.Join(dir, FileName)
	if info, err := os.Lstat(name); err != nil || !info.Mode().IsRegular() {
		return t, false, nil
	}
	f, err := os.OpenFile(name, readFlags, 0)
	if err != nil {
		return t, false, nil
	}
	defer f.Close()
	text, _ := io.ReadAll(io.LimitReader(f, maxText)) // a partial read yields fewer lines
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) > 2 && strings.HasSuffix(line, "\n") {
			ports = append(ports, fields[0])
			if slices.Contains(fields[2:], addr) {
				t = Ticket{fields[1], dir, addr}
			}
		}
	}
	return t, isHeldByOwnNode(f), ports
}
