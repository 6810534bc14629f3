package serving

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/store/delta"
	"github.com/tidemill/tidemill/internal/store/registry"
)

// This file applies live updates (deltas) to a model's newest version. Each delta creates a new in-memory version that
// requests can pin. It has the number of the stored version on which it is based. The stored version stays unchanged
// and answers the requests that name it.
//
// # Deltas between versions
//
// Applied deltas are layers on top of the serving version (predict/apply_delta.go). A delta's cost thus depends on the rate of change, and
// not on the size of the model.
//
// Without a replica, deltas are made only while the newest version does not serve, so that the judge can score them.
//
// Rejected:
//   - Making a version whenever there is a gap. It would override gate.every.
//
// Limits. Deltas apply only while the gate has the newest version serving, never to a version chosen by hand. They pause until the next
// version once 128 MiB of weights have changed since the serving one; with gate.every or whole versions, 1 GiB. A server refuses a delta
// that exceeds its share of that limit, until the next snapshot.

// Timing of the subscription to a model's deltas.
const (
	followAgain = 200 * time.Millisecond // retry delay after a gap or a lost connection
	followRest  = 30 * time.Second       // retry delay if no job trains the model
	// deltasLast is how long a replica keeps serving with live updates (deltas) after it has lost their source. It then
	// returns to the stored version, to agree with newly started replicas, which cannot get these updates. The time is
	// long enough for another trainer to take over.
	deltasLast = 10 * time.Second
)

// errGap means that a delta does not continue from any loaded state.
var errGap = fmt.Errorf("the delta does not continue from any state that this replica has loaded: %w", tidemill.ErrConflict)

// incomingDelta carries a delta to the goroutine that follows the model.
type incomingDelta struct {
	*delta.Delta            // nil if the connection to the source of deltas was lost
	done         chan error // receives the result of applying the delta; capacity 1
}

// updateDeltaSubscription starts or stops the subscription to deltas, as the current champion record rec requires.
func (s *Server) updateDeltaSubscription(ctx context.Context, m *servedModel, rec *tidemill.Champion) {
	v := m.champion.Load()
	wanted := s.cfg.Deltas != nil && rec != nil && registry.ChampionAllowsDeltas(rec) && v != nil && v.constant == nil &&
		delta.GateAllowsLiveUpdates(&v.model.Spec().Gate)
	if wanted == (m.unfollow != nil) {
		return
	}
	if !wanted {
		m.unfollow()
		m.unfollow = nil
		return
	}
	ctx, m.unfollow = context.WithCancel(ctx)
	m.following.Go(func() { s.receiveDeltas(ctx, m) })
}

// receiveDeltas passes deltas to the goroutine that follows the model, until ctx ends.
func (s *Server) receiveDeltas(ctx context.Context, m *servedModel) {
	deliver := func(d *delta.Delta) error {
		a := incomingDelta{d, make(chan error, 1)}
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
		// A trainer that has just started may not know the job yet. A replica whose live updates would expire therefore
		// keeps retrying quickly.
		if errors.Is(err, tidemill.ErrNotFound) && !m.hasLiveUpdates() {
			wait = followRest
		}
		if text := fmt.Sprint(err); text != complain {
			complain = text
			s.log.Debug("resubscribing to live updates", "model", m.name, "after", wait, "why", err)
		}
		timer := time.NewTimer(wait)
		select {
		case <-ctx.Done():
		case <-timer.C:
		}
		timer.Stop()
	}
}

// handleDelta applies a delta. If d is nil, it starts the timer after which the applied deltas expire. The next delta that
// is applied stops the timer.
func (s *Server) handleDelta(ctx context.Context, m *servedModel, d *delta.Delta) error {
	if d == nil {
		if m.expiry == nil && m.hasLiveUpdates() {
			m.expiry = time.After(deltasLast)
		}
		return nil
	}
	err := s.applyDelta(ctx, m, d)
	if err == nil {
		m.expiry = nil
	}
	return err
}

// discardDeltas discards the applied deltas, so that the stored version answers.
func (s *Server) discardDeltas(m *servedModel) {
	m.expiry = nil
	if v := m.acquireBaseVersion(); v != nil {
		m.setChampion(v)
		s.log.Info("live updates have ended; the stored version answers", "model", m.name, "version", v.number)
		s.reportFreshness(m, v)
	}
}

// hasLiveUpdates reports whether live updates (deltas) have been applied to the serving version.
func (m *servedModel) hasLiveUpdates() bool {
	v := m.champion.Load()
	return v != nil && v.generation != 0
}

// applyDelta applies a delta to the serving state, or to the stored version underneath it. The result serves if it is newer
// than the serving state.
func (s *Server) applyDelta(ctx context.Context, m *servedModel, d *delta.Delta) error {
	now := m.champion.Load() // only this goroutine changes the champion
	if m.unfollow == nil || now == nil || now.constant != nil {
		return nil // live updates no longer apply to this model
	}
	if d.Follows(now.generation, now.cut()) && d.Cut.Rows() == now.cut().Rows() {
		return nil // the delta has no new rows
	}
	over := now
	if !d.Follows(over.generation, over.cut()) {
		over = m.base // the job was rewound, so start from the stored version
	}
	// A rewound job may reach the same cut with different weights. They replace the loaded ones, because newly started
	// replicas get them too.
	retrained := now.generation != 0 && d.Generation > now.generation && d.Cut.Rows() == now.cut().Rows()
	if over == nil || !d.Follows(over.generation, over.cut()) || d.Cut.Rows() <= now.cut().Rows() && !retrained {
		return errGap
	}
	start := s.cfg.Now()
	var stored *predict.Model
	if m.base != nil {
		stored = m.base.model
	}
	next, err := over.model.WithDelta(d, stored)
	if err != nil {
		return err
	}
	if err := verify(next); err != nil {
		next.Close()
		return err
	}
	f, err := s.acquireWindows(ctx, m, next)
	if err != nil {
		next.Close()
		return err
	}
	joined := s.openTables(next) // the version below has read them
	free := func() {
		next.Close()
		joined.Close()
		m.releaseWindows(f)
	}
	v, err := newVersion(next, nil, f, joined, free)
	if err != nil {
		free()
		return err
	}
	v.generation, v.learned = d.Generation, formatCut(d.Cut)
	if m.base != nil {
		v.number = m.base.number
	}
	m.serveLiveUpdatedVersion(v)
	s.metrics.deltas.WithLabelValues(m.name).Observe(s.cfg.Now().Sub(start).Seconds())
	s.reportFreshness(m, v)
	return nil
}

// formatCut formats a cut for responses, as comma-separated offsets.
func formatCut(cut tidemill.Cut) string {
	var b []byte
	for p, next := range cut {
		if p > 0 {
			b = append(b, ',')
		}
		b = strconv.AppendInt(b, next, 10)
	}
	return string(b)
}

// cut returns the offsets up to which v was trained, indexed by the job's partitions.
func (v *version) cut() tidemill.Cut { return v.model.Version().Cut }

// hasLiveUpdatesBeyond reports whether live updates have advanced the serving state beyond v, a version of the same job.
func (m *servedModel) hasLiveUpdatesBeyond(v *version) bool {
	now := m.champion.Load()
	if now == nil || now.generation == 0 {
		return false
	}
	a, b := now.model.Version(), v.model.Version()
	return a.Lineage == b.Lineage && a.SpecHash == b.SpecHash && a.Cut.Rows() > b.Cut.Rows()
}

// serveLiveUpdatedVersion makes v, a version with live updates, the serving state. It takes over the caller's reference.
func (m *servedModel) serveLiveUpdatedVersion(v *version) {
	m.mu.Lock()
	old := m.champion.Swap(v)
	if old.generation == 0 {
		m.base, old = old, nil
	}
	m.mu.Unlock()
	if old != nil {
		old.release()
	}
}

// replaceBaseVersion replaces the stored version on which the live updates are based with v. The updates must already include all
// rows that v was trained on. replaceBaseVersion takes over the caller's reference to v, and returns the number of the previous
// stored version.
func (m *servedModel) replaceBaseVersion(v *version) (before int64) {
	m.mu.Lock()
	old := m.base
	m.base = v
	gone := m.retireChampion(old, v)
	m.mu.Unlock()
	for _, g := range gone {
		g.release()
	}
	return old.number
}
