package serving

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/registry"
)

// errRewritten means that the store's history differs from the one that this replica has served. The store was restored
// from a backup, and will reuse the numbers of the lost versions.
var errRewritten = fmt.Errorf("the store's version history has changed, as after a restore from a backup: %w", tidemill.ErrConflict)

// clusterBlob exists in the store of every cluster. If it is missing, the store is not mounted or is the wrong one.
const clusterBlob = "cluster.json"

// checkChampionLogUnchanged returns errRewritten if the store no longer contains the champion record that this replica last applied.
// rec is the last record that the follower has read, or nil if it found none.
func (s *Server) checkChampionLogUnchanged(ctx context.Context, m *servedModel, rec *tidemill.Champion) error {
	was := m.applied
	if was == nil || rec != nil && rec.Seq == was.Seq && rec.Version == was.Version && rec.At.Equal(was.At) {
		return nil
	}
	chain, err := registry.ChampionChain(s.cfg.Store, m.name) // reopen the chain, so that no cached state is used
	if err != nil {
		return err
	}
	now, err := registry.ReadChampion(ctx, chain, was.Seq)
	switch {
	// a corrupt record is no evidence of a restore
	case err == nil && now.Version == was.Version && now.At.Equal(was.At), errors.Is(err, tidemill.ErrCorrupt):
		return nil
	case err == nil:
		return errRewritten
	case !errors.Is(err, tidemill.ErrNotFound):
		return err
	}
	numbers, err := chain.List(ctx, 0)
	if err != nil {
		return err
	}
	if len(numbers) == 0 {
		if ok, err := s.cfg.Store.Exists(ctx, clusterBlob); err != nil || !ok {
			return err
		}
		return errRewritten
	}
	if numbers[len(numbers)-1] < was.Seq {
		return errRewritten
	}
	return nil // the record was removed by retention
}

// unloadAllVersions unloads all versions of a model, so that they are loaded again. A restored store may lack them, or
// have different versions under the same numbers, and a disk that has failed may lack their rows.
func (s *Server) unloadAllVersions(ctx context.Context, m *servedModel, why error) {
	s.log.Warn("reloading the model", "model", m.name, "why", why)
	s.updateDeltaSubscription(ctx, m, nil)
	m.clear()
	m.applied = nil
}
