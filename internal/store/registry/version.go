package registry

import (
	"context"
	"strconv"
	"strings"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// ReadVersionMetadata returns a version's metadata from its manifest, without reading its files.
func ReadVersionMetadata(ctx context.Context, b *blob.Bucket, model string, version int64) (tidemill.Version, error) {
	m, err := snapshot.ReadVersionManifest(ctx, b, model, version)
	if err != nil {
		return tidemill.Version{}, err
	}
	return m.Version, nil
}

// ListVersions returns the numbers of a model's versions in ascending order. The result is empty for an unknown model.
func ListVersions(ctx context.Context, b *blob.Bucket, model string) ([]int64, error) {
	if err := snapshot.CheckName("model", model); err != nil {
		return nil, err
	}
	prefix := "models/" + model + "/version/"
	var out []int64
	err := snapshot.List(ctx, b, prefix, func(key string) error {
		if digits, ok := strings.CutSuffix(strings.TrimPrefix(key, prefix), "/manifest.json"); ok {
			if n, ok := snapshot.ParseRecordNumber(digits); ok {
				out = append(out, n)
			}
		}
		return nil
	})
	return out, err
}

// ConsecutiveVersionsAfter returns the consecutive version numbers that follow n, stopping at the first gap. If there is no new
// version, it costs a single existence check. ListVersions lists all names, and also finds versions after a gap.
func ConsecutiveVersionsAfter(ctx context.Context, b *blob.Bucket, model string, n int64) ([]int64, error) {
	var out []int64
	for n++; ; n++ {
		dir, err := snapshot.VersionPrefix(model, n)
		if err != nil {
			return nil, err
		}
		ok, err := b.Exists(ctx, dir+"manifest.json")
		if err != nil {
			return nil, snapshot.WrapStoreError("look for", dir+"manifest.json", err)
		}
		if !ok {
			return out, nil
		}
		out = append(out, n)
	}
}

// GraphFilesInUse returns the graph files that the unretired versions of all models refer to.
func GraphFilesInUse(ctx context.Context, b *blob.Bucket) (map[string]bool, error) {
	used := map[string]bool{}
	models, err := snapshot.ListFolders(ctx, b, "models/")
	if err != nil {
		return nil, err
	}
	for _, model := range models {
		versions, err := ListRetentionStates(ctx, b, model)
		if err != nil {
			return nil, err
		}
		for _, v := range versions {
			if v.Gone {
				continue
			}
			m, err := snapshot.ReadVersionManifest(ctx, b, model, v.Number)
			if err != nil {
				return nil, err
			}
			for _, sum := range m.Spec.Stored() {
				used[sum] = true
			}
		}
	}
	return used, nil
}

// ParseVersion parses a version given by a user: a positive number, or "champion" or "" for the champion, which it
// returns as 0.
func ParseVersion(s string) (int64, error) {
	if s == "" || s == "champion" {
		return 0, nil
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil || n < 1 {
		return 0, tidemill.Invalid("version %q", "give a positive number, or champion", s)
	}
	return n, nil
}
