package serving

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/httpbody"
)

// Growth accounts for the memory that a request gains when it is expanded. Examples are one value that is repeated for
// a whole column, or one byte that becomes an 8-byte number.
type Growth struct {
	held httpbody.RequestMemoryTracker
	most int64
}

// Growth returns a new account for one request. The caller releases it when the request ends.
func (s *Server) Growth() Growth {
	return Growth{httpbody.NewRequestMemoryTracker(s.bodies), s.cfg.MaxBody}
}

// Add accounts for n more bytes; call it before allocating them. The expansion of a request is limited to
// Config.MaxBody bytes.
func (g *Growth) Add(n int64) error {
	if n > g.most-g.held.Bytes() {
		return tidemill.Invalid("the request expands to more than %d bytes", "send smaller batches", g.most)
	}
	return g.held.Add(n)
}

// Release returns the accounted bytes to the server's budget.
func (g *Growth) Release() { g.held.Release() }
