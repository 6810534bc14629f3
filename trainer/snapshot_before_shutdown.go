package trainer

import (
	"context"

	"github.com/tidemill/tidemill/trainer/core"
)

// Rest prepares this trainer to stop. It takes a snapshot of every job that the trainer leads and grants no further
// work, so that the next leader resumes where this one stopped. It returns when the snapshots are committed or cannot
// be, or when ctx ends. The caller then ends Run. Rest does nothing if this trainer does not lead.
func (t *Trainer) Rest(ctx context.Context) {
	for _, r := range t.listJobRunners() {
		r.postEvent(ctx.Done(), core.Event{Kind: core.Rest})
	}
	for _, r := range t.listJobRunners() {
		select {
		case <-r.rested:
		case <-r.done:
		case <-ctx.Done():
			r.log.Warn("stopping before the job's last snapshot is committed; the rows since the previous snapshot will be trained again")
		}
	}
}
