package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill/internal/cli/backupctl"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
)

func newRecoverCommand(a *app) *cobra.Command {
	var p connect.Target
	var url string
	cmd := &cobra.Command{
		Use:   "recover DIR",
		Short: "Merge in rows that exist only in another copy of the stream",
		Long: `If two nodes have hosted copies of the same stream, each copy may have rows that the other lacks.
recover appends the rows found only in the data directory DIR to the active stream. The node of DIR
must be stopped.

Each row is added once, even if the command is repeated or the row was produced into both copies. No
rows are removed from DIR. Topics that jobs write are left to those jobs.

The active stream is the one in favour of which the cluster refused DIR, unless --stream-url names
another. Use tidemill doctor to list the rows first.`,
		Example: `  tidemill recover /mnt/old-disk/tidemill`,
		Args:    argCountValidator(1, 1, "DIR"),
		RunE: func(cmd *cobra.Command, given []string) error {
			n, err := backupctl.RecoverRowsFromDataDir(cmd.Context(), &p, url, given[0])
			if err != nil {
				return err
			}
			return a.printResult(recoverResult{n}, func(w io.Writer) { fmt.Fprintf(w, "%s rows added\n", display.Count(n)) })
		},
	}
	addStreamFlags(cmd, &p, &url)
	addTLSFlags(cmd, &p.Security)
	return cmd
}

type recoverResult struct {
	Rows int64 `json:"rows"`
}
