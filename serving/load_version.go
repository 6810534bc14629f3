package serving

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/sparse"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/ram"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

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
	beside := func() *snapshot.Beside { return &snapshot.Beside{Memory: &m.memory, Pause: pause} }
	m.loaded = time.Now()
	manifest, err := snapshot.ReadVersionManifest(ctx, s.cfg.Store, m.name, number)
	if err != nil {
		return nil, err
	}
	loaded, err := s.loadIncrementally(ctx, m, manifest, beside())
	if loaded == nil && ctx.Err() == nil {
		if err != nil {
			s.log.Warn("cannot load the version incrementally; loading it in full", "model", m.name, "version", number, "error", err)
		}
		if err := s.checkFreeMemory(m, manifest); err != nil {
			return nil, err
		}
		var files *snapshot.VersionFiles
		if manifest.Format == snapshot.ThinFormat {
			files, err = s.cfg.Tables.ReadFiles(ctx, s.cfg.Store, manifest, pause)
		} else {
			files, err = snapshot.ReadVersionInBackground(ctx, s.cfg.Store, manifest, beside())
		}
		if err == nil {
			loaded, err = predict.LoadWithCrashIsolation(files, s.cfg.Isolator)
		}
	}
	if err != nil {
		return nil, err
	}
	defer func() {
		if v == nil {
			loaded.Close()
		}
	}()
	if err = verify(loaded); err == nil {
		err = loaded.WarmUp()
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

// checkFreeMemory returns an error if the version's weights alone exceed the free memory. Loading such a version would crash the
// process and stop the serving version too.
func (s *Server) checkFreeMemory(m *servedModel, manifest *snapshot.VersionManifest) error {
	need, reused := manifest.Weights(), m.memory.Kept()
	if manifest.Format == snapshot.ThinFormat {
		reused = need - s.cfg.Tables.Missing(manifest)
	}
	if free, enough := ram.HasEnoughFree(need-reused, s.cfg.free); !enough {
		return fmt.Errorf("version %d of model %s has %d MiB of weights, and %d MiB of memory are free (give the process more, or train a smaller model): %w", manifest.Version.Number, m.name, need>>20, free>>20, tidemill.ErrFull)
	}
	return nil
}

// loadIncrementally loads a version incrementally on top of a version in memory. It returns nil if no suitable base is loaded.
func (s *Server) loadIncrementally(ctx context.Context, m *servedModel, manifest *snapshot.VersionManifest, beside *snapshot.Beside) (*predict.Model, error) {
	if manifest.Delta == nil {
		return nil, nil
	}
	base := m.pinVersionIfLoaded(manifest.Delta.Base)
	if base == nil {
		return nil, nil
	}
	defer base.release()
	if !base.model.CanBeBaseVersion() {
		return nil, nil
	}
	files, err := snapshot.ReadDelta(ctx, s.cfg.Store, manifest, beside)
	if err != nil {
		return nil, err
	}
	return predict.LoadOnTopOfBase(files, base.model, s.cfg.Isolator)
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
