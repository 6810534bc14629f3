package cluster

import (
	"bytes"
	"log/slog"
	"time"

	"github.com/hashicorp/memberlist"
)

// memberlistDelegate implements memberlist's callbacks. memberlist holds its own locks during them and may reuse their arguments,
// so these methods copy the data and return quickly.
type memberlistDelegate Cluster

// NodeMeta implements memberlist.Delegate.
func (d *memberlistDelegate) NodeMeta(int) []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.meta // safe to share: the slice is replaced, never modified
}

// NotifyMsg implements memberlist.Delegate. Tidemill sends no user messages.
func (d *memberlistDelegate) NotifyMsg([]byte) {}

// GetBroadcasts implements memberlist.Delegate.
func (d *memberlistDelegate) GetBroadcasts(int, int) [][]byte { return nil }

// LocalState implements memberlist.Delegate.
func (d *memberlistDelegate) LocalState(bool) []byte { return nil }

// MergeRemoteState implements memberlist.Delegate.
func (d *memberlistDelegate) MergeRemoteState([]byte, bool) {}

// NotifyAlive implements memberlist.AliveDelegate. It rejects a node whose metadata cannot be parsed, or that shares no
// protocol version with this node.
func (d *memberlistDelegate) NotifyAlive(n *memberlist.Node) error {
	d.mu.Lock()
	accepted, ok := d.accepted[n.Name]
	d.mu.Unlock()
	if n.Name == d.cfg.ID || ok && accepted == string(n.Meta) { // fast path: most gossip repeats known metadata
		return nil
	}
	m, err := decodeMemberMetadata(n.Name, n.Meta)
	if err == nil {
		err = d.checkProtocolVersions(m)
	}
	if err == nil {
		return nil
	}
	d.mu.Lock()
	known, complained := d.refused[n.Name]
	if len(d.refused) >= maxLost {
		clear(d.refused) // bound the map's size, at the cost of logging a refusal twice
	}
	d.refused[n.Name] = string(n.Meta)
	d.mu.Unlock()
	if !complained || known != string(n.Meta) {
		d.logger.Warn("ignoring a node", "node", n.Name, "error", err)
	}
	return err
}

// NotifyMerge implements memberlist.MergeDelegate. It is called when this node joins others or others join it. A single
// member with an incompatible protocol prevents the merge.
func (d *memberlistDelegate) NotifyMerge(peers []*memberlist.Node) error {
	for _, n := range peers {
		if n.State != memberlist.StateAlive || n.Name == d.cfg.ID {
			continue
		}
		m, err := decodeMemberMetadata(n.Name, n.Meta)
		if err != nil {
			continue // NotifyAlive reports unreadable metadata
		}
		if err := d.checkProtocolVersions(m); err != nil {
			d.mu.Lock()
			d.mergeErr = err
			d.mu.Unlock()
			return err
		}
	}
	return nil
}

// checkProtocolVersions returns an error if a member shares no protocol version with this node.
func (d *memberlistDelegate) checkProtocolVersions(m Member) error {
	d.mu.Lock()
	own := d.self.Protocols
	d.mu.Unlock()
	if !own.Known() || !m.Protocols.Known() {
		return nil
	}
	return own.Meet("node "+m.ID, m.Protocols)
}

// NotifyConflict implements memberlist.ConflictDelegate.
func (d *memberlistDelegate) NotifyConflict(existing, other *memberlist.Node) {
	d.logger.Warn("two nodes use one ID; give each its own, unless one has just replaced the other",
		"node", existing.Name, "address", existing.Address(), "other", other.Address())
}

// NotifyJoin implements memberlist.EventDelegate.
func (d *memberlistDelegate) NotifyJoin(n *memberlist.Node) {
	if n.Name != d.cfg.ID {
		d.logger.Info("node joined", "node", n.Name, "address", n.Address())
	}
	d.recordMember(n)
}

// NotifyUpdate implements memberlist.EventDelegate.
func (d *memberlistDelegate) NotifyUpdate(n *memberlist.Node) { d.recordMember(n) }

func (d *memberlistDelegate) recordMember(n *memberlist.Node) {
	if n.Name == d.cfg.ID {
		return
	}
	m, err := decodeMemberMetadata(n.Name, n.Meta)
	if err != nil {
		return // NotifyAlive has already rejected this node
	}
	m.Gossip = n.Address()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.others[n.Name], d.accepted[n.Name] = m, string(n.Meta)
	delete(d.lost, n.Name)
	(*Cluster)(d).wakeWatchers()
}

// NotifyLeave implements memberlist.EventDelegate. The callback does not distinguish a graceful leave from a failure,
// so every departed node is contacted again for a while.
func (d *memberlistDelegate) NotifyLeave(n *memberlist.Node) {
	if n.Name == d.cfg.ID {
		return
	}
	d.logger.Info("node is gone", "node", n.Name)
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.others, n.Name)
	delete(d.accepted, n.Name)
	if len(d.lost) >= maxLost {
		oldest := n.Name
		for id, l := range d.lost {
			if o, ok := d.lost[oldest]; !ok || l.at.Before(o.at) {
				oldest = id
			}
		}
		delete(d.lost, oldest)
	}
	d.lost[n.Name] = departedMember{addr: n.Address(), at: time.Now()}
	(*Cluster)(d).wakeWatchers()
}

// memberlistLogWriter forwards memberlist's log output at debug level.
type memberlistLogWriter struct{ logger *slog.Logger }

func (w memberlistLogWriter) Write(p []byte) (int, error) {
	w.logger.Debug(string(bytes.TrimSpace(p)), "library", "memberlist")
	return len(p), nil
}
