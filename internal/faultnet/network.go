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

// Network is what lies between processes that were told each other's Ports. It is safe for
// concurrent use.
//
// Who sends a packet is known by its address, and who opened a connection by asking the
// kernel; New refuses on systems where that is not possible.
type Network struct {
	done chan struct{}
	wg   sync.WaitGroup

	mu      sync.Mutex
	rng     *rand.Rand
	pids    map[string]int      // by host
	inside  map[string]string   // hosts by address of their own sockets
	apart   map[string]struct{} // hosts cut off from all others; nil when whole
	ways    oneWay
	blocked map[[2]string]struct{} // pairs of hosts, in both orders
	closers map[string]func()      // of ports, by outside address
	links   map[string]Link        // worse than perfect, by host
	changed chan struct{}          // closed at the next change
	conns   map[net.Conn]*wire
	closed  bool
}

// Link says how bad a host's link is. The zero Link is perfect.
type Link struct {
	// Delay of everything that passes, each way.
	Delay time.Duration
	// Loss is the share of packets that are lost, in [0, 1]. A lost packet of a connection is
	// sent again by the real protocol: it arrives after Again, and holds up what is behind it.
	Loss float64
	// Again is what a lost packet costs a connection; 0 means 200 ms.
	Again time.Duration
}

// Available reports whether New can succeed on this system.
func Available() bool { return canFindOwners }

// New returns a whole network whose losses follow from seed. The caller closes it.
func New(seed uint64) (*Network, error) {
	if !canFindOwners {
		return nil, tidemill.Invalid("this system does not say which process opened a connection", "network faults need Linux")
	}
	return &Network{
		done: make(chan struct{}), pids: map[string]int{}, inside: map[string]string{}, links: map[string]Link{},
		blocked: map[[2]string]struct{}{}, closers: map[string]func(){},
		changed: make(chan struct{}), conns: map[net.Conn]*wire{}, rng: rand.New(rand.NewPCG(seed, 0)),
	}, nil
}

// Close breaks all connections and returns when nothing of the network runs any more.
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

// Port is where a process can be reached.
type Port struct {
	Inside  string // for the process to listen on
	Outside string // for others to dial
}

// insideIP is where processes listen. With the outside on another address of this machine both have the same port number.
// That number is free at insideIP, which only such networks use, unless a port with it has moved.
var insideIP = net.IPv4(127, 0, 77, 1)

// insideFree returns an error if a process listens on a port number at insideIP.
func insideFree(port int) error {
	l, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: insideIP, Port: port})
	if err != nil {
		return err
	}
	return l.Close()
}

// Listen makes a TCP port of a host, and with udp a UDP port of the same number.
func (n *Network) Listen(host string, udp bool) (Port, error) { return n.listen(host, udp, nil) }

// Move gives port p of a host another outside address. The old one refuses new connections from now on, and the inside address stays.
func (n *Network) Move(host string, udp bool, p Port) (Port, error) {
	n.mu.Lock()
	closeOld := n.closers[p.Outside]
	delete(n.closers, p.Outside)
	n.mu.Unlock()
	inside, err := net.ResolveUDPAddr("udp4", p.Inside)
	if closeOld == nil || err != nil {
		return Port{}, tidemill.Invalid("%s is no port of this network", "move one that Listen has returned", p.Outside)
	}
	defer closeOld() // afterwards, so that the new port gets another number
	return n.listen(host, udp, inside)
}

// listen makes a port that leads to inside; nil: to the same port number at insideIP.
func (n *Network) listen(host string, udp bool, inside *net.UDPAddr) (Port, error) {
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
			err = insideFree(port)
		}
		if err == nil && udp {
			packets, err = net.ListenUDP("udp4", &net.UDPAddr{IP: loopback, Port: port})
		}
		if err == nil {
			break
		}
		tcp.Close() // the number is another's, inside or for UDP
	}
	if err != nil {
		return Port{}, fmt.Errorf("no port for host %s: %w: %w", host, tidemill.ErrUnavailable, err)
	}
	if inside == nil {
		inside = &net.UDPAddr{IP: insideIP, Port: tcp.Addr().(*net.TCPAddr).Port}
	}
	p := Port{Outside: tcp.Addr().String(), Inside: inside.String()}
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
		n.wg.Go(func() { n.packets(packets, host, inside) })
	}
	n.wg.Go(func() { <-n.done; closePort() })
	return p, nil
}

// Host says which process is a host's, from now on.
func (n *Network) Host(host string, pid int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.pids[host] = pid
}

// Cut separates hosts from all others, and the others from them; it takes the place of an earlier
// Cut, and without hosts ends it.
func (n *Network) Cut(hosts ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.apart = nil
	if len(hosts) > 0 {
		n.apart = set(hosts)
	}
	n.signal()
}

// Block separates two hosts from each other, as a firewall does, and from no other host. It lasts until unblock or Heal is called.
func (n *Network) Block(a, b string) (unblock func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.blocked[[2]string{a, b}], n.blocked[[2]string{b, a}] = struct{}{}, struct{}{}
	n.signal()
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.blocked, [2]string{a, b})
		delete(n.blocked, [2]string{b, a})
		n.signal()
	}
}

// Join ends every cut, and leaves links and blocked pairs as they are.
func (n *Network) Join() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.apart, n.ways = nil, oneWay{}
	n.signal()
}

// Worsen gives a host a bad link to all others; the zero Link makes it good again.
func (n *Network) Worsen(host string, l Link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if l.Again <= 0 {
		l.Again = 200 * time.Millisecond
	}
	n.links[host] = l
	if l.Delay == 0 && l.Loss == 0 {
		delete(n.links, host)
	}
	n.signal()
}

// Reset breaks every connection to and from a host.
func (n *Network) Reset(host string) {
	n.mu.Lock()
	conns := maps.Clone(n.conns)
	n.mu.Unlock()
	for c, w := range conns {
		if w.host == host || w.opener() == host {
			if tcp, ok := c.(*net.TCPConn); ok {
				_ = tcp.SetLinger(0) // what was under way is lost
			}
			c.Close()
		}
	}
}

// Heal ends every cut and makes every link good, and lets through what was held back.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.apart, n.ways = nil, oneWay{}
	clear(n.links)
	clear(n.blocked)
	n.signal()
}

func (n *Network) signal() {
	close(n.changed)
	n.changed = make(chan struct{})
}

// packets passes on what others send to a host; what a cut forbids is lost.
func (n *Network) packets(conn *net.UDPConn, host string, to *net.UDPAddr) {
	buf := make([]byte, 1<<16)
	for {
		size, from, err := conn.ReadFromUDP(buf)
		if err != nil {
			return
		}
		n.mu.Lock()
		sender := n.inside[from.String()]
		pass := n.passes(sender, host)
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
				if n.wait(delay) {
					_, _ = conn.WriteToUDP(late, to)
				}
			})
		}
	}
}

// wait waits d; it returns false when the network ends before.
func (n *Network) wait(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-n.done:
		return false
	}
}

// together reports whether no cut lies between two hosts. A sender that is not known is none
// of them. mu is held.
func (n *Network) together(a, b string) bool {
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
		n.wg.Go(func() { n.pipe(conn, host, to) })
	}
}

// pipe passes on a connection's bytes, both ways, and holds them while a cut lies between its
// ends.
func (n *Network) pipe(in *net.TCPConn, host, to string) {
	w := &wire{n: n, host: host, opener: sync.OnceValue(func() string { return n.owner(in) })}
	if !n.keep(in, w) {
		return
	}
	defer n.drop(in)
	// A connection comes about by packets both ways.
	if !w.open(true, true) {
		return
	}
	d, err := net.Dial("tcp4", to)
	if err != nil {
		return
	}
	out := d.(*net.TCPConn)
	if !n.keep(out, w) {
		return
	}
	defer n.drop(out)
	var both sync.WaitGroup
	both.Go(func() { w.copy(out, in, true) })
	both.Go(func() { w.copy(in, out, false) })
	both.Wait()
}

// keep notes a connection, to be closed at the end.
func (n *Network) keep(c net.Conn, w *wire) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		c.Close()
		return false
	}
	n.conns[c] = w
	return true
}

func (n *Network) drop(c net.Conn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.conns, c)
	c.Close()
}

// wire is one connection to a host.
type wire struct {
	n    *Network
	host string
	// opener returns the host that opened the connection, or "" if it is not known. The caller must not hold n.mu.
	opener func() string
}

// owner returns the host that opened a connection. The lookup reads /proc and is slow, so it runs without mu.
func (n *Network) owner(conn *net.TCPConn) string {
	n.mu.Lock()
	pids := maps.Clone(n.pids)
	n.mu.Unlock()
	return ownerOf(conn, pids)
}

// perfect reports whether the network has no cut and no bad link.
func (n *Network) perfect() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.whole() && len(n.links) == 0
}

// cost returns how long the bytes at hand are under way.
func (w *wire) cost() time.Duration {
	n := w.n
	if n.perfect() {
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

// open waits until bytes may pass: there, from whoever opened the connection to the host, and
// back, whichever is asked for. It returns false when the network has ended.
func (w *wire) open(there, back bool) bool {
	n := w.n
	if n.perfect() {
		return true
	}
	for opener := w.opener(); ; {
		n.mu.Lock()
		pass := n.whole() || (!there || n.passes(opener, w.host)) && (!back || n.passes(w.host, opener))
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

// copy passes bytes on: there, or back.
func (w *wire) copy(to, from *net.TCPConn, there bool) {
	buf := make([]byte, 1<<16)
	for {
		size, err := from.Read(buf)
		if d := w.cost(); d > 0 && !w.n.wait(d) || !w.open(there, !there) {
			return
		}
		if size > 0 {
			if _, werr := to.Write(buf[:size]); werr != nil {
				err = werr
			}
		}
		switch {
		case err == io.EOF:
			// The other direction may go on.
			_ = to.CloseWrite()
			return
		case err != nil:
			to.Close()
			from.Close()
			return
		}
	}
}
