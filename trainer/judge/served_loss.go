package judge

import (
	"context"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// storedFor is how long Served caches a served loss read from the store, unless this process judges the model
// meanwhile.
const storedFor = time.Minute

// servedLossCache caches the served losses of models that have no judge.
type servedLossCache struct {
	mu      sync.Mutex
	byModel map[string]cachedServedLoss
}

type cachedServedLoss struct {
	served *tidemill.ServedLoss
	readAt time.Time
}

// invalidate makes the next call of Served read a model's served loss from the store again.
func (s *servedLossCache) invalidate(model string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byModel, model)
}

func (s *servedLossCache) get(model string) cachedServedLoss {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byModel[model]
}

// Served returns the served losses of the models that this process judges, by model. In the leading trainer's process
// it adds those of models without a judge, such as the models of finished jobs, as far as it can read them before ctx
// ends.
func (j *Judge) Served(ctx context.Context) map[string]*tidemill.ServedLoss {
	out := map[string]*tidemill.ServedLoss{}
	for _, r := range j.activeModelJudges() {
		if s := r.report.served.Load(); s != nil {
			out[r.model] = s
		}
	}
	j.mu.Lock()
	leads := j.leader.ID == j.cfg.Member.ID
	j.mu.Unlock()
	if !leads {
		return out
	}
	models, err := snapshot.ListFolders(ctx, j.cfg.Bucket, "models/")
	if err != nil {
		return out
	}
	judged, err := jobrecord.ReadJudgeLeaseStates(ctx, j.cfg.Sessions)
	if err != nil {
		return out
	}
	stored := map[string]cachedServedLoss{}
	for _, model := range models {
		if s := judged[model]; out[model] != nil || s != nil && (s.Served != nil || s.Trouble != "") {
			continue
		}
		f := j.stored.get(model)
		if time.Since(f.readAt) > storedFor {
			if s, err := j.readStoredServedLoss(ctx, model); err == nil {
				f = cachedServedLoss{s, time.Now()}
			}
		}
		stored[model] = f
		if f.served != nil {
			out[model] = f.served
		}
	}
	j.stored.mu.Lock()
	defer j.stored.mu.Unlock()
	j.stored.byModel = stored
	return out
}

// readStoredServedLoss reads a model's served loss from its stored decisions.
func (j *Judge) readStoredServedLoss(ctx context.Context, model string) (*tidemill.ServedLoss, error) {
	serves, err := registry.Serving(ctx, j.cfg.Bucket, model)
	if err != nil {
		return nil, err
	}
	stored, err := registry.ReadServedLoss(ctx, j.cfg.Bucket, model, serves, registry.TimedLoss{})
	return stored.Loss, err
}
