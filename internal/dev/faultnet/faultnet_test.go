package faultnet

import (
	"io"
	"net"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const patience = time.Minute

func newNetwork(t *testing.T) *Network {
	t.Helper()
	if !IsSupported() {
		t.Skip("this system cannot identify the process that opened a connection")
	}
	n, err := New(1)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.Close)
	return n
}

// echo runs an echo server on a port of the network.
func echo(t *testing.T, p ForwardedPort) {
	t.Helper()
	l, err := net.Listen("tcp4", p.Inside)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				_, _ = io.Copy(c, c)
			}()
		}
	}()
}

func dial(t *testing.T, n *Network) (host ForwardedPort, c net.Conn) {
	t.Helper()
	p, err := n.Listen("far", false)
	if err != nil {
		t.Fatal(err)
	}
	echo(t, p)
	n.Host("near", os.Getpid())
	c, err = net.Dial("tcp4", p.Outside)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	_ = c.SetDeadline(time.Now().Add(patience))
	return p, c
}

func roundTrip(t *testing.T, c net.Conn) time.Duration {
	t.Helper()
	start := time.Now()
	buf := make([]byte, 1)
	if _, err := c.Write([]byte{7}); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(c, buf); err != nil || buf[0] != 7 {
		t.Fatalf("%v came back: %v", buf, err)
	}
	return time.Since(start)
}

// A degraded link delays both directions, and loses no bytes of a TCP connection.
func TestWorsen(t *testing.T) {
	n := newNetwork(t)
	_, c := dial(t, n)
	roundTrip(t, c)
	n.DegradeLink("far", Link{Delay: 30 * time.Millisecond})
	if took := roundTrip(t, c); took < 60*time.Millisecond {
		t.Errorf("a round trip over a link with 30 ms each way took %v", took)
	}
	n.DegradeLink("near", Link{Loss: 1, Again: 40 * time.Millisecond})
	if took := roundTrip(t, c); took < 140*time.Millisecond {
		t.Errorf("with each packet sent twice it took %v", took)
	}
	n.Heal()
	n.mu.Lock()
	left := len(n.links)
	n.mu.Unlock()
	if left != 0 {
		t.Errorf("%d links are bad after Heal", left)
	}
	roundTrip(t, c)
}

// Join ends a cut and delivers the held bytes. It leaves degraded links unchanged.
func TestJoin(t *testing.T) {
	n := newNetwork(t)
	_, c := dial(t, n)
	roundTrip(t, c)
	n.DegradeLink("far", Link{Delay: time.Millisecond})
	n.Cut("far")
	if _, err := c.Write([]byte{7}); err != nil {
		t.Fatal(err)
	}
	n.Join()
	buf := make([]byte, 1)
	if _, err := io.ReadFull(c, buf); err != nil {
		t.Fatal(err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.links) != 1 {
		t.Error("the end of a cut made a link good")
	}
}

// A mute host's outgoing bytes are held back and its incoming bytes arrive. For a deaf host it is the reverse. In both
// cases no new connection is established until both directions work.
func TestOneWay(t *testing.T) {
	for _, c := range []struct {
		name     string
		cut      func(n *Network)
		arrives  bool // true if bytes from the near host reach the far host
		answered bool // true if bytes from the far host reach the near host
	}{
		{"the asker is mute", func(n *Network) { n.BlockOutgoing("near") }, false, true},
		{"the asker is deaf", func(n *Network) { n.BlockIncoming("near") }, true, false},
		{"the asked is mute", func(n *Network) { n.BlockOutgoing("far") }, true, false},
		{"the asked is deaf", func(n *Network) { n.BlockIncoming("far") }, false, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := newNetwork(t)
			p, err := n.Listen("far", false)
			if err != nil {
				t.Fatal(err)
			}
			l, err := net.Listen("tcp4", p.Inside)
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			n.Host("near", os.Getpid())
			connect := func() (near, far net.Conn) {
				t.Helper()
				near, err := net.Dial("tcp4", p.Outside)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { near.Close() })
				_ = l.(*net.TCPListener).SetDeadline(time.Now().Add(patience))
				if far, err = l.Accept(); err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { far.Close() })
				return near, far
			}
			// comes reports whether a byte passes. If the byte is expected to be held back, it waits only briefly.
			comes := func(from, to net.Conn, want bool) bool {
				t.Helper()
				if _, err := from.Write([]byte{1}); err != nil {
					t.Fatal(err)
				}
				limit := patience
				if !want {
					limit = 50 * time.Millisecond
				}
				_ = to.SetReadDeadline(time.Now().Add(limit))
				_, err := io.ReadFull(to, make([]byte, 1))
				if err != nil && !os.IsTimeout(err) {
					t.Fatal(err)
				}
				return err == nil
			}
			near, far := connect()
			if !comes(near, far, true) || !comes(far, near, true) {
				t.Fatal("the whole network holds bytes back")
			}
			c.cut(n)
			if got := comes(near, far, c.arrives); got != c.arrives {
				t.Errorf("a question arrives: %v", got)
			}
			if got := comes(far, near, c.answered); got != c.answered {
				t.Errorf("the far host's word arrives: %v", got)
			}
			late, err := net.Dial("tcp4", p.Outside) // the proxy accepts the connection, but does not forward it yet
			if err != nil {
				t.Fatal(err)
			}
			defer late.Close()
			_ = l.(*net.TCPListener).SetDeadline(time.Now().Add(50 * time.Millisecond))
			if _, err := l.Accept(); err == nil {
				t.Error("a connection came about over one direction")
			}
			n.Join()
			// The bytes that were held back arrive now.
			for _, to := range []net.Conn{near, far} {
				if to == far && c.arrives || to == near && c.answered {
					continue
				}
				_ = to.SetReadDeadline(time.Now().Add(patience))
				if _, err := io.ReadFull(to, make([]byte, 1)); err != nil {
					t.Errorf("what was held back: %v", err)
				}
			}
			_ = l.(*net.TCPListener).SetDeadline(time.Now().Add(patience))
			if conn, err := l.Accept(); err != nil {
				t.Errorf("the call that waited: %v", err)
			} else {
				conn.Close()
			}
		})
	}
}

// Reset breaks the connections to and from a host. New connections still work.
func TestReset(t *testing.T) {
	n := newNetwork(t)
	for _, host := range []string{"far", "near"} {
		p, c := dial(t, n)
		roundTrip(t, c)
		n.Reset("elsewhere")
		roundTrip(t, c)
		n.Reset(host)
		if _, err := io.ReadFull(c, make([]byte, 1)); err == nil || os.IsTimeout(err) {
			t.Errorf("after a reset of %s: %v", host, err)
		}
		again, err := net.Dial("tcp4", p.Outside)
		if err != nil {
			t.Fatal(err)
		}
		_ = again.SetDeadline(time.Now().Add(patience))
		roundTrip(t, again)
		again.Close()
	}
}

// Two blocked hosts cannot reach each other, but both reach all other hosts.
func TestBlock(t *testing.T) {
	n := newNetwork(t)
	_, c := dial(t, n)
	passes := func(from, to string) bool {
		n.mu.Lock()
		defer n.mu.Unlock()
		return n.canReach(from, to)
	}
	unblock := n.Block("far", "third")
	n.Join()
	if passes("far", "third") || passes("third", "far") {
		t.Error("a blocked pair is not separated")
	}
	roundTrip(t, c)
	unblock()
	if !passes("far", "third") || !passes("third", "far") {
		t.Error("the pair stays blocked")
	}
}

// After ChangeOutsideAddress, the new outside address leads to the same process.
func TestMove(t *testing.T) {
	n := newNetwork(t)
	was, _ := dial(t, n)
	now, err := n.ChangeOutsideAddress("far", false, was)
	if err != nil || now.Inside != was.Inside || now.Outside == was.Outside {
		t.Fatalf("%+v has become %+v: %v", was, now, err)
	}
	c, err := net.Dial("tcp4", now.Outside)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(patience))
	roundTrip(t, c)
	if _, err := n.ChangeOutsideAddress("far", false, was); err == nil {
		t.Error("the old port is still there")
	}
}
