package serving

import (
	"context"
	"fmt"
	"math"
	"sync"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/sparse"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/mapped"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// # Loading versions
//
// No hash table is built. Rows are sorted by id, and ids are hashes, so an index of id prefixes locates a row. It takes 1 to 2 bytes per
// row instead of 8 to 16.
//
// Rejected:
//   - A low-priority loader thread. Every Go thread waits for it at the start and end of a garbage collection.

// loadAndVerifyVersion reads a version and verifies it: its files must be intact, its weights finite, and its predictions equal to the
// trainer's. If the model is already serving, the load is throttled so that requests have priority.
func (s *Server) loadAndVerifyVersion(ctx context.Context, m *servedModel, number int64) (v *version, err error) {
	defer func() {
		if p := recover(); p != nil {
			v, err = nil, fmt.Errorf("loading version %d of model %s panicked: %v", number, m.name, p)
		}
		if err != nil {
			s.metrics.loads.WithLabelValues(m.name, "failed").Inc()
			return
		}
		s.metrics.loads.WithLabelValues(m.name, "loaded").Inc()
		s.metrics.bytes.WithLabelValues(m.name).Add(m.footprint.addOrRemoveVersion(v.model, 1))
	}()
	var pause func()
	if m.champion.Load() != nil {
		pause = newBackgroundWorkThrottle(ctx)
	}
	manifest, err := snapshot.ReadVersionManifest(ctx, s.cfg.Store, m.name, number)
	if err != nil {
		return nil, err
	}
	// A version that does not fit would end the process, and stop the serving version too.
	if err := s.cfg.Tables.CheckSpace(manifest, s.cfg.free); err != nil {
		return nil, err
	}
	files, err := s.cfg.Tables.ReadFiles(ctx, s.cfg.Store, manifest, pause)
	if err != nil {
		return nil, err
	}
	var loaded *predict.Model
	err = mapped.Guard(func() (err error) {
		loaded, err = predict.LoadWithCrashIsolation(files, s.cfg.Isolator)
		return err
	})
	if err != nil {
		return nil, err
	}
	defer func() {
		if v == nil {
			loaded.Close()
		}
	}()
	if err = mapped.Guard(func() error { return verify(loaded) }); err == nil {
		err = mapped.Guard(loaded.WarmUp)
	}
	if err != nil {
		return nil, fmt.Errorf("version %d of model %s: %w", number, m.name, err)
	}
	replaced, err := s.replacedSpec(ctx, m.name, loaded.Version())
	if err != nil {
		return nil, fmt.Errorf("version %d of model %s: find the outputs of the model's own job: %w", number, m.name, err)
	}
	joined, err := s.loadTables(ctx, loaded)
	if err != nil {
		return nil, fmt.Errorf("version %d of model %s: %w", number, m.name, err)
	}
	defer func() {
		if v == nil {
			joined.Close()
		}
	}()
	f, err := s.acquireWindows(ctx, m, loaded)
	if err != nil {
		return nil, err
	}
	defer func() {
		if v == nil {
			m.releaseWindows(f)
		}
	}()
	return newVersion(loaded, replaced, f, joined, func() {
		loaded.Close()
		joined.Close()
		m.releaseWindows(f)
		s.metrics.bytes.WithLabelValues(m.name).Add(m.footprint.addOrRemoveVersion(loaded, -1))
		if s.cfg.OnRetired != nil {
			s.cfg.OnRetired(m.name, number)
		}
	})
}

// verify runs the checks that need no labels.
func verify(m *predict.Model) error {
	if err := m.CheckFinite(); err != nil {
		return fmt.Errorf("%w: %v", tidemill.ErrCorrupt, err)
	}
	rows, diff, err := m.CheckProbeRows()
	if err != nil {
		return err
	}
	if rows > 0 && !(diff <= predict.ProbeTolerance(m.Spec())) || math.IsNaN(diff) {
		return fmt.Errorf("%w: its answers to %d probe rows differ from the trainer's by %s", tidemill.ErrCorrupt, rows, numtext.Rounded(diff, 2))
	}
	return nil
}

// modelMemoryUsage counts the memory of a model's loaded versions, and each shared layer once. It is safe for concurrent use.
type modelMemoryUsage struct {
	mu    sync.Mutex
	users map[*sparse.Table]int
}

// addOrRemoveVersion adds a version to the footprint if its second argument is 1, and removes it if that is -1. It returns the
// change in bytes.
func (f *modelMemoryUsage) addOrRemoveVersion(m *predict.Model, by int) float64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.users == nil {
		f.users = map[*sparse.Table]int{}
	}
	bytes, shared := m.MemoryFootprint()
	for _, layer := range shared {
		before := f.users[layer]
		f.users[layer] += by
		if before+by == 0 {
			delete(f.users, layer)
		}
		if before == 0 || before+by == 0 {
			bytes += layer.TopBytes()
		}
	}
	return float64(int64(by) * bytes)
}
