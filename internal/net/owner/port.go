package owner

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/tidemill/tidemill"
)

// FileName is the name of the file of tokens in a data directory. Each line has a port's name, its token and its addresses, separated by
// spaces.
const FileName = "tokens"

// StreamPort is the name of the embedded stream's port.
const StreamPort = "stream"

// SharedToken returns the token that the nodes with a gossip key have in common, or "" if there is no key.
func SharedToken(gossipKey []byte) string {
	if len(gossipKey) == 0 {
		return ""
	}
	h := hmac.New(sha256.New, gossipKey)
	h.Write([]byte("tidemill token"))
	return hex.EncodeToString(h.Sum(nil))
}

// File is the file of tokens of a running node. A nil File stands for a node with certificates.
type File struct {
	file *os.File
	dir  string // absolute path of the data directory
}

// Create replaces the file of tokens in a data directory, whose lock the caller holds. The file is never synced, because its tokens end
// with the process. The caller must call Close before it closes the ports.
func Create(dir string) (*File, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	name := filepath.Join(dir, FileName)
	if err := os.Remove(name); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	if err := lock(f); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &File{f, dir}, nil
}

// Close tells other nodes that the ports are about to close. It may be called more than once.
func (f *File) Close() {
	if f != nil {
		_ = f.file.Close() // every write has been checked
	}
}

// Remove deletes the file, once the ports are closed.
func (f *File) Remove() { _ = os.Remove(f.file.Name()) } // a file that stays has only worthless tokens

// Policy says which callers a port admits besides those with its token. The zero value admits no others.
type Policy struct {
	Open   bool   // all callers are admitted
	Shared string // a SharedToken that is admitted, or ""
}

// Port guards one port of a node. A nil Port admits every caller, and answers no question. Its methods may run concurrently.
type Port struct {
	file        *File
	name, token string
	policy      Policy
}

// NewPort returns a port with a new token, or nil if f is nil.
func (f *File) NewPort(name string, policy Policy) *Port {
	if f == nil {
		return nil
	}
	return &Port{f, name, rand.Text(), policy}
}

// Announce adds the port to the file, once it is bound to the address bound. advertised is the address that callers are told to dial,
// which may be that of a proxy.
func (p *Port) Announce(bound, advertised string) error {
	if p == nil {
		return nil
	}
	fields := []string{p.name, p.token, bound}
	if advertised != bound {
		fields = append(fields, advertised)
	}
	if host, port, _ := net.SplitHostPort(bound); net.ParseIP(host).IsUnspecified() {
		own, err := net.InterfaceAddrs()
		if err != nil {
			return err
		}
		for _, a := range own {
			if n, ok := a.(*net.IPNet); ok {
				fields = append(fields, net.JoinHostPort(n.IP.String(), port))
			}
		}
	}
	_, err := p.file.file.WriteString(strings.Join(fields, " ") + "\n")
	return err
}

// IsOpen reports whether the port admits callers without a token.
func (p *Port) IsOpen() bool { return p == nil || p.policy.Open }

// ErrNotOwner is the refusal of a caller without a port's token.
var ErrNotOwner = fmt.Errorf("only a user who can read the node's data directory may do this; run the command as the node's user on its machine, with a program of the node's release: %w", tidemill.ErrDenied)

// Check returns ErrNotOwner unless the port admits a caller that shows token.
func (p *Port) Check(token string) error {
	matches := func(want string) bool { return subtle.ConstantTimeCompare([]byte(token), []byte(want)) == 1 }
	if p.IsOpen() || matches(p.token) || (p.policy.Shared != "" && matches(p.policy.Shared)) {
		return nil
	}
	return ErrNotOwner
}

// A port's greeting has the form of the line INFO of NATS, because that is the only text that the stream's port can send.
const (
	greetingStart = "INFO "
	namePrefix    = "tidemill:"
	// question asks for the greeting. It is as long as the preface of HTTP/2, so that other servers refuse it without waiting for more.
	question = "? where are the tokens\r\n\r\n"
)

// ServerName returns the name by which the port's greeting tells callers the data directory.
func (p *Port) ServerName() string {
	if p == nil {
		return "tidemill"
	}
	return namePrefix + url.PathEscape(p.file.dir)
}

// Answer reads the first byte of an accepted connection. If the caller asks for the greeting, Answer sends it and returns io.EOF.
// Otherwise it returns a connection on which that byte is still unread. The caller sets the deadline, and closes conn.
func (p *Port) Answer(conn net.Conn) (net.Conn, error) {
	head := make([]byte, len(question))
	if _, err := io.ReadFull(conn, head[:1]); err != nil {
		return nil, err
	}
	if head[0] != question[0] {
		return Rewind(conn, head[:1]), nil
	}
	if _, err := io.ReadFull(conn, head[1:]); err != nil { // unread bytes would turn the close into a reset
		return nil, err
	}
	_, _ = fmt.Fprintf(conn, "%s{\"server_name\":%q}\r\n", greetingStart, p.ServerName()) // fails only if the caller has gone
	return nil, io.EOF
}

// Rewind returns a connection that yields the bytes in read again, and then the rest of conn.
func Rewind(conn net.Conn, read []byte) net.Conn { return &rewoundConn{conn, read} }

type rewoundConn struct {
	net.Conn
	unread []byte
}

func (c *rewoundConn) Read(b []byte) (int, error) {
	if len(c.unread) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}
