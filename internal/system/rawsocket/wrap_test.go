package rawsocket

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"testing"
	"time"
)

// connect returns the two ends of a connection. The first is wrapped.
func connect(t *testing.T) (wrapped net.Conn, peer *net.TCPConn) {
	t.Helper()
	lis, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer lis.Close()
	c, err := new(net.Dialer).DialContext(t.Context(), "tcp", lis.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	if peer, err = lis.AcceptTCP(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = c.Close(), peer.Close() })
	return Wrap(c), peer
}

// One write of more bytes than the sockets hold comes back whole, followed by the end of the stream.
func TestBytesArriveWhole(t *testing.T) {
	c, peer := connect(t)
	sent := make([]byte, 32<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
	done := make(chan error, 2)
	go func() {
		_, err := io.CopyN(peer, peer, int64(len(sent)))
		done <- errors.Join(err, peer.Close())
	}()
	go func() {
		n, err := c.Write(sent)
		if err == nil && n != len(sent) {
			err = io.ErrShortWrite
		}
		done <- err
	}()
	got, err := io.ReadAll(c)
	if err := errors.Join(err, <-done, <-done); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("%d of %d bytes came back: %v", len(got), len(sent), err)
	}
}

func TestFailuresAreThoseOfPackageNet(t *testing.T) {
	c, peer := connect(t)
	buffer := make([]byte, 32<<20)
	_ = c.SetDeadline(time.Now().Add(20 * time.Millisecond))
	if n, err := c.Write(buffer); n == len(buffer) || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a write that nobody reads: %d bytes, %v", n, err)
	}
	if _, err := c.Read(buffer); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a read after the deadline: %v", err)
	}

	_ = c.SetDeadline(time.Time{})
	if err := errors.Join(peer.SetLinger(0), peer.Close()); err != nil {
		t.Fatal(err)
	}
	var reset *net.OpError
	if _, err := c.Read(buffer); !errors.As(err, &reset) || reset.Op != "read" || reset.Timeout() {
		t.Errorf("a read after a reset: %v", err)
	}

	c, _ = connect(t)
	defer time.AfterFunc(10*time.Millisecond, func() { _ = c.Close() }).Stop()
	if _, err := c.Read(buffer); !errors.Is(err, net.ErrClosed) {
		t.Errorf("a read during a close: %v", err)
	}
}
