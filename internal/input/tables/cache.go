package tables

import (
	"log/slog"
	"sync"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// A Cache lets the users of a table within one process share one copy of it. Look-ups with the same definition get the same Follower,
// which runs while any open Set uses it, and for IdleTimeout after that. A Cache is safe for concurrent use.
type Cache struct {
	Stream source.Stream
	// CheckpointStore holds the checkpoints from which the tables are loaded. If it is nil, each topic is read from its start.
	CheckpointStore *blob.Bucket
	Logger          *slog.Logger // receives warnings about tables that cannot be read; may be nil
	// KeepsAllHistory makes the tables keep all rows. Otherwise they may drop old versions of rows, which only a join as of a past time
	// would need.
	KeepsAllHistory bool
	// IdleTimeout is how long a table is still read after its last user has closed it. If it is not 0, the owner must call Close.
	IdleTimeout time.Duration

	mu                  sync.Mutex
	entriesByDefinition map[string]*cacheEntry
	// fixedTablesByName holds the tables that were passed to [Fixed], by the name of their look-up. They are never updated from a topic.
	// The map is nil in any other Cache.
	fixedTablesByName map[string]*Follower
}

// Fixed returns a Cache of tables that are already loaded and never change. It reads no topic. tables[i] is the table for lookups[i].
func Fixed(lookups []tidemill.Lookup, tables []*lookup.Table) *Cache {
	c := &Cache{fixedTablesByName: map[string]*Follower{}}
	for i, t := range tables {
		c.fixedTablesByName[lookups[i].Name] = new(Follower)
		c.fixedTablesByName[lookups[i].Name].currentTable.Store(t)
	}
	return c
}

// A cacheEntry is a shared table with its reference count.
type cacheEntry struct {
	follower  *Follower
	userCount int         // number of look-ups in open Sets that use the table
	idleTimer *time.Timer // removes the entry once it has been unused for Cache.IdleTimeout
}

// Open returns a Set with the table of each look-up. It starts to read the tables that are not in the Cache yet. The caller must close the
// Set.
func (c *Cache) Open(lookups []tidemill.Lookup) *Set {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entriesByDefinition == nil {
		c.entriesByDefinition = map[string]*cacheEntry{}
	}
	s := &Set{Lookups: lookups}
	for i := range lookups {
		if c.fixedTablesByName != nil {
			s.Followers = append(s.Followers, c.fixedTablesByName[lookups[i].Name])
			continue
		}
		cfg := Config{Definition: lookup.DefinitionOf(&lookups[i]), Stream: c.Stream, CheckpointStore: c.CheckpointStore, Logger: c.Logger}
		if !c.KeepsAllHistory {
			cfg.OldestEventToJoin = FloorOfRequests
		}
		key := definitionKey(cfg.Definition)
		e := c.entriesByDefinition[key]
		if e == nil {
			e = &cacheEntry{follower: Follow(cfg)}
			c.entriesByDefinition[key] = e
		}
		if e.idleTimer != nil {
			e.idleTimer.Stop()
		}
		e.userCount++
		s.Followers, s.releaseFuncs = append(s.Followers, e.follower), append(s.releaseFuncs, func() { c.release(key, e) })
	}
	return s
}

func (c *Cache) release(key string, e *cacheEntry) {
	c.mu.Lock()
	e.userCount--
	if e.userCount == 0 && c.IdleTimeout > 0 && c.entriesByDefinition[key] == e {
		e.idleTimer = time.AfterFunc(c.IdleTimeout, func() { c.removeIfUnused(key, e) })
	}
	c.mu.Unlock()
	if c.IdleTimeout == 0 {
		c.removeIfUnused(key, e)
	}
}

func (c *Cache) removeIfUnused(key string, e *cacheEntry) {
	c.mu.Lock()
	unused := e.userCount == 0 && c.entriesByDefinition[key] == e
	if unused {
		delete(c.entriesByDefinition, key)
	}
	c.mu.Unlock()
	if unused {
		e.follower.Stop()
	}
}

// Close stops reading all tables.
func (c *Cache) Close() {
	c.mu.Lock()
	all := c.entriesByDefinition
	c.entriesByDefinition = nil
	for _, e := range all {
		if e.idleTimer != nil {
			e.idleTimer.Stop()
		}
	}
	c.mu.Unlock()
	for _, e := range all {
		e.follower.Stop()
	}
}
