package demo

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// ungatedPredictor predicts rows with the newest version in the store, as serving would if the gate published every version.
type ungatedPredictor struct {
	store   *blob.Bucket
	model   string
	windows *windowed.Plan // plan of the model's windowed aggregates; nil if it has none
	pages   *windowed.Pages

	mu     sync.Mutex // guards loaded and scorer
	loaded *predict.Model
	scorer *predict.Scorer
}

const pollInterval = 50 * time.Millisecond

func newUngatedPredictor(store *blob.Bucket, name string, memory *windowed.Plan) *ungatedPredictor {
	n := &ungatedPredictor{store: store, model: name, windows: memory}
	if memory != nil {
		n.pages = memory.Pages()
	}
	return n
}

// followVersions loads each new version until ctx ends.
func (n *ungatedPredictor) followVersions(ctx context.Context) error {
	defer func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.loaded != nil {
			n.loaded.Close()
		}
		n.loaded, n.scorer = nil, nil
	}()
	last := int64(0)
	for retry.Sleep(ctx, pollInterval) {
		all, err := registry.ListVersions(ctx, n.store, n.model)
		if err != nil || len(all) == 0 || all[len(all)-1] == last {
			continue // retry at the next poll
		}
		files, err := snapshot.ReadVersion(ctx, n.store, n.model, all[len(all)-1])
		if errors.Is(err, tidemill.ErrNotFound) || ctx.Err() != nil {
			continue // the version is still being written
		}
		if err != nil {
			return err
		}
		m, err := predict.Load(files)
		if err != nil {
			return err
		}
		last = all[len(all)-1]
		n.mu.Lock()
		was := n.loaded
		n.loaded, n.scorer = m, m.NewScorer()
		n.mu.Unlock()
		if was != nil {
			was.Close()
		}
	}
	return nil
}

// predict returns the newest version's predictions, or nil if there is no version yet. It must be called with all rows,
// in order.
func (n *ungatedPredictor) predict(rows arrow.RecordBatch) ([]float32, error) {
	if n.windows != nil {
		if bad := n.windows.Check(rows); len(bad) > 0 {
			return nil, tidemill.Invalid("row %d: %s", "", bad[0].Row, bad[0].Reason)
		}
		with, err := n.windows.Batch(n.pages, rows)
		if err != nil {
			return nil, err
		}
		defer with.Release()
		rows = with
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.scorer == nil {
		return nil, nil
	}
	return n.scorer.Predict(nil, rows)
}
