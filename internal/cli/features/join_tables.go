package features

import (
	"cmp"
	"context"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/backtestinput"
	"github.com/tidemill/tidemill/internal/cli/joinfiles"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/node/backtest"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// readJoins returns the Join of a job's tables, or nil if it has none. statement is nil unless the job is a statement with a pipe. It also
// returns notes for the user.
func readJoins(ctx context.Context, o *Options, statement *sql.Rows, job *tidemill.Spec, events rowset.Set) (*joinfiles.Join, []string, error) {
	files, err := joinfiles.Parse(o.Join, &o.Read)
	if err != nil {
		return nil, nil, err
	}
	defer files.Close()
	files.EventTime = job.Time.Column
	var stream source.Stream
	disconnect := func() {}
	defer func() { disconnect() }()
	files.Stream = func(ctx context.Context) (source.Stream, error) {
		if stream != nil {
			return stream, nil
		}
		opened, done, err := o.Target.OpenStream(ctx, o.StreamURL)
		if err == nil {
			stream, disconnect = opened, done
		}
		return opened, err
	}
	var statements []*sql.Rows
	if statement != nil {
		statements = append(statements, statement)
	}
	j, err := files.ForJobs(ctx, statements, []*tidemill.Spec{job}, events)
	if err == nil {
		err = files.Check(ctx, j, events)
	}
	return j, files.Notes, err
}

// openLabels returns the labels of the statement's label join. The result is nil if it has none, or if the rows have their label and
// o.Labels is empty. If the label topic cannot be read and no window needs the label, it only adds a note.
func (l *jobInput) openLabels(ctx context.Context, o *Options, statement *sql.Rows, doc *spec.Document, report *rowset.Report) (*rowset.Labels, error) {
	if statement == nil || statement.Label == "" {
		if o.Labels != "" {
			return nil, errNoLabelJoin(o.Job)
		}
		return nil, nil
	}
	if !doc.Says("label.delay") { // as at a submit
		at, _ := colname.Field(l.Schema, statement.Time)
		doc.Change(func(s *tidemill.Spec) {
			s.Label.Delay, s.Time.Column = tidemill.Delay{Time: statement.Within}, cmp.Or(s.Time.Column, at.Name)
		})
	}
	if o.Labels == "" && l.Schema.HasField(statement.Label) {
		return nil, nil
	}
	pipe, err := statement.Pipe()
	if err != nil {
		return nil, err
	}
	s, from := doc.Spec, backtestinput.Options{Labels: o.Labels, Read: o.Read, Target: o.Target, StreamURL: o.StreamURL, Console: o.Console}
	labels, done, err := backtestinput.OpenLabels(ctx, from, backtest.JoinOfPipe(pipe, statement.Topic, s.Time, s.Former), l.Set)
	l.closers = append(l.closers, done)
	if err != nil && o.Labels == "" && !slices.ContainsFunc(s.Columns, func(m tidemill.MemorySpec) bool { return windowed.DependsOnLabel(s, &m) }) {
		report.AddNote("the table lacks the label: %v", err)
		return nil, nil
	}
	return labels, err
}

func errNoLabelJoin(job string) error {
	return tidemill.Invalid("--labels is for a statement with a label join, and %s is none", "leave it out", job)
}
