package snapshot

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"weak"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/sparse"
	"github.com/tidemill/tidemill/internal/system/mapped"
)

// LargeTables is the size in bytes from which the tables of a version are worth sharing, in the store and in memory: 4 MiB.
const LargeTables = mapped.MinBytes / 4

// Cache lets the roles of a process share the large tables and the graph files of the versions in one store. Each stays in the cache for as
// long as any version in memory uses it. The zero value is ready for use, and safe for concurrent use. A nil Cache shares nothing.
type Cache struct {
	mu      sync.Mutex
	tables  map[string]weak.Pointer[sparse.Table]
	loading map[string]chan struct{} // loads in progress, by key; each channel is closed when its load ends
	graphs  map[string]cachedGraph   // by SHA-256
}

// find returns the cached table with the given key, or nil.
func (c *Cache) find(key string) *sparse.Table {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.intact(key)
}

// intact returns the cached table with the given key, unless the disk that holds it has failed. The caller holds c.mu.
func (c *Cache) intact(key string) *sparse.Table {
	if t := c.tables[key].Value(); !t.Failed() {
		return t
	}
	return nil
}

func (c *Cache) put(key string, t *sparse.Table) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.tables == nil {
		c.tables = map[string]weak.Pointer[sparse.Table]{}
	}
	c.tables[key] = weak.Make(t)
	runtime.AddCleanup(t, func(key string) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.tables[key].Value() == nil {
			delete(c.tables, key)
		}
	}, key)
}

// findOrRead returns the table with the given key. If it is not cached, load calls read; only one caller at a time does so
// for a key.
func (c *Cache) findOrRead(ctx context.Context, key string, read func() (*sparse.Table, error)) (*sparse.Table, error) {
	if c == nil {
		return read()
	}
	c.mu.Lock()
	for c.loading[key] != nil {
		other := c.loading[key]
		c.mu.Unlock()
		select {
		case <-other:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		c.mu.Lock()
	}
	if t := c.intact(key); t != nil {
		c.mu.Unlock()
		return t, nil
	}
	if c.loading == nil {
		c.loading = map[string]chan struct{}{}
	}
	done := make(chan struct{})
	c.loading[key] = done
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.loading, key)
		close(done)
	}()
	t, err := read()
	if err == nil {
		c.put(key, t)
	}
	return t, err
}

// Read loads and verifies a version like ReadVersion. Large tables are returned as stacks of layers in Frozen.Stack,
// and layers that are already in memory are shared instead of being read again.
func (c *Cache) Read(ctx context.Context, b *blob.Bucket, model string, version int64) (*VersionFiles, error) {
	m, err := ReadVersionManifest(ctx, b, model, version)
	if err != nil {
		return nil, err
	}
	return c.ReadFiles(ctx, b, m, nil)
}

// ReadAndVerify is like Read, but also verifies the files of the small layers that are loaded already, which is cheap. The
// large ones were verified when they were loaded, and the trainer verifies them in turn.
func (c *Cache) ReadAndVerify(ctx context.Context, b *blob.Bucket, model string, version int64) (*VersionFiles, error) {
	m, err := ReadVersionManifest(ctx, b, model, version)
	if err != nil {
		return nil, err
	}
	for _, l := range m.tableLayers() {
		if l.bytes() >= mapped.MinBytes || c.find(l.cacheKey()) == nil {
			continue
		}
		if err := CheckBlobs(ctx, b, l.Blobs); err != nil {
			return nil, explainIfRetired(ctx, b, m, err)
		}
	}
	return c.ReadFiles(ctx, b, m, nil)
}

// ReadFiles loads the version that manifest m describes, sharing cached layers as Read does. pause may be nil.
func (c *Cache) ReadFiles(ctx context.Context, b *blob.Bucket, m *VersionManifest, pause sparse.Pause) (*VersionFiles, error) {
	rest, layers := *m, m.tableLayers()
	if len(layers) > 0 {
		rest.Blobs = slices.DeleteFunc(slices.Clone(m.Blobs), func(info Blob) bool { return info.Kind == KindTable })
	}
	v, err := c.readVersion(ctx, b, &rest, pause)
	if err == nil {
		v.Thin = m.Thin
		err = c.readLayers(ctx, b, layers, v)
	}
	if err != nil {
		return nil, explainIfRetired(ctx, b, m, err)
	}
	return v, nil
}

// readLayers loads the layers of v's tables.
func (c *Cache) readLayers(ctx context.Context, b *blob.Bucket, layers []Layer, v *VersionFiles) error {
	if len(layers) > 0 {
		v.stored = map[*sparse.Table]Layer{}
	}
	for _, l := range layers {
		t := &v.Tables[v.tableIndex(l.Table)]
		top, err := c.findOrRead(ctx, l.cacheKey(), func() (*sparse.Table, error) { return readLayer(ctx, b, t.TableSpec, &l, t.Stack, v.Pause) })
		if err != nil {
			return err
		}
		if top.Top().Dim() != t.Dim {
			return CorruptError(l.Blobs[0].Name, "two tables list it as a layer")
		}
		if top.Below() != t.Stack { // a lower layer was loaded twice, so put this layer on top of the copy that this version uses
			top = top.Onto(1, t.Stack)
		}
		t.Stack, v.stored[top] = top, l
	}
	return nil
}

// Write stores a version like WriteVersion. If its tables are stored as layers, Write also verifies the new layers in
// the store and caches them. It does so before the version exists, so that no reader loads them a second time. A layer
// that fails verification is not cached, so readers detect the damage.
func (c *Cache) Write(ctx context.Context, b *blob.Bucket, v *VersionFiles) error {
	return writeVersion(ctx, b, v, func(l *Layer, top *sparse.Table) {
		if c != nil && l.Version == v.Version.Number && CheckBlobs(ctx, b, l.Blobs) == nil {
			c.put(l.cacheKey(), top)
		}
	})
}

// CheckSpace returns an error that wraps tidemill.ErrFull if neither the disk nor the memory can take those weights of a
// version that are not in the cache. free reports the free memory.
func (c *Cache) CheckSpace(m *VersionManifest, free func() (int64, bool)) error {
	inFiles, inHeap := int64(0), m.Weights()
	for _, l := range m.tableLayers() {
		loaded := c.find(l.cacheKey()) != nil
		if loaded || l.bytes() >= mapped.MinBytes {
			inHeap -= l.bytes()
		}
		if !loaded && l.bytes() >= mapped.MinBytes {
			inFiles += l.bytes()
		}
	}
	if err := mapped.CheckSpace(inFiles, inHeap, free); err != nil {
		return fmt.Errorf("version %d of model %s has %d MiB of weights: %w", m.Version.Number, m.Version.Model, m.Weights()>>20, err)
	}
	return nil
}

// explainIfRetired returns an error that wraps tidemill.ErrNotFound if err reports corruption and the version is retired or
// no longer exists, which explains its missing files. Otherwise it returns err.
func explainIfRetired(ctx context.Context, b *blob.Bucket, m *VersionManifest, err error) error {
	if !errors.Is(err, tidemill.ErrCorrupt) {
		return err
	}
	if rerr := CheckNotRetired(ctx, b, m.Version.Model, m.Version.Number); rerr != nil {
		return rerr
	}
	// The records of a long-retired version are deleted too: first the manifest, and then the marker.
	if _, rerr := ReadVersionManifest(ctx, b, m.Version.Model, m.Version.Number); errors.Is(rerr, tidemill.ErrNotFound) {
		return rerr
	}
	return err
}
