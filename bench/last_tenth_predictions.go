package bench

import (
	"sync"

	"github.com/tidemill/tidemill/bench/workload"
	outcome "github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/ps"
	pscore "github.com/tidemill/tidemill/ps/core"
)

// lastTenthPredictions keeps the last tenth of the predictions that the parameter server applies. For a job that trains in time order at
// staleness 0, these are the predictions for the last tenth of the stream.
type lastTenthPredictions struct {
	from, next int64 // row range [from, next) of the stream's last tenth

	mu      sync.Mutex
	applied int64     // number of rows applied so far; guarded by mu
	scores  []float64 // guarded by mu
	labels  []bool    // guarded by mu
}

func newLastTenthPredictions(rows int64) *lastTenthPredictions {
	return &lastTenthPredictions{from: rows - rows/10, next: rows}
}

// collectFromPushes collects the predictions of applied pushes. It is used as node.Config.RecordPS.
func (t *lastTenthPredictions) collectFromPushes(_ string, _ *pscore.Event, effects []pscore.Effect) {
	for _, e := range effects {
		if req, ok := e.Payload.(*ps.Pushed); ok && e.Kind == pscore.Apply && req.Tag != nil {
			t.add(e.Range.Next-e.Range.First, req.Tag.Outcomes)
		}
	}
}

// add records the outcomes of the next applied rows.
func (t *lastTenthPredictions) add(rows int64, outcomes []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	first := t.applied
	if t.applied += rows; t.applied <= t.from {
		return
	}
	for i, o := range outcome.DecodeOutcomes(outcomes) {
		if first+int64(i) >= t.from {
			t.scores, t.labels = append(t.scores, float64(o.Score)), append(t.labels, o.Label >= 0.5)
		}
	}
}

// auc returns the AUC of the predictions, and that of the true probabilities on the last tenth of the stream.
func (t *lastTenthPredictions) auc(clicks *workload.Clicks) (got, best float64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.scores) == 0 {
		return 0, 0
	}
	return workload.AUC(t.scores, t.labels), clicks.BestAUC(t.from, int(t.next-t.from))
}
