package serving

import (
	"context"
	"errors"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/registry"
	"github.com/tidemill/tidemill/internal/snapshot"
)

// former walks back through the champions before the one that a replica began with, so that requests for versions in
// serve.keep get the same answers from a replica that has just started as from one that has been there all along.
type former struct {
	next   int64 // record to look at; 0: none is left
	began  bool
	missed int64 // an anchor that could not be loaded
}

// maxFormerRecords is how many records are looked at for them.
const maxFormerRecords = 1000

// loadFormer loads one former champion, if one is missing, and reports whether there may be more.
func (s *Server) loadFormer(ctx context.Context, m *served, chain *snapshot.Chain, f *former) (more bool, err error) {
	now := m.champion.Load()
	if now == nil {
		return false, nil
	}
	if n := m.lacksAnchor(); n != 0 && f.missed != n {
		v, err := s.loadInTurn(ctx, m, n)
		if err != nil {
			f.missed = n // it is loaded once it serves
			s.log.Info("the version that takes over from the newest ones cannot be loaded ahead", "model", m.name, "version", n, "error", err)
			return true, nil
		}
		m.mu.Lock()
		m.kept = append(m.kept, v)
		m.mu.Unlock()
		return true, nil
	}
	if !f.began {
		_, rec, err := registry.LastChampion(ctx, chain)
		if rec == nil {
			return false, err
		}
		f.began, f.next = true, rec.Seq-1
	}
	for looked := 0; f.next > 0 && looked < maxFormerRecords; looked++ {
		if !m.lacks(now) {
			break
		}
		rec, err := registry.ReadChampion(ctx, chain, f.next)
		switch {
		case errors.Is(err, tidemill.ErrCorrupt), errors.Is(err, tidemill.ErrNotFound):
			f.next--
			continue
		case err != nil:
			return false, err
		}
		f.next--
		if rec.Version == 0 || m.isChampion(rec.Version) {
			continue
		}
		v := m.hold(rec.Version) // it has a label
		if v == nil {
			v, err = s.loadInTurn(ctx, m, rec.Version)
		}
		if err != nil {
			s.log.Info("a former version is not loaded for requests that name it", "model", m.name, "version", rec.Version, "error", err)
			continue
		}
		if !m.keep(v, now) {
			v.release()
		}
		return true, nil
	}
	f.next = 0
	return false, nil
}

// anchored notes which version takes over where the newest ones fall behind it. It stays loaded, so that going back is a pointer.
func (m *served) anchored(version int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.anchor = version
}

// lacksAnchor returns the anchor's number if it is not loaded, or else 0.
func (m *served) lacksAnchor() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if now := m.champion.Load(); now == nil || !now.model.Spec().Gate.Lined() {
		return 0
	}
	for _, v := range m.all() {
		if v.number == m.anchor {
			return 0
		}
	}
	return m.anchor
}

// isChampion reports whether a version serves, or did and is kept.
func (m *served) isChampion(n int64) bool {
	if v := m.champion.Load(); v != nil && v.number == n {
		return true
	}
	return m.find(n) != nil
}

// lacks reports whether fewer former champions are loaded than now wants.
func (m *served) lacks(now *version) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.kept) < now.keep()
}

// keep puts v behind the former champions, unless there are enough.
func (m *served) keep(v, now *version) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.kept) >= now.keep() {
		return false
	}
	m.kept = append(m.kept, v)
	return true
}
