package serving

import "github.com/tidemill/tidemill"

// Core decides which version of a model a replica serves: always the one that the last champion record names. It is a
// step function without I/O, clock or goroutine. The simulator and the server use the same Core.
type Core struct {
	applied int64 // sequence number of the champion record in effect
}

// Next decides which version to serve, given the last champion record that names a version (a fence record names none).
// rec is nil if there is no such record. Next returns the version to load and serve, or false if nothing changes.
func (c *Core) Next(rec *tidemill.Champion) (version int64, ok bool) {
	if rec == nil || rec.Seq <= c.applied {
		return 0, false
	}
	return rec.Version, true
}

// Live records that the version of rec is now serving.
func (c *Core) Live(rec *tidemill.Champion) { c.applied = max(c.applied, rec.Seq) }
