package pipe

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// loadedModelVersion is a loaded model version. It is reference-counted; call release when done.
type loadedModelVersion struct {
	number     int64 // version number; 0 if the constant baseline serves instead
	model      *predict.Model
	spec       *tidemill.Spec // the model's spec, with the topic from which its windows are read (follow.AfterSwitch)
	constant   []float32      // the constant baseline's prediction for each output; nil if the model predicts
	windowsKey string         // identifies the definition of the version's windowed aggregates; "" if it has none
	byOperator bool           // whether an operator has chosen the version
	refs       atomic.Int64
}

func (v *loadedModelVersion) release() {
	if v.refs.Add(-1) == 0 {
		v.model.Close()
	}
}

// refreshEvery is the maximum age of the cached champion record when rows are scored.
const refreshEvery = time.Second

// championCache caches the serving version of each model, for all pipes of a process.
type championCache struct {
	store    *blob.Bucket
	source   source.Stream
	records  lease.Store // the records of jobs; may be nil
	tables   *snapshot.Cache
	isolator engine.Isolator
	log      *slog.Logger

	mu    sync.Mutex
	slots map[string]*championCacheEntry
}

// championCacheEntry holds the loaded serving version of one model.
type championCacheEntry struct {
	mu           sync.Mutex // held while a version is loaded, so that all partitions wait for that one load
	current      *loadedModelVersion
	seq          int64 // sequence number of the loaded champion record
	checkedAt    time.Time
	users        int // number of registered users of the model; guarded by championCache.mu
	ofModelTopic modelTopicWindows
}

// retainModel registers a user of a model. Each call must be matched by a call to leave.
func (c *championCache) retainModel(model string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.slots[model] == nil {
		c.slots[model] = &championCacheEntry{}
	}
	c.slots[model].users++
}

func (c *championCache) releaseModel(model string) {
	c.mu.Lock()
	s := c.slots[model]
	s.users--
	last := s.users == 0
	if last {
		delete(c.slots, model)
	}
	c.mu.Unlock()
	if !last {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current != nil {
		s.current.release()
		s.current = nil
	}
}

// pin returns the serving version, which the caller must release. It returns tidemill.ErrNotReady if no version serves
// yet, or the model was deleted.
func (c *championCache) pin(ctx context.Context, model string) (*loadedModelVersion, error) {
	c.mu.Lock()
	s := c.slots[model]
	c.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current == nil || time.Since(s.checkedAt) > refreshEvery {
		if err := c.refresh(ctx, model, s); err != nil {
			if s.current == nil || ctx.Err() != nil {
				return nil, err
			}
			c.log.Warn("cannot load the serving version; scoring continues with the previous one", "model", model, "err", err)
		}
		s.checkedAt = time.Now()
	}
	s.current.refs.Add(1)
	return s.current, nil
}

// specAfterSwitch applies follow.AfterSwitch to the spec of a model's version. It returns s if the job's record cannot be read.
func (c *championCache) specAfterSwitch(ctx context.Context, model string, s *tidemill.Spec) *tidemill.Spec {
	if c.records == nil || !s.Remembers() {
		return s
	}
	a, err := jobrecord.Read(ctx, c.records, model)
	if err != nil {
		return s
	}
	return follow.AfterSwitch(s, &a.Spec)
}

// refresh loads the model's serving version, unless it is already s.current.
func (c *championCache) refresh(ctx context.Context, model string, s *championCacheEntry) error {
	chain, err := registry.ChampionChain(c.store, model)
	if err != nil {
		return err
	}
	_, rec, err := registry.LastChampionRecord(ctx, chain)
	if rec == nil {
		if err != nil {
			return err
		}
		return s.unloadIfDeleted(ctx, chain, model)
	}
	if s.current != nil && s.seq == rec.Seq && c.specAfterSwitch(ctx, model, s.current.spec) == s.current.spec {
		return nil
	}
	files, err := c.tables.Read(ctx, c.store, model, rec.Version)
	if err != nil {
		return err
	}
	v := &loadedModelVersion{number: rec.Version, byOperator: registry.IsOperatorChoice(rec)}
	if v.model, err = predict.LoadWithCrashIsolation(files, c.isolator); err != nil {
		return err
	}
	if len(rec.Constant) > 0 {
		v.number, v.constant = 0, rec.Constant
	}
	v.spec = c.specAfterSwitch(ctx, model, v.model.Spec())
	if v.model.WindowPlan() != nil {
		v.windowsKey = v.model.Version().Job + " " + v.spec.Stream.Topic + " " + v.model.WindowPlan().Key()
	}
	v.refs.Store(1)
	if s.current != nil {
		s.current.release()
	}
	s.current, s.seq = v, rec.Seq
	c.log.Info("loaded a version for scoring", "model", model, "version", v.number)
	return nil
}

// unloadIfDeleted returns the reason why a model has no champion. If the model was deleted, it also unloads the cached version.
func (s *championCacheEntry) unloadIfDeleted(ctx context.Context, chain *snapshot.Chain, model string) error {
	deleted, err := registry.IsModelDeleted(ctx, chain)
	switch {
	case err != nil:
		return err
	case !deleted:
		return fmt.Errorf("no version of model %s serves yet: %w", model, tidemill.ErrNotReady)
	case s.current != nil:
		s.current.release()
		s.current = nil
	}
	return fmt.Errorf("model %s was deleted: %w", model, tidemill.ErrNotReady)
}
