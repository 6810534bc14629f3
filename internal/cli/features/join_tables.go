package features

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/joinfiles"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/updates"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/stream/source"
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
	return j, files.Notes, err
}

// addJoin makes l include the columns of a Join.
func (l *partitionedRows) addJoin(j *joinfiles.Join) {
	joinSample := func(sample updates.SampleFunc) updates.SampleFunc {
		return func(most int64, give func(arrow.RecordBatch)) (failed error) {
			join := j.Before(func(rows arrow.RecordBatch) error {
				give(rows)
				return nil
			})
			err := sample(most, func(rows arrow.RecordBatch) {
				if failed == nil {
					failed = join(rows)
				}
			})
			if err != nil {
				return err
			}
			return failed
		}
	}
	l.schema, l.topic, l.sample, l.first = j.Schema, nil, joinSample(l.sample), joinSample(l.first)
	orderFor := l.orderFor
	l.orderFor = func(s *tidemill.Spec) {
		orderFor(s)
		read := l.read
		l.read = func(ctx context.Context, p int, most int64, give func(int64, arrow.RecordBatch) error) error {
			return read(ctx, p, most, func(first int64, rows arrow.RecordBatch) error {
				return j.Before(func(joined arrow.RecordBatch) error { return give(first, joined) })(rows)
			})
		}
	}
}
