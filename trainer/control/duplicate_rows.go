package control

import (
	"context"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/duplicates"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/zerofill"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/jobs"
)

// warnOfDuplicateRows warns of duplicate rows in the topic, unless the job drops them. A new job with an end and inferred features is
// refused if it has very many, because its final loss would be meaningless. A job that lists its features may make several passes on
// purpose, as the estimators for scikit-learn do, and an endless job can get duplicates at any time.
func (j *placedJob) warnOfDuplicateRows(ctx context.Context) (err error) {
	s := j.doc.Spec
	if s.Dedup.Column != "" {
		return j.checkDedupRemembers(ctx)
	}
	var id string
	j.repeats, id, err = duplicates.Check(ctx, j.topic, j.info, s.Stream.Offsets)
	isNewlyInferred := s.Choice != nil && j.origin == nil
	if id != "" && s.Train.UntilEnd && isNewlyInferred && task.Label.In(s) && !zerofill.Wanted(s) && len(s.Updates.ID) == 0 {
		return j.doc.ErrorAt("stream", tidemill.Invalid("at least a quarter of the rows are exact copies of others, with the same %q, so the model would be tested on rows that it has learned",
			"remove the copies, or give the job a time column and dedup: {column: "+id+"}", id))
	}
	if j.repeats != "" && isNewlyInferred {
		s.Choice.Notes = append(s.Choice.Notes, j.repeats)
	} else {
		j.addUserNote(j.repeats)
	}
	return err
}

// rememberedRows is the number of rows for which a job's dedup keeps an id, whatever their times (ps/sweep_pages.go).
const rememberedRows = 1 << 13

// checkDedupRemembers refuses a topic whose duplicates come after the job has forgotten their ids, such as a history that was appended twice.
func (j *placedJob) checkDedupRemembers(ctx context.Context) error {
	s, begin := j.doc.Spec, j.info.First.Max(j.doc.Spec.Stream.Offsets)
	if j.origin != nil || j.info.Next.Rows()-begin.Rows() <= rememberedRows {
		return nil
	}
	back, err := follow.NewJobTopic(j.topic, j.info, s).TimesGoBack(ctx, begin, 2*s.Dedup.Within+s.Time.MaxOutOfOrder)
	if !back {
		return err
	}
	if repeats, _, err := duplicates.Check(ctx, j.topic, j.info, begin); repeats == "" {
		return err
	}
	return j.doc.ErrorAt("dedup", tidemill.Invalid("topic %s has repeated rows and its times go back, so the job would forget ids before their repeats come",
		"append each row once and in time order to a new topic, or train on the output of a pipe with dedup.column", j.info.Name))
}

// addRecordedRepeats adds the recorded warning of duplicate rows to a job's status, unless the trainer reports one.
func (svc *Service) addRecordedRepeats(ctx context.Context, st *jobs.Status, a *tidemill.Assignment) error {
	// The stored warning is not looked up for a running, unbounded job that has been restarted. Its event history may be long to read, and
	// its trainer has had time to check for duplicates itself.
	monitored := !tidemill.JobOver(a.State) && a.Spec.Train.End == nil && a.Generation > 1
	if monitored || slices.ContainsFunc(st.Notices, func(n jobs.Notice) bool { return n.Kind == jobs.NoticeRepeats }) {
		return nil
	}
	warning, err := jobrecord.RecordedRepeats(ctx, svc.cfg.Bucket, a.Job)
	if warning != "" {
		st.Notices = append(slices.Clone(st.Notices), jobs.Notice{Kind: jobs.NoticeRepeats, What: warning})
	}
	return err
}
