package jobctl

import (
	"context"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/control"
)

// ChangeJobState pauses, resumes, finishes or cancels a job, and returns its status. Any other verb only returns the status. For resume, budget
// is the new limit on bad rows; if it is empty, the limit is unchanged.
func ChangeJobState(ctx context.Context, c *connect.Cluster, name, verb, budget string) (jobs.Status, error) {
	call := c.Jobs.Get
	switch verb {
	case control.VerbPause:
		call = c.Jobs.Pause
	case control.VerbResume:
		call = func(ctx context.Context, job string) (jobs.Status, error) {
			return c.Jobs.Resume(ctx, job, budget)
		}
	case control.VerbFinish:
		call = c.Jobs.Finish
	case control.VerbCancel:
		call = c.Jobs.Cancel
	}
	return connect.CallJobService(ctx, c, name, call)
}

// Source returns a job as a file that can be submitted again: in YAML, or in SQL if inSQL is set. A pipe has only a SQL form.
func Source(ctx context.Context, c *connect.Cluster, name string, inSQL bool) (string, error) {
	text, err := connect.CallJobService(ctx, c, name, c.Jobs.Spec)
	if err != nil {
		return "", err
	}
	switch isPipe := sql.IsInsert([]byte(text)); {
	case isPipe && !inSQL:
		return "", tidemill.Invalid("%s is a pipe, which has no YAML form", "print it with `tidemill job "+name+" --sql`", name)
	case isPipe || !inSQL:
		return text, nil
	}
	doc, err := spec.Parse([]byte(text), name)
	if err != nil {
		return "", err
	}
	return sql.Write(doc.Spec)
}
