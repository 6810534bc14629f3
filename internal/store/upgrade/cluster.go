package upgrade

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
)

// OlderNodeMemory is how long a node of an older release is expected to return after its lease has ended.
const OlderNodeMemory = 30 * time.Second

// Lease holds the member of a session lease without which a leader of PreviousRelease would take the process for a much older one,
// and would give new jobs the rules of that one.
type Lease struct {
	Rules edition `json:"rules,omitempty"`
}

// OwnLease returns the Lease of this program.
func OwnLease() Lease { return Lease{Rules: of85f9f36} }

// SameRelease reports whether two processes learn and store alike. A process that names no protocols is of any release.
func SameRelease(a, b tidemill.Protocols) bool { return !a.Known() || !b.Known() || a.Max == b.Max }

// OlderNodes holds the time at which each node of an older release was last seen, by the node's name. Leases alone are not enough,
// because a node has none while it restarts.
type OlderNodes map[string]time.Time

// Step returns the older nodes after the leases of the given members were seen by a process with the protocols own. A node is
// forgotten once it runs a newer release under the same name, or has been gone for OlderNodeMemory.
func (o OlderNodes) Step(own tidemill.Protocols, members map[string]tidemill.Protocols, now time.Time) OlderNodes {
	next := OlderNodes{}
	for name, seen := range o {
		if now.Sub(seen) < OlderNodeMemory {
			next[name] = seen
		}
	}
	for id := range members {
		delete(next, nodeName(id))
	}
	for id, p := range members {
		if p.Known() && p.Max < own.Max {
			next[nodeName(id)] = now
		}
	}
	return next
}

// Names returns the names of the nodes, sorted.
func (o OlderNodes) Names() []string { return slices.Sorted(maps.Keys(o)) }

// nodeName returns a member id without the suffix that changes with each session.
func nodeName(member string) string {
	if i := strings.LastIndexByte(member, '-'); i > 0 {
		return member[:i]
	}
	return member
}
