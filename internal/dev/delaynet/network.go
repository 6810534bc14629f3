package delaynet

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemill/tidemill"
)

// Network is a set of proxies that share one delay. It is safe for concurrent use.
type Network struct {
	done <-chan struct{}
	// atClose arranges for f to run when the network is closed, as context.AfterFunc does.
	atClose func(f func()) (stop func() bool)
	cancel  func()
	wg      sync.WaitGroup

	oneWay atomic.Int64 // delay in one direction, in nanoseconds
	moving atomic.Int64 // number of received bytes that are neither held nor delivered yet

	mu   sync.Mutex
	gate chan struct{} // closed by Release to let the held bytes pass; nil before HoldTraffic
	held int64         // number of bytes that are held until the next Release
}

// New returns a network with the given round-trip time. The caller closes it.
func New(roundTrip time.Duration) *Network {
	ctx, cancel := context.WithCancel(context.Background())
	n := &Network{done: ctx.Done(), cancel: cancel, atClose: func(f func()) func() bool { return context.AfterFunc(ctx, f) }}
	n.SetRoundTrip(roundTrip)
	return n
}

// SetRoundTrip sets the round-trip time for bytes that arrive from now on, on open connections too.
func (n *Network) SetRoundTrip(d time.Duration) { n.oneWay.Store(int64(d / 2)) }

// HoldTraffic makes all bytes that arrive from now on wait for the next Release. It cannot be undone.
func (n *Network) HoldTraffic() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.gate == nil {
		n.gate = make(chan struct{})
	}
}

// Release delivers the held bytes. Bytes that arrive later are held again. Before HoldTraffic it does nothing.
func (n *Network) Release() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.gate != nil {
		n.moving.Add(n.held)
		close(n.gate)
		n.gate, n.held = make(chan struct{}), 0
	}
}

// BytesInFlight returns the number of bytes that wait for Release, and the number of other bytes that are not delivered yet.
func (n *Network) BytesInFlight() (held, moving int64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.held, n.moving.Load()
}

// scheduleDelivery counts size bytes as in flight, and returns their time of delivery. After HoldTraffic it also returns a channel that
// the next Release closes; otherwise the channel is nil.
func (n *Network) scheduleDelivery(size int) (due time.Time, gate <-chan struct{}) {
	due = time.Now().Add(time.Duration(n.oneWay.Load()))
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.gate == nil {
		n.moving.Add(int64(size))
	} else {
		n.held += int64(size)
	}
	return due, n.gate
}

// Close closes all proxies and connections, drops the bytes in flight, and waits for the network's goroutines to end.
func (n *Network) Close() {
	n.cancel()
	n.wg.Wait()
}

// Proxy forwards connections to one address.
type Proxy struct {
	addr     string
	up, down atomic.Int64
}

// Addr returns the address that clients dial.
func (p *Proxy) Addr() string { return p.addr }

// Bytes returns the number of bytes received so far from clients (up) and from the target (down).
func (p *Proxy) Bytes() (up, down int64) { return p.up.Load(), p.down.Load() }

// Listen opens a proxy that forwards to target, which is a loopback IP address with a port. The proxy listens on a free port of the
// same IP address. While nothing listens on target, the proxy closes the connections that it accepts.
func (n *Network) Listen(target string) (*Proxy, error) {
	to, err := netip.ParseAddrPort(target)
	if err != nil || !to.Addr().IsLoopback() {
		return nil, tidemill.Invalid("the target %q of a delay proxy is not a loopback address", "give one such as 127.0.0.1:7947", target)
	}
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: to.Addr().AsSlice()})
	if err != nil {
		return nil, fmt.Errorf("listen for a delay proxy: %w: %w", tidemill.ErrUnavailable, err)
	}
	n.atClose(func() { l.Close() })
	p := &Proxy{addr: l.Addr().String()}
	n.wg.Go(func() {
		for {
			client, err := l.AcceptTCP()
			if err != nil {
				return
			}
			n.wg.Go(func() { n.forwardConn(p, client, to) })
		}
	})
	return p, nil
}

// forwardConn connects a client to the target and returns when both directions have ended.
func (n *Network) forwardConn(p *Proxy, client *net.TCPConn, to netip.AddrPort) {
	defer client.Close()
	server, err := net.DialTCP("tcp", nil, net.TCPAddrFromAddrPort(to))
	if err != nil {
		return
	}
	defer server.Close()
	defer n.atClose(func() { client.Close(); server.Close() })()
	var both sync.WaitGroup
	both.Go(func() { n.relayOneDirection(server, client, &p.up) })
	n.relayOneDirection(client, server, &p.down)
	both.Wait()
}
