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
	"github.com/tidemill/tidemill/internal/registry"
	"github.com/tidemill/tidemill/internal/rpc"
	"github.com/tidemill/tidemill/internal/snapshot"
)

// maxBackoff is the longest wait before a version that failed to load is tried again.
const maxBackoff = 30 * time.Second

// memoryLasts is how long the memory of a version that went waits for the next one.
const memoryLasts = time.Minute

// discover finds the models of the store, unless they were given, until ctx ends.
func (s *Server) discover(ctx context.Context, follow func(name string)) {
	failed := false
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		var err error
		if len(s.cfg.Models) == 0 {
			err = s.scan(ctx, follow)
		}
		if err == nil {
			s.mu.Lock()
			s.scanned = true
			s.mu.Unlock()
			s.settle()
		}
		if err != nil && ctx.Err() == nil && !failed {
			s.log.Warn("the store's models cannot be listed", "error", err)
		}
		failed = err != nil
		if len(s.cfg.Models) > 0 {
			<-ctx.Done()
			return
		}
		timer.Reset(max(s.cfg.Poll, s.idle()))
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-s.rescan:
		}
	}
}

// scan follows every model that the store has anything of.
func (s *Server) scan(ctx context.Context, follow func(name string)) error {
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

// follow applies a model's champion records until ctx ends. It is the one writer of what the
// model serves.
func (s *Server) follow(ctx context.Context, m *served) {
	defer close(m.stopped)
	chain, err := registry.Champions(s.cfg.Store, m.name)
	if err != nil { // names were checked
		s.log.Error("a model cannot be followed", "model", m.name, "error", err)
		return
	}
	var (
		core     Core
		earlier  former
		names    naming
		complain string
		backoff  time.Duration
	)
	start := sync.OnceFunc(func() { close(m.started) })
	defer m.following.Wait()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		told := false
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-m.hint:
			told = true
		case d := <-m.deltas:
			d.done <- s.arrive(ctx, m, d.Delta)
			continue
		case req := <-m.loads:
			req.done <- s.loadHeld(ctx, m, req.number)
			continue
		case <-m.expiry:
			s.expire(m)
			continue
		}
		err := s.catchUp(ctx, m, chain, &core, false)
		if errors.Is(err, errRewritten) {
			s.beginAgain(ctx, m)
			core, earlier, names = Core{}, former{}, naming{}
			if chain, err = registry.Champions(s.cfg.Store, m.name); err == nil {
				err = s.catchUp(ctx, m, chain, &core, false)
			}
		}
		s.name(ctx, m, &names, told)
		wait := s.cfg.Poll
		if err != nil && ctx.Err() == nil {
			// One record at a time is tried, so the same text means the same trouble.
			if text := err.Error(); text != complain {
				s.log.Error("the champion cannot be served; what served before still does", "model", m.name, "error", err)
				complain = text
				told := status.Convert(rpc.ToStatus(err)).Message()
				m.trouble.Store(&told)
			}
			backoff = min(max(2*backoff, s.cfg.Poll), maxBackoff)
			wait = backoff
		} else {
			complain, backoff = "", 0
			wait = max(wait, s.idle())
			m.trouble.Store(nil)
			if more, err := s.loadFormer(ctx, m, chain, &earlier); err == nil && more {
				wait = 0
			}
			if time.Since(m.loaded) > memoryLasts {
				m.memory.Drop()
			}
		}
		if wait > 0 && !errors.Is(err, tidemill.ErrUnavailable) {
			start()
		}
		timer.Reset(wait)
	}
}

// looksPerIdle is how many models are looked at in the time of Config.Idle, however many there are.
const looksPerIdle = 30

// idle is how long a model is left alone of which nothing is heard.
func (s *Server) idle() time.Duration {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.cfg.Idle * time.Duration(max(looksPerIdle, len(s.models))) / looksPerIdle
}

// catchUp looks for a newer champion record and serves its version. Records in between are
// skipped: only the last one counts. It returns also that this one is damaged, when it has made do
// with the one before it. placed says that it is this model's turn to load a version.
func (s *Server) catchUp(ctx context.Context, m *served, chain *snapshot.Chain, core *Core, placed bool) error {
	_, rec, damage := registry.LastChampion(ctx, chain)
	if err := s.sameHistory(ctx, m, rec); err != nil {
		return err
	}
	if damage != nil && rec == nil {
		return damage
	}
	m.awaited.Store(rec != nil)
	m.looked.Store(true)
	if rec == nil && m.champion.Load() != nil {
		gone, err := registry.Deleted(ctx, chain)
		if err != nil || !gone {
			return err
		}
		m.clear()
		m.applied = nil
		s.keepUp(ctx, m, nil)
		s.metrics.version.DeleteLabelValues(m.name, "champion")
		s.metrics.version.DeleteLabelValues(m.name, "previous")
		s.health.SetServingStatus("model/"+m.name, healthpb.HealthCheckResponse_NOT_SERVING)
		s.log.Info("the model was deleted; nothing serves any more", "model", m.name)
	}
	next, ok := core.Next(rec)
	if !ok {
		s.settle()
		return damage
	}
	if !placed && !m.has(next) {
		waited, done, err := s.place(ctx)
		if err != nil {
			return err
		}
		defer done()
		if waited || len(m.hint) > 0 { // a newer record may have come since rec was read; its version is loaded instead
			return s.catchUp(ctx, m, chain, core, true)
		}
	}
	m.anchored(rec.Anchor)
	start := s.cfg.Now()
	if len(rec.Constant) > 0 {
		if err := s.replace(ctx, m, rec, start); err != nil {
			return err
		}
	} else if now := m.champion.Load(); now == nil || now.number != next || now.generation != 0 {
		v := m.find(next)
		if v == nil {
			v = m.hold(next) // it has a label
		}
		if v == nil {
			var err error
			if v, err = s.load(ctx, m, next); err != nil {
				if now == nil && (errors.Is(err, tidemill.ErrCorrupt) || errors.Is(err, tidemill.ErrFull)) {
					err = errors.Join(err, s.standIn(ctx, m, chain, rec))
				}
				return err
			}
		}
		if takesUpdates(rec) && m.beyond(v) {
			before := m.advance(v)
			s.log.Info("version is live, with what was learned since", "model", m.name, "version", v.number, "before", before, "took", s.cfg.Now().Sub(start))
		} else {
			s.live(m, v, start)
		}
	}
	s.keepUp(ctx, m, rec)
	core.Live(rec)
	m.applied = rec
	return damage
}

// replace has the constant of rec answer in the place of its version, which says what requests look like.
func (s *Server) replace(ctx context.Context, m *served, rec *tidemill.Champion, start time.Time) error {
	v := m.champion.Load() // nobody else changes it
	if v == nil || v.number != rec.Version {
		v = m.find(rec.Version)
	}
	if v == nil {
		var err error
		if v, err = s.load(ctx, m, rec.Version); err != nil {
			return err
		}
	} else {
		v.pin()
	}
	if len(rec.Constant) != v.model.Outputs() {
		v.release()
		return fmt.Errorf("champion record %d of model %s has a constant of %d values for %d outputs: %w", rec.Seq, m.name, len(rec.Constant), v.model.Outputs(), tidemill.ErrCorrupt)
	}
	s.log.Warn("a constant answers in the place of a version", "model", m.name, "version", rec.Version, "why", rec.Why)
	s.live(m, newConstant(v, rec.Constant), start)
	return nil
}

// standIn serves the newest former champion that can be loaded, for a replica that starts while the files of
// rec's version are damaged, or larger than its memory. As a trainer does that finds them so, it goes back to lower numbers only: higher
// ones were given up for this one. The champion is tried again, and serves once it can be loaded.
func (s *Server) standIn(ctx context.Context, m *served, chain *snapshot.Chain, rec *tidemill.Champion) error {
	start := s.cfg.Now()
	for {
		var err error
		if rec, err = registry.FormerChampion(ctx, chain, rec); err != nil || rec == nil {
			return err
		}
		v, err := s.load(ctx, m, rec.Version)
		if err == nil {
			s.log.Warn("a former champion serves, since the last one cannot be loaded", "model", m.name, "version", rec.Version)
			s.live(m, v, start)
			return nil
		}
		if !errors.Is(err, tidemill.ErrCorrupt) && !errors.Is(err, tidemill.ErrNotFound) && !errors.Is(err, tidemill.ErrFull) {
			return err
		}
	}
}

// live flips m to v and tells everybody.
func (s *Server) live(m *served, v *version, start time.Time) {
	before := m.flip(v)
	at := s.cfg.Now()
	s.metrics.swap.WithLabelValues(m.name).Observe(at.Sub(start).Seconds())
	s.metrics.deltas.WithLabelValues(m.name)
	s.metrics.version.WithLabelValues(m.name, "champion").Set(float64(v.number))
	s.metrics.version.WithLabelValues(m.name, "previous").Set(float64(before))
	s.log.Info("version is live", "model", m.name, "version", v.number, "before", before, "took", at.Sub(start))
	s.health.SetServingStatus("model/"+m.name, healthpb.HealthCheckResponse_SERVING)
	s.settle()
	s.tellFresh(m, v)
}

// tellFresh tells what v knows, which answers from now on.
func (s *Server) tellFresh(m *served, v *version) {
	created, watermark := v.fresh()
	s.metrics.created.WithLabelValues(m.name).Set(float64(created.UnixMilli()) / 1e3)
	s.metrics.knows.WithLabelValues(m.name).Set(float64(knows(created, watermark).UnixMilli()) / 1e3)
	tell := s.cfg.OnLive
	if v.generation != 0 {
		tell = s.cfg.OnLearned
	}
	if tell != nil && v.constant == nil {
		tell(m.name, v.number, v.cut(), s.cfg.Now())
	}
}
