package main

import (
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/source/nats/integrity"
)

func newRepairCommand(a *app) *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:   "repair",
		Short: "Make a damaged data directory usable again",
		Long: `A node repairs damaged files of its stream when it starts. If it cannot tell what is lost, it refuses
to start and names this command.

repair reads the whole stream of a stopped node, and keeps every intact row and record. It moves
damaged files to the folder stream-quarantine in the data directory, deletes nothing, and lists what
is lost. If you have an intact copy of a damaged file, put that back instead.`,
		Example: `  tidemill repair --data-dir /var/lib/tidemill`,
		Args:    argCountValidator(0, 0),
		RunE: func(*cobra.Command, []string) error {
			folder, err := node.Repair(connect.DataDir(dir))
			if err != nil {
				return err
			}
			incidents, err := node.ReadIncidents(connect.DataDir(dir))
			if err != nil {
				return err
			}
			return a.printResult(repairResult{folder, incidents.Losses}, func(w io.Writer) { printRepair(w, folder, incidents) })
		},
	}
	addDataDirFlag(cmd, &dir, "data directory of the stopped node")
	return cmd
}

type repairResult struct {
	Folder string           `json:"folder,omitempty"`
	Losses []integrity.Loss `json:"losses,omitempty"`
}

func printRepair(w io.Writer, folder string, incidents integrity.Incidents) {
	if folder == "" {
		fmt.Fprintln(w, "nothing is damaged")
	} else {
		fmt.Fprintf(w, "repaired; the damaged files are in %s\n", folder)
	}
	lost := incidents.Describe()
	for _, topic := range slices.Sorted(maps.Keys(lost)) {
		display.PrintParagraph(w, "", lost[topic])
	}
}
