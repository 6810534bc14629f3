package jobrecord

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
)

// Roster is the set of cluster members, kept up to date from a watch of their leases. Judges and pipes (jobs that fill
// a topic instead of training a model) use it to share work among the trainer nodes. It is not safe for concurrent use.
type Roster map[string]wire.Session

// Set applies an entry of the watch. A member whose lease cannot be decoded still counts as alive.
func (r Roster) Set(e lease.Entry) {
	id := strings.TrimPrefix(e.Key, wire.MemberPrefix)
	if e.Deleted {
		delete(r, id)
		return
	}
	var s wire.Session
	_ = json.Unmarshal(e.Value, &s)
	r[id] = s
}

// Has reports whether a member holds a session.
func (r Roster) Has(id string) bool {
	_, ok := r[id]
	return ok
}

// ShouldYieldToOtherTrainer reports whether trainer id should leave its work to others: it cannot reach the object store, and another trainer can.
func (r Roster) ShouldYieldToOtherTrainer(id string) bool {
	if !slices.Contains(r[id].Unreached, jobs.StoreNode) {
		return false
	}
	for _, s := range r {
		if s.MayTakeOver() {
			return true
		}
	}
	return false
}
