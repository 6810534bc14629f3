package learn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/jobfile"
	"github.com/tidemill/tidemill/internal/input/zerofill"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/store/upgrade"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/jobs"
)

// submitOrReuse starts a job, or returns an earlier job that was trained on the same rows. It also returns the number of
// examples that were trained before this call.
func (l *learnRun) submitOrReuse(ctx context.Context, c *connect.Cluster, stream source.Stream, have int64) (st jobs.Status, before int64, err error) {
	job := &jobs.Submission{File: connect.GeneratedJob, UntilEnd: true, FewVersions: true}
	requested := l.Job.Model
	for i := 0; ; i++ {
		name := requested
		if i > 0 {
			name = jobfile.Name(requested + "-" + cmp.Or(l.Job.Label, task.Of(l.Job.Spec()).Name))
		}
		if i > 1 {
			name = fmt.Sprintf("%s-%d", name, i)
		}
		l.Job.Model = name
		was, err := connect.CallJobService(ctx, c, name, c.Jobs.Get)
		if errors.Is(err, tidemill.ErrNotFound) {
			break
		}
		if err != nil {
			return st, 0, err
		}
		predicts, err := l.jobHasRequestedLabelOrKey(ctx, c, was)
		if err != nil {
			return st, 0, err
		}
		if !predicts {
			continue
		}
		earlier, err := submittedSpec(ctx, c, was.Job)
		if err != nil {
			return st, 0, err
		}
		changed, sameTopic := l.changedSetting(earlier), earlier.Stream.Topic == l.Job.Topic
		if !sameTopic || !l.hasSameIgnoredColumns(was.Choice) || changed != "" {
			if !tidemill.JobOver(was.State) || !l.named && sameTopic {
				// Try the next name. The existing job is still training on another topic, or has the same rows with
				// other columns, another delay or another zone.
				continue
			}
			if changed != "" {
				l.notes = append(l.notes, fmt.Sprintf("model %s is trained again because %s has changed; its version numbers continue", name, changed))
				break
			}
			l.notes = append(l.notes, fmt.Sprintf("model %s is trained again because the rows or columns have changed; its version numbers continue", name))
			reads, err := l.hasSameColumnsAsJob(ctx, stream, was)
			if err != nil {
				return st, 0, err
			}
			// Events that were stored before may have been trained on, with other tables. A second pass would understate the loss.
			if was.Snapshot > 0 && reads && (l.join == nil || have == 0) {
				job.From.Name, job.From.Yes = fmt.Sprintf("%s/%d", name, was.Snapshot), true
				l.Job.From, before, l.earlierRows = "earliest", was.Examples, was.Examples
				if err := l.loadEarlierCounts(ctx, c, earlier, &was); err != nil {
					return st, 0, err
				}
			}
			break
		}
		learned, stored := was.Cut.Rows(), have
		if l.Job.FillsZeros() { // the job's position counts the rows of 0 too
			if stored, err = countRows(ctx, stream, was.Topic); err != nil {
				return st, 0, err
			}
		}
		switch {
		case was.Alerts != nil && was.Alerts.Budget != l.Job.AlertBudget():
			if !tidemill.JobOver(was.State) {
				continue
			}
			l.notes = append(l.notes, fmt.Sprintf("model %s is trained again because the budget of alerts has changed; its version numbers continue", name))
		case !tidemill.JobOver(was.State):
			return was, was.Examples, nil
		case was.State == tidemill.JobFinished && have == l.table.Rows() && learned == stored:
			l.notes = append(l.notes, "nothing is new: the model was already trained on these rows")
			return was, was.Examples, nil
		case was.State == tidemill.JobFinished && was.Snapshot > 0 && l.Job.FillsZeros():
			job.From.Name, before = fmt.Sprintf("%s/%d", name, was.Snapshot), was.Examples
			l.notes = append(l.notes, fmt.Sprintf("training continues after %s rows, which include the rows of 0", display.Count(learned)))
		case was.State == tidemill.JobFinished && was.Snapshot > 0 && learned <= have:
			job.From.Name, before = fmt.Sprintf("%s/%d", name, was.Snapshot), was.Examples
			why := "the table has grown"
			if learned < have {
				why = "training was interrupted"
			}
			l.notes = append(l.notes, fmt.Sprintf("%s: %s rows were trained before, and %s are new", why, display.Count(learned), display.Count(l.table.Rows()-learned)))
		}
		break
	}
	if l.named && l.Job.Model != requested {
		l.notes = append(l.notes, fmt.Sprintf("model %s predicts another label, has another task, or is still training, so the new model is named %s", requested, l.Job.Model))
	}
	st, err = l.submitJob(ctx, c, job)
	l.submitted = err == nil
	return st, before, err
}

// submitJob submits the job, and keeps the notes about its rows of 0.
func (l *learnRun) submitJob(ctx context.Context, c *connect.Cluster, job *jobs.Submission) (jobs.Status, error) {
	job.YAML = l.Job.YAML()
	sub, err := c.Submit(ctx, job)
	for _, note := range sub.Notes {
		if note == zerofill.IncompleteNote || zerofill.IsStrayNote(note) {
			l.notes = append(l.notes, note)
		}
	}
	return sub.Status, err
}

// changedSetting names the setting in which an earlier job differs from the requested one, or returns "". Without --delay, a job
// from a release without label delays has the requested one.
func (l *learnRun) changedSetting(s *tidemill.Spec) string {
	series := l.Job.Spec().Series
	switch {
	case s.Label.Delay != l.Job.Delay.Delay && (l.Job.Delay.Given || !upgrade.PredatesLabelDelay(s)):
		return "the label delay"
	case l.Job.Time != "" && s.Time.Column != l.Job.Time && s.Time.Column != l.table.JobWithTime().Time.Column:
		return "the time column"
	case s.Time.Zone != l.Job.Zone:
		return "the time zone"
	case s.Series.Sum != series.Sum:
		return "--sum"
	case zerofill.Wanted(s) != l.Job.FillsZeros() || (series.Missing != "" && s.Series.Missing == ""):
		return "--fill-zeros"
	case len(series.By) > 0 && !slices.Equal(s.Series.By, series.By):
		return "--by"
	case l.Job.Step != "" && s.Series.Step != series.Step:
		return "--step"
	}
	return ""
}

// countRows returns the number of rows that have been appended to a topic.
func countRows(ctx context.Context, stream source.Stream, name string) (int64, error) {
	topic, err := stream.Open(ctx, name)
	if err != nil {
		return 0, err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	return info.Next.Rows(), err
}

// submittedSpec returns the spec of a job.
func submittedSpec(ctx context.Context, c *connect.Cluster, job string) (*tidemill.Spec, error) {
	text, err := connect.CallJobService(ctx, c, job, c.Jobs.Spec)
	if err != nil {
		return nil, err
	}
	doc, err := spec.Parse([]byte(text), "the job")
	if err != nil {
		return nil, err
	}
	return doc.Spec, nil
}

// jobHasRequestedLabelOrKey reports whether a job has the requested label and task, or the requested key. Without --task, a job with an inferred task matches
// even if the table now suggests another task.
func (l *learnRun) jobHasRequestedLabelOrKey(ctx context.Context, c *connect.Cluster, st jobs.Status) (bool, error) {
	if !l.Job.NeedsLabel() && st.Choice != nil {
		s, err := submittedSpec(ctx, c, st.Job)
		if err != nil || task.Of(s) != task.Of(l.Job.Spec()) {
			return false, err
		}
		return slices.Equal(task.Key(s), l.Job.By) && (!task.Catalogue.In(s) || s.Recommend.Column == l.Job.Recommend), nil
	}
	if st.Choice == nil || !slices.ContainsFunc(st.Choice.Columns, func(u tidemill.ColumnUse) bool { return u.As == tidemill.AsLabel && u.Name == l.Job.Label }) {
		return false, nil
	}
	if l.Job.Task == "" && !autospec.IsLabelTypeGiven(st.Choice) {
		return true, nil
	}
	s, err := submittedSpec(ctx, c, st.Job)
	if err != nil {
		return false, err
	}
	return cmp.Or(s.Label.Type, tidemill.Binary) == l.task, nil
}

// hasSameIgnoredColumns reports whether a job leaves out every column in l.Job.Ignore, and ignores no other column explicitly.
func (l *learnRun) hasSameIgnoredColumns(c *tidemill.Choice) bool {
	return !slices.ContainsFunc(c.Columns, func(u tidemill.ColumnUse) bool {
		if slices.Contains(l.Job.Ignore, u.Name) {
			return u.As != tidemill.AsLeftOut && u.As != tidemill.AsLabel
		}
		return autospec.IsExplicitlyIgnored(u)
	})
}

// hasSameColumnsAsJob reports whether the table has exactly the columns that a job learned from, with the same types and the same ones ignored.
func (l *learnRun) hasSameColumnsAsJob(ctx context.Context, stream source.Stream, st jobs.Status) (bool, error) {
	columns := slices.DeleteFunc(slices.Clone(st.Choice.Columns), func(u tidemill.ColumnUse) bool { return u.As == tidemill.AsCount || u.As == tidemill.AsEarlier })
	schema := l.schema()
	if !l.hasSameIgnoredColumns(st.Choice) || len(columns) != schema.NumFields() || slices.ContainsFunc(columns, func(u tidemill.ColumnUse) bool { return !schema.HasField(u.Name) }) {
		return false, nil
	}
	topic, err := stream.Open(ctx, st.Topic)
	if errors.Is(err, tidemill.ErrNotFound) { // the old types are unknown, so assume that a schema file has changed them
		return len(l.Table.Read.Columns) == 0, nil
	}
	if err != nil {
		return false, err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	return err == nil && l.table.HasSameColumnTypes(info.Schema), err
}
