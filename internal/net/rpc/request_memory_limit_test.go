package rpc

import (
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemill/tidemill"
)

// fakeCall is a call that records the status with which it is ended.
type fakeCall struct{ with chan *status.Status }

func (a *fakeCall) WriteStatus(s *status.Status) error {
	a.with <- s
	return nil
}

// A stalled message keeps its memory until another request needs it, and is then aborted.
func TestStalledMessagesGiveWay(t *testing.T) {
	b := NewRequestMemoryLimiter(1 << 20)
	c := &memoryMeteredConn{b: b}
	b.conns[c] = struct{}{}
	call := &fakeCall{with: make(chan *status.Status, 1)}
	r := &memoryMeteredCall{call: call, conn: c}
	awaited, ended := make(chan struct{}), make(chan error)
	go func() {
		_, err := r.receive(nil, func(any) error {
			close(awaited)
			return (<-call.with).Err()
		})
		ended <- err
	}()
	<-awaited
	come := func(n int64, since time.Duration) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.came, c.held, r.began = c.came+n, c.held+n, time.Now().Add(-since)
		b.held.Add(n)
	}
	come(1<<20, time.Second)
	if err := b.Add(1); !errors.Is(err, tidemill.ErrUnavailable) || r.cut.Load() != nil {
		t.Errorf("a message that comes at a good pace: %v, given up %v", err, r.cut.Load())
	}
	come(0, time.Hour)
	if err := b.Add(1); err != nil && !errors.Is(err, tidemill.ErrUnavailable) { // err is nil if the stalled message has already been aborted
		t.Errorf("while it is given up: %v", err)
	}
	if err := <-ended; status.Code(err) != codes.Unavailable {
		t.Errorf("the message ends with %v", err)
	}
	if err := b.Add(1 << 19); err != nil || b.Held() != 2+1<<19 {
		t.Errorf("afterwards: %v, %d bytes held", err, b.Held())
	}
}

// endless is a connection that fills every read.
type endless struct{ net.Conn }

func (endless) Read(p []byte) (int, error) { return len(p), nil }

// A client may make its next call as soon as it receives a refusal, before the refused call's handler has run again.
// The new call must not be refused for the old call's bytes.
func TestTheCallAfterARefusalIsNotRefusedForIt(t *testing.T) {
	b := NewRequestMemoryLimiter(1 << 20)
	c := &memoryMeteredConn{Conn: endless{}, b: b}
	b.conns[c] = struct{}{}
	come := func(n int) {
		if _, err := c.Read(make([]byte, n)); err != nil {
			t.Error(err)
		}
	}
	call := func() *memoryMeteredCall {
		return &memoryMeteredCall{call: &fakeCall{with: make(chan *status.Status, 1)}, conn: c}
	}
	_, err := call().receive(nil, func(any) error {
		come(2 << 20)
		if held := b.Held(); held != 2<<20 {
			t.Errorf("%d bytes are counted while the refused call still has 2 MiB", held)
		}
		if _, err := call().receive(nil, func(any) error { come(100); return nil }); err != nil {
			t.Errorf("the small call: %v", err)
		}
		return nil
	})
	if status.Code(err) != codes.Unavailable || b.Held() != 0 {
		t.Errorf("the large call ends with %v, and %d bytes are held", err, b.Held())
	}
}

// A unary call ends once its message falls below the rate, even if no other request needs its memory.
func TestStalledCallsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &memoryMeteredConn{Conn: endless{}, b: NewRequestMemoryLimiter(1 << 20)}
		call := &fakeCall{with: make(chan *status.Status, 1)}
		r, began := &memoryMeteredCall{call: call, conn: c}, time.Now()
		stop := r.abortIfStalled()
		defer stop()
		_, err := r.receive(nil, func(any) error {
			c.Read(make([]byte, 5*BodyRate))
			return (<-call.with).Err()
		})
		if took := time.Since(began); status.Code(err) != codes.DeadlineExceeded || took != BodyGrace+5*time.Second || c.b.Held() != 0 {
			t.Errorf("after %v: %v, with %d bytes held", took, err, c.b.Held())
		}
	})
}
