package control

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
)

// SavepointStatus is the response to VerbSavepoint: the job's status and the savepoint.
type SavepointStatus struct {
	jobs.Status
	Savepoint snapshot.Savepoint `json:"savepoint"`
}

// Savepoint takes a snapshot of everything trained so far and keeps it under label. If label is "", the name is
// "snapshot-N". For an ended job, it keeps the last snapshot.
func (svc *Service) Savepoint(ctx context.Context, job, label, by, why string) (SavepointStatus, error) {
	if err := svc.awaitUpgrade(ctx); err != nil {
		return SavepointStatus{}, err
	}
	var out SavepointStatus
	a, err := svc.readJobRecord(ctx, job)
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
	if out.Status, err = svc.takeSnapshotAndWait(ctx, job); err != nil {
		return out, err
	}
	if out.Trouble != "" {
		return out, fmt.Errorf("the newest snapshot of job %q is %w, and cannot be kept: %s", job, tidemill.ErrCorrupt, out.Trouble)
	}
	if out.Status.Snapshot == 0 {
		return out, tidemill.Invalid("job %q has trained nothing that could be kept", "wait until it has examples", job)
	}
	if out.Savepoint, err = svc.createSavepoint(ctx, a, label, by, why); err == nil {
		svc.logEvent(ctx, job, "savepoint", fmt.Sprintf("%s keeps snapshot %d, by %s: %s", out.Savepoint.Name, out.Savepoint.Snapshot, by, why))
	}
	return out, err
}

// takeSnapshotAndWait requests a snapshot and waits until a committed snapshot covers everything trained so far. It returns early if
// the job ends or its newest snapshot is damaged.
func (svc *Service) takeSnapshotAndWait(ctx context.Context, job string) (jobs.Status, error) {
	before, err := svc.Status(ctx, job)
	if err != nil {
		return before, err
	}
	st, asked := before, time.Time{}
	err = svc.waitUntil(ctx, func() (bool, error) {
		if !asked.IsZero() {
			var err error
			if st, err = svc.Status(ctx, job); err != nil {
				return false, err
			}
		}
		if st.SnapshotExamples >= before.Examples || tidemill.JobOver(st.State) || st.Trouble != "" {
			return true, nil
		}
		if time.Since(asked) < pollInterval/2 {
			return false, nil
		}
		asked = time.Now() // repeat the request every second, because a rewind discards it
		return false, svc.cfg.Leader.Tell(ctx, job, wire.JobOrder{Cut: true})
	})
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("job %q has not taken a snapshot yet: %w", job, tidemill.ErrUnavailable)
	}
	return st, err
}

// createSavepoint creates a savepoint of the job's newest snapshot. The job commits no further snapshot until the
// savepoint exists.
func (svc *Service) createSavepoint(ctx context.Context, a tidemill.Assignment, label, by, why string) (s snapshot.Savepoint, err error) {
	err = svc.cfg.Leader.Between(ctx, a.Job, func(ctx context.Context) error {
		var err error
		s, err = svc.createSavepointAtNewestSnapshot(ctx, a, label, by, why)
		return err
	})
	if errors.Is(err, tidemill.ErrUnavailable) {
		return snapshot.Savepoint{}, fmt.Errorf("the savepoint of job %q may or may not have been created; list the savepoints to check: %w", a.Job, err)
	}
	return s, err
}

func (svc *Service) createSavepointAtNewestSnapshot(ctx context.Context, a tidemill.Assignment, label, by, why string) (snapshot.Savepoint, error) {
	chain, err := snapshot.ManifestChain(svc.cfg.Bucket, a.Job)
	if err != nil {
		return snapshot.Savepoint{}, err
	}
	for tries := 0; ; tries++ {
		_, m, err := snapshot.LatestRecordNumber(ctx, chain)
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
			continue // newer snapshots were committed in the meantime, and this one was garbage-collected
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
		_, now, err := snapshot.LatestRecordNumber(ctx, chain)
		if err == nil && now.Number != m.Number && tries < 10 {
			// A garbage collector that has not seen the savepoint may be deleting the snapshot's files.
			err = snapshot.DeleteSavepoint(ctx, svc.cfg.Bucket, a.Job, name)
			if err == nil {
				continue
			}
		}
		return s, err
	}
}

// Savepoints lists a job's savepoints, oldest snapshot first.
func (svc *Service) Savepoints(ctx context.Context, job string) ([]snapshot.Savepoint, error) {
	all, err := snapshot.ListSavepoints(ctx, svc.cfg.Bucket, job)
	if err == nil && len(all) == 0 { // an unknown job name is an error, not an empty list
		_, err = svc.readJobRecord(ctx, job)
	}
	return all, err
}

// DeleteSavepoint deletes a savepoint, so that its snapshot can be garbage-collected, and returns it. For a damaged
// savepoint, the result has only its name and the problem.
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
