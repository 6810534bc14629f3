package main

import (
	"cmp"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/backup"
	"github.com/tidemill/tidemill/internal/broker"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/snapshot"
)

func newRestore(a *app) *cobra.Command {
	var (
		p                      peer
		dir, store, stream, at string
		target                 = backup.Target{Records: node.RecordsBucket}
	)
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
		Args: args(1, 1, "PLACE"),
		RunE: func(cmd *cobra.Command, given []string) (err error) {
			ctx := cmd.Context()
			if stream == "" && (target.Replicas != 0 || p.access != broker.Access{}) {
				return tidemill.Invalid("the flags --stream-… are for an external NATS cluster", "name it with --stream")
			}
			dir = orDataDir(dir)
			if err := node.CheckRestorable(dir); err != nil {
				return err
			}
			from, err := openBackup(ctx, given[0])
			if err != nil {
				return err
			}
			defer from.Close()
			var c *backup.Cut
			if at != "" {
				c, err = backupAt(ctx, from, at)
			} else {
				c, err = backup.At(ctx, from, time.Time{})
			}
			if err != nil {
				return err
			}
			flags := "the flags that its node had, without --stream"
			if stream != "" {
				if target.Server, err = p.dialStream(ctx, stream); err != nil {
					return err
				}
				defer target.Server.Close()
				flags = "the flags that its node had, and this --stream"
			}
			unlock, err := node.BeginRestore(dir)
			if err != nil {
				return err
			}
			defer func() { _ = unlock() }()
			if target.Store, err = openPlace(ctx, cmp.Or(store, filepath.Join(dir, "store")), snapshot.FullAccess); err != nil {
				return err
			}
			defer target.Store.Close()
			target.Stream, target.Epoch = filepath.Join(dir, "stream"), max(c.Epoch, uint64(time.Now().UnixMicro()))
			r, err := backup.Restore(ctx, from, c, target)
			if err != nil {
				return err
			}
			if err := node.FinishRestore(dir, c.Cluster, target.Epoch); err != nil {
				return err
			}
			for _, missing := range r.MissingRows {
				a.say("cannot resume: %s", missing)
			}
			return a.result(restored{c.Cluster, c.At, r}, func(w io.Writer) {
				fmt.Fprintf(w, "cluster %s as of %s: %s files, %s appends, %.1f MiB\nstart it with `tidemill start`, and %s\n",
					c.Cluster, stamp(c.At), count(int64(r.Blobs)), count(r.Messages), float64(r.Bytes)/(1<<20), flags)
			})
		},
	}
	dataDirFlag(cmd, &dir, "data directory to create")
	f := cmd.Flags()
	f.StringVar(&store, "store", "", "URL of an empty object store for snapshots and versions (default: in the data directory)")
	f.StringVar(&at, "at", "", "restore the last backup at or before this time, such as 2026-12-24T06:00:00Z (default: the newest)")
	f.BoolVar(&target.AllowMissingRows, "allow-missing-rows", false, "restore even if the backup lacks rows that a job or pipe needs; that job or pipe then fails")
	f.StringVar(&stream, "stream", "", "nats://HOST:PORT of an empty external NATS cluster to restore into (default: an embedded stream in the data directory)")
	f.StringVar(&stream, "stream-url", "", "same as --stream")
	f.IntVar(&target.Replicas, "stream-replicas", 0, "with --stream: replicas of each topic (default 3, or 1 if the cluster has fewer servers)")
	accessFlags(cmd, &p.access)
	securityFlags(cmd, &p.security)
	return cmd
}

type restored struct {
	Cluster string    `json:"cluster"`
	At      time.Time `json:"at"`
	backup.Restored
}
