package delaynet

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
)

// echo returns a network, a proxy in front of an echo server, and a connection through it.
func echo(t testing.TB, roundTrip time.Duration) (*Network, *Proxy, *net.TCPConn) {
	t.Helper()
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		if c, err := l.Accept(); err == nil {
			_, _ = io.Copy(c, c)
			c.Close()
		}
	}()
	n := New(roundTrip)
	t.Cleanup(n.Close)
	p, err := n.Listen(l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	c, err := net.Dial("tcp4", p.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return n, p, c.(*net.TCPConn)
}

// ping returns the round-trip time of one byte.
func ping(t testing.TB, c net.Conn) time.Duration {
	t.Helper()
	begin, b := time.Now(), []byte{1}
	if _, err := c.Write(b); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Read(b); err != nil {
		t.Fatal(err)
	}
	return time.Since(begin)
}

// await polls until a condition holds.
func await(t *testing.T, holds func() bool) {
	t.Helper()
	for timeout := time.After(time.Minute); !holds(); {
		select {
		case <-time.After(time.Millisecond):
		case <-timeout:
			t.Fatal("the condition did not hold within a minute")
		}
	}
}

func TestRoundTripTime(t *testing.T) {
	n, _, c := echo(t, 0)
	for _, want := range []time.Duration{2 * time.Millisecond, 500 * time.Microsecond, 0} {
		n.SetRoundTrip(want)
		took := make([]time.Duration, 200)
		for i := range took {
			took[i] = ping(t, c)
		}
		slices.Sort(took)
		t.Logf("round trip %v: least %v, median %v", want, took[0], took[len(took)/2])
		// Check the fastest ping, because it does not depend on the machine's load. With Go's timers, a configured
		// round trip of 0.5 ms would take more than 2 ms.
		if took[0] < want || runtime.GOOS == "linux" && took[0] > want+time.Millisecond {
			t.Errorf("the fastest ping at %v took %v", want, took[0])
		}
	}
}

func TestBytesInFlightDoNotDelayOthers(t *testing.T) {
	const roundTrip = 500 * time.Millisecond
	_, p, c := echo(t, roundTrip)
	sent := make([]byte, 32*bufferBytes+17)
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
	begin := time.Now()
	go func() {
		_, _ = c.Write(sent)
		_ = c.CloseWrite()
	}()
	got, err := io.ReadAll(c)
	if err != nil || !bytes.Equal(got, sent) {
		t.Fatalf("got %d bytes of %d, or other bytes: %v", len(got), len(sent), err)
	}
	// If each buffer were delayed separately, the transfer would take at least 16 round trips.
	if took := time.Since(begin); took < roundTrip || took > 12*roundTrip {
		t.Errorf("the transfer took %v", took)
	}
	if up, down := p.Bytes(); up != int64(len(sent)) || down != up {
		t.Errorf("counted %d bytes up and %d down, want %d", up, down, len(sent))
	}
}

func TestHoldAndRelease(t *testing.T) {
	n, p, c := echo(t, 0)
	n.HoldTraffic()
	if _, err := c.Write([]byte("abc")); err != nil {
		t.Fatal(err)
	}
	for step := range int64(2) {
		await(t, func() bool { held, moving := n.BytesInFlight(); return held == 3 && moving == 0 })
		if up, down := p.Bytes(); up != 3 || down != 3*step {
			t.Fatalf("step %d: %d bytes up and %d down", step, up, down)
		}
		n.Release()
	}
	if _, err := io.ReadFull(c, make([]byte, 3)); err != nil {
		t.Fatal(err)
	}
}

func TestCloseDropsBytesInFlight(t *testing.T) {
	for _, hold := range []bool{false, true} {
		n, p, c := echo(t, time.Hour)
		if hold {
			n.HoldTraffic()
		}
		if _, err := c.Write([]byte{1}); err != nil {
			t.Fatal(err)
		}
		await(t, func() bool { up, _ := p.Bytes(); return up > 0 })
		n.Close()
		if size, err := c.Read(make([]byte, 1)); err == nil {
			t.Errorf("read %d bytes from a closed network", size)
		}
	}
}

func TestOnlyLoopback(t *testing.T) {
	n := New(0)
	defer n.Close()
	for _, target := range []string{"0.0.0.0:1", "localhost:1", "127.0.0.1"} {
		if _, err := n.Listen(target); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("Listen(%q): %v", target, err)
		}
	}
}

func BenchmarkThroughput(b *testing.B) {
	_, _, c := echo(b, 2*time.Millisecond)
	data := make([]byte, 1<<20)
	b.SetBytes(2 * int64(len(data)))
	go func() {
		for range b.N {
			_, _ = c.Write(data)
		}
		_ = c.CloseWrite()
	}()
	if _, err := io.Copy(io.Discard, c); err != nil {
		b.Fatal(err)
	}
}
