package backupctl

import (
	"context"

	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/backup"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// TakeOptions names a cluster and the destination of its backup.
type TakeOptions struct {
	Place     string // a directory or a bucket URL
	Target    connect.Target
	StreamURL string // if set, replaces the stream URL that Target finds
	StoreURL  string // if set, replaces the object store that Target finds
}

// Take backs up a running cluster.
func Take(ctx context.Context, o TakeOptions) (none backup.TakeResult, err error) {
	to, err := openDestination(ctx, o.Place, snapshot.AppendAccess)
	if err != nil {
		return none, err
	}
	defer to.Close()
	nc, err := o.Target.DialStream(ctx, o.StreamURL)
	if err != nil {
		return none, err
	}
	defer nc.Close()
	store, closeStore, err := o.Target.OpenStore(ctx, o.StoreURL)
	if err != nil {
		return none, err
	}
	defer closeStore()
	id, err := node.ClusterNameOfStream(ctx, nc)
	if err != nil {
		return none, err
	}
	return backup.Take(ctx, backup.Source{Stream: nc, Store: store, Records: node.RecordsBucket, Cluster: id, Place: o.Place}, to)
}

// Prune deletes the backups that the policy keep does not select. The argument place is their directory or bucket URL.
func Prune(ctx context.Context, place string, keep backup.Keep) (none backup.PruneResult, err error) {
	b, err := openDestination(ctx, place, snapshot.FullAccess)
	if err != nil {
		return none, err
	}
	defer b.Close()
	return backup.Prune(ctx, b, keep)
}
