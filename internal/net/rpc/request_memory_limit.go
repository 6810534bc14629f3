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
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/tidemill/tidemill"
)

// # Request memory
//
// The gRPC library buffers a whole message, up to 64 MiB per call, before Tidemill's code sees it. A half-sent message would hold that
// memory forever.
//
// When the budget is used up, slow messages of streams are dropped first. Next, large messages are refused with UNAVAILABLE or 503. A
// connection that buffers at most 64 KiB per call is never refused.
//
// A few bytes can decode to a large tensor, so requests also count by their decoded size (estimate_decoded_size.go), which has the same
// limit as a body.
//
// Rejected:
//   - Counting in the library's buffer pool. The pool cannot refuse, and buffers of abandoned calls never return to it.
//   - Serving gRPC through Go's HTTP server. Small requests take several times the CPU time.
//
// Limits. Messages are not counted during decompression; one per CPU is decompressed at a time, each up to 64 MiB. Refusing a half-read
// call relies on an internal method of the gRPC library. Without that method, messages are not counted, and a test fails.

// SmallBody is the size in bytes up to which a message or body is always accepted, however much memory other requests
// use. After BodyGrace, a larger one must arrive at BodyRate bytes per second or more.
const (
	SmallBody = 64 << 10
	BodyRate  = 64 << 10
	BodyGrace = 10 * time.Second
)

// Bodies limits the memory that requests use, from their first byte until they are answered. It counts gRPC messages on
// the connections of Listen, and any bytes reported through Add. gRPC reads a whole message before a handler sees it,
// and does not expose its length, so the bytes are counted as they arrive on the connection.
type Bodies struct {
	limit int64
	held  atomic.Int64

	mu    sync.Mutex
	conns map[*memoryMeteredConn]struct{}
}

// NewRequestMemoryLimiter returns a Bodies that lets requests use the given number of bytes in total.
func NewRequestMemoryLimiter(most int64) *Bodies {
	return &Bodies{limit: most, conns: map[*memoryMeteredConn]struct{}{}}
}

// Held returns the number of bytes in use.
func (b *Bodies) Held() int64 { return b.held.Load() }

// errOverLimit is the error for a message that exceeds the memory limit, and overLimitStatus is its gRPC status.
var (
	errOverLimit    = fmt.Errorf("other requests with large bodies are being answered, try again: %w", tidemill.ErrUnavailable)
	overLimitStatus = status.Convert(ToStatus(errOverLimit))
)

// stalledStatus ends a call whose request arrives more slowly than BodyRate.
var stalledStatus = status.New(codes.DeadlineExceeded, "the request came too slowly")

// Add counts n more bytes, or releases bytes if n is negative. It returns tidemill.ErrUnavailable if the limit is
// exceeded. The bytes are counted even then, and the caller must release them soon.
func (b *Bodies) Add(n int64) error {
	if b.held.Add(n) <= b.limit || n <= 0 {
		return nil
	}
	b.abortSlowMessages()
	if b.held.Load() <= b.limit {
		return nil
	}
	return errOverLimit
}

// abortSlowMessages aborts the messages that arrive more slowly than BodyRate.
func (b *Bodies) abortSlowMessages() {
	b.mu.Lock()
	all := make([]*memoryMeteredConn, 0, len(b.conns))
	for c := range b.conns {
		all = append(all, c)
	}
	b.mu.Unlock()
	now := time.Now()
	for _, c := range all {
		c.abortWaitingCalls(overLimitStatus, func(r *memoryMeteredCall) bool {
			return now.After(r.began.Add(BodyGrace + time.Duration(c.held)*time.Second/BodyRate))
		})
	}
}

// Listen wraps lis so that the bytes received on its connections are counted.
func (b *Bodies) Listen(lis net.Listener) net.Listener {
	return &memoryMeteredListener{lis, b}
}

type memoryMeteredListener struct {
	net.Listener
	b *Bodies
}

func (l *memoryMeteredListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &memoryMeteredConn{Conn: conn, b: l.b}
	l.b.mu.Lock()
	l.b.conns[c] = struct{}{}
	l.b.mu.Unlock()
	return c, nil
}

// memoryMeteredConn is a connection that counts the received bytes which are not yet part of a complete message.
type memoryMeteredConn struct {
	net.Conn
	b *Bodies

	mu       sync.Mutex
	readings []*memoryMeteredCall // calls that are waiting for a message
	came     int64                // total bytes received while any call was waiting
	held     int64                // received bytes not yet attributed to a complete message
}

// memoryMeteredConnAddr is a peer address that links a call to its connection.
type memoryMeteredConnAddr struct {
	net.Addr
	conn *memoryMeteredConn
}

// Connection returns a value that identifies the connection.
func (a memoryMeteredConnAddr) Connection() any { return a.conn }

// RemoteAddr returns a memoryMeteredConnAddr, which gRPC passes to handlers as the peer's address.
func (c *memoryMeteredConn) RemoteAddr() net.Addr {
	return memoryMeteredConnAddr{c.Conn.RemoteAddr(), c}
}

// Read implements net.Conn.
func (c *memoryMeteredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n <= 0 {
		return n, err
	}
	c.mu.Lock()
	waits, over := int64(len(c.readings)), false
	if waits > 0 {
		c.came += int64(n)
		c.held += int64(n)
		over = c.b.held.Add(int64(n)) > c.b.limit && c.held > SmallBody*(waits+1)
	}
	c.mu.Unlock()
	if over {
		c.b.abortSlowMessages()
		if c.b.held.Load() > c.b.limit {
			c.abortWaitingCalls(overLimitStatus, func(*memoryMeteredCall) bool { return true }) // refuse only the calls on the connection that exceeds the limit
		}
	}
	return n, err
}

// Close implements net.Conn.
func (c *memoryMeteredConn) Close() error {
	c.b.mu.Lock()
	delete(c.b.conns, c)
	c.b.mu.Unlock()
	c.mu.Lock()
	c.releaseBytes(c.held)
	c.mu.Unlock()
	return c.Conn.Close()
}

// releaseBytes subtracts n bytes from the counts. The caller holds mu.
func (c *memoryMeteredConn) releaseBytes(n int64) {
	c.held -= n
	c.b.held.Add(-n)
}

// abortWaitingCalls aborts each call that is waiting for a message and for which f returns true. The bytes of the aborted calls are
// removed from the connection's count before the client sees the refusal, so that they do not cause its next call to be
// refused too.
func (c *memoryMeteredConn) abortWaitingCalls(why *status.Status, f func(*memoryMeteredCall) bool) {
	c.mu.Lock()
	var cut []*memoryMeteredCall
	c.readings = slices.DeleteFunc(c.readings, func(r *memoryMeteredCall) bool {
		if !f(r) {
			return false
		}
		r.cut.Store(why)
		cut = append(cut, r)
		return true
	})
	if len(cut) > 0 && len(c.readings) == 0 {
		cut[0].left, c.held = c.held, 0
	}
	c.mu.Unlock()
	for _, r := range cut {
		_ = r.call.WriteStatus(why) // this fails only if the connection has already ended
	}
}

// grpcStatusWriter is the part of gRPC's transport stream that ends a call. Handlers find that stream in their context.
type grpcStatusWriter interface{ WriteStatus(*status.Status) error }

// A memoryMeteredCall holds the state of one gRPC call whose incoming messages count against the memory limit.
type memoryMeteredCall struct {
	call grpcStatusWriter
	conn *memoryMeteredConn
	cut  atomic.Pointer[status.Status] // status with which the call was aborted, or nil

	// These fields describe the message that is being received.
	began time.Time
	from  int64 // the connection's count of received bytes when the wait for the message began
	left  int64 // bytes of an aborted message that stay in memory until the handler notices the abort
	in    memoryMeteredMessage
}

// newMemoryMeteredCall returns a new reading for the call in ctx, or nil if the call's connection does not come from Listen.
func newMemoryMeteredCall(ctx context.Context) *memoryMeteredCall {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return nil
	}
	addr, ok := p.Addr.(memoryMeteredConnAddr)
	if !ok {
		return nil
	}
	call, ok := grpc.ServerTransportStreamFromContext(ctx).(grpcStatusWriter)
	if !ok {
		return nil
	}
	return &memoryMeteredCall{call: call, conn: addr.conn}
}

// memoryMeteredMessage is a wrapper around a message that is being received. It records the message's wire size, and reserves the
// extra memory for decoding before the message is decoded.
type memoryMeteredMessage struct {
	message any
	bytes   int64
	all     *Bodies
	grown   int64
	refused error // set if the message was refused instead of decoded
}

// reserveBytes counts n more bytes, and reports whether they fit within the limit.
func (s *memoryMeteredMessage) reserveBytes(n int64) bool {
	if s.bytes+n > s.all.limit {
		s.refused = tidemill.Invalid("when decoded the message takes about %d MiB, more than all requests may have", "send smaller batches, and tensors as bytes", (s.bytes+n)>>20)
		return false
	}
	s.grown = n
	s.refused = s.all.Add(n)
	return s.refused == nil
}

// receive reads a message with f. It returns the number of bytes that the caller must release once the call is
// answered.
func (r *memoryMeteredCall) receive(m any, f func(any) error) (held int64, err error) {
	c := r.conn
	c.mu.Lock()
	r.began, r.from, r.in = time.Now(), c.came, memoryMeteredMessage{message: m, all: c.b}
	c.readings = append(c.readings, r)
	c.mu.Unlock()
	err = f(&r.in)
	c.mu.Lock()
	if at := slices.Index(c.readings, r); at >= 0 {
		c.readings = slices.Delete(c.readings, at, at+1)
	}
	if len(c.readings) == 0 {
		c.releaseBytes(c.held) // this also releases the bytes of aborted calls
	} else if r.left == 0 {
		c.releaseBytes(min(c.held, r.in.bytes, c.came-r.from))
	}
	c.b.held.Add(-r.left)
	r.left = 0
	c.mu.Unlock()
	size, grown := r.in.bytes, r.in.grown
	if err == nil {
		err = ToStatus(r.in.refused)
	}
	r.in = memoryMeteredMessage{}
	if why := r.cut.Load(); why != nil {
		err = why.Err()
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

// abortIfStalled aborts the call once its connection delivers less than BodyRate while the call waits for its message, until stop is
// called. It is for unary calls, because a stream may rightly wait for long.
func (r *memoryMeteredCall) abortIfStalled() (stop func() bool) {
	c := r.conn
	var timer *time.Timer
	c.mu.Lock()
	defer c.mu.Unlock()
	timer = time.AfterFunc(BodyGrace, func() {
		c.abortWaitingCalls(stalledStatus, func(waiting *memoryMeteredCall) bool {
			if waiting != r {
				return false
			}
			left := time.Until(r.began.Add(BodyGrace + time.Duration(c.came-r.from)*time.Second/BodyRate))
			if left > 0 {
				timer.Reset(left)
			}
			return left <= 0
		})
	})
	return timer.Stop
}

// MemoryMeteredService returns a copy of a service description whose messages are counted on connections from Bodies.Listen.
func MemoryMeteredService(d *grpc.ServiceDesc) *grpc.ServiceDesc {
	out := *d
	out.Methods = slices.Clone(d.Methods)
	for i := range out.Methods {
		handle := d.Methods[i].Handler
		out.Methods[i].Handler = func(srv any, ctx context.Context, dec func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
			r := newMemoryMeteredCall(ctx)
			if r == nil {
				return handle(srv, ctx, dec, interceptor)
			}
			var held int64
			defer func() { r.conn.b.held.Add(-held) }()
			return handle(srv, ctx, func(m any) (err error) {
				stop := r.abortIfStalled()
				defer stop()
				held, err = r.receive(m, dec)
				return err
			}, interceptor)
		}
	}
	out.Streams = slices.Clone(d.Streams)
	for i := range out.Streams {
		handle := d.Streams[i].Handler
		out.Streams[i].Handler = func(srv any, stream grpc.ServerStream) error {
			r := newMemoryMeteredCall(stream.Context())
			if r == nil {
				return handle(srv, stream)
			}
			s := &memoryMeteredStream{ServerStream: stream, r: r}
			defer func() { r.conn.b.held.Add(-s.held) }()
			return handle(srv, s)
		}
	}
	return &out
}

// memoryMeteredStream counts a stream's most recent message, and releases it when the next one is requested.
type memoryMeteredStream struct {
	grpc.ServerStream
	r    *memoryMeteredCall
	held int64
}

func (s *memoryMeteredStream) RecvMsg(m any) (err error) {
	s.r.conn.b.held.Add(-s.held)
	s.held, err = s.r.receive(m, s.ServerStream.RecvMsg)
	return err
}
