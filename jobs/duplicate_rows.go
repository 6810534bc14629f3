package jobs

import (
	"context"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/duplicates"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// warnOfDuplicateRows warns of duplicate rows in the topic, unless the job drops them.
func (j *pendingJob) warnOfDuplicateRows(ctx context.Context) (err error) {
	s := j.doc.Spec
	if s.Dedup.Column != "" {
		return nil
	}
	j.repeats, err = duplicates.Check(ctx, j.topic, j.info, s.Stream.Offsets)
	if j.repeats != "" && s.Choice != nil && j.origin == nil {
		s.Choice.Notes = append(s.Choice.Notes, j.repeats)
	} else {
		j.addUserNote(j.repeats)
	}
	return err
}

// recordDuplicateRows stores the warning of duplicate rows, if there is one, so that the job's status can show it later.
func (j *pendingJob) recordDuplicateRows(ctx context.Context) error {
	if j.repeats != "" {
		jobrecord.RecordRepeats(ctx, j.svc.log, j.svc.cfg.Bucket, j.a.Job, j.repeats)
	}
	return nil
}

// addRecordedRepeats adds the recorded warning of duplicate rows to a job's status, unless the trainer reports one.
func (svc *Service) addRecordedRepeats(ctx context.Context, st *Status, a *tidemill.Assignment) error {
	// The stored warning is not looked up for a running, unbounded job that has been restarted. Its event history may be long to read, and
	// its trainer has had time to check for duplicates itself.
	monitored := !tidemill.JobOver(a.State) && a.Spec.Train.End == nil && a.Generation > 1
	if monitored || slices.ContainsFunc(st.Notices, func(n wire.Notice) bool { return n.Kind == wire.NoticeRepeats }) {
		return nil
	}
	warning, err := jobrecord.RecordedRepeats(ctx, svc.cfg.Bucket, a.Job)
	if warning != "" {
		st.Notices = append(slices.Clone(st.Notices), wire.Notice{Kind: wire.NoticeRepeats, What: warning})
	}
	return err
}
