package node

import (
	"context"
	"maps"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/ram"
	"github.com/tidemill/tidemill/ps"
)

const (
	memoryEvery = 2 * time.Second
	// memoryStep is the unit in which a server reports its memory, so that its lease changes rarely.
	memoryStep = 16 << 20
)

// publishPSMemory keeps the parameter server's memory figures in the session lease up to date, until ctx ends.
func (n *Node) publishPSMemory(ctx context.Context, s *lease.Session, m tidemill.Member, p *ps.Server) {
	defer n.psMemory.Store(nil)
	tick := time.NewTicker(memoryEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		free, known := ram.AvailableForHeap()
		if !known {
			return
		}
		now := &wire.ServerMemory{Free: free / memoryStep * memoryStep, Tables: map[string]int64{}}
		for job, bytes := range p.TableBytes() {
			if bytes >= memoryStep {
				now.Tables[job] = bytes / memoryStep * memoryStep
			}
		}
		if was := n.psMemory.Load(); was != nil && maps.Equal(was.Tables, now.Tables) && max(was.Free-now.Free, now.Free-was.Free) <= was.Free/16 {
			continue
		}
		n.psMemory.Store(now)
		if err := n.updateSessionLease(s, m, false); err != nil {
			n.log.Warn("the server's free memory could not be reported", "err", err)
		}
	}
}
