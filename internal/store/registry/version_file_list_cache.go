package registry

import (
	"context"
	"errors"
	"slices"
	"strings"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// The versions that are retained for being recent use at most keptSizes times the size of the model's newest version.
const keptSizes = 3

// FileListCache caches the file lists of a model's versions, so that each manifest is read only once. It is not safe for
// concurrent use.
type FileListCache struct {
	bucket    *blob.Bucket
	model     string
	byVersion map[int64][]fileNameAndSize
}

type fileNameAndSize struct {
	name  string
	bytes int64
}

// NewFileListCache returns the Files of a model.
func NewFileListCache(b *blob.Bucket, model string) *FileListCache {
	return &FileListCache{bucket: b, model: model, byVersion: map[int64][]fileNameAndSize{}}
}

// versionsWithFiles returns the versions that have files, ascending, and the number of the newest version.
func (f *FileListCache) versionsWithFiles(ctx context.Context) (present []int64, newest int64, err error) {
	versions, err := ListRetentionStates(ctx, f.bucket, f.model)
	if err != nil {
		return nil, 0, err
	}
	known := make(map[int64][]fileNameAndSize, len(f.byVersion))
	for _, v := range versions {
		newest = v.Number
		if v.Gone {
			continue
		}
		present = append(present, v.Number)
		if files, ok := f.byVersion[v.Number]; ok {
			known[v.Number] = files
		}
	}
	f.byVersion = known
	return present, newest, nil
}

// versionFiles returns the files of a version.
func (f *FileListCache) versionFiles(ctx context.Context, version int64) ([]fileNameAndSize, error) {
	if files, ok := f.byVersion[version]; ok {
		return files, nil
	}
	m, err := snapshot.ReadVersionManifest(ctx, f.bucket, f.model, version)
	if err != nil {
		return nil, err
	}
	var files []fileNameAndSize
	for _, info := range m.Files() {
		files = append(files, fileNameAndSize{info.Name, info.Bytes})
	}
	f.byVersion[version] = files
	return files, nil
}

// CountVersionsThatFit returns the number of newest versions that fit into the size limit. The result is at least 2, unless limit is
// lower, and at most limit. Versions that use up to keptBytes together always fit.
func (f *FileListCache) CountVersionsThatFit(ctx context.Context, limit int, keptBytes int64) (int, error) {
	present, _, err := f.versionsWithFiles(ctx)
	if err != nil {
		return 0, err
	}
	var total, bound int64
	counted := map[string]bool{}
	for i, version := range slices.Backward(present[max(0, len(present)-limit):]) {
		files, err := f.versionFiles(ctx, version)
		if err != nil && !isMissingOrDamaged(err) {
			return 0, err
		}
		for _, file := range files {
			if !counted[file.name] {
				counted[file.name] = true
				total += file.bytes
			}
		}
		if bound == 0 && total > 0 {
			bound = max(keptBytes, keptSizes*total)
		}
		if total > bound {
			return min(limit, max(2, min(limit, len(present))-i-1)), nil
		}
	}
	return limit, nil
}

// DeleteUnusedLayers deletes the layer files that no unretired version refers to. It keeps the files of a version that is
// still being written.
func (f *FileListCache) DeleteUnusedLayers(ctx context.Context) error {
	prefix := snapshot.LayerPrefix(f.model)
	var names []string
	if err := snapshot.List(ctx, f.bucket, prefix, func(name string) error { names = append(names, name); return nil }); err != nil || names == nil {
		return err
	}
	present, newest, err := f.versionsWithFiles(ctx)
	if err != nil {
		return err
	}
	used, unknown := map[string]bool{}, int64(0)
	for _, version := range present {
		files, err := f.versionFiles(ctx, version)
		if errors.Is(err, tidemill.ErrCorrupt) { // a version with a damaged manifest may use any layer written up to that version
			unknown = version
		} else if err != nil && !errors.Is(err, tidemill.ErrNotFound) {
			return err
		}
		for _, file := range files {
			used[file.name] = true
		}
	}
	for _, name := range names {
		digits, _, _ := strings.Cut(strings.TrimPrefix(name, prefix), "-")
		if writer, ok := snapshot.ParseRecordNumber(digits); ok && writer > unknown && writer <= newest && !used[name] {
			if err := deleteBlob(ctx, f.bucket, name); err != nil {
				return err
			}
		}
	}
	return nil
}
