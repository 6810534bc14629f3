package features

import (
	"context"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/joinfiles"
	"github.com/tidemill/tidemill/internal/input/rowset"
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
	if err == nil {
		err = files.Check(ctx, j, events)
	}
	return j, files.Notes, err
}
