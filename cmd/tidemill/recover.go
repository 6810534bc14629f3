package main

import (
	"cmp"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill/internal/node"
	natsource "github.com/tidemill/tidemill/internal/source/nats"
)

func newRecover(a *app) *cobra.Command {
	var p peer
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
		Args:    args(1, 1, "DIR"),
		RunE: func(cmd *cobra.Command, given []string) error {
			ctx := cmd.Context()
			rival, _, err := node.ReadRival(given[0])
			if err != nil {
				return err
			}
			own, done, err := node.OpenCopy(ctx, given[0])
			if err != nil {
				return err
			}
			defer done()
			nc, err := p.dialStream(ctx, cmp.Or(url, rival.Stream))
			if err != nil {
				return err
			}
			defer nc.Close()
			other, err := natsource.New(nc, natsource.Config{})
			if err != nil {
				return err
			}
			defer other.Close()
			n, err := own.Bring(ctx, other)
			if err != nil {
				return err
			}
			return a.result(recovered{n}, func(w io.Writer) { fmt.Fprintf(w, "%s rows added\n", count(n)) })
		},
	}
	p.streamFlags(cmd, &url)
	securityFlags(cmd, &p.security)
	return cmd
}

type recovered struct {
	Rows int64 `json:"rows"`
}
