package faultnet

import (
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
)

// Network forwards the traffic between processes that dial each other's Ports. It is safe for concurrent use.
//
// It identifies the sender of a UDP packet by its address, and the process that opened a TCP connection by querying the
// kernel. New fails on systems that do not support that query.
type Network struct {
	done chan struct{}
	wg   sync.WaitGroup

	mu      sync.Mutex
	rng     *rand.Rand
	pids    map[string]int      // process id of each host
	inside  map[string]string   // host names, keyed by inside address
	apart   map[string]struct{} // hosts cut off from the rest by Cut; nil if there is no such cut
	ways    oneWayBlocks
	blocked map[[2]string]struct{} // blocked pairs of hosts, stored in both orders
	closers map[string]func()      // function that closes each port, keyed by outside address
	links   map[string]Link        // degraded links, by host
	changed chan struct{}          // closed and replaced whenever the set of faults changes
	conns   map[net.Conn]*hostConn
	closed  bool
}

// Link describes the delay and loss of a host's link. The zero Link has neither.
type Link struct {
	// Delay is added to all traffic, in each direction.
	Delay time.Duration
	// Loss is the share of packets that are lost, in [0, 1]. On a TCP connection a loss acts like a retransmission: the
	// data arrives after Again, and delays the data behind it.
	Loss float64
	// Again is the retransmission delay after a lost packet of a TCP connection; 0 means 200 ms.
	Again time.Duration
}

// IsSupported reports whether New can succeed on this system.
func IsSupported() bool { return canFindOwners }

// New returns a network without faults. seed determines its random packet losses. The caller must close it.
func New(seed uint64) (*Network, error) {
	if !canFindOwners {
		return nil, tidemill.Invalid("this system cannot identify the process that opened a connection", "network faults need Linux")
	}
	return &Network{
		done: make(chan struct{}), pids: map[string]int{}, inside: map[string]string{}, links: map[string]Link{},
		blocked: map[[2]string]struct{}{}, closers: map[string]func(){},
		changed: make(chan struct{}), conns: map[net.Conn]*hostConn{}, rng: rand.New(rand.NewPCG(seed, 0)),
	}, nil
}

// Close breaks all connections and waits for the network's goroutines to exit.
func (n *Network) Close() {
	n.mu.Lock()
	if n.closed {
		n.mu.Unlock()
		return
	}
	n.closed = true
	close(n.done)
	for c := range n.conns {
		c.Close()
	}
	n.mu.Unlock()
	n.wg.Wait()
}

// ForwardedPort is the pair of addresses through which a process is reached.
type ForwardedPort struct {
	Inside  string // address on which the process listens
	Outside string // address that other processes dial
}

// insideIP is the IP address on which processes listen. Their peers dial the proxy at another IP address, so a process
// and its proxy can use the same port number. Only this package uses insideIP, so the proxy's number is free there,
// unless a process kept that number when ChangeOutsideAddress gave it a new proxy port.
var insideIP = net.IPv4(127, 0, 77, 1)

// checkInsidePortFree returns an error if a process listens on a port number at insideIP.
func checkInsidePortFree(port int) error {
	l, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: insideIP, Port: port})
	if err != nil {
		return err
	}
	return l.Close()
}

// Listen creates a TCP port for a host. If udp is true, it also creates a UDP port with the same number.
func (n *Network) Listen(host string, udp bool) (ForwardedPort, error) {
	return n.listen(host, udp, nil)
}

// ChangeOutsideAddress gives port p of a host another outside address. The old one refuses new connections from now on, and the inside address stays.
func (n *Network) ChangeOutsideAddress(host string, udp bool, p ForwardedPort) (ForwardedPort, error) {
	n.mu.Lock()
	closeOld := n.closers[p.Outside]
	delete(n.closers, p.Outside)
	n.mu.Unlock()
	inside, err := net.ResolveUDPAddr("udp4", p.Inside)
	if closeOld == nil || err != nil {
		return ForwardedPort{}, tidemill.Invalid("%s is not a port of this network", "move one that Listen has returned", p.Outside)
	}
	defer closeOld() // close the old port last, so that the new port gets another number
	return n.listen(host, udp, inside)
}

// listen creates a port that forwards to inside. If inside is nil, it forwards to the same port number at insideIP.
func (n *Network) listen(host string, udp bool, inside *net.UDPAddr) (ForwardedPort, error) {
	loopback := net.IPv4(127, 0, 0, 1)
	var tcp *net.TCPListener
	var packets *net.UDPConn
	var err error
	for range 20 {
		if tcp, err = net.ListenTCP("tcp4", &net.TCPAddr{IP: loopback}); err != nil {
			break
		}
		port := tcp.Addr().(*net.TCPAddr).Port
		if inside == nil {
			err = checkInsidePortFree(port)
		}
		if err == nil && udp {
			packets, err = net.ListenUDP("udp4", &net.UDPAddr{IP: loopback, Port: port})
		}
		if err == nil {
			break
		}
		tcp.Close() // the port number is taken at insideIP or for UDP, so try another
	}
	if err != nil {
		return ForwardedPort{}, fmt.Errorf("no port for host %s: %w: %w", host, tidemill.ErrUnavailable, err)
	}
	if inside == nil {
		inside = &net.UDPAddr{IP: insideIP, Port: tcp.Addr().(*net.TCPAddr).Port}
	}
	p := ForwardedPort{Outside: tcp.Addr().String(), Inside: inside.String()}
	closePort := func() {
		tcp.Close()
		if packets != nil {
			packets.Close()
		}
	}
	n.mu.Lock()
	n.inside[p.Inside], n.closers[p.Outside] = host, closePort
	n.mu.Unlock()
	n.wg.Go(func() { n.accept(tcp, host, p.Inside) })
	if packets != nil {
		n.wg.Go(func() { n.forwardPackets(packets, host, inside) })
	}
	n.wg.Go(func() { <-n.done; closePort() })
	return p, nil
}

// Host registers pid as the current process of a host.
func (n *Network) Host(host string, pid int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.pids[host] = pid
}

// Cut separates the given hosts from all others, in both directions. It replaces any earlier Cut. Calling it without
// hosts ends the cut.
func (n *Network) Cut(hosts ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.apart = nil
	if len(hosts) > 0 {
		n.apart = hostSet(hosts)
	}
	n.wakeWaiters()
}

// Block separates two hosts from each other, as a firewall does, and from no other host. It lasts until unblock or Heal is called.
func (n *Network) Block(a, b string) (unblock func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.blocked[[2]string{a, b}], n.blocked[[2]string{b, a}] = struct{}{}, struct{}{}
	n.wakeWaiters()
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.blocked, [2]string{a, b})
		delete(n.blocked, [2]string{b, a})
		n.wakeWaiters()
	}
}

// Join ends the effects of Cut, BlockOutgoing and BlockIncoming. Degraded links and blocked pairs stay as they are.
func (n *Network) Join() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.apart, n.ways = nil, oneWayBlocks{}
	n.wakeWaiters()
}

// DegradeLink degrades a host's link to all other hosts. The zero Link restores it.
func (n *Network) DegradeLink(host string, l Link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if l.Again <= 0 {
		l.Again = 200 * time.Millisecond
	}
	n.links[host] = l
	if l.Delay == 0 && l.Loss == 0 {
		delete(n.links, host)
	}
	n.wakeWaiters()
}

// Reset breaks every connection to and from a host.
func (n *Network) Reset(host string) {
	n.mu.Lock()
	conns := maps.Clone(n.conns)
	n.mu.Unlock()
	for c, w := range conns {
		if w.host == host || w.opener() == host {
			if tcp, ok := c.(*net.TCPConn); ok {
				_ = tcp.SetLinger(0) // discard the data in flight
			}
			c.Close()
		}
	}
}

// Heal ends all cuts and blocks, restores all links, and delivers the data that was held back.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.apart, n.ways = nil, oneWayBlocks{}
	clear(n.links)
	clear(n.blocked)
	n.wakeWaiters()
}

func (n *Network) wakeWaiters() {
	close(n.changed)
	n.changed = make(chan struct{})
}

// forwardPackets forwards UDP packets to a host. It drops the packets that would cross a cut.
func (n *Network) forwardPackets(conn *net.UDPConn, host string, to *net.UDPAddr) {
	buf := make([]byte, 1<<16)
	for {
		size, from, err := conn.ReadFromUDP(buf)
		if err != nil {
			return
		}
		n.mu.Lock()
		sender := n.inside[from.String()]
		pass := n.canReach(sender, host)
		delay := time.Duration(0)
		if pass && len(n.links) > 0 {
			for _, h := range []string{sender, host} {
				if l, ok := n.links[h]; ok {
					delay += l.Delay
					pass = pass && n.rng.Float64() >= l.Loss
				}
			}
		}
		n.mu.Unlock()
		switch {
		case !pass:
		case delay == 0:
			_, _ = conn.WriteToUDP(buf[:size], to)
		default:
			late := append([]byte(nil), buf[:size]...)
			n.wg.Go(func() {
				if n.sleepUnlessClosed(delay) {
					_, _ = conn.WriteToUDP(late, to)
				}
			})
		}
	}
}

// sleepUnlessClosed sleeps for d. It returns false if the network is closed first.
func (n *Network) sleepUnlessClosed(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-n.done:
		return false
	}
}

// onSameSideOfSplit reports whether two hosts are on the same side of the cut. An unknown sender is on neither side. The caller
// must hold mu.
func (n *Network) onSameSideOfSplit(a, b string) bool {
	_, x := n.apart[a]
	_, y := n.apart[b]
	return a != "" && x == y
}

func (n *Network) accept(l *net.TCPListener, host, to string) {
	for {
		conn, err := l.AcceptTCP()
		if err != nil {
			return
		}
		n.wg.Go(func() { n.forwardConn(conn, host, to) })
	}
}

// forwardConn forwards a TCP connection's bytes in both directions, and holds them back while a cut separates its ends.
func (n *Network) forwardConn(in *net.TCPConn, host, to string) {
	w := &hostConn{n: n, host: host, opener: sync.OnceValue(func() string { return n.findDialingHost(in) })}
	if !n.trackConn(in, w) {
		return
	}
	defer n.closeAndUntrackConn(in)
	// The TCP handshake needs both directions to work.
	if !w.awaitUnblocked(true, true) {
		return
	}
	d, err := net.Dial("tcp4", to)
	if err != nil {
		return
	}
	out := d.(*net.TCPConn)
	if !n.trackConn(out, w) {
		return
	}
	defer n.closeAndUntrackConn(out)
	var both sync.WaitGroup
	both.Go(func() { w.forwardOneDirection(out, in, true) })
	both.Go(func() { w.forwardOneDirection(in, out, false) })
	both.Wait()
}

// trackConn registers a connection so that Close closes it. It returns false if the network is already closed.
func (n *Network) trackConn(c net.Conn, w *hostConn) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		c.Close()
		return false
	}
	n.conns[c] = w
	return true
}

func (n *Network) closeAndUntrackConn(c net.Conn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.conns, c)
	c.Close()
}

// hostConn is one connection to a host.
type hostConn struct {
	n    *Network
	host string
	// opener returns the host that opened the connection, or "" if it is not known. The caller must not hold n.mu.
	opener func() string
}

// findDialingHost returns the host that opened a connection. The lookup reads /proc and is slow, so it runs without mu.
func (n *Network) findDialingHost(conn *net.TCPConn) string {
	n.mu.Lock()
	pids := maps.Clone(n.pids)
	n.mu.Unlock()
	return ownerOf(conn, pids)
}

// hasNoFaults reports whether the network has no cut and no degraded link.
func (n *Network) hasNoFaults() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.isFullyConnected() && len(n.links) == 0
}

// nextDelay returns the delay for the next chunk of bytes on this connection.
func (w *hostConn) nextDelay() time.Duration {
	n := w.n
	if n.hasNoFaults() {
		return 0
	}
	opener := w.opener()
	n.mu.Lock()
	defer n.mu.Unlock()
	sum := time.Duration(0)
	for _, h := range []string{opener, w.host} {
		if l, ok := n.links[h]; ok {
			sum += l.Delay
			if n.rng.Float64() < l.Loss {
				sum += l.Again
			}
		}
	}
	return sum
}

// awaitUnblocked waits until no fault blocks the connection in the requested directions. The first argument requests the
// direction from the dialing host to the listening host, and the second the reverse. It returns false if the network is
// closed.
func (w *hostConn) awaitUnblocked(there, back bool) bool {
	n := w.n
	if n.hasNoFaults() {
		return true
	}
	for opener := w.opener(); ; {
		n.mu.Lock()
		pass := n.isFullyConnected() || (!there || n.canReach(opener, w.host)) && (!back || n.canReach(w.host, opener))
		changed := n.changed
		n.mu.Unlock()
		if pass {
			return true
		}
		select {
		case <-changed:
		case <-n.done:
			return false
		}
	}
}

// forwardOneDirection forwards bytes in one direction. If its last argument is true, that is from the connection's opener to the host,
// and otherwise the reverse.
func (w *hostConn) forwardOneDirection(to, from *net.TCPConn, there bool) {
	buf := make([]byte, 1<<16)
	for {
		size, err := from.Read(buf)
		if d := w.nextDelay(); d > 0 && !w.n.sleepUnlessClosed(d) || !w.awaitUnblocked(there, !there) {
			return
		}
		if size > 0 {
			if _, werr := to.Write(buf[:size]); werr != nil {
				err = werr
			}
		}
		switch {
		case err == io.EOF:
			// Close only this direction, because the other may still carry data.
			_ = to.CloseWrite()
			return
		case err != nil:
			to.Close()
			from.Close()
			return
		}
	}
}
