package jobs

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/wire"
)

// SavepointStatus answers VerbSavepoint: how the job stands, and what is kept.
type SavepointStatus struct {
	Status
	Savepoint snapshot.Savepoint `json:"savepoint"`
}

// Savepoint takes a cut that holds all that is trained by now and keeps it under label ("":
// "snapshot-N"). A job that is over has its last snapshot kept.
func (svc *Service) Savepoint(ctx context.Context, job, label, by, why string) (SavepointStatus, error) {
	var out SavepointStatus
	a, err := svc.record(ctx, job)
	if err != nil {
		return out, err
	}
	if label != "" {
		switch _, err := snapshot.ReadSavepoint(ctx, svc.cfg.Bucket, job, label); {
		case err == nil:
			return out, fmt.Errorf("job %q has a savepoint %q already: %w", job, label, tidemill.ErrExists)
		case !errors.Is(err, tidemill.ErrNotFound):
			return out, err
		}
	}
	if out.Status, err = svc.cutNow(ctx, job); err != nil {
		return out, err
	}
	if out.Trouble != "" {
		return out, fmt.Errorf("the newest snapshot of job %q is %w, and nothing to keep: %s", job, tidemill.ErrCorrupt, out.Trouble)
	}
	if out.Status.Snapshot == 0 {
		return out, tidemill.Invalid("job %q has trained nothing that could be kept", "wait until it has examples", job)
	}
	if out.Savepoint, err = svc.keep(ctx, a, label, by, why); err == nil {
		svc.happened(ctx, job, "savepoint", fmt.Sprintf("%s keeps snapshot %d, by %s: %s", out.Savepoint.Name, out.Savepoint.Snapshot, by, why))
	}
	return out, err
}

// cutNow waits until everything that is trained now is in a committed snapshot, and asks for
// one as long as that is not so, or the newest one is found damaged.
func (svc *Service) cutNow(ctx context.Context, job string) (Status, error) {
	before, err := svc.Status(ctx, job)
	if err != nil {
		return before, err
	}
	st, asked := before, time.Time{}
	err = svc.until(ctx, func() (bool, error) {
		if !asked.IsZero() {
			var err error
			if st, err = svc.Status(ctx, job); err != nil {
				return false, err
			}
		}
		if st.SnapshotExamples >= before.Examples || tidemill.JobOver(st.State) || st.Trouble != "" {
			return true, nil
		}
		if time.Since(asked) < lookAnyway/2 {
			return false, nil
		}
		asked = time.Now() // again each second: a rewind forgets that a cut was asked for
		return false, svc.cfg.Leader.Tell(ctx, job, wire.JobOrder{Cut: true})
	})
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("job %q has not taken a snapshot yet: %w", job, tidemill.ErrUnavailable)
	}
	return st, err
}

// keep names the newest snapshot of a job, which stays the newest until its savepoint exists.
func (svc *Service) keep(ctx context.Context, a tidemill.Assignment, label, by, why string) (s snapshot.Savepoint, err error) {
	err = svc.cfg.Leader.Between(ctx, a.Job, func(ctx context.Context) error {
		var err error
		s, err = svc.keepNewest(ctx, a, label, by, why)
		return err
	})
	if errors.Is(err, tidemill.ErrUnavailable) {
		return snapshot.Savepoint{}, fmt.Errorf("savepoint of job %q: it may exist or not, list them: %w", a.Job, err)
	}
	return s, err
}

func (svc *Service) keepNewest(ctx context.Context, a tidemill.Assignment, label, by, why string) (snapshot.Savepoint, error) {
	chain, err := snapshot.Snapshots(svc.cfg.Bucket, a.Job)
	if err != nil {
		return snapshot.Savepoint{}, err
	}
	for tries := 0; ; tries++ {
		_, m, err := snapshot.Latest(ctx, chain)
		if err != nil {
			return snapshot.Savepoint{}, err
		}
		if m == nil || m.Lineage != a.Lineage {
			return snapshot.Savepoint{}, tidemill.Invalid("job %q has no snapshot yet", "wait until it has examples", a.Job)
		}
		name := label
		if name == "" {
			name = fmt.Sprintf("snapshot-%d", m.Number)
		}
		s, err := snapshot.NewSavepoint(ctx, svc.cfg.Bucket, m, name, by, why, time.Now())
		if errors.Is(err, tidemill.ErrNotFound) && tries < 10 {
			continue // newer ones were committed meanwhile, and this one collected
		}
		if errors.Is(err, tidemill.ErrExists) && label == "" {
			s, err = snapshot.ReadSavepoint(ctx, svc.cfg.Bucket, a.Job, name)
			if err == nil && why != "" && why != s.Why {
				return snapshot.Savepoint{}, fmt.Errorf("savepoint %s keeps this snapshot already, with the reason %q; give the new one a label: %w", name, s.Why, tidemill.ErrExists)
			}
			return s, err
		}
		if err != nil {
			return s, err
		}
		_, now, err := snapshot.Latest(ctx, chain)
		if err == nil && now.Number != m.Number && tries < 10 {
			// A collector that did not see the savepoint may be removing what it holds.
			err = snapshot.DeleteSavepoint(ctx, svc.cfg.Bucket, a.Job, name)
			if err == nil {
				continue
			}
		}
		return s, err
	}
}

// Savepoints lists what is kept of a job by name, oldest snapshot first.
func (svc *Service) Savepoints(ctx context.Context, job string) ([]snapshot.Savepoint, error) {
	all, err := snapshot.ListSavepoints(ctx, svc.cfg.Bucket, job)
	if err == nil && len(all) == 0 { // a name without a job is an error, not an empty list
		_, err = svc.record(ctx, job)
	}
	return all, err
}

// DeleteSavepoint lets go what a savepoint held, and returns the savepoint: of a damaged one its
// name and what is wrong with it.
func (svc *Service) DeleteSavepoint(ctx context.Context, job, label string) (snapshot.Savepoint, error) {
	s, err := snapshot.ReadSavepoint(ctx, svc.cfg.Bucket, job, label)
	if errors.Is(err, tidemill.ErrCorrupt) {
		s, err = snapshot.Savepoint{Job: job, Name: label, Problem: err.Error()}, nil
	}
	if err != nil {
		return s, err
	}
	return s, snapshot.DeleteSavepoint(ctx, svc.cfg.Bucket, job, label)
}
