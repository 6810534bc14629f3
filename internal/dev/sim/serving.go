package sim

import (
	"context"
	"fmt"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/serving"
)

// servingNode models a replica. It follows the champion chain, as serving.Server does.
type servingNode struct {
	w      *World
	n      *node
	core   serving.Core
	serves int64 // version being served; 0 if there is none yet
	busy   bool
}

func newServingNode(w *World, n *node) *servingNode { return &servingNode{w: w, n: n} }

// pollChampion checks for a newer champion record and serves its version.
func (s *servingNode) pollChampion() {
	if s.busy {
		return
	}
	s.busy = true
	var rec *tidemill.Champion
	s.w.runOnStore(s.n, func(ctx context.Context, b *blob.Bucket) error {
		chain, err := registry.ChampionChain(b, modelName)
		if err == nil {
			_, rec, err = registry.LastChampionRecord(ctx, chain)
		}
		return err
	}, func(err error) {
		version, ok := s.core.Next(rec)
		if err != nil || !ok {
			s.busy = false
			return
		}
		s.w.runOnStore(s.n, func(ctx context.Context, b *blob.Bucket) error {
			_, err := snapshot.ReadVersion(ctx, b, modelName, version)
			return err
		}, func(err error) {
			s.busy = false
			if err == nil {
				s.core.Live(rec)
				s.serves = version
				if len(rec.Constant) > 0 {
					s.w.tracef("%s serves the baseline in place of version %d", s.n.name, s.serves)
				} else {
					s.w.tracef("%s serves version %d", s.n.name, s.serves)
				}
				s.w.checks.checkServedVersion(s.w, s.n, s.serves)
			}
		})
	})
}

// predict replies with the number of the serving version.
func (s *servingNode) predict(answer func(any, error)) {
	if s.serves == 0 {
		answer(nil, fmt.Errorf("no published version yet: %w", tidemill.ErrNotReady))
		return
	}
	answer(s.serves, nil)
}
