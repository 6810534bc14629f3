package cluster

import (
	"bytes"
	"context"
	"io"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/tidemill/tidemill/internal/net/owner"
)

// A token travels between these bytes, ahead of a packet or of a connection's data. memberlist never sends tokenStart first.
const (
	tokenStart = '!'
	tokenEnd   = '\n'
	maxToken   = 128 // longest token, in bytes
)

// tcpTimeout limits a connection to another member.
const tcpTimeout = 3 * time.Second

// guardedTransport passes on only the packets and connections that its port admits, and shows other members their tokens.
type guardedTransport struct {
	*transport
	port    *owner.Port
	packets chan *memberlist.Packet
	streams chan net.Conn

	stopping, stopped chan struct{} // closed before and after the sockets
	stop              func() error

	mu      sync.Mutex
	tickets map[string]owner.Ticket // the last ticket for each member's address; guarded by mu
}

func guardTransport(t *transport, port *owner.Port) *guardedTransport {
	g := &guardedTransport{
		transport: t, port: port, packets: make(chan *memberlist.Packet), streams: make(chan net.Conn),
		stopping: make(chan struct{}), stopped: make(chan struct{}), tickets: map[string]owner.Ticket{},
	}
	g.stop = sync.OnceValue(func() error {
		close(g.stopping)
		defer close(g.stopped)
		return t.Shutdown()
	})
	go g.receive()
	return g
}

// Shutdown implements memberlist.Transport.
func (g *guardedTransport) Shutdown() error { return g.stop() }

// PacketCh implements memberlist.Transport.
func (g *guardedTransport) PacketCh() <-chan *memberlist.Packet { return g.packets }

// StreamCh implements memberlist.Transport.
func (g *guardedTransport) StreamCh() <-chan net.Conn { return g.streams }

// receive checks incoming packets and connections until the sockets are closed.
func (g *guardedTransport) receive() {
	for {
		select {
		case <-g.stopped:
			return
		case conn := <-g.transport.StreamCh():
			go g.admit(conn)
		case p := <-g.transport.PacketCh():
			r := bytes.NewReader(p.Buf)
			token, first := readToken(r)
			if g.port.Check(token) != nil {
				continue
			}
			p.Buf = p.Buf[len(p.Buf)-r.Len()-len(first):]
			select {
			case g.packets <- p:
			case <-g.stopping:
			}
		}
	}
}

// admit hands a connection to memberlist, or closes it.
func (g *guardedTransport) admit(accepted net.Conn) {
	_ = accepted.SetDeadline(time.Now().Add(tcpTimeout)) // fails only on a closed connection
	if conn, err := g.port.Answer(accepted); err == nil {
		token, first := readToken(conn)
		if g.port.Check(token) == nil {
			select {
			case g.streams <- owner.Rewind(conn, first):
				return
			case <-g.stopping:
			}
		}
	}
	accepted.Close()
}

// readToken reads the token at the start of r. If there is none, it returns the byte that it has read instead.
func readToken(r io.Reader) (token string, first []byte) {
	b := make([]byte, maxToken)
	n, _ := io.ReadFull(r, b[:1])
	if b[0] != tokenStart {
		return "", b[:n]
	}
	for i := range b {
		if _, err := io.ReadFull(r, b[i:i+1]); err != nil || b[i] == tokenEnd {
			return string(b[:i]), nil
		}
	}
	return "", nil
}

// withToken returns data behind the ticket's token, if it has one.
func withToken(t owner.Ticket, data []byte) []byte {
	if t.Token == "" {
		return data
	}
	return append([]byte(string(tokenStart)+t.Token+string(tokenEnd)), data...)
}

// needsNoToken reports whether a member can be addressed without asking for its token. An open node assumes that of other machines.
func (g *guardedTransport) needsNoToken(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	return g.port.IsOpen() && !net.ParseIP(host).IsLoopback()
}

// connect dials a member, and remembers its ticket. A closed node talks only to nodes of its own user.
func (g *guardedTransport) connect(addr string, timeout time.Duration) (net.Conn, owner.Ticket, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	dial := func(_ context.Context, addr string) (net.Conn, error) { return g.transport.DialTimeout(addr, timeout) }
	conn, t, err := owner.Caller{Strict: !g.port.IsOpen()}.Dial(ctx, dial, addr)
	g.mu.Lock()
	defer g.mu.Unlock()
	if t.Token != "" {
		g.tickets[addr] = t
	} else if err == nil {
		delete(g.tickets, addr)
	}
	return conn, t, err
}

// DialTimeout implements memberlist.Transport.
func (g *guardedTransport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	if g.needsNoToken(addr) {
		return g.transport.DialTimeout(addr, timeout)
	}
	conn, t, err := g.connect(addr, timeout)
	if err == nil {
		_, _ = conn.Write(withToken(t, nil)) // a failure shows in the next write
	}
	return conn, err
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (g *guardedTransport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return g.DialTimeout(a.Addr, timeout)
}

// WriteTo implements memberlist.Transport. It does not wait for a member whose token it has to ask for.
func (g *guardedTransport) WriteTo(b []byte, addr string) (time.Time, error) {
	g.mu.Lock()
	t := g.tickets[addr]
	g.mu.Unlock()
	if t.Current() || g.needsNoToken(addr) {
		return g.transport.WriteTo(withToken(t, b), addr)
	}
	go func(b []byte) {
		if conn, t, err := g.connect(addr, tcpTimeout); err == nil {
			conn.Close()
			_, _ = g.transport.WriteTo(withToken(t, b), addr) // memberlist expects packets to get lost
		}
	}(bytes.Clone(b))
	return time.Now(), nil
}

// WriteToAddress implements memberlist.NodeAwareTransport.
func (g *guardedTransport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	return g.WriteTo(b, a.Addr)
}
