package trainer

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/mapped"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// This file makes thin versions. A thin version stores each table as a stack of files (layers), and shares layers with
// the job's previous version.

// versionFiles returns the files of a snapshot's version. A large model gets a thin version, which shares table files with
// its predecessor.
func (o *versionMaker) versionFiles(ctx context.Context, m *snapshot.Manifest) (files *snapshot.VersionFiles, err error) {
	b := o.r.t.cfg.Bucket
	thin := m.MaxChangedRowBytes(0) >= snapshot.LargeTables
	if !thin {
		o.setBaseForThinVersions(nil)
	} else if o.last != nil {
		if err := retry.DoRead(ctx, o.log, "check a version's layers", func() error { return o.verifyLayerFiles(ctx) }); err != nil && ctx.Err() == nil {
			o.log.Error("a file that versions share is damaged; the next version is written whole", "version", o.last.Version.Number, "err", err)
			o.setBaseForThinVersions(nil)
		}
	}
	var noSpace error
	err = retry.DoRead(ctx, o.log, "read a snapshot", func() (err error) {
		if o.last != nil { // the export reads only the snapshot's newest files
			var all []snapshot.Blob
			for _, p := range m.Parts {
				all = append(all, p.Blobs...)
			}
			if err := o.snapshotScrub.verify(ctx, b, all); err != nil {
				return err
			}
		}
		if thin {
			files, err = o.r.t.cfg.Tables.BuildThinVersion(ctx, b, m, o.last)
		} else {
			files, err = o.r.t.cfg.Tables.BuildVersion(ctx, b, m)
		}
		switch {
		case errors.Is(err, mapped.ErrDisk): // the rows of the last version may be lost
			o.setBaseForThinVersions(nil)
		case errors.Is(err, tidemill.ErrFull): // waiting here would keep all later snapshots
			noSpace, err = err, nil
		}
		return err
	})
	return files, cmp.Or(err, noSpace)
}

// writeVersion stores a version, and retries transient errors. It gives up if the local disk has lost the version's rows.
func (o *versionMaker) writeVersion(ctx context.Context, files *snapshot.VersionFiles) error {
	var lost error
	err := o.r.retry(ctx, "write a version", func() error {
		err := o.r.t.cfg.Tables.Write(ctx, o.r.t.cfg.Bucket, files)
		if errors.Is(err, mapped.ErrDisk) {
			o.setBaseForThinVersions(nil)
			lost, err = err, nil
		}
		return err
	})
	return cmp.Or(err, lost)
}

// setBaseForThinVersions sets the version whose table files (layers) the next version shares. The argument may be nil.
func (o *versionMaker) setBaseForThinVersions(files *snapshot.VersionFiles) {
	number := int64(0)
	o.last = nil
	if files != nil && files.Thin {
		o.last, number = files, files.Version.Number
	}
	o.r.cleaner.shared.Store(number)
}

// recordNewestVersion records the job's newest version and its cost. If its manifest cannot be read back, the next version is
// written in full and shares no files with it.
func (o *versionMaker) recordNewestVersion(ctx context.Context, files *snapshot.VersionFiles) {
	var m *snapshot.VersionManifest
	err := retry.DoRead(ctx, o.log, "read a version back", func() (err error) {
		m, err = snapshot.ReadVersionManifest(ctx, o.r.t.cfg.Bucket, o.model, files.Version.Number)
		return err
	})
	if err != nil {
		o.setBaseForThinVersions(nil)
		return
	}
	o.setBaseForThinVersions(files)
	average := o.r.spec.Optimizer.Average
	averagesRows := average != nil && !average.Dense // every row then changes in every version
	o.cost = versionCost{size: m.Weights(), written: m.Written(), thin: files.Thin && !averagesRows}
	if o.cost.size >= snapshot.LargeTables {
		o.r.cleaner.large.Store(true)
	}
	o.layerFiles = slices.DeleteFunc(m.Files(), func(b snapshot.Blob) bool { return b.Table == "" })
}

// verifyLayerFiles checks that the layer files of the last version exist, and verifies some of them.
func (o *versionMaker) verifyLayerFiles(ctx context.Context) error {
	b, exists := o.r.t.cfg.Bucket, map[string]bool{}
	if err := snapshot.List(ctx, b, snapshot.LayerPrefix(o.model), func(name string) error { exists[name] = true; return nil }); err != nil {
		return err
	}
	for _, info := range o.layerFiles {
		if !exists[info.Name] {
			return snapshot.CorruptError(info.Name, "it is missing")
		}
	}
	return o.layerScrub.verify(ctx, b, o.layerFiles)
}

// scrubRate is the rate in bytes per second at which a scrubber reads.
const scrubRate = 1_000_000

// storedFileScrubber verifies long-lived files in turn. A damaged one would otherwise be found only when it is needed.
type storedFileScrubber struct {
	after string    // the name of the last file that was verified
	paid  time.Time // time at which reading all bytes so far would have ended, at scrubRate
}

// verify checks as many of the next files as scrubRate allows, and each at most once.
func (s *storedFileScrubber) verify(ctx context.Context, b *blob.Bucket, files []snapshot.Blob) error {
	now := time.Now()
	if oldest := now.Add(-thinWait); s.paid.Before(oldest) {
		s.paid = oldest
	}
	files = slices.SortedFunc(slices.Values(files), func(a, b snapshot.Blob) int { return strings.Compare(a.Name, b.Name) })
	next := max(0, slices.IndexFunc(files, func(info snapshot.Blob) bool { return info.Name > s.after }))
	for i := 0; i < len(files) && s.paid.Before(now); i++ {
		info := files[(next+i)%len(files)]
		if err := snapshot.CheckBlobs(ctx, b, []snapshot.Blob{info}); err != nil {
			return err
		}
		s.after, s.paid = info.Name, s.paid.Add(time.Duration(info.Bytes)*(time.Second/scrubRate))
	}
	return nil
}
