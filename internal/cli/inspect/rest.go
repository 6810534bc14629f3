package inspect

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/snapshot"
)

// files lists the whole store, for rest; nothing unless it is verified.
func (l *look) files(ctx context.Context) ([]string, error) {
	if !l.opts.Verify {
		return nil, nil
	}
	var out []string
	objects, listErr := l.b.List(&blob.ListOptions{}).All(ctx)
	for o := range objects {
		out = append(out, o.Key)
	}
	return out, listErr()
}

// rest verifies those files that reading whole snapshots and versions has not: records of every kind,
// graph files, and what is left of snapshots that are damaged or no longer kept.
func (l *look) rest(ctx context.Context, files []string) error {
	for _, name := range files {
		if l.right[name] {
			continue
		}
		l.verifying(name)
		info, known := l.named[name]
		var err error
		if known {
			err = snapshot.CheckBlob(ctx, l.b, info)
		} else {
			known, err = snapshot.CheckFile(ctx, l.b, name)
		}
		switch {
		case errors.Is(err, tidemill.ErrNotFound): // removed since it was listed
		case err != nil && !l.told(name):
			if _, err := l.damaged(ctx, name, err); err != nil {
				return err
			}
		case !known:
			l.r.LeftOver = append(l.r.LeftOver, name)
		}
	}
	for _, sum := range slices.Sorted(maps.Keys(l.graphs)) {
		if _, err := snapshot.ReadGraph(ctx, l.b, sum); errors.Is(err, tidemill.ErrNotFound) {
			if _, err := l.damaged(ctx, l.graphs[sum], fmt.Errorf("%w: %w", tidemill.ErrCorrupt, err)); err != nil {
				return err
			}
		}
	}
	return nil
}

// told reports whether the damage that is listed already names a file.
func (l *look) told(name string) bool {
	return slices.ContainsFunc(l.r.Damage, func(d string) bool { return strings.Contains(d, name) })
}
