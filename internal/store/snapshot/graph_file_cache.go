package snapshot

import (
	"context"
	"maps"
	"time"
	"unsafe"
	"weak"

	"gocloud.dev/blob"
)

// A cachedGraph is a graph file that was read and verified. It stays in the cache for as long as a model uses its bytes.
type cachedGraph struct {
	first    weak.Pointer[byte] // the file's first byte
	size     int64
	modified time.Time // the modification time of the stored file
}

// readGraphFile is like ReadGraphFile, but shares the bytes that are in memory, unless the stored file has changed or is gone.
// The caller must not change the result.
func (c *Cache) readGraphFile(ctx context.Context, b *blob.Bucket, sum string) ([]byte, error) {
	if c == nil {
		return ReadGraphFile(ctx, b, sum)
	}
	name, err := currentGraphBlobName(ctx, b, sum)
	if err != nil {
		return nil, err
	}
	stored, err := b.Attributes(ctx, name+graphSuffix)
	if err != nil { // ReadGraphFile explains the error, or finds the file under an earlier name
		return ReadGraphFile(ctx, b, sum)
	}
	c.mu.Lock()
	known := c.graphs[sum]
	c.mu.Unlock()
	if first := known.first.Value(); first != nil && known.size == stored.Size && known.modified.Equal(stored.ModTime) {
		return unsafe.Slice(first, known.size), nil
	}
	data, err := ReadGraphFile(ctx, b, sum)
	if err != nil || len(data) == 0 {
		return data, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.graphs == nil {
		c.graphs = map[string]cachedGraph{}
	}
	maps.DeleteFunc(c.graphs, func(_ string, g cachedGraph) bool { return g.first.Value() == nil })
	c.graphs[sum] = cachedGraph{first: weak.Make(&data[0]), size: int64(len(data)), modified: stored.ModTime}
	return data, nil
}
