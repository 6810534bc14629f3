package snapshot

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"weak"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/sparse"
)

// LargeTables is the size in bytes from which the tables of a version are worth sharing, in the store and in memory.
const LargeTables = 4 << 20

// Cache lets the roles of a process share the large tables of the versions in one store. A layer stays in the cache for as long as any
// version in memory uses it. The zero value is ready for use, and safe for concurrent use. A nil Cache shares nothing.
type Cache struct {
	mu      sync.Mutex
	tables  map[string]weak.Pointer[sparse.Table]
	loading map[string]chan struct{} // loads in progress, by key; each channel is closed when its load ends
}

// find returns the cached table with the given key, or nil.
func (c *Cache) find(key string) *sparse.Table {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.tables[key].Value()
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
	if t := c.tables[key].Value(); t != nil {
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

// ReadFiles loads the version that manifest m describes, sharing cached layers as Read does. The function pause, if
// set, is called regularly during the load; see Beside.Pause.
func (c *Cache) ReadFiles(ctx context.Context, b *blob.Bucket, m *VersionManifest, pause func()) (*VersionFiles, error) {
	if m.Format != ThinFormat && (c == nil || m.TableBytes() < LargeTables) {
		return ReadVersionInBackground(ctx, b, m, nil)
	}
	rest := *m
	rest.Blobs = slices.DeleteFunc(slices.Clone(m.Blobs), func(info Blob) bool { return info.Kind == KindTable })
	v, err := readVersion(ctx, b, &rest, &Beside{Pause: pause})
	if err == nil && m.Format == ThinFormat {
		err = c.readThinTables(ctx, b, m, v, pause)
	} else if err == nil {
		err = c.readFullTables(ctx, b, m, v, pause)
	}
	if err != nil {
		return nil, explainIfRetired(ctx, b, m, err)
	}
	return v, nil
}

// readThinTables loads into v the tables of a thin version, which stores them as layers that versions share.
func (c *Cache) readThinTables(ctx context.Context, b *blob.Bucket, m *VersionManifest, v *VersionFiles, pause func()) error {
	v.Thin, v.stored = true, map[*sparse.Table]Layer{}
	for _, l := range m.Layers {
		t := &v.Tables[v.tableIndex(l.Table)]
		top, err := c.findOrRead(ctx, l.cacheKey(), func() (*sparse.Table, error) { return readLayer(ctx, b, t.TableSpec, &l, t.Stack, pause) })
		if err != nil {
			return err
		}
		if top.Top().Dim != t.Dim {
			return CorruptError(l.Blobs[0].Name, "two tables list it as a layer")
		}
		if top.Below() != t.Stack { // a lower layer was loaded twice, so put this layer on top of the copy that this version uses
			top = top.Onto(1, t.Stack)
		}
		t.Stack, v.stored[top] = top, l
	}
	return nil
}

// layerForTable returns a Layer with the blobs that hold rows of the named table.
func layerForTable(blobs []Blob, table string) *Layer {
	return &Layer{Table: table, Blobs: slices.DeleteFunc(slices.Clone(blobs), func(b Blob) bool { return b.Kind != KindTable || b.Table != table })}
}

// readFullTables loads into v the tables of a version that stores them in full. If the version also has a delta from an
// earlier version that is in memory, it decodes only the delta.
func (c *Cache) readFullTables(ctx context.Context, b *blob.Bucket, m *VersionManifest, v *VersionFiles, pause func()) (err error) {
	var base *VersionManifest
	if m.Delta != nil {
		base, _ = ReadVersionManifest(ctx, b, m.Version.Model, m.Delta.Base) // if the base cannot be read, the tables are read in full
	}
	for _, info := range m.Blobs {
		if at := v.tableIndex(info.Table); info.Kind == KindTable && (at < 0 || info.Rows < 1 || info.Rows > info.Bytes/int64(8+4*v.Tables[at].Dim)) {
			return CorruptError(info.Name, "the manifest lists an impossible %d rows of table %q in %d bytes", info.Rows, TruncateText(info.Table), info.Bytes)
		}
	}
	for i := range v.Tables {
		t := &v.Tables[i]
		whole := layerForTable(m.Blobs, t.Name)
		if len(whole.Blobs) == 0 {
			continue
		}
		t.Stack, err = c.findOrRead(ctx, whole.cacheKey(), func() (*sparse.Table, error) {
			if top := c.buildTableFromDelta(ctx, b, t.TableSpec, m, base, pause); top != nil {
				// Other processes may read the full table files, so verify those too.
				return top, CheckBlobs(ctx, b, whole.Blobs)
			}
			return readLayer(ctx, b, t.TableSpec, whole, nil, pause)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// buildTableFromDelta builds a table of version m by applying its delta to the cached table of version base. It returns nil if the
// base table is not in memory or an error occurs.
func (c *Cache) buildTableFromDelta(ctx context.Context, b *blob.Bucket, spec tidemill.TableSpec, m, base *VersionManifest, pause func()) *sparse.Table {
	if base == nil || base.Version.Lineage != m.Version.Lineage || base.Version.SpecHash != m.Version.SpecHash {
		return nil
	}
	old, changed := layerForTable(base.Blobs, spec.Name), layerForTable(m.Delta.Blobs, spec.Name)
	if len(old.Blobs) == 0 {
		return nil
	}
	top := c.find(old.cacheKey())
	if top == nil || len(changed.Blobs) == 0 {
		return top
	}
	top, err := readLayer(ctx, b, spec, changed, top, pause)
	if err == nil {
		top, err = top.Compact()
	}
	if err != nil {
		return nil
	}
	return top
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

// Missing returns the size in bytes of a version's weights, less that of its layers that are already in the cache.
func (c *Cache) Missing(m *VersionManifest) int64 {
	n := m.Weights()
	for _, l := range m.Layers {
		if c.find(l.cacheKey()) != nil {
			for _, info := range l.Blobs {
				n -= info.Bytes
			}
		}
	}
	return n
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
