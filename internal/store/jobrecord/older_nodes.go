package jobrecord

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// This file remembers the nodes that cannot read the newest format of topics. Their leases are not enough, because a node has none
// while it or the stream restarts.

const (
	// olderNodesKey is the key of OlderNodes in the records store. It names wire.TopicFormat, because each release has
	// its own idea of which nodes are older.
	olderNodesKey = "older_nodes_3"
	// OlderNodeMemory is how long an older node is expected to return.
	OlderNodeMemory = 10 * time.Minute
	// olderNodeRenewal is the interval at which the time of a running older node is stored again.
	olderNodeRenewal = time.Minute
)

// OlderNodes holds the time at which each older node was last seen, by the node's name.
type OlderNodes map[string]time.Time

// Step returns the older nodes after the given leases were seen. A node is forgotten once it runs a newer release under the same
// name, or has been gone for OlderNodeMemory.
func (o OlderNodes) Step(leases []wire.SessionLeaseValue, now time.Time) OlderNodes {
	next := OlderNodes{}
	for name, seen := range o {
		if now.Sub(seen) < OlderNodeMemory+olderNodeRenewal {
			next[name] = seen
		}
	}
	for _, l := range leases {
		if l.TopicFormat >= wire.TopicFormat {
			delete(next, nodeName(l.ID))
		}
	}
	for _, l := range leases {
		if name := nodeName(l.ID); l.TopicFormat < wire.TopicFormat && now.Sub(next[name]) >= olderNodeRenewal {
			next[name] = now
		}
	}
	return next
}

// nodeName returns a member id without the suffix that changes with each session.
func nodeName(member string) string {
	if i := strings.LastIndexByte(member, '-'); i > 0 {
		return member[:i]
	}
	return member
}

// FindOlderNodes applies OlderNodes.Step to the stored value. If store is true, it stores a result that differs.
func FindOlderNodes(ctx context.Context, records lease.Store, leases []wire.SessionLeaseValue, now time.Time, store bool) (OlderNodes, error) {
	var stored OlderNodes
	e, err := records.Get(ctx, olderNodesKey)
	switch {
	case err == nil:
		_ = json.Unmarshal(e.Value, &stored) // a damaged value is replaced once an older node is seen
	case !errors.Is(err, tidemill.ErrNotFound):
		return nil, err
	}
	next := stored.Step(leases, now)
	if !store || maps.EqualFunc(next, stored, time.Time.Equal) {
		return next, nil
	}
	value, err := json.Marshal(next)
	if err != nil {
		return nil, err
	}
	if e.Revision == 0 {
		_, err = records.Create(ctx, olderNodesKey, value)
	} else {
		_, err = records.Update(ctx, olderNodesKey, value, e.Revision)
	}
	return next, err
}
