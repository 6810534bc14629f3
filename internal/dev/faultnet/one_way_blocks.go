package faultnet

// oneWayBlocks holds the hosts whose traffic is cut in one direction only.
type oneWayBlocks struct {
	mute map[string]struct{} // hosts whose outgoing traffic is cut
	deaf map[string]struct{} // hosts whose incoming traffic is cut
}

// BlockOutgoing cuts the outgoing traffic of the given hosts. Their incoming traffic still arrives. It replaces any earlier
// Mute, and calling it without hosts ends the fault. Open connections stay open, and their held data arrives when the
// fault ends. New connections are not established until then.
//
// Real TCP would eventually stall the other direction too, because no acknowledgements arrive. Here that direction
// keeps working.
func (n *Network) BlockOutgoing(hosts ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ways.mute = hostSet(hosts)
	n.wakeWaiters()
}

// BlockIncoming is like BlockOutgoing, but cuts the incoming traffic of the given hosts. Their outgoing traffic still arrives.
func (n *Network) BlockIncoming(hosts ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ways.deaf = hostSet(hosts)
	n.wakeWaiters()
}

func hostSet(hosts []string) map[string]struct{} {
	m := make(map[string]struct{}, len(hosts))
	for _, h := range hosts {
		m[h] = struct{}{}
	}
	return m
}

// isFullyConnected reports whether the network has no cut of any kind. The caller must hold mu.
func (n *Network) isFullyConnected() bool {
	return n.apart == nil && len(n.ways.mute)+len(n.ways.deaf)+len(n.blocked) == 0
}

// canReach reports whether traffic can flow from the first host to the second. An unknown sender matches no host. The
// caller must hold mu.
func (n *Network) canReach(from, to string) bool {
	switch {
	case n.isFullyConnected():
		return true
	case n.apart != nil && !n.onSameSideOfSplit(from, to):
		return false
	case from == to:
		return true
	}
	_, mute := n.ways.mute[from]
	_, deaf := n.ways.deaf[to]
	_, blocked := n.blocked[[2]string{from, to}]
	return !mute && !deaf && !blocked
}
