package jobctl

import (
	"context"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
)

// Node describes a node of the cluster and its load.
type Node struct {
	wire.Session
	Partitions int   `json:"partitions"`
	Shards     int   `json:"shards"`
	Rows       int64 `json:"rows_per_second"` // parameter rows pulled and pushed per second
}

// SumNodeLoads sums each member's load over the running and paused jobs.
func SumNodeLoads(members []wire.Session, list []jobs.Status) []Node {
	all := make([]Node, len(members))
	at := map[string]*Node{}
	for i, m := range members {
		all[i].Session = m
		at[m.ID] = &all[i]
	}
	for _, j := range list {
		if j.State != tidemill.JobRunning && j.State != tidemill.JobPaused {
			continue
		}
		for _, id := range j.Partitions {
			if n := at[id]; n != nil {
				n.Partitions++
			}
		}
		for id, shards := range j.Shards {
			if n := at[id]; n != nil {
				n.Shards += shards
			}
		}
		for _, l := range j.PSLoads {
			if n := at[l.PS]; n != nil && l.RowsPerSecond != nil {
				n.Rows += int64(*l.RowsPerSecond)
			}
		}
	}
	return all
}

// Nodes lists the cluster's nodes with their load.
func Nodes(ctx context.Context, c *connect.Cluster) ([]Node, error) {
	members, err := connect.CallWithRetry(ctx, c, c.Jobs.Members)
	if err != nil {
		return nil, err
	}
	list, err := connect.CallWithRetry(ctx, c, c.Jobs.List)
	if err != nil {
		return nil, err
	}
	return SumNodeLoads(members, list), nil
}
