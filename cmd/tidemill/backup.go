package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/backup"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/rebuild"
	"github.com/tidemill/tidemill/internal/snapshot"
)

func newBackup(a *app) *cobra.Command {
	var p peer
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
		Args: args(1, 1, "PLACE"),
		RunE: func(cmd *cobra.Command, given []string) error {
			ctx := cmd.Context()
			to, err := openDestination(ctx, given[0], snapshot.AppendAccess)
			if err != nil {
				return err
			}
			defer to.Close()
			nc, err := p.dialStream(ctx, stream)
			if err != nil {
				return err
			}
			defer nc.Close()
			var from rebuild.Config
			closeStore, err := p.store(ctx, store, &from)
			if err != nil {
				return err
			}
			defer closeStore()
			id, err := node.ClusterOf(ctx, nc)
			if err != nil {
				return err
			}
			t, err := backup.Take(ctx, backup.Source{Stream: nc, Store: from.Store, Records: node.RecordsBucket, Cluster: id, Place: given[0]}, to)
			if err != nil {
				return err
			}
			if t.NotHeld != "" {
				a.say("retention was not suspended during the backup, which is complete nevertheless: %s", t.NotHeld)
			}
			return a.result(t, func(w io.Writer) {
				fmt.Fprintf(w, "backup %d of %s: %s files and %s appends were new, %.1f MiB\n", t.Number, stamp(t.At), count(int64(t.Blobs)), count(t.Messages), float64(t.Bytes)/(1<<20))
			})
		},
	}
	p.flags(cmd)
	p.streamFlags(cmd, &stream)
	cmd.Flags().StringVar(&store, "store", "", "URL of the object store (default: that of the node)")
	return cmd
}

// openPlace opens a directory, or a bucket by its URL.
func openPlace(ctx context.Context, place string, access snapshot.Access) (*blob.Bucket, error) {
	if !strings.Contains(place, "://") {
		dir, err := filepath.Abs(place)
		if err != nil {
			return nil, err
		}
		place = (&url.URL{Scheme: "file", Path: filepath.ToSlash(dir)}).String()
	}
	return snapshot.OpenBucketFor(ctx, place, access)
}

// openDestination opens the place of backups for writing. A directory is locked.
func openDestination(ctx context.Context, place string, access snapshot.Access) (*blob.Bucket, error) {
	b, err := openPlace(ctx, place, access)
	if errors.Is(err, tidemill.ErrExists) {
		return nil, fmt.Errorf("another backup is writing to %s; try again once it has ended: %w", place, tidemill.ErrConflict)
	}
	return b, err
}

// openBackup opens a backup for reading. It may be read-only, and a backup may be writing to it.
func openBackup(ctx context.Context, place string) (*blob.Bucket, error) {
	b, err := openPlace(ctx, place, snapshot.ReadAccess)
	if errors.Is(err, tidemill.ErrNotFound) && !strings.Contains(place, "://") {
		return nil, fmt.Errorf("there is no backup in %s: %w", place, tidemill.ErrNotFound)
	}
	return b, err
}
