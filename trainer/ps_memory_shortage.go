package trainer

import (
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// # Memory during a rewind
//
// A server frees its shards before it loads them again. A rewind that needed room for two states could kill the server, and so cause the
// next rewind.
//
// For the same reason, the survivors take a lost server's shards only if they have the memory. If a job has fewer servers than its last
// snapshot had, and an equal share does not fit into one of them, the job waits and says so. The estimate of a share errs on the low side,
// so a job that fits never waits.
//
// Rejected:
//   - Replicated shards. They double the memory and add a round trip.
//   - Rewinding only the lost shards. Their gradients cannot be recomputed without the old values of the others.

// snapshotTableSizes describes the tables in a job's last snapshot.
type snapshotTableSizes struct {
	bytes   int64 // lower bound on the memory that the tables need
	servers int   // number of parameter servers that held the tables
}

func snapshotTableSizesOf(m *snapshot.Manifest) (s snapshotTableSizes) {
	if m == nil {
		return s
	}
	for _, bytes := range m.RowBytesByShard() {
		s.bytes += bytes
	}
	s.servers = len(m.Parts)
	return s
}

// memoryShortage returns the reason to wait if a job has lost a server and the others lack the memory for its shards,
// and otherwise "". servers lists the possible owners of shards. The callback room returns the bytes that a server has
// available for the job, and whether the server reports its memory.
func memoryShortage(size snapshotTableSizes, owners []tidemill.Owner, servers []string, room func(id string) (int64, bool)) string {
	lost := len(owners) == 0 || slices.ContainsFunc(owners, func(o tidemill.Owner) bool { return !slices.Contains(servers, o.Member) })
	if !lost || len(servers) == 0 || len(servers) >= size.servers {
		return ""
	}
	share := size.bytes / int64(len(servers))
	for _, id := range servers {
		if have, known := room(id); known && have < share {
			return fmt.Sprintf("another node with role ps: it had %d servers and now has %d, each of which would need %d MiB, but %s has room for %d MiB",
				size.servers, len(servers), share>>20, id, have>>20)
		}
	}
	return ""
}
