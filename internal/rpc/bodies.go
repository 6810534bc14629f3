package rpc

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/tidemill/tidemill"
)

// SmallBody is how many bytes a message or body has room for however large the others are, and BodyRate how many bytes of a larger
// one have to come in a second, after BodyGrace.
const (
	SmallBody = 64 << 10
	BodyRate  = 64 << 10
	BodyGrace = 10 * time.Second
)

// Bodies bounds what requests take in memory, from their first byte until they are answered: gRPC's messages on the connections of
// Listen, and what others count by Add. gRPC reads a message whole before anybody sees it, and says its length to nobody; so the
// bytes are counted where they come in.
type Bodies struct {
	most int64
	held atomic.Int64

	mu    sync.Mutex
	conns map[*bodyConn]struct{}
}

// NewBodies returns an account of at most so many bytes.
func NewBodies(most int64) *Bodies { return &Bodies{most: most, conns: map[*bodyConn]struct{}{}} }

// Held returns how many bytes are taken.
func (b *Bodies) Held() int64 { return b.held.Load() }

// errCrowded is a message for which there is no room, and crowded what its sender is answered.
var (
	errCrowded = fmt.Errorf("other requests with large bodies are being answered, try again: %w", tidemill.ErrUnavailable)
	crowded    = status.Convert(ToStatus(errCrowded))
)

// Add counts n more bytes, or with n below 0 gives some back. They are counted also where the answer is tidemill.ErrUnavailable:
// there is no room for them, and the caller gives them back soon.
func (b *Bodies) Add(n int64) error {
	if b.held.Add(n) <= b.most || n <= 0 {
		return nil
	}
	b.relieve()
	if b.held.Load() <= b.most {
		return nil
	}
	return errCrowded
}

// relieve gives up the messages that come too slowly.
func (b *Bodies) relieve() {
	b.mu.Lock()
	all := make([]*bodyConn, 0, len(b.conns))
	for c := range b.conns {
		all = append(all, c)
	}
	b.mu.Unlock()
	now := time.Now()
	for _, c := range all {
		c.cut(func(r *reading) bool {
			return now.After(r.began.Add(BodyGrace + time.Duration(c.held)*time.Second/BodyRate))
		})
	}
}

// Listen counts what comes on the connections of lis.
func (b *Bodies) Listen(lis net.Listener) net.Listener { return &bodyListener{lis, b} }

type bodyListener struct {
	net.Listener
	b *Bodies
}

func (l *bodyListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &bodyConn{Conn: conn, b: l.b}
	l.b.mu.Lock()
	l.b.conns[c] = struct{}{}
	l.b.mu.Unlock()
	return c, nil
}

// bodyConn knows how much has come on a connection that belongs to no whole message yet.
type bodyConn struct {
	net.Conn
	b *Bodies

	mu       sync.Mutex
	readings []*reading // messages that are awaited
	came     int64      // bytes, while any were
	held     int64      // of them, those that no whole message has taken
}

// bodyAddr leads from a call to its connection.
type bodyAddr struct {
	net.Addr
	conn *bodyConn
}

// Connection tells one from others.
func (a bodyAddr) Connection() any { return a.conn }

// RemoteAddr is what gRPC tells of the peer.
func (c *bodyConn) RemoteAddr() net.Addr { return bodyAddr{c.Conn.RemoteAddr(), c} }

// Read implements net.Conn.
func (c *bodyConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n <= 0 {
		return n, err
	}
	c.mu.Lock()
	waits, over := int64(len(c.readings)), false
	if waits > 0 {
		c.came += int64(n)
		c.held += int64(n)
		over = c.b.held.Add(int64(n)) > c.b.most && c.held > SmallBody*(waits+1)
	}
	c.mu.Unlock()
	if over {
		if c.b.relieve(); c.b.held.Load() > c.b.most {
			c.cut(func(*reading) bool { return true }) // who sends more than there is room for is refused, and nobody else
		}
	}
	return n, err
}

// Close implements net.Conn.
func (c *bodyConn) Close() error {
	c.b.mu.Lock()
	delete(c.b.conns, c)
	c.b.mu.Unlock()
	c.mu.Lock()
	c.release(c.held)
	c.mu.Unlock()
	return c.Conn.Close()
}

// release gives n bytes back. The caller holds mu.
func (c *bodyConn) release(n int64) {
	c.held -= n
	c.b.held.Add(-n)
}

// cut refuses the calls whose message is awaited and that f names. Their bytes leave the connection's account before the client
// hears of it, so that its next call is not refused for them.
func (c *bodyConn) cut(f func(*reading) bool) {
	c.mu.Lock()
	var cut []*reading
	c.readings = slices.DeleteFunc(c.readings, func(r *reading) bool {
		if !f(r) {
			return false
		}
		r.cut.Store(true)
		cut = append(cut, r)
		return true
	})
	if len(cut) > 0 && len(c.readings) == 0 {
		cut[0].left, c.held = c.held, 0
	}
	c.mu.Unlock()
	for _, r := range cut {
		_ = r.call.WriteStatus(crowded) // it fails where the connection has ended
	}
}

// answerable is what gRPC has for a call on a connection, as handlers find it in their context.
type answerable interface{ WriteStatus(*status.Status) error }

// reading is a call whose messages are counted.
type reading struct {
	call answerable
	conn *bodyConn
	cut  atomic.Bool

	// Of the message that is awaited.
	began time.Time
	from  int64 // what had come by then
	left  int64 // bytes that stay in memory after a cut, until the handler has noticed it
	in    sized
}

// readingOf returns nil for a call on another connection than those of Listen.
func readingOf(ctx context.Context) *reading {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return nil
	}
	addr, ok := p.Addr.(bodyAddr)
	if !ok {
		return nil
	}
	call, ok := grpc.ServerTransportStreamFromContext(ctx).(answerable)
	if !ok {
		return nil
	}
	return &reading{call: call, conn: addr.conn}
}

// sized is a message that notes how long it was, and counts what it takes beyond that before it is decoded.
type sized struct {
	message any
	bytes   int64
	all     *Bodies
	grown   int64
	refused error // it was not decoded
}

// grow counts n more bytes, and reports whether there is room for them.
func (s *sized) grow(n int64) bool {
	if s.bytes+n > s.all.most {
		s.refused = tidemill.Invalid("decoded the message takes about %d MiB, more than all requests may have", "send smaller batches, and tensors as bytes", (s.bytes+n)>>20)
		return false
	}
	s.grown = n
	s.refused = s.all.Add(n)
	return s.refused == nil
}

// receive reads a message by f, and returns how many bytes the caller gives back when it is answered.
func (r *reading) receive(m any, f func(any) error) (held int64, err error) {
	c := r.conn
	c.mu.Lock()
	r.began, r.from, r.in = time.Now(), c.came, sized{message: m, all: c.b}
	c.readings = append(c.readings, r)
	c.mu.Unlock()
	err = f(&r.in)
	c.mu.Lock()
	if at := slices.Index(c.readings, r); at >= 0 {
		c.readings = slices.Delete(c.readings, at, at+1)
	}
	if len(c.readings) == 0 {
		c.release(c.held) // those of calls that were given up too
	} else if r.left == 0 {
		c.release(min(c.held, r.in.bytes, c.came-r.from))
	}
	c.b.held.Add(-r.left)
	r.left = 0
	c.mu.Unlock()
	size, grown := r.in.bytes, r.in.grown
	if err == nil {
		err = ToStatus(r.in.refused)
	}
	r.in = sized{}
	if r.cut.Load() {
		err = crowded.Err()
	}
	if err != nil || size <= SmallBody {
		c.b.held.Add(-grown)
		return 0, err
	}
	if err := c.b.Add(size); err != nil {
		c.b.held.Add(-size - grown)
		return 0, ToStatus(err)
	}
	return size + grown, nil
}

// Counted returns a service whose messages are counted on the connections of a Listen.
func Counted(d *grpc.ServiceDesc) *grpc.ServiceDesc {
	out := *d
	out.Methods = slices.Clone(d.Methods)
	for i := range out.Methods {
		handle := d.Methods[i].Handler
		out.Methods[i].Handler = func(srv any, ctx context.Context, dec func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
			r := readingOf(ctx)
			if r == nil {
				return handle(srv, ctx, dec, interceptor)
			}
			var held int64
			defer func() { r.conn.b.held.Add(-held) }()
			return handle(srv, ctx, func(m any) (err error) {
				held, err = r.receive(m, dec)
				return err
			}, interceptor)
		}
	}
	out.Streams = slices.Clone(d.Streams)
	for i := range out.Streams {
		handle := d.Streams[i].Handler
		out.Streams[i].Handler = func(srv any, stream grpc.ServerStream) error {
			r := readingOf(stream.Context())
			if r == nil {
				return handle(srv, stream)
			}
			s := &countedStream{ServerStream: stream, r: r}
			defer func() { r.conn.b.held.Add(-s.held) }()
			return handle(srv, s)
		}
	}
	return &out
}

// countedStream counts one message at a time.
type countedStream struct {
	grpc.ServerStream
	r    *reading
	held int64
}

func (s *countedStream) RecvMsg(m any) (err error) {
	s.r.conn.b.held.Add(-s.held)
	s.held, err = s.r.receive(m, s.ServerStream.RecvMsg)
	return err
}
