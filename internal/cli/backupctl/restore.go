package backupctl

import (
	"cmp"
	"context"
	"path/filepath"
	"time"

	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/backup"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// RestoreResult describes a completed restore: the cluster, the time of the backup, and the amount of data.
type RestoreResult struct {
	Cluster string    `json:"cluster"`
	At      time.Time `json:"at"`
	backup.RestoreResult
}

// RestoreOptions selects a backup and the place to restore it to.
type RestoreOptions struct {
	Place    string // directory or bucket URL of the backups
	At       string // selects the last backup at or before this time; empty for the newest
	DataDir  string // data directory to create; empty for the default
	StoreURL string // an empty object store; empty for a store in the data directory
	// StreamURL names an external NATS cluster, for which Target holds the credentials. If it is empty, the stream is embedded.
	StreamURL string
	Target    connect.Target
	Replicas  int // replicas of each topic in the external cluster; 0 for the default
	// AllowMissingRows restores the backup even if it lacks rows that a job needs.
	AllowMissingRows bool
}

// Restore creates a data directory from a backup.
func Restore(ctx context.Context, o RestoreOptions) (*RestoreResult, error) {
	dir, target := connect.DataDir(o.DataDir), backup.RestoreTarget{Records: node.RecordsBucket, Replicas: o.Replicas, AllowMissingRows: o.AllowMissingRows}
	if err := node.CheckRestorable(dir); err != nil {
		return nil, err
	}
	from, err := Open(ctx, o.Place)
	if err != nil {
		return nil, err
	}
	defer from.Close()
	var c *backup.Cut
	if o.At != "" {
		c, err = SelectBackup(ctx, from, o.At)
	} else {
		c, err = backup.NewestAsOf(ctx, from, time.Time{})
	}
	if err != nil {
		return nil, err
	}
	if o.StreamURL != "" {
		if target.Server, err = o.Target.DialStream(ctx, o.StreamURL); err != nil {
			return nil, err
		}
		defer target.Server.Close()
	}
	unlock, err := node.BeginRestore(dir)
	if err != nil {
		return nil, err
	}
	defer func() { _ = unlock() }()
	if target.Store, err = openDirOrBucket(ctx, cmp.Or(o.StoreURL, filepath.Join(dir, "store")), snapshot.FullAccess); err != nil {
		return nil, err
	}
	defer target.Store.Close()
	target.Stream, target.Epoch = filepath.Join(dir, "stream"), max(c.Epoch, uint64(time.Now().UnixMicro()))
	r, err := backup.Restore(ctx, from, c, target)
	if err != nil {
		return nil, err
	}
	if err := node.FinishRestore(dir, c.Cluster, target.Epoch); err != nil {
		return nil, err
	}
	return &RestoreResult{c.Cluster, c.At, r}, nil
}
