package node

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// Protocol is the version of the protocol between nodes. A release raises it if it learns or stores anything in another way.
const Protocol = 2

// SupportedProtocolVersions returns the protocol versions that this program supports: its own and the previous one, so that a
// cluster can be upgraded node by node.
func SupportedProtocolVersions() tidemill.Protocols {
	return tidemill.Protocols{Min: max(1, Protocol-1), Max: Protocol}
}

// checkPeerProtocolVersions returns an error if a running process shares no protocol version with this one. It is called once this
// process holds its own lease, so two processes that start together see each other, and running ones are not disturbed.
// If gossip is on, it detects the same mismatch earlier.
func (n *Node) checkPeerProtocolVersions(ctx context.Context, own string) error {
	entries, err := n.sessions.List(ctx, wire.MemberPrefix)
	if err != nil {
		return fmt.Errorf("cannot list the other processes: %w", err)
	}
	for _, e := range entries {
		var s wire.Session
		if json.Unmarshal(e.Value, &s) != nil || s.ID == own || !s.Protocols.Known() {
			continue
		}
		if err := n.cfg.Protocols.Meet("node "+s.ID, s.Protocols); err != nil {
			return err
		}
	}
	return nil
}
