package main

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/jobctl"
)

func newNodesCommand(a *app) *cobra.Command {
	var p connect.Target
	cmd := &cobra.Command{
		Use:   "nodes",
		Short: "List the cluster's nodes: role, address, version, load",
		Long: `List the cluster's processes. Each is shown with its roles, its advertised address, its program
version, the number of partitions and shards of running jobs that it owns, and the rows per second
requested from its shards. If a node cannot connect to other nodes, these are listed too.`,
		Example: `  tidemill nodes --server 10.0.0.5:7947`,
		Args:    argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := p.Connect()
			if err != nil {
				return err
			}
			defer c.Close()
			all, err := jobctl.Nodes(cmd.Context(), c)
			if err != nil {
				return err
			}
			if a.json {
				return printJSONLines(a, all)
			}
			showNodes(a.textWriter(), all)
			return nil
		},
	}
	addTargetNodeFlags(cmd, &p)
	return cmd
}

func showNodes(w io.Writer, all []jobctl.Node) {
	var rows [][]string
	for _, n := range all {
		note := ""
		if n.Leaving {
			note = "leaving the cluster"
		}
		if len(n.Unreached) > 0 {
			note = "cannot connect to " + strings.Join(n.Unreached, ", ")
		}
		rows = append(rows, []string{
			n.ID, strings.Join(n.Roles, ","), n.Addr, cmp.Or(n.Version, "–"), fmt.Sprint(n.Partitions), fmt.Sprint(n.Shards), display.Count(n.Rows), note,
		})
	}
	display.Table(w, "NODE ROLES ADDRESS VERSION PARTITIONS SHARDS ROWS/S NOTE", rows)
}
