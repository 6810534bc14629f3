package trainer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/trainer/core"
)

// lastOwnSnapshot returns the last known snapshot of the run's lineage, or nil. It is needed if the chain's last
// snapshot belongs to another lineage: an earlier job with the same name, or a submission that lost a race with this
// one.
func (r *jobRunner) lastOwnSnapshot(ctx context.Context) (*snapshot.Manifest, error) {
	n := max(r.from, r.parent.Load())
	if n == 0 {
		return nil, nil
	}
	var m *snapshot.Manifest
	err := r.retry(ctx, "read the job's last snapshot", func() (err error) {
		m, err = snapshot.ReadManifest(ctx, r.chain, n)
		if errors.Is(err, tidemill.ErrNotFound) {
			err = fmt.Errorf("snapshot %d of job %s is gone: %w", n, r.job, tidemill.ErrCorrupt)
		}
		return err
	})
	if err == nil && (m.Fence != nil || m.Lineage != r.line) {
		err = fmt.Errorf("snapshot %d of job %s belongs to another lineage: %w", n, r.job, tidemill.ErrCorrupt)
	}
	return m, err
}

// logRecordChanges logs, as events of the job, how the record just written differs from the previous one. why is the cause of
// the rewind, if there was one.
func (r *jobRunner) logRecordChanges(ctx context.Context, was, now *tidemill.Assignment, why string) {
	r.logAddedClasses(ctx, was, now)
	if now.Generation > was.Generation {
		r.t.logEvent(ctx, r.job, "generation", fmt.Sprintf("generation %d begins at %d examples: %s", now.Generation, now.Examples, why))
	}
	if now.State != was.State {
		what := now.Reason
		if what == "" {
			what = "was " + was.State
		}
		r.t.logEvent(ctx, r.job, now.State, what)
	}
}

// rewindCause describes why an event makes the job rewind. owners are the owners of its shards before the event.
func rewindCause(ev *core.Event, owners []tidemill.Owner) string {
	switch ev.Kind {
	case core.Lead:
		return "a trainer started leading the job"
	case core.Members:
		var gone []string
		for _, o := range owners {
			if o.Member != "" && !slices.Contains(ev.PS, o.Member) && !slices.Contains(gone, o.Member) {
				gone = append(gone, o.Member)
			}
		}
		if len(gone) > 0 {
			return "parameter servers are gone: " + strings.Join(gone, ", ")
		}
		return "the nodes that can train the job have changed"
	case core.ReportIn:
		return "a worker was lost in the middle of a round"
	case core.Lost:
		return fmt.Sprintf("%s could not take part in snapshot %d", ev.Member, ev.Number)
	case core.Repeat:
		return "the label has new classes"
	case core.Resume:
		return "the job was resumed"
	case core.Beaten:
		return "another trainer committed the job's snapshot"
	}
	return "the job's state had to be reloaded"
}
