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
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// listFiles lists all files of the store. It returns nil unless the store is being verified.
func (l *storeScan) listFiles(ctx context.Context) ([]string, error) {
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

// verifyRemainingFiles verifies the files that were not verified as part of a snapshot or version: records, graph files, and the
// remaining blobs of damaged or garbage-collected snapshots.
func (l *storeScan) verifyRemainingFiles(ctx context.Context, files []string) error {
	for _, name := range files {
		if l.verified[name] {
			continue
		}
		l.reportProgress(name)
		info, known := l.blobs[name]
		var err error
		if known {
			err = snapshot.CheckBlob(ctx, l.b, info)
		} else {
			known, err = snapshot.VerifySelfChecksummedFile(ctx, l.b, name)
		}
		switch {
		case errors.Is(err, tidemill.ErrNotFound): // the file was removed after it was listed
		case err != nil && !l.isDamageReported(name):
			if _, err := l.recordDamage(ctx, name, err); err != nil {
				return err
			}
		case !known:
			l.r.LeftOver = append(l.r.LeftOver, name)
		}
	}
	for _, sum := range slices.Sorted(maps.Keys(l.graphs)) {
		if _, err := snapshot.ReadGraphFile(ctx, l.b, sum); errors.Is(err, tidemill.ErrNotFound) {
			if _, err := l.recordDamage(ctx, l.graphs[sum], fmt.Errorf("%w: %w", tidemill.ErrCorrupt, err)); err != nil {
				return err
			}
		}
	}
	return nil
}

// isDamageReported reports whether a message in Report.Damage already mentions the named file.
func (l *storeScan) isDamageReported(name string) bool {
	return slices.ContainsFunc(l.r.Damage, func(d string) bool { return strings.Contains(d, name) })
}
