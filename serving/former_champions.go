package serving

import (
	"context"
	"errors"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// formerChampionLoad tracks the loading of a model's earlier champions after a replica starts. Once they are loaded, the replica
// answers for the same versions as a long-running one; the spec's serve.keep sets their number.
type formerChampionLoad struct {
	next   int64 // sequence number of the next champion record to read; 0 if none is left
	began  bool
	missed int64 // number of the rollback target (the anchor version) if it failed to load
}

// maxFormerRecords is the number of champion records that one search for a former champion reads at most.
const maxFormerRecords = 1000

// loadMissingFormerChampion loads one former champion, if one is missing, and reports whether there may be more.
func (s *Server) loadMissingFormerChampion(ctx context.Context, m *servedModel, chain *snapshot.Chain, f *formerChampionLoad) (more bool, err error) {
	now := m.champion.Load()
	if now == nil {
		return false, nil
	}
	if n := m.anchorToLoad(); n != 0 && f.missed != n {
		v, err := s.loadWhenSlotFree(ctx, m, n)
		if err != nil {
			f.missed = n // do not retry; the version is loaded if it becomes the champion
			s.log.Info("cannot preload the rollback version", "model", m.name, "version", n, "error", err)
			return true, nil
		}
		m.mu.Lock()
		m.kept = append(m.kept, v)
		m.mu.Unlock()
		return true, nil
	}
	if !f.began {
		_, rec, err := registry.LastChampionRecord(ctx, chain)
		if rec == nil {
			return false, err
		}
		f.began, f.next = true, rec.Seq-1
	}
	for looked := 0; f.next > 0 && looked < maxFormerRecords; looked++ {
		if !m.needsFormerChampions(now) {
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
		if rec.Version == 0 || m.isCurrentOrFormerChampion(rec.Version) {
			continue
		}
		v := m.pinVersionIfLoaded(rec.Version) // the version may already be loaded because a label refers to it
		if v == nil {
			v, err = s.loadWhenSlotFree(ctx, m, rec.Version)
		}
		if err != nil {
			s.log.Info("cannot load a former champion; requests for that version will fail", "model", m.name, "version", rec.Version, "error", err)
			continue
		}
		if !m.addFormerChampion(v, now) {
			v.release()
		}
		return true, nil
	}
	f.next = 0
	return false, nil
}

// setAnchor records the anchor, the version to which the gate would roll back. It stays loaded, so that a rollback only
// swaps a pointer.
func (m *servedModel) setAnchor(version int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.anchor = version
}

// anchorToLoad returns the anchor's number if it needs to be loaded, and otherwise 0.
func (m *servedModel) anchorToLoad() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if now := m.champion.Load(); now == nil || !now.model.Spec().Gate.Lined() {
		return 0
	}
	for _, v := range m.loadedVersions() {
		if v.number == m.anchor {
			return 0
		}
	}
	return m.anchor
}

// isCurrentOrFormerChampion reports whether version n is the champion or a loaded former champion.
func (m *servedModel) isCurrentOrFormerChampion(n int64) bool {
	if v := m.champion.Load(); v != nil && v.number == n {
		return true
	}
	return m.findFormerChampion(n) != nil
}

// needsFormerChampions reports whether fewer former champions are loaded than the spec of the given champion requires.
func (m *servedModel) needsFormerChampions(now *version) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.kept) < now.formerChampionsToKeep()
}

// addFormerChampion appends v to the former champions. It returns false if there are already enough.
func (m *servedModel) addFormerChampion(v, now *version) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.kept) >= now.formerChampionsToKeep() {
		return false
	}
	m.kept = append(m.kept, v)
	return true
}
