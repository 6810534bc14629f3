package serving

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"gocloud.dev/blob"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/mapped"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// maxBackoff is the longest wait before a version that failed to load is tried again.
const maxBackoff = 30 * time.Second

// outageBackoff replaces maxBackoff while the store is unavailable, so that the reported error ends soon after the outage.
const outageBackoff = time.Second

// discoverModels polls the store for models until ctx ends, unless Config.Models lists them.
func (s *Server) discoverModels(ctx context.Context, follow func(name string)) {
	failed := false
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		var err error
		if len(s.cfg.Models) == 0 {
			err = s.followStoredModels(ctx, follow)
		}
		if err == nil {
			s.mu.Lock()
			s.scanned = true
			s.mu.Unlock()
			s.updateReadiness()
		}
		if err != nil && ctx.Err() == nil && !failed {
			s.log.Warn("the store's models cannot be listed", "error", err)
		}
		failed = err != nil
		if len(s.cfg.Models) > 0 {
			<-ctx.Done()
			return
		}
		timer.Reset(max(s.cfg.Poll, s.idlePollInterval()))
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-s.rescan:
		}
	}
}

// followStoredModels calls follow for every model that has a directory in the store.
func (s *Server) followStoredModels(ctx context.Context, follow func(name string)) error {
	const root = "models/"
	objects, listErr := s.cfg.Store.List(&blob.ListOptions{Prefix: root, Delimiter: "/"}).All(ctx)
	for o := range objects {
		name := strings.TrimSuffix(strings.TrimPrefix(o.Key, root), "/")
		if o.IsDir && snapshot.CheckName("model", name) == nil {
			follow(name)
		}
	}
	return listErr()
}

// followChampions applies a model's champion records until ctx ends. It is the only goroutine that changes which version the
// model serves.
func (s *Server) followChampions(ctx context.Context, m *servedModel) {
	defer close(m.stopped)
	chain, err := registry.ChampionChain(s.cfg.Store, m.name)
	if err != nil { // unexpected, because the model's name was already validated
		s.log.Error("a model cannot be followed", "model", m.name, "error", err)
		return
	}
	var (
		core     Core
		earlier  formerChampionLoad
		names    versionLabelPollState
		complain string
		backoff  time.Duration
	)
	start := sync.OnceFunc(func() { close(m.started) })
	defer m.following.Wait()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		hinted := false
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-m.hint:
			hinted = true
		case d := <-m.deltas:
			d.done <- m.guard(func() error { return s.handleDelta(ctx, m, d.Delta) })
			continue
		case req := <-m.loads:
			req.done <- s.loadAndHoldVersion(ctx, m, req.number)
			continue
		case <-m.expiry:
			s.discardDeltas(m)
			continue
		}
		err := mapped.ErrDisk
		diskFailed := m.diskFailed.Swap(false)
		if !diskFailed {
			err = s.serveLatestChampion(ctx, m, chain, &core, false)
		}
		if errors.Is(err, errRewritten) || diskFailed {
			s.unloadAllVersions(ctx, m, err)
			core, earlier, names = Core{}, formerChampionLoad{}, versionLabelPollState{}
			if chain, err = registry.ChampionChain(s.cfg.Store, m.name); err == nil {
				err = s.serveLatestChampion(ctx, m, chain, &core, false)
			}
		}
		s.recordLoadAttempt(m, err)
		s.refreshVersionLabels(ctx, m, &names, hinted)
		wait := s.cfg.Poll
		if err != nil && ctx.Err() == nil {
			// Only one record is tried at a time, so the same text means the same problem. Log it once.
			if text := err.Error(); text != complain {
				if errtext.ReportsUnreadStore(text) {
					s.log.Error("the object store does not answer", "model", m.name, "error", err)
				} else {
					s.log.Error("the champion cannot be served; the previous version keeps serving", "model", m.name, "error", err)
				}
				complain = text
				reason := status.Convert(rpc.ToStatus(err)).Message()
				m.loadError.Store(&reason)
			}
			backoff = min(max(2*backoff, s.cfg.Poll), maxBackoff)
			if errors.Is(err, tidemill.ErrUnavailable) {
				backoff = max(s.cfg.Poll, min(backoff, outageBackoff))
			}
			wait = backoff
		} else {
			complain, backoff = "", 0
			wait = max(wait, s.idlePollInterval())
			m.loadError.Store(nil)
			if more, err := s.loadMissingFormerChampion(ctx, m, chain, &earlier); err == nil && more {
				wait = 0
			}
		}
		if wait > 0 && !errors.Is(err, tidemill.ErrUnavailable) {
			start()
		}
		timer.Reset(wait)
	}
}

// pollsPerIdle is the maximum number of models that are polled per Config.Idle, however many models there are.
const pollsPerIdle = 30

// idlePollInterval returns the polling interval for a model that gets no hints.
func (s *Server) idlePollInterval() time.Duration {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.cfg.Idle * time.Duration(max(pollsPerIdle, len(s.models))) / pollsPerIdle
}

// serveLatestChampion reads the last champion record and serves its version, skipping any records in between. If the last record is
// damaged, it applies the one before and still returns the error. The boolean argument is true if the caller already
// holds one of the slots that limit concurrent loads.
func (s *Server) serveLatestChampion(ctx context.Context, m *servedModel, chain *snapshot.Chain, core *Core, placed bool) error {
	_, rec, damage := registry.LastChampionRecord(ctx, chain)
	if errors.Is(damage, tidemill.ErrUnavailable) && m.champion.Load() != nil {
		return fmt.Errorf("%s: %w", errtext.UnreadStore, damage)
	}
	if err := s.checkChampionLogUnchanged(ctx, m, rec); err != nil {
		return err
	}
	if damage != nil && rec == nil {
		return damage
	}
	m.awaited.Store(rec != nil)
	m.chainRead.Store(true)
	if rec == nil && (m.champion.Load() != nil || m.holdsVersions()) {
		gone, err := registry.IsModelDeleted(ctx, chain)
		if err != nil || !gone {
			return err
		}
		m.clear()
		m.applied = nil
		s.updateDeltaSubscription(ctx, m, nil)
		s.metrics.version.DeleteLabelValues(m.name, "champion")
		s.metrics.version.DeleteLabelValues(m.name, "previous")
		s.health.SetServingStatus("model/"+m.name, healthpb.HealthCheckResponse_NOT_SERVING)
		s.log.Info("the model was deleted; nothing serves any more", "model", m.name)
	}
	next, ok := core.Next(rec)
	if !ok {
		s.updateReadiness()
		return damage
	}
	if !placed && !m.isVersionLoaded(next) {
		waited, done, err := s.acquireLoadSlot(ctx)
		if err != nil {
			return err
		}
		defer done()
		if waited || len(m.hint) > 0 { // a newer record may have been written since rec was read; load its version instead
			return s.serveLatestChampion(ctx, m, chain, core, true)
		}
	}
	m.setAnchor(rec.Anchor)
	start := s.cfg.Now()
	if len(rec.Constant) > 0 {
		if err := s.serveConstantBaseline(ctx, m, rec, start); err != nil {
			return err
		}
	} else if now := m.champion.Load(); now == nil || now.number != next || now.generation != 0 {
		v := m.findFormerChampion(next)
		if v == nil {
			v = m.pinVersionIfLoaded(next) // the version may already be loaded because a label refers to it
		}
		if v == nil {
			var err error
			if v, err = s.loadAndVerifyVersion(ctx, m, next); err != nil {
				if now == nil && (errors.Is(err, tidemill.ErrCorrupt) || errors.Is(err, tidemill.ErrFull)) {
					err = errors.Join(err, s.serveFormerChampion(ctx, m, chain, rec))
				}
				return err
			}
		}
		if registry.ChampionAllowsDeltas(rec) && m.hasLiveUpdatesBeyond(v) {
			before := m.replaceBaseVersion(v)
			s.log.Info("version is live, with newer live updates", "model", m.name, "version", v.number, "before", before, "took", s.cfg.Now().Sub(start))
		} else {
			s.installChampion(m, v, start)
		}
	}
	s.updateDeltaSubscription(ctx, m, rec)
	core.Live(rec)
	m.applied = rec
	return damage
}

// serveConstantBaseline makes the constant baseline of rec answer instead of its version. The version still defines the inputs
// of requests.
func (s *Server) serveConstantBaseline(ctx context.Context, m *servedModel, rec *tidemill.Champion, start time.Time) error {
	v := m.champion.Load() // only this goroutine changes the champion
	if v == nil || v.number != rec.Version {
		v = m.findFormerChampion(rec.Version)
	}
	if v == nil {
		var err error
		if v, err = s.loadAndVerifyVersion(ctx, m, rec.Version); err != nil {
			return err
		}
	} else {
		v.pin()
	}
	if len(rec.Constant) != v.model.Outputs() {
		v.release()
		return fmt.Errorf("champion record %d of model %s has a constant baseline of %d values for %d outputs: %w", rec.Seq, m.name, len(rec.Constant), v.model.Outputs(), tidemill.ErrCorrupt)
	}
	if m.applied == nil || len(m.applied.Constant) == 0 { // the baseline of a forecast gets a record for each version
		s.log.Warn("the baseline is serving instead of a version", "model", m.name, "version", rec.Version, "why", rec.Why)
	}
	s.installChampion(m, newConstantVersion(v, rec.Constant), start)
	return nil
}

// serveFormerChampion serves the newest former champion that can be loaded. It is for a starting replica that finds
// rec's version damaged or too large for its memory. Like the trainer in that case, it considers only lower version
// numbers, because higher ones were rejected in favour of rec. The champion is retried, and serves once it can be
// loaded.
func (s *Server) serveFormerChampion(ctx context.Context, m *servedModel, chain *snapshot.Chain, rec *tidemill.Champion) error {
	start := s.cfg.Now()
	for {
		var err error
		if rec, err = registry.FallbackChampion(ctx, chain, rec); err != nil || rec == nil {
			return err
		}
		v, err := s.loadAndVerifyVersion(ctx, m, rec.Version)
		if err == nil {
			s.log.Warn("a former champion serves, since the last one cannot be loaded", "model", m.name, "version", rec.Version)
			s.installChampion(m, v, start)
			return nil
		}
		if !errors.Is(err, tidemill.ErrCorrupt) && !errors.Is(err, tidemill.ErrNotFound) && !errors.Is(err, tidemill.ErrFull) {
			return err
		}
	}
}

// installChampion makes v the champion of m, and updates metrics, log, health status and callbacks.
func (s *Server) installChampion(m *servedModel, v *version, start time.Time) {
	before := m.setChampion(v)
	at := s.cfg.Now()
	s.metrics.swap.WithLabelValues(m.name).Observe(at.Sub(start).Seconds())
	s.metrics.deltas.WithLabelValues(m.name)
	s.metrics.version.WithLabelValues(m.name, "champion").Set(float64(v.number))
	s.metrics.version.WithLabelValues(m.name, "previous").Set(float64(before))
	s.log.Info("version is live", "model", m.name, "version", v.number, "before", before, "took", at.Sub(start))
	s.health.SetServingStatus("model/"+m.name, healthpb.HealthCheckResponse_SERVING)
	s.updateReadiness()
	s.reportFreshness(m, v)
}

// reportFreshness updates the freshness metrics and calls the callback for v, which is now serving.
func (s *Server) reportFreshness(m *servedModel, v *version) {
	created, watermark := v.freshness()
	s.metrics.created.WithLabelValues(m.name).Set(float64(created.UnixMilli()) / 1e3)
	s.metrics.watermark.WithLabelValues(m.name).Set(float64(watermarkOrCreationTime(created, watermark).UnixMilli()) / 1e3)
	notify := s.cfg.OnLive
	if v.generation != 0 {
		notify = s.cfg.OnLearned
	}
	if notify != nil && v.constant == nil {
		notify(m.name, v.number, v.cut(), s.cfg.Now())
	}
}
