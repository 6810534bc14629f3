package trainer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/trainer/core"
)

// own returns the last snapshot of the run's lineage that it knows of, nil if there is none. It
// is asked for when the chain's last one is another lineage's: that of a job before this one, or
// of a start that lost a race with this one.
func (r *run) own(ctx context.Context) (*snapshot.Manifest, error) {
	n := max(r.from, r.parent.Load())
	if n == 0 {
		return nil, nil
	}
	var m *snapshot.Manifest
	err := retry.Do(ctx, r.log, "read the job's last snapshot", func() (err error) {
		m, err = snapshot.ReadManifest(ctx, r.chain, n)
		if errors.Is(err, tidemill.ErrNotFound) {
			err = fmt.Errorf("snapshot %d of job %s is gone: %w", n, r.job, tidemill.ErrCorrupt)
		}
		return err
	})
	if err == nil && (m.Fence != nil || m.Lineage != r.line) {
		err = fmt.Errorf("snapshot %d of job %s is of another lineage: %w", n, r.job, tidemill.ErrCorrupt)
	}
	return m, err
}

// changed tells how the record that has just been written differs from the one before. why is what made
// the job go back to a cut, if it did.
func (r *run) changed(ctx context.Context, was, now *tidemill.Assignment, why string) {
	r.logClasses(ctx, was, now)
	if now.Generation > was.Generation {
		r.t.happened(ctx, r.job, "generation", fmt.Sprintf("generation %d begins at %d examples: %s", now.Generation, now.Examples, why))
	}
	if now.State != was.State {
		what := now.Reason
		if what == "" {
			what = "was " + was.State
		}
		r.t.happened(ctx, r.job, now.State, what)
	}
}

// causeOf says why an event makes the job return to a cut; owners are those of its shards before.
func causeOf(ev *core.Event, owners []tidemill.Owner) string {
	switch ev.Kind {
	case core.Lead:
		return "a trainer takes the job up"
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
		return "other nodes are there to train it"
	case core.ReportIn:
		return "a worker was lost in the middle of a round"
	case core.Lost:
		return fmt.Sprintf("%s could not take part in snapshot %d", ev.Member, ev.Number)
	case core.Repeat:
		return "the label has new classes"
	case core.Resume:
		return "it is resumed"
	case core.Beaten:
		return "another trainer has written its snapshot"
	}
	return "its state has to be read again"
}
