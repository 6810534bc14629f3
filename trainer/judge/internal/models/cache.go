package models

import (
	"context"
	"errors"
	"log/slog"
	"slices"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// ErrOtherJob means that a new version belongs to another job than the earlier ones, so judging has to start again from the store.
var ErrOtherJob = errors.New("a new version belongs to another job")

// Cache holds the loaded versions of a model. It belongs to one goroutine.
type Cache struct {
	bucket   *blob.Bucket
	tables   *snapshot.Cache
	model    string
	isolator engine.Isolator
	log      *slog.Logger
	scorers  map[int64]*predict.Scorer
}

// New returns an empty cache. tables and isolator may be nil.
func New(b *blob.Bucket, tables *snapshot.Cache, model string, isolator engine.Isolator, log *slog.Logger) *Cache {
	return &Cache{bucket: b, tables: tables, model: model, isolator: isolator, log: log, scorers: map[int64]*predict.Scorer{}}
}

// Read reads a version from the store, and retries transient errors. Any other error means that its files are damaged or gone.
func (c *Cache) Read(ctx context.Context, version int64) (*snapshot.VersionFiles, error) {
	return c.ReadModelVersion(ctx, c.model, version)
}

// ReadModelVersion reads a version of the named model from the store, and retries transient errors. The model need not be the one
// that the cache belongs to.
func (c *Cache) ReadModelVersion(ctx context.Context, model string, version int64) (files *snapshot.VersionFiles, err error) {
	err = retry.DoRead(ctx, c.log, "read a version", func() (err error) {
		files, err = c.tables.Read(ctx, c.bucket, model, version)
		return err
	})
	return files, err
}

// Open loads a version without caching it. The caller closes the result.
func (c *Cache) Open(files *snapshot.VersionFiles) (*predict.Model, error) {
	return predict.LoadWithCrashIsolation(files, c.isolator)
}

// Load caches a version without checking it.
func (c *Cache) Load(files *snapshot.VersionFiles) error {
	m, err := c.Open(files)
	if err == nil {
		c.put(files.Version.Number, m)
	}
	return err
}

// ReadAndLoad reads a version and caches it without checking it. damage is set if the version is gone or will never load. err is
// set if a later attempt may succeed.
func (c *Cache) ReadAndLoad(ctx context.Context, version int64) (damage, err error) {
	files, err := c.Read(ctx, version)
	if retry.IsDataLoss(err) {
		return err, nil
	} else if err != nil {
		return nil, err
	}
	if err = c.Load(files); wire.IsTransient(err) {
		return nil, err
	}
	return err, nil
}

// CheckAndAddVersion checks a version, and caches it if it loads. Its error is that of LoadAndCheckVersion.
func (c *Cache) CheckAndAddVersion(files *snapshot.VersionFiles) (gate.Mechanics, error) {
	checks, m, err := LoadAndCheckVersion(files, c.isolator)
	if m != nil {
		c.put(files.Version.Number, m)
	}
	return checks, err
}

func (c *Cache) put(version int64, m *predict.Model) {
	if old := c.scorers[version]; old != nil {
		old.Model().Close()
	}
	c.scorers[version] = m.NewScorer()
}

// Scorer returns the scorer of a cached version, or nil.
func (c *Cache) Scorer(version int64) *predict.Scorer { return c.scorers[version] }

// Len returns the number of cached versions.
func (c *Cache) Len() int { return len(c.scorers) }

// Retain frees all cached versions except the gate's champion, anchor and candidates, and the further versions that the
// caller lists.
func (c *Cache) Retain(rule gate.Rule, also ...int64) {
	also = append(also, rule.Champion().Version, rule.Anchor().Version)
	for _, s := range rule.Standings() {
		also = append(also, s.Version)
	}
	for n, s := range c.scorers {
		if !slices.Contains(also, n) {
			s.Model().Close()
			delete(c.scorers, n)
		}
	}
}

// Clear frees all versions.
func (c *Cache) Clear() {
	for _, s := range c.scorers {
		s.Model().Close()
	}
	clear(c.scorers)
}

// LoadAndCheckVersion loads a version as serving does, and makes the checks that need no rows. The model is nil if the version does not load;
// otherwise the caller closes it. An error means that the checks could not be made, as when the scoring process is not ready. It says nothing
// about the version, and the caller tries again later.
func LoadAndCheckVersion(files *snapshot.VersionFiles, isolator engine.Isolator) (gate.Mechanics, *predict.Model, error) {
	checks := gate.Mechanics{Integrity: gate.FindingOf(nil)}
	m, err := predict.LoadWithCrashIsolation(files, isolator)
	if err == nil {
		if err = m.WarmUp(); err != nil {
			m.Close()
			m = nil
		}
	}
	if m != nil {
		checks.Finite = gate.FindingOf(m.CheckFinite())
		checks.ParityTolerance = predict.ProbeTolerance(m.Spec())
		checks.ParityRows, checks.ParityDiff, err = m.CheckProbeRows()
	}
	if wire.IsTransient(err) {
		if m != nil {
			m.Close()
		}
		return gate.Mechanics{}, nil, err
	}
	checks.Loads = gate.FindingOf(err)
	return checks, m, nil
}
