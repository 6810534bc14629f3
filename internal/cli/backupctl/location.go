package backupctl

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/backup"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/text/timetext"
)

// openDirOrBucket opens a directory, or a bucket by its URL.
func openDirOrBucket(ctx context.Context, place string, access snapshot.Access) (*blob.Bucket, error) {
	if !strings.Contains(place, "://") {
		dir, err := filepath.Abs(place)
		if err != nil {
			return nil, err
		}
		place = (&url.URL{Scheme: "file", Path: filepath.ToSlash(dir)}).String()
	}
	return snapshot.OpenBucketWithAccess(ctx, place, access)
}

// openDestination opens a backup location for writing, and locks it if it is a directory.
func openDestination(ctx context.Context, place string, access snapshot.Access) (*blob.Bucket, error) {
	b, err := openDirOrBucket(ctx, place, access)
	if errors.Is(err, tidemill.ErrExists) {
		return nil, fmt.Errorf("another backup is writing to %s; try again once it has ended: %w", place, tidemill.ErrConflict)
	}
	return b, err
}

// Open opens a backup location for reading. The location may be read-only, and a running backup may be writing to it.
func Open(ctx context.Context, place string) (*blob.Bucket, error) {
	b, err := openDirOrBucket(ctx, place, snapshot.ReadAccess)
	if errors.Is(err, tidemill.ErrNotFound) && !strings.Contains(place, "://") {
		return nil, fmt.Errorf("there is no backup in %s: %w", place, tidemill.ErrNotFound)
	}
	return b, err
}

// SelectBackup returns the backup that the value of a flag --at selects.
func SelectBackup(ctx context.Context, b *blob.Bucket, at string) (*backup.Cut, error) {
	t, err := timetext.Parse(at)
	if err != nil {
		return nil, fmt.Errorf("--at: %w", err)
	}
	return backup.NewestAsOf(ctx, b, t)
}
