package control

import (
	"context"
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// warnOfLostQuantiles returns a warning if the job has no quantiles, and may replace a model that has them.
func (j *placedJob) warnOfLostQuantiles(ctx context.Context) string {
	s := j.doc.Spec
	if j.host == nil {
		return lostQuantilesNote(s.Model, s, j.svc.servingSpec(ctx, s.Model))
	}
	return lostQuantilesNote(j.rivalOf, s, j.svc.servingSpec(ctx, j.rivalOf), j.host)
}

// lostQuantilesNote returns a warning if contender has no quantiles, and one of the model's current specs has them.
// Otherwise it returns "". A current spec may be nil.
func lostQuantilesNote(model string, contender *tidemill.Spec, current ...*tidemill.Spec) string {
	for _, s := range current {
		if s != nil && engine.CanPredictQuantiles(s) && !engine.CanPredictQuantiles(contender) {
			return fmt.Sprintf("model %s has quantiles, and this one has none. Once it serves, requests for quantiles fail, and pipes write null for them. "+
				"With the default gate, it does not take over while requests ask for them. To keep quantiles, train a regression with architecture auto", model)
		}
	}
	return ""
}

// servingSpec returns the spec of a model's champion, or nil if there is none or it cannot be read.
func (svc *Service) servingSpec(ctx context.Context, model string) *tidemill.Spec {
	champion, err := registry.Serving(ctx, svc.cfg.Bucket, model)
	if err != nil || champion == nil {
		return nil
	}
	v, err := snapshot.ReadVersionManifest(ctx, svc.cfg.Bucket, model, champion.Version)
	if err != nil {
		return nil
	}
	return &v.Spec
}
