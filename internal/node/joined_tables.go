package node

import (
	"context"
	"time"

	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/net/access"
	"github.com/tidemill/tidemill/internal/net/rights"
	"github.com/tidemill/tidemill/internal/net/rpc"
)

// tableLinger is how long a joined table stays in memory without a user. It spans the pause between two checks of a job's windows.
const tableLinger = 30 * time.Second

// tableKeeper returns the record of the tables that models read.
func (n *Node) tableKeeper() *tables.Keeper {
	return &tables.Keeper{Records: n.records, Stream: n.source, CheckpointStore: n.bucket, Logger: n.log}
}

// mayReadTopic checks whether the sender of a prediction request may see the values of a topic. A certificate allows that if its holder
// could read the topic in another way: as an administrator, or by a pipe.
func (n *Node) mayReadTopic(ctx context.Context, topic string) error {
	if n.access != nil {
		return n.access.Check(ctx, access.Read, topic)
	}
	if !n.cfg.Security.TLS() {
		return n.checkIsOwner(ctx)
	}
	state := requestTLSState(ctx)
	err := rpc.RolePolicy{}.CheckTLS(state, "reading a topic", []string{rpc.RoleAdmin})
	if s := rpc.RightsFromTLSState(state); err != nil && len(s) > 0 {
		return s.Check(rights.Train, topic)
	}
	return err
}
