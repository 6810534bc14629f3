package serving

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/delta"
	"github.com/tidemill/tidemill/internal/predict"
	"github.com/tidemill/tidemill/internal/registry"
)

// This file has a model's newest version kept up with what its job learns, by deltas. Each delta makes a state of its own: a version that requests
// pin, under the number of the one that it lies over. That one stays as it is, for requests that name it.

// Times of following a model's deltas.
const (
	followAgain = 200 * time.Millisecond // after a gap, or a lost connection
	followRest  = 30 * time.Second       // where no job trains the model
	// deltasLast is how long a replica answers with deltas after it lost their source. A replica that starts in that time cannot get them,
	// so all replicas then return to the stored version. It is long enough for another trainer to take over.
	deltasLast = 10 * time.Second
)

// errGap: a delta does not go on from anything that is here.
var errGap = fmt.Errorf("a delta follows another state than those here: %w", tidemill.ErrConflict)

// arrival is a delta on its way to the goroutine that follows the model.
type arrival struct {
	*delta.Delta            // nil: the source of deltas is lost
	done         chan error // capacity 1
}

// takesUpdates reports whether a champion record lets live updates serve on top of its version.
func takesUpdates(rec *tidemill.Champion) bool {
	return rec.Kind == registry.ChampionGate && !rec.Frozen
}

// keepUp begins or ends the following of deltas, whichever rec, the champion record that is in force, asks for.
func (s *Server) keepUp(ctx context.Context, m *served, rec *tidemill.Champion) {
	v := m.champion.Load()
	wanted := s.cfg.Deltas != nil && rec != nil && takesUpdates(rec) && v != nil && v.constant == nil &&
		delta.Wanted(&v.model.Spec().Gate) && v.model.TakesDeltas()
	if wanted == (m.unfollow != nil) {
		return
	}
	if !wanted {
		m.unfollow()
		m.unfollow = nil
		return
	}
	ctx, m.unfollow = context.WithCancel(ctx)
	m.following.Go(func() { s.receive(ctx, m) })
}

// receive hands deltas to the goroutine that follows the model until ctx ends.
func (s *Server) receive(ctx context.Context, m *served) {
	deliver := func(d *delta.Delta) error {
		a := arrival{d, make(chan error, 1)}
		select {
		case m.deltas <- a:
		case <-ctx.Done():
			return ctx.Err()
		}
		select {
		case err := <-a.done:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	complain := ""
	for ctx.Err() == nil {
		err := s.cfg.Deltas(ctx, m.name, deliver)
		if ctx.Err() != nil || deliver(nil) != nil {
			return
		}
		wait := followAgain
		// A trainer that has just started may not know the job yet, so a replica that has deltas to lose keeps asking.
		if errors.Is(err, tidemill.ErrNotFound) && !m.updated() {
			wait = followRest
		}
		if text := fmt.Sprint(err); text != complain {
			complain = text
			s.log.Debug("deltas are asked for again", "model", m.name, "after", wait, "why", err)
		}
		timer := time.NewTimer(wait)
		select {
		case <-ctx.Done():
		case <-timer.C:
		}
		timer.Stop()
	}
}

// arrive applies a delta. If d is nil, it starts the time after which the applied deltas expire; the next delta that fits stops it.
func (s *Server) arrive(ctx context.Context, m *served, d *delta.Delta) error {
	if d == nil {
		if m.expiry == nil && m.updated() {
			m.expiry = time.After(deltasLast)
		}
		return nil
	}
	err := s.apply(ctx, m, d)
	if err == nil {
		m.expiry = nil
	}
	return err
}

// expire discards the applied deltas, so that the stored version answers.
func (s *Server) expire(m *served) {
	m.expiry = nil
	if v := m.stored(); v != nil {
		m.flip(v)
		s.log.Info("live updates have ended; the stored version answers", "model", m.name, "version", v.number)
		s.tellFresh(m, v)
	}
}

// updated reports whether the champion answers with deltas.
func (m *served) updated() bool {
	v := m.champion.Load()
	return v != nil && v.generation != 0
}

// apply lays a delta over what serves, or over the version below that, and has it answer if it knows more.
func (s *Server) apply(ctx context.Context, m *served, d *delta.Delta) error {
	now := m.champion.Load() // nobody else changes it
	if m.unfollow == nil || now == nil || now.constant != nil {
		return nil // it is decided otherwise by now
	}
	if d.Follows(now.generation, now.cut()) && d.Cut.Rows() == now.cut().Rows() {
		return nil // there is nothing new in it
	}
	over := now
	if !d.Follows(over.generation, over.cut()) {
		over = m.under // the job went back to a cut
	}
	// A job that went back may reach the same cut with other weights. They replace those here, because replicas that start get them.
	retrained := now.generation != 0 && d.Generation > now.generation && d.Cut.Rows() == now.cut().Rows()
	if over == nil || !d.Follows(over.generation, over.cut()) || d.Cut.Rows() <= now.cut().Rows() && !retrained {
		return errGap
	}
	start := s.cfg.Now()
	var stored *predict.Model
	if m.under != nil {
		stored = m.under.model
	}
	next, err := over.model.With(d, stored)
	if err != nil {
		return err
	}
	if err := prove(next); err != nil {
		next.Close()
		return err
	}
	f, err := s.remember(ctx, m, next)
	if err != nil {
		next.Close()
		return err
	}
	v, err := newVersion(next, f, func() {
		next.Close()
		m.forget(f)
	})
	if err != nil {
		next.Close()
		m.forget(f)
		return err
	}
	v.generation, v.learned = d.Generation, cutText(d.Cut)
	if m.under != nil {
		v.number = m.under.number
	}
	m.lay(v)
	s.metrics.deltas.WithLabelValues(m.name).Observe(s.cfg.Now().Sub(start).Seconds())
	s.tellFresh(m, v)
	return nil
}

// cutText writes a cut as answers say it: the offsets by partition.
func cutText(cut tidemill.Cut) string {
	var b []byte
	for p, next := range cut {
		if p > 0 {
			b = append(b, ',')
		}
		b = strconv.AppendInt(b, next, 10)
	}
	return string(b)
}

// cut is what v knows, by the job's partitions.
func (v *version) cut() tidemill.Cut { return v.model.Version().Cut }

// beyond reports whether what serves has learned more than v, of the same job, by deltas.
func (m *served) beyond(v *version) bool {
	now := m.champion.Load()
	if now == nil || now.generation == 0 {
		return false
	}
	a, b := now.model.Version(), v.model.Version()
	return a.Lineage == b.Lineage && a.SpecHash == b.SpecHash && a.Cut.Rows() > b.Cut.Rows()
}

// lay has v, a version with deltas, answer in the place of what does. It takes over the caller's reference.
func (m *served) lay(v *version) {
	m.mu.Lock()
	old := m.champion.Swap(v)
	if old.generation == 0 {
		m.under, old = old, nil
	}
	m.mu.Unlock()
	if old != nil {
		old.release()
	}
}

// advance makes v the version that deltas lie over, since what serves knows all that it does. It takes over the caller's reference, and
// returns the number of the one before.
func (m *served) advance(v *version) (before int64) {
	m.mu.Lock()
	old := m.under
	m.under = v
	gone := m.retire(old, v)
	m.mu.Unlock()
	for _, g := range gone {
		g.release()
	}
	return old.number
}
