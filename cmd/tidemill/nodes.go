package main

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/wire"
	"github.com/tidemill/tidemill/jobs"
)

func newNodes(a *app) *cobra.Command {
	var p peer
	cmd := &cobra.Command{
		Use:   "nodes",
		Short: "List the cluster's nodes: role, address, version, load",
		Long: `List the cluster's processes. Each is shown with its roles, its advertised address, its program
version, the number of partitions and shards of running jobs that it owns, and the rows per second
requested from its shards. If a node cannot connect to other nodes, these are listed too.`,
		Example: `  tidemill nodes --server 10.0.0.5:7947`,
		Args:    args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := p.connect()
			if err != nil {
				return err
			}
			defer c.close()
			members, err := asked(cmd.Context(), c, c.jobs.Members)
			if err != nil {
				return err
			}
			list, err := asked(cmd.Context(), c, c.jobs.List)
			if err != nil {
				return err
			}
			all := nodesOf(members, list)
			if a.json {
				for _, n := range all {
					if err := a.line(n); err != nil {
						return err
					}
				}
				return nil
			}
			return showNodes(a.text(), all)
		},
	}
	p.flags(cmd)
	return cmd
}

// nodeStatus is a node and what it does.
type nodeStatus struct {
	wire.Session
	Partitions int   `json:"partitions"`
	Shards     int   `json:"shards"`
	Rows       int64 `json:"rows_per_second"` // pulled and pushed
}

// nodesOf adds up what each member does for the jobs that run.
func nodesOf(members []wire.Session, list []jobs.Status) []nodeStatus {
	all := make([]nodeStatus, len(members))
	at := map[string]*nodeStatus{}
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

func showNodes(out io.Writer, all []nodeStatus) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "NODE\tROLES\tADDRESS\tVERSION\tPARTITIONS\tSHARDS\tROWS/S\t")
	for _, n := range all {
		note := ""
		if n.Leaving {
			note = "leaves"
		}
		if len(n.Unreached) > 0 {
			note = "cannot connect to " + strings.Join(n.Unreached, ", ")
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%d\t%d\t%s\t%s\n", n.ID, strings.Join(n.Roles, ","), n.Addr, orElse(n.Version, "–"), n.Partitions, n.Shards, count(n.Rows), note)
	}
	return w.Flush()
}
