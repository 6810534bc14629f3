package serving

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/httpbody"
)

// Growth counts what a request grows by where few of its bytes stand for many: a value for a whole column, a byte for a number of eight.
type Growth struct {
	held httpbody.Account
	most int64
}

// Growth begins to count for a request. The caller releases it with the request.
func (s *Server) Growth() Growth { return Growth{httpbody.NewAccount(s.bodies), s.cfg.MaxBody} }

// Add counts n more bytes, before they are allocated. A request that is written out in full may have as many as a body.
func (g *Growth) Add(n int64) error {
	if n > g.most-g.held.Bytes() {
		return tidemill.Invalid("written out in full the request has more than %d bytes", "send smaller batches", g.most)
	}
	return g.held.Add(n)
}

// Release gives back what was counted.
func (g *Growth) Release() { g.held.Release() }
