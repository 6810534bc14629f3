package learn

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/joinfiles"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/control"
)

// With --join, each table goes into a topic of its own, a pipe joins the events with them, and the job trains on the pipe's topic.

// readJoins reads the joined files, and refuses a join that finds nothing.
func (l *learnRun) readJoins(ctx context.Context) (err error) {
	if l.join, err = l.files.Infer(ctx, l.table.Set(), l.Job.Spec()); l.join == nil || err != nil {
		return err
	}
	given := len(l.Job.Ignore)
	l.Job.Ignore = slices.DeleteFunc(slices.Clone(l.Job.Ignore), func(name string) bool { // an ignored column of details is not joined at all
		return !l.join.Schema.HasField(name) && slices.ContainsFunc(l.files.All, func(f *joinfiles.File) bool {
			column, ok := strings.CutPrefix(name, f.Alias+".")
			return ok && f.Table.Schema().HasField(column)
		})
	})
	l.ignoresDetails = len(l.Job.Ignore) < given
	return l.files.Check(ctx, l.join, l.table.Set())
}

// lookupsOf returns the look-ups that read a file.
func (l *learnRun) lookupsOf(f *joinfiles.File) (all []*tidemill.Lookup) {
	for i := range l.join.Lookups {
		if j := &l.join.Lookups[i]; l.files.FileFor(j) == f {
			all = append(all, j)
		}
	}
	return all
}

// settleJoins decides between the inferred joins and those of an earlier run, and makes the job ignore the joined columns that are no
// features. have is the number of events that earlier runs have stored.
func (l *learnRun) settleJoins(ctx context.Context, c *connect.Cluster, have int64) error {
	if l.join == nil {
		return nil
	}
	omitted := lookup.NonFeatureColumns(l.join.Lookups)
	if have > 0 {
		err := l.keepEarlierJoins(ctx, c)
		if err != nil && !errors.Is(err, tidemill.ErrNotFound) && !errors.Is(err, tidemill.ErrInvalid) { // these mean another job or other tables
			return err
		}
	}
	l.notes = append(l.notes, l.files.Notes...)
	for _, name := range slices.Concat(omitted, lookup.NonFeatureColumns(l.join.Lookups), l.join.Useless) {
		if l.join.Schema.HasField(name) && !slices.Contains(l.Job.Ignore, name) && !slices.Contains(l.Job.By, name) {
			l.Job.Ignore = append(l.Job.Ignore, name)
		}
	}
	return nil
}

// keepEarlierJoins gives the run the joins of the job that it would continue, if that job reads the same tables. Further rows could
// otherwise change the inferred joins, and training would start again.
func (l *learnRun) keepEarlierJoins(ctx context.Context, c *connect.Cluster) error {
	was, err := connect.CallJobService(ctx, c, l.Job.Model, c.Jobs.Get)
	if err != nil {
		return err
	}
	if predicts, err := l.jobHasRequestedLabelOrKey(ctx, c, was); !predicts {
		return err
	}
	job, err := submittedSpec(ctx, c, was.Job)
	if err != nil || l.changedSetting(job) != "" {
		return err
	}
	statement, err := connect.CallJobService(ctx, c, job.Stream.Topic, c.Jobs.Spec)
	if err != nil {
		return err
	}
	_, query, _ := strings.Cut(strings.TrimSpace(statement), "\n")
	lookups, err := sql.ParseJoins(query, l.Job.Zone)
	if err != nil || query != sql.FormatJoins(l.Job.Topic, lookups) || !slices.Equal(lookup.Topics(lookups), lookup.Topics(l.join.Lookups)) {
		return err
	}
	inferred := l.join
	differs := query != sql.FormatJoins(l.Job.Topic, inferred.Lookups)
	leaks := slices.ContainsFunc(lookups, func(j tidemill.Lookup) bool { return l.files.ReadsTooEarly(inferred, &j) })
	if differs && (leaks || l.ignoresDetails) { // the earlier aggregates may read the ignored column
		return nil
	}
	if differs {
		earlier, err := l.files.Declared(ctx, lookups, l.table.Set())
		if err != nil {
			return err
		}
		l.join = earlier
	}
	useless := l.columnsOfIgnoredTables(was.Choice)
	if differs || !slices.Equal(useless, inferred.Useless) {
		l.files.Notes = []string{fmt.Sprintf("model %s keeps its joins, which tidemill job %s --yaml shows; to have them chosen again, give another name with --model", l.Job.Model, job.Stream.Topic)}
	}
	l.join.Useless = useless
	return nil
}

// columnsOfIgnoredTables returns the columns of the tables of which a job ignores all columns.
func (l *learnRun) columnsOfIgnoredTables(choice *tidemill.Choice) (all []string) {
	for _, f := range l.files.All {
		var names []string
		for _, j := range l.lookupsOf(f) {
			names = append(names, lookup.ValueColumns([]tidemill.Lookup{*j})...)
		}
		isUsed := func(u tidemill.ColumnUse) bool {
			return slices.Contains(names, u.Name) && !autospec.IsExplicitlyIgnored(u)
		}
		if !slices.ContainsFunc(choice.Columns, isUsed) {
			all = append(all, names...)
		}
	}
	return all
}

// schema returns the columns of the rows that the job trains on.
func (l *learnRun) schema() *arrow.Schema {
	if l.join != nil {
		return l.join.Schema
	}
	return l.table.Schema()
}

// storeJoinedTables stores each joined file in a topic that is new or holds a prefix of it. Tables are stored before the events, which
// would not see rows that arrive later.
func (l *learnRun) storeJoinedTables(ctx context.Context, stream source.Stream) error {
	for _, f := range l.files.All {
		for n := 1; ; n++ {
			name := numbered(f.Topic, n)
			have, same, err := f.Table.Compare(ctx, stream, name)
			if err != nil {
				return err
			}
			if !same || name == l.Job.Topic {
				continue
			}
			if n > 1 {
				l.notes = append(l.notes, fmt.Sprintf("topic %s holds other rows, so %s is stored in %s", f.Topic, f.Path, name))
			}
			l.stored = append(l.stored, name)
			for _, j := range l.lookupsOf(f) {
				j.Topic = name
			}
			if err := f.Table.Put(ctx, stream, name, have, nil); err != nil {
				return err
			}
			break
		}
	}
	return nil
}

// numbered returns the n-th name that is tried for a topic, counting from 1.
func numbered(name string, n int) string {
	if n == 1 {
		return name
	}
	return fmt.Sprintf("%s-%d", name, n)
}

// joinStatement returns the statement of the pipe that fills a topic with the joined events.
func (l *learnRun) joinStatement(into string) string {
	statement := "INSERT INTO " + expr.QuoteIdentifier(into)
	if l.Job.Zone != "" {
		statement += " WITH (time.zone = " + expr.QuoteText(l.Job.Zone) + ")"
	}
	return statement + "\n" + sql.FormatJoins(l.Job.Topic, l.join.Lookups)
}

// runJoinPipe joins the stored events, and makes the pipe's topic that of the job. have is the number of events that were stored before
// this run, and topics lists the topics that existed then.
func (l *learnRun) runJoinPipe(ctx context.Context, c *connect.Cluster, have int64, topics []string) error {
	for n := 1; ; n++ {
		name := numbered(sql.LabelJoinName(l.Job.Topic), n)
		statement := l.joinStatement(name)
		was, err := connect.CallJobService(ctx, c, name, c.Jobs.Get)
		usable := !slices.Contains(topics, name)
		if err == nil {
			text, err := connect.CallJobService(ctx, c, name, c.Jobs.Spec)
			if err != nil {
				return err
			}
			usable = strings.TrimSpace(text) == statement && was.Examples <= have && l.storedBefore(topics)
		} else if !errors.Is(err, tidemill.ErrNotFound) {
			return err
		}
		if !usable {
			continue
		}
		if was.Job == "" || tidemill.JobOver(was.State) {
			if _, err := c.Submit(ctx, &jobs.Submission{YAML: []byte(statement), File: connect.GeneratedJob, UntilEnd: true}); err != nil {
				return err
			}
		}
		l.Job.Topic, l.stored = name, append(l.stored, name)
		return l.awaitJoinPipe(ctx, c, name, !tidemill.JobOver(was.State) && was.Job != "")
	}
}

// storedBefore reports whether the topics of the tables are among the given ones. A new topic may have other rows than a deleted one of its
// name.
func (l *learnRun) storedBefore(topics []string) bool {
	return !slices.ContainsFunc(l.join.Lookups, func(j tidemill.Lookup) bool { return !slices.Contains(topics, j.Topic) })
}

// awaitJoinPipe waits until a pipe has finished or, if it is endless, until it has joined all events.
func (l *learnRun) awaitJoinPipe(ctx context.Context, c *connect.Cluster, name string, endless bool) error {
	bar := l.Console.NewBar()
	defer bar.Done()
	return c.Follow(ctx, name, func(st jobs.Status) (bool, error) {
		bar.Show(float64(st.Examples)/float64(l.table.Rows()), "joining the tables")
		if st.State != tidemill.JobRunning && st.State != tidemill.JobFinished {
			return false, fmt.Errorf("pipe %s is %s: %s", name, st.State, st.Reason)
		}
		return st.State == tidemill.JobFinished || endless && st.Examples >= l.table.Rows(), nil
	})
}

// deleteNewTopics deletes the topics that were made for a refused job, and the pipe that filled one. topics lists those that existed before.
func (l *learnRun) deleteNewTopics(ctx context.Context, c *connect.Cluster, stream source.Stream, topics []string) {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(l.stored))) {
		if slices.Contains(topics, name) {
			continue
		}
		var err error
		if l.join != nil && name == l.Job.Topic {
			_, err = c.Jobs.Delete(ctx, control.DeletesJob, name, false)
		}
		if err = errors.Join(err, stream.Delete(ctx, name)); err != nil {
			l.Console.Notef("topic %s could not be deleted: %v", name, err)
		}
	}
}
