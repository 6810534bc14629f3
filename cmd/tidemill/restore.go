package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/backup"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/snapshot/fileblob"
)

func newRestore(a *app) *cobra.Command {
	var dir, store, at string
	cmd := &cobra.Command{
		Use:   "restore PLACE",
		Short: "Restore a backup into a new data directory",
		Long: `Create a data directory for a node with role stream from the backup that tidemill backup wrote to
PLACE. The directory must be new or empty.

Then start the node on that directory, at its old address or a new one. Jobs resume from their last
snapshot in the backup. Serving replicas that kept running load the versions in the backup.`,
		Example: `  tidemill restore /mnt/backup/tidemill --data-dir data/stream
  tidemill restore /mnt/backup/tidemill --data-dir data/stream --at 2026-12-24T06:00:00Z`,
		Args: args(1, 1, "PLACE"),
		RunE: func(cmd *cobra.Command, given []string) (err error) {
			ctx := cmd.Context()
			var until time.Time
			if at != "" {
				if until, err = time.Parse(time.RFC3339, at); err != nil {
					return tidemill.Invalid("--at %q is no time", "write it as 2026-12-24T06:00:00Z", at)
				}
			}
			dir = orDataDir(dir)
			if entries, err := os.ReadDir(dir); err == nil && slices.ContainsFunc(entries, isData) {
				return tidemill.Invalid("data directory %q is not empty", "name a new one: what is there stays", filepath.Base(dir))
			} else if err != nil && !errors.Is(err, os.ErrNotExist) {
				return err
			}
			from, err := openBackup(ctx, given[0])
			if err != nil {
				return err
			}
			defer from.Close()
			c, err := backup.At(ctx, from, until)
			if err != nil {
				return err
			}
			into := store
			if into == "" {
				into = filepath.Join(dir, "store")
			}
			to, err := openPlace(ctx, into)
			if err != nil {
				return err
			}
			defer to.Close()
			epoch := max(c.Epoch, uint64(time.Now().UnixMicro()))
			r, err := backup.Restore(ctx, from, c, backup.Target{Stream: filepath.Join(dir, "stream"), Store: to, Records: node.RecordsBucket, Epoch: epoch})
			if err == nil {
				err = node.Restored(dir, c.Cluster, epoch)
			}
			if err != nil {
				return fmt.Errorf("%w; empty %s before the next try", err, dir)
			}
			return a.result(restored{c.Cluster, c.At, r}, func(w io.Writer) {
				fmt.Fprintf(w, "cluster %s as of %s: %s files, %s appends, %.1f MiB\nstart it with `tidemill start`, and the flags that its node had\n",
					c.Cluster, stamp(c.At), count(int64(r.Blobs)), count(r.Messages), float64(r.Bytes)/(1<<20))
			})
		},
	}
	dataDirFlag(cmd, &dir, "data directory to create")
	cmd.Flags().StringVar(&store, "store", "", "URL of an empty object store for snapshots and versions (default: in the data directory)")
	cmd.Flags().StringVar(&at, "at", "", "restore the last backup at or before this time, such as 2026-12-24T06:00:00Z (default: the newest)")
	return cmd
}

// isData reports whether a directory's entry is more than what a new file system has.
func isData(e os.DirEntry) bool { return e.Name() != fileblob.LostAndFound }

// openBackup opens a backup for reading. A directory may be mounted read-only, and a backup may be writing to it.
func openBackup(ctx context.Context, place string) (*blob.Bucket, error) {
	if strings.Contains(place, "://") {
		return openPlace(ctx, place)
	}
	b, err := fileblob.Open(place, fileblob.Options{ReadOnly: true})
	if errors.Is(err, tidemill.ErrNotFound) {
		return nil, fmt.Errorf("there is no backup in %s: %w", place, tidemill.ErrNotFound)
	}
	return b, err
}

type restored struct {
	Cluster string    `json:"cluster"`
	At      time.Time `json:"at"`
	backup.Restored
}
