package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/backupctl"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/net/broker"
)

func newRestoreCommand(a *app) *cobra.Command {
	var o backupctl.RestoreOptions
	cmd := &cobra.Command{
		Use:   "restore PLACE",
		Short: "Restore a backup into a new data directory",
		Long: `Create a data directory for a node with role stream from the backup that tidemill backup wrote to
PLACE. The directory must be new or empty. With --stream, rows and records go to an external NATS
cluster, which must hold no Tidemill data. The backup is only read.

If the restore fails or is killed, nodes refuse to start on the result. Run the command again.

Then start the node on that directory, at its old address or a new one. Jobs resume from their last
snapshot in the backup. Serving replicas that kept running load the versions in the backup.`,
		Example: `  tidemill restore /mnt/backup/tidemill --data-dir data/stream
  tidemill restore /mnt/backup/tidemill --data-dir data/stream --at 2026-12-24T06:00:00Z
  tidemill restore /mnt/backup/tidemill --data-dir data/node --stream nats://10.0.0.5:4222`,
		Args: argCountValidator(1, 1, "PLACE"),
		RunE: func(cmd *cobra.Command, given []string) error {
			if o.StreamURL == "" && (o.Replicas != 0 || o.Target.Access != broker.Access{}) {
				return tidemill.Invalid("the flags --stream-… are for an external NATS cluster", "name it with --stream")
			}
			o.Place = given[0]
			r, err := backupctl.Restore(cmd.Context(), o)
			if err != nil {
				return err
			}
			flags := "the flags that its node had, without --stream"
			if o.StreamURL != "" {
				flags = "the flags that its node had, and this --stream"
			}
			for _, missing := range r.MissingRows {
				a.notef("cannot resume: %s", missing)
			}
			for _, join := range r.IncompleteJoins {
				a.notef("%s; its answers are marked as stale for as long as it needs these rows", join)
			}
			return a.printResult(r, func(w io.Writer) {
				fmt.Fprintf(w, "cluster %s as of %s: %s files, %s appends, %.1f MiB\nstart it with `tidemill start` and %s\n",
					r.Cluster, display.Time(r.At), display.Count(int64(r.Blobs)), display.Count(r.Messages), float64(r.Bytes)/(1<<20), flags)
			})
		},
	}
	addDataDirFlag(cmd, &o.DataDir, "data directory to create")
	f := cmd.Flags()
	f.StringVar(&o.StoreURL, "store", "", "URL of an empty object store for snapshots and versions (default: in the data directory)")
	f.StringVar(&o.At, "at", "", "restore the last backup at or before this time, such as 2026-12-24T06:00:00Z (default: the newest)")
	f.BoolVar(&o.AllowMissingRows, "allow-missing-rows", false, "restore even if the backup lacks rows that a job or pipe needs; that job or pipe then fails")
	f.StringVar(&o.StreamURL, "stream", "", "nats://HOST:PORT of an empty external NATS cluster to restore into (default: an embedded stream in the data directory)")
	f.StringVar(&o.StreamURL, "stream-url", "", "same as --stream")
	f.IntVar(&o.Replicas, "stream-replicas", 0, "with --stream: replicas of each topic (default 3, or 1 if the cluster has fewer servers)")
	addStreamAuthFlags(cmd, &o.Target.Access)
	addTLSFlags(cmd, &o.Target.Security)
	setFlagHelpGroup(cmd, natsGroup, "stream", "stream-url", "stream-replicas")
	return cmd
}
