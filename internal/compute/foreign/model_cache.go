package foreign

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"weak"

	"github.com/tidemill/tidemill"
)

// held caches models by the SHA-256 of their files, which is also their key in the object store. Compiling a job does
// no I/O, so the caller must first load the job's models with LoadCached. A model that any job still uses stays in the cache.
//
// A hash always names the same model, so the whole process shares one cache.
var held struct {
	sync.Mutex
	models map[string]weak.Pointer[Model]
	newest []*Model // The most recently requested models. These strong references keep them in the cache.
}

// maxNewest is the number of recently used models that stay in memory even if no job uses them.
const maxNewest = 16

// CachedModel returns the cached model with the given SHA-256, or nil if it is not cached.
func CachedModel(sum string) *Model {
	held.Lock()
	defer held.Unlock()
	m := held.models[sum].Value()
	if m != nil {
		markRecentlyUsed(m)
	}
	return m
}

// markRecentlyUsed marks m as the most recently used model. The caller must hold the lock.
func markRecentlyUsed(m *Model) {
	held.newest = append(slices.DeleteFunc(held.newest, func(o *Model) bool { return o == m }), m)
	if len(held.newest) > maxNewest {
		held.newest = slices.Delete(held.newest, 0, 1)
	}
}

// LoadCached returns the model with the given SHA-256. If the model is not cached, LoadCached calls read to get its file.
func LoadCached(sum string, read func() ([]byte, error)) (*Model, error) {
	if m := CachedModel(sum); m != nil {
		return m, nil
	}
	data, err := read()
	if err != nil {
		return nil, err
	}
	m, err := Read(data)
	if err != nil {
		return nil, err
	}
	held.Lock()
	defer held.Unlock()
	for s, p := range held.models { // remove the entries of garbage-collected models
		if p.Value() == nil {
			delete(held.models, s)
		}
	}
	if held.models == nil {
		held.models = map[string]weak.Pointer[Model]{}
	}
	held.models[sum] = weak.Make(m)
	markRecentlyUsed(m)
	return m, nil
}

// CacheModelsUsedBySpec caches the models that the computed columns of s use. read returns a stored file by its SHA-256.
func CacheModelsUsedBySpec(ctx context.Context, s *tidemill.Spec, read func(ctx context.Context, sum string) ([]byte, error)) error {
	for name, sum := range s.Files {
		if _, err := LoadCached(sum, func() ([]byte, error) { return read(ctx, sum) }); err != nil {
			return fmt.Errorf("model file %s: %w", name, err)
		}
	}
	return nil
}
