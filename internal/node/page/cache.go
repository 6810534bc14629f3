package page

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
)

// cache holds one result for a limited time, so that many viewers cost no more than one.
type cache[T any] struct {
	mu      sync.Mutex
	fetched time.Time
	took    time.Duration
	key     string
	value   T
	err     error
}

const (
	// A result is kept for at least costFactor times as long as its fetch took, up to maxCostTTL. An open page then takes a small share of
	// one core, regardless of the number of jobs, versions and viewers.
	costFactor = 20
	maxCostTTL = time.Minute
	// errorTTL is the longest time for which the error of a failed fetch is cached.
	errorTTL = 2 * time.Second
)

// get returns the cached result if it has the same key and has not expired. Otherwise it calls fetch, and concurrent callers wait for it.
func (c *cache[T]) get(key string, ttl time.Duration, fetch func() (T, error)) (T, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		ttl = min(ttl, errorTTL)
	}
	if c.err == nil || errors.Is(c.err, tidemill.ErrNotFound) { // finding nothing to measure also has a cost
		ttl = max(ttl, min(costFactor*c.took, maxCostTTL))
	}
	if c.fetched.IsZero() || c.key != key || time.Since(c.fetched) > ttl {
		began := time.Now()
		c.value, c.err = fetch()
		c.fetched, c.key = time.Now(), key
		c.took = c.fetched.Sub(began)
	}
	return c.value, c.err
}

// lastValueEvenIfExpired returns the cached value, even if it has expired.
func (c *cache[T]) lastValueEvenIfExpired() T {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.value
}

// modelCaches holds one cache for each model. The zero value is ready to use.
type modelCaches[T any] struct {
	mu     sync.Mutex
	caches map[string]*cache[T]
}

// maxCachedModels bounds the memory of a modelCaches. One model's history takes about 50 kB.
const maxCachedModels = 100

// forModel returns a model's cache. When the limit is reached all caches are dropped, because most belong to models that are no longer viewed.
func (m *modelCaches[T]) forModel(model string) *cache[T] {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.caches[model]
	if c == nil {
		if m.caches == nil || len(m.caches) > maxCachedModels {
			m.caches = map[string]*cache[T]{}
		}
		c = &cache[T]{}
		m.caches[model] = c
	}
	return c
}

// fetchTimeout bounds how long the page waits for the trainer.
const fetchTimeout = 8 * time.Second

// detachContext returns a context that outlives the request, because other requests may be waiting for the same result.
func detachContext(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), timeout)
}

// queryLeader runs a query of Cluster, whose result other requests may be waiting for.
func queryLeader[T any](ctx context.Context, query func(context.Context) (T, error)) (T, error) {
	ctx, cancel := detachContext(ctx, fetchTimeout)
	defer cancel()
	return query(ctx)
}
