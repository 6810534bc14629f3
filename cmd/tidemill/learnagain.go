package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/autospec"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/spec"
	"github.com/tidemill/tidemill/jobs"
)

// This file decides whether learn reuses an earlier job, continues it, or starts a new one. The flags that say how to read the files are
// compared through the rows, by tableload. --label, --task, --ignore and --delay are compared here.

// submit starts the job, or takes up the one that has learned from these rows before. before is how many rows it had learned.
func (l *learner) submit(ctx context.Context, c *cluster, stream source.Stream, have int64) (st jobs.Status, before int64, err error) {
	job := &jobs.Submission{File: "the job", UntilEnd: true}
	asked := l.job.model
	for i := 0; ; i++ {
		name := asked
		if i > 0 {
			name = nameOf(asked + "-" + l.job.label)
		}
		if i > 1 {
			name = fmt.Sprintf("%s-%d", name, i)
		}
		l.job.model = name
		was, err := about(ctx, c, name, c.jobs.Get)
		if errors.Is(err, tidemill.ErrNotFound) {
			break
		}
		if err != nil {
			return st, 0, err
		}
		predicts, err := l.predicts(ctx, c, was)
		if err != nil {
			return st, 0, err
		}
		if !predicts {
			continue
		}
		sameDelay, err := l.sameDelay(ctx, c, was)
		if err != nil {
			return st, 0, err
		}
		if was.Topic != l.job.topic || !l.ignores(was.Choice) || !sameDelay {
			if !tidemill.JobOver(was.State) || !l.named && was.Topic == l.job.topic {
				continue // still learning from elsewhere, or of the same rows with other columns or another delay
			}
			if !sameDelay {
				l.notes = append(l.notes, fmt.Sprintf("model %s learns anew, with another label delay than before: its versions go on", name))
				break
			}
			l.notes = append(l.notes, fmt.Sprintf("model %s learns anew, from other rows or columns than before: its versions go on", name))
			reads, err := l.reads(ctx, stream, was)
			if err != nil {
				return st, 0, err
			}
			if was.Snapshot > 0 && reads {
				job.From.Name, job.From.Yes = fmt.Sprintf("%s/%d", name, was.Snapshot), true
				l.job.from, before, l.known = "earliest", was.Examples, was.Examples
			}
			break
		}
		learned := was.Cut.Rows()
		switch {
		case !tidemill.JobOver(was.State):
			return was, was.Examples, nil
		case was.State == tidemill.JobFinished && have == l.table.Rows() && learned == have:
			l.notes = append(l.notes, "nothing is new: this is what was learned from these rows before")
			return was, was.Examples, nil
		case was.State == tidemill.JobFinished && was.Snapshot > 0 && learned <= have:
			job.From.Name, before = fmt.Sprintf("%s/%d", name, was.Snapshot), was.Examples
			why := "the table has grown"
			if learned < have {
				why = "training was interrupted"
			}
			l.notes = append(l.notes, fmt.Sprintf("%s: %s rows were learned before, and %s are new", why, count(learned), count(l.table.Rows()-learned)))
		}
		break
	}
	if l.named && l.job.model != asked {
		l.notes = append(l.notes, fmt.Sprintf("model %s predicts another label, has another task, or still learns: this one is %s", asked, l.job.model))
	}
	st, err = l.start(ctx, c, job)
	l.submitted = err == nil
	return st, before, err
}

// start submits the job. The default delay is left out where it is refused: by older programs in the cluster, or for a job that continues
// one of an older edition. A trainer of an older program reports that only as an unknown key.
func (l *learner) start(ctx context.Context, c *cluster, job *jobs.Submission) (jobs.Status, error) {
	job.YAML = l.job.yaml()
	sub, err := c.submit(ctx, job)
	if l.job.delay.given || !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), "delay") {
		return sub.Status, err
	}
	l.job.delay = labelDelayFlag{}
	job.YAML = l.job.yaml()
	if sub, err = c.submit(ctx, job); err == nil {
		l.notes = append(l.notes, "the job has an older edition of the rules, in which each label counts as known at once: the model may do worse on later rows than its loss says")
	}
	return sub.Status, err
}

// sameDelay reports whether a job has the label delay that this command asks for. Without --delay, so does any job of an edition without delays.
func (l *learner) sameDelay(ctx context.Context, c *cluster, st jobs.Status) (bool, error) {
	s, err := submittedSpec(ctx, c, st.Job)
	if err != nil {
		return false, err
	}
	return s.Label.Delay == l.job.delay.Delay || !l.job.delay.given && s.Rules < tidemill.RulesLanes, nil
}

// submittedSpec returns the spec of a job.
func submittedSpec(ctx context.Context, c *cluster, job string) (*tidemill.Spec, error) {
	text, err := about(ctx, c, job, c.jobs.Spec)
	if err != nil {
		return nil, err
	}
	doc, err := spec.Parse([]byte(text), "the job")
	if err != nil {
		return nil, err
	}
	return doc.Spec, nil
}

// predicts reports whether a job has the label and the task that this command asks for. Without --task, a job whose task was inferred too
// keeps it, even if the table now suggests another one.
func (l *learner) predicts(ctx context.Context, c *cluster, st jobs.Status) (bool, error) {
	if st.Choice == nil || !slices.ContainsFunc(st.Choice.Columns, func(u tidemill.ColumnUse) bool { return u.As == tidemill.AsLabel && u.Name == l.job.label }) {
		return false, nil
	}
	if l.job.task == "" && !autospec.TaskGiven(st.Choice) {
		return true, nil
	}
	s, err := submittedSpec(ctx, c, st.Job)
	if err != nil {
		return false, err
	}
	return cmp.Or(s.Label.Type, tidemill.Binary) == l.task, nil
}

// ignores reports whether a job leaves out the columns that this command ignores, and was told to ignore no others.
func (l *learner) ignores(c *tidemill.Choice) bool {
	return !slices.ContainsFunc(c.Columns, func(u tidemill.ColumnUse) bool {
		if slices.Contains(l.job.ignore, u.Name) {
			return u.As != tidemill.AsLeftOut && u.As != tidemill.AsLabel
		}
		return autospec.Ignored(u)
	})
}

// reads reports whether the table has exactly the columns that a job learned from, with the same types and the same ones ignored.
func (l *learner) reads(ctx context.Context, stream source.Stream, st jobs.Status) (bool, error) {
	columns := slices.DeleteFunc(slices.Clone(st.Choice.Columns), func(u tidemill.ColumnUse) bool { return u.As == tidemill.AsCount || u.As == tidemill.AsEarlier })
	schema := l.table.Schema()
	if !l.ignores(st.Choice) || len(columns) != schema.NumFields() || slices.ContainsFunc(columns, func(u tidemill.ColumnUse) bool { return !schema.HasField(u.Name) }) {
		return false, nil
	}
	topic, err := stream.Open(ctx, st.Topic)
	if errors.Is(err, tidemill.ErrNotFound) { // the old types are unknown, so types that a schema file sets may be new
		return len(l.cfg.Read.Columns) == 0, nil
	}
	if err != nil {
		return false, err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	return err == nil && l.table.SameTypes(info.Schema), err
}
