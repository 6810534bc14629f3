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

// A Cache shares the tables that answer requests within a process. It is safe for concurrent use.
type Cache struct {
	Stream source.Stream
	Store  *blob.Bucket // holds the checkpoints; may be nil
	Logger *slog.Logger // may be nil
	// KeepAll makes the tables keep their whole history.
	KeepAll bool
	// Linger is how long a table is still read after its last user. If it is not 0, the owner must call Close.
	Linger time.Duration

	mu      sync.Mutex
	entries map[string]*cacheEntry
	fixed   map[string]*Follower // by the name of their look-up; nil unless the Cache was made by Fixed
}

// Fixed returns a Cache that reads no topic, and has the given table for each look-up.
func Fixed(lookups []tidemill.Lookup, tables []*lookup.Table) *Cache {
	c := &Cache{fixed: map[string]*Follower{}}
	for i, t := range tables {
		c.fixed[lookups[i].Name] = new(Follower)
		c.fixed[lookups[i].Name].ready.Store(t)
	}
	return c
}

type cacheEntry struct {
	follower *Follower
	users    int
	expiry   *time.Timer
}

// Open returns the tables of look-ups, and starts to read those that are new. The caller must close the Set.
func (c *Cache) Open(lookups []tidemill.Lookup) *Set {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil {
		c.entries = map[string]*cacheEntry{}
	}
	s := &Set{Lookups: lookups}
	for i := range lookups {
		if c.fixed != nil {
			s.Followers = append(s.Followers, c.fixed[lookups[i].Name])
			continue
		}
		cfg := Config{Definition: lookup.DefinitionOf(&lookups[i]), Stream: c.Stream, Store: c.Store, Logger: c.Logger}
		if !c.KeepAll {
			cfg.Floor = FloorOfRequests
		}
		key := definitionKey(cfg.Definition)
		e := c.entries[key]
		if e == nil {
			e = &cacheEntry{follower: Follow(cfg)}
			c.entries[key] = e
		}
		if e.expiry != nil {
			e.expiry.Stop()
		}
		e.users++
		s.Followers, s.release = append(s.Followers, e.follower), append(s.release, func() { c.release(key, e) })
	}
	return s
}

func (c *Cache) release(key string, e *cacheEntry) {
	c.mu.Lock()
	e.users--
	if e.users == 0 && c.Linger > 0 && c.entries[key] == e {
		e.expiry = time.AfterFunc(c.Linger, func() { c.removeIfUnused(key, e) })
	}
	c.mu.Unlock()
	if c.Linger == 0 {
		c.removeIfUnused(key, e)
	}
}

func (c *Cache) removeIfUnused(key string, e *cacheEntry) {
	c.mu.Lock()
	unused := e.users == 0 && c.entries[key] == e
	if unused {
		delete(c.entries, key)
	}
	c.mu.Unlock()
	if unused {
		e.follower.Stop()
	}
}

// Close stops reading all tables.
func (c *Cache) Close() {
	c.mu.Lock()
	all := c.entries
	c.entries = nil
	for _, e := range all {
		if e.expiry != nil {
			e.expiry.Stop()
		}
	}
	c.mu.Unlock()
	for _, e := range all {
		e.follower.Stop()
	}
}
