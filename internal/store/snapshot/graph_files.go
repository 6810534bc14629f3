package snapshot

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/foreign"
)

// Graph files, and the model files that computed columns use, are stored under the hexadecimal SHA-256 of their bytes.
// Jobs with the same file therefore share it, and it cannot be changed. DeleteUnusedGraphs deletes unused files, and writes
// a .taken marker before each deletion. A file that is stored again after that gets a new name, so that a delayed
// deletion cannot remove a file in use:
//
//	graphs/SHA256.graph     graphs/SHA256.taken
//	graphs/SHA256-1.graph   and so on
//
// delete_unused_graphs.go explains why this is safe.

// maxGraph is the maximum size of a graph file. It equals graphfile.MaxBytes.
const maxGraph = 512 << 20

const (
	graphPrefix = "graphs/"
	graphSuffix = ".graph"
	takenSuffix = ".taken"
)

// graphBlobName returns a graph's blob name, without suffix. The argument taken is the number of times that the graph has
// been garbage-collected before.
func graphBlobName(sum string, taken int) (string, error) {
	if raw, err := hex.DecodeString(sum); err != nil || len(raw) != sha256.Size || hex.EncodeToString(raw) != sum {
		return "", tidemill.Invalid("graph %q", "a graph is named by the 64 hexadecimal digits of its SHA-256", TruncateText(sum))
	}
	if taken > 0 {
		return fmt.Sprintf("%s%s-%d", graphPrefix, sum, taken), nil
	}
	return graphPrefix + sum, nil
}

// currentGraphBlobName returns a graph's current blob name, without suffix: the first name that has no .taken marker.
func currentGraphBlobName(ctx context.Context, b *blob.Bucket, sum string) (string, error) {
	for k := 0; ; k++ {
		name, err := graphBlobName(sum, k)
		if err != nil {
			return "", err
		}
		taken, err := b.Exists(ctx, name+takenSuffix)
		if err != nil {
			return "", WrapStoreError("look for", name+takenSuffix, err)
		}
		if !taken {
			return name, nil
		}
	}
}

// WriteGraph stores a graph file, unless it already exists, and returns its SHA-256. To protect the file from
// collection, the caller must first refer to it in a record that DeleteUnusedGraphs consults, and then call WriteGraph.
func WriteGraph(ctx context.Context, b *blob.Bucket, data []byte) (sum string, err error) {
	raw := sha256.Sum256(data)
	sum = hex.EncodeToString(raw[:])
	name, err := currentGraphBlobName(ctx, b, sum)
	if err != nil {
		return "", err
	}
	if err := Create(ctx, b, name+graphSuffix, data); err != nil && !errors.Is(err, tidemill.ErrExists) {
		return "", err
	}
	return sum, nil
}

// HasGraphFile reports whether a graph file exists and is not marked for deletion.
func HasGraphFile(ctx context.Context, b *blob.Bucket, sum string) (bool, error) {
	name, err := currentGraphBlobName(ctx, b, sum)
	if err != nil {
		return false, err
	}
	ok, err := b.Exists(ctx, name+graphSuffix)
	if err != nil {
		return false, WrapStoreError("look for", name+graphSuffix, err)
	}
	return ok, nil
}

// ReadGraphFile returns the contents of a graph file. It returns tidemill.ErrNotFound if the file does not exist, and
// tidemill.ErrCorrupt if its bytes do not match the SHA-256 in its name.
func ReadGraphFile(ctx context.Context, b *blob.Bucket, sum string) ([]byte, error) {
	for k := 0; ; k++ {
		name, err := graphBlobName(sum, k)
		if err != nil {
			return nil, err
		}
		// A file that is marked for deletion may still exist, and is then still valid.
		data, err := readGraphFile(ctx, b, name)
		if errors.Is(err, tidemill.ErrNotFound) {
			taken, err := b.Exists(ctx, name+takenSuffix)
			if err != nil {
				return nil, WrapStoreError("look for", name+takenSuffix, err)
			}
			if taken {
				continue
			}
			return nil, fmt.Errorf("graph file %s: %w", sum, tidemill.ErrNotFound)
		}
		return data, err
	}
}

// readGraphFile reads a graph file and verifies it against the SHA-256 in its name. name has no suffix.
func readGraphFile(ctx context.Context, b *blob.Bucket, name string) ([]byte, error) {
	data, err := readBlobWithLimit(ctx, b, name+graphSuffix, maxGraph)
	if err != nil {
		return nil, err
	}
	if got := sha256.Sum256(data); hex.EncodeToString(got[:]) != graphChecksum(name) {
		return nil, CorruptError(name+graphSuffix, "its bytes have SHA-256 %x", got)
	}
	return data, nil
}

// readGraph fetches the graph file that v's spec refers to, and loads the models of its computed columns into this
// process. A missing file makes the version unusable, so the error wraps tidemill.ErrCorrupt. c may be nil.
func (v *VersionFiles) readGraph(ctx context.Context, b *blob.Bucket, c *Cache) (err error) {
	read := func(ctx context.Context, sum string) ([]byte, error) {
		data, err := c.readGraphFile(ctx, b, sum)
		if errors.Is(err, tidemill.ErrNotFound) {
			err = fmt.Errorf("file %s of the version is missing: %w", sum, tidemill.ErrCorrupt)
		}
		return data, err
	}
	if sum := v.Spec.Architecture.Graph; sum != "" {
		if v.Graph, err = read(ctx, sum); err != nil {
			return err
		}
	}
	return foreign.CacheModelsUsedBySpec(ctx, &v.Spec, read)
}
