package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill/internal/cli/backupctl"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
)

func newBackupCommand(a *app) *cobra.Command {
	var p connect.Target
	var stream, store string
	cmd := &cobra.Command{
		Use:   "backup PLACE",
		Short: "Back up a running cluster: rows, jobs and models",
		Long: `Copy all data of a running cluster to PLACE, a directory or a bucket URL.

The backup is consistent: each job's snapshot comes with the rows that the job has not trained on
yet. Backups are incremental: data that PLACE already holds is not copied again, and every earlier
backup can still be restored by its time. tidemill backups lists, verifies and prunes them.

tidemill restore creates a data directory from a backup. The node named by --server or --data-dir
must host the object store (role stream); otherwise name the store with --store.`,
		Example: `  tidemill backup /mnt/backup/tidemill
  tidemill backup 's3://backups/tidemill?region=eu-central-1' --server 10.0.0.5:7947 --stream-url nats://10.0.0.5:4222`,
		Args: argCountValidator(1, 1, "PLACE"),
		RunE: func(cmd *cobra.Command, given []string) error {
			t, err := backupctl.Take(cmd.Context(), backupctl.TakeOptions{Place: given[0], Target: p, StreamURL: stream, StoreURL: store})
			if err != nil {
				return err
			}
			if t.NotHeld != "" {
				a.notef("retention was not suspended during the backup, which is complete nevertheless: %s", t.NotHeld)
			}
			return a.printResult(t, func(w io.Writer) {
				fmt.Fprintf(w, "backup %d of %s: copied %s new files and %s new appends, %.1f MiB\n", t.Number, display.Time(t.At), display.Count(int64(t.Blobs)), display.Count(t.Messages), float64(t.Bytes)/(1<<20))
			})
		},
	}
	addTargetNodeFlags(cmd, &p)
	addStreamFlags(cmd, &p, &stream)
	cmd.Flags().StringVar(&store, "store", "", "URL of the object store (default: that of the node)")
	return cmd
}
