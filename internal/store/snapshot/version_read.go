package snapshot

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/sparse"
	"github.com/tidemill/tidemill/internal/store/upgrade"
)

// VersionBlobs returns the files that a version's manifest lists, with their checksums.
func VersionBlobs(ctx context.Context, b *blob.Bucket, model string, version int64) ([]Blob, error) {
	m, err := ReadVersionManifest(ctx, b, model, version)
	if err != nil {
		return nil, err
	}
	return m.Files(), nil
}

// ReadBlob returns the verified bytes of one of a version's files.
func ReadBlob(ctx context.Context, b *blob.Bucket, info Blob) ([]byte, error) {
	return readVerifiedBlob(ctx, b, info)
}

// ReadVersion loads a version into the heap, and verifies all its bytes. It merges the layers of a thin version. It returns
// tidemill.ErrNotFound if the version does not exist, and tidemill.ErrCorrupt, with the blob's name, if a blob is
// missing or damaged.
func ReadVersion(ctx context.Context, b *blob.Bucket, model string, version int64) (*VersionFiles, error) {
	m, err := ReadVersionManifest(ctx, b, model, version)
	if err != nil {
		return nil, err
	}
	return ReadFlatVersion(ctx, b, m)
}

// ReadFlatVersion is like ReadVersion, for the version that manifest m describes.
func ReadFlatVersion(ctx context.Context, b *blob.Bucket, m *VersionManifest) (*VersionFiles, error) {
	if m.Thin {
		v, err := (*Cache)(nil).ReadFiles(ctx, b, m, nil)
		if err != nil {
			return nil, err
		}
		return v.Flat()
	}
	v, err := (*Cache)(nil).readVersion(ctx, b, m, nil)
	return v, explainIfRetired(ctx, b, m, err)
}

// ReadVersionManifest returns a version's manifest, or tidemill.ErrNotFound if the version does not exist.
func ReadVersionManifest(ctx context.Context, b *blob.Bucket, model string, version int64) (*VersionManifest, error) {
	dir, err := VersionPrefix(model, version)
	if err != nil {
		return nil, err
	}
	name := dir + "manifest.json"
	record, err := readBlobWithLimit(ctx, b, name, maxRecord)
	if errors.Is(err, tidemill.ErrNotFound) {
		return nil, fmt.Errorf("version %d of model %s: %w", version, model, tidemill.ErrNotFound)
	}
	if err != nil {
		return nil, err
	}
	m, err := decodeVersionManifest(record)
	if err != nil {
		return nil, fmt.Errorf("blob %s: %w", name, err)
	}
	if m.Version.Model != model || m.Version.Number != version {
		return nil, CorruptError(name, "it contains version %d of model %q", m.Version.Number, TruncateText(m.Version.Model))
	}
	return m, nil
}

// decodeVersionManifest reads the manifest of a version.
func decodeVersionManifest(record []byte) (*VersionManifest, error) {
	m := new(VersionManifest)
	if err := DecodeChecksummed(record, m); err != nil {
		return nil, err
	}
	if m.Format < 1 || m.Format > versionFormat {
		return nil, tidemill.Invalid("version has format %d, but this program reads formats up to %d", "use the program that wrote it, or a newer one", m.Format, versionFormat)
	}
	if err := upgrade.Version(record, m.Format, &m.Spec, &m.Thin); err != nil {
		return nil, fmt.Errorf("manifest is %w: %v", tidemill.ErrCorrupt, err)
	}
	m.Format = versionFormat // an export stores the manifest again
	if err := m.layout().Validate(); err != nil {
		return nil, fmt.Errorf("manifest is %w: %v", tidemill.ErrCorrupt, err)
	}
	for _, info := range m.Blobs {
		// Every row takes at least 4 bytes, so this check limits the allocation for rows by the stored size.
		if info.Bytes < 0 || info.Rows < 0 || info.Rows > info.Bytes/4 {
			return nil, fmt.Errorf("manifest is %w: %d rows in %d bytes", tidemill.ErrCorrupt, info.Rows, info.Bytes)
		}
		if info.Kind != KindTable {
			continue
		}
		table := slices.IndexFunc(m.Tables, func(t tidemill.TableSpec) bool { return t.Name == info.Table })
		if table < 0 || info.Rows < 1 || info.Rows > info.Bytes/int64(8+4*m.Tables[table].Dim) {
			return nil, CorruptError(info.Name, "the manifest lists an impossible %d rows of table %q in %d bytes", info.Rows, TruncateText(info.Table), info.Bytes)
		}
	}
	if err := m.checkLayers(); err != nil {
		return nil, err
	}
	return m, nil
}

// RetiredName is the name of the record, next to a version's manifest, that marks the version's files as deleted or
// being deleted.
const RetiredName = "retired.json"

// CheckNotRetired returns an error that wraps tidemill.ErrNotFound if the version is retired, which means that its
// files are deleted or being deleted.
func CheckNotRetired(ctx context.Context, b *blob.Bucket, model string, n int64) error {
	dir, err := VersionPrefix(model, n)
	if err != nil {
		return err
	}
	retired, err := b.Exists(ctx, dir+RetiredName)
	if err == nil && retired {
		return fmt.Errorf("version %d of model %s is retired: its files were deleted, and only its record and decisions are kept: %w", n, model, tidemill.ErrNotFound)
	}
	return WrapStoreError("look for", dir+RetiredName, err)
}

// readVersion fetches, verifies and decodes the blobs of a version.
func (c *Cache) readVersion(ctx context.Context, b *blob.Bucket, m *VersionManifest, pause sparse.Pause) (*VersionFiles, error) {
	v := &VersionFiles{Version: m.Version, Spec: m.Spec, Pause: pause, Tables: make([]Frozen, len(m.Tables)), Tensors: make([]FrozenTensor, len(m.Tensors))}
	for i, t := range m.Tables {
		v.Tables[i].TableSpec = t
	}
	for i, t := range m.Tensors {
		v.Tensors[i].TensorSpec = t
	}
	begin, err := v.allocateTablesAndTensors(m.Blobs)
	if err != nil {
		return nil, err
	}
	if err := forEachVerifiedBlob(ctx, b, m.Blobs, pause, func(i int, data []byte) error { return v.decode(m.Blobs[i], data, begin[i]) }); err != nil {
		return nil, err
	}
	for i, at := range begin {
		info := m.Blobs[i]
		if at > 0 {
			if ids := v.Tables[v.tableIndex(info.Table)].IDs; ids[at-1] >= ids[at] {
				return nil, CorruptError(info.Name, "its ids do not follow those of the previous blob")
			}
		}
	}
	for _, t := range v.Tensors {
		if len(t.Values) != t.Len() {
			return nil, fmt.Errorf("version %d of model %s is %w: tensor %q has %d of %d values", m.Version.Number, m.Version.Model, tidemill.ErrCorrupt, t.Name, len(t.Values), t.Len())
		}
	}
	return v, v.readGraph(ctx, b, c)
}
