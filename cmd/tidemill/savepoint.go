package main

import (
	"context"
	"fmt"
	"io"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/trainer/control"
)

// savepointNameFromArgs returns the savepoint label, which is the third argument of `tidemill job`. The label is optional for the
// verb savepoint and required for delete-savepoint. Other verbs take none.
func savepointNameFromArgs(verb string, given []string) (string, error) {
	if len(given) < 3 {
		if verb == control.VerbDeleteSavepoint {
			return "", tidemill.Invalid("delete-savepoint needs a label", "see tidemill job "+given[0]+" savepoints")
		}
		return "", nil
	}
	if verb != control.VerbSavepoint && verb != control.VerbDeleteSavepoint {
		return "", tidemill.Invalid("%q is one argument too many", "only savepoint and delete-savepoint take a label", given[2])
	}
	return given[2], snapshot.CheckSavepointName(given[2])
}

// runSavepointSubcommand runs the verbs savepoint, savepoints and delete-savepoint.
func (a *app) runSavepointSubcommand(ctx context.Context, c *connect.Cluster, job, verb, label, why string) error {
	switch verb {
	case control.VerbSavepoints:
		all, err := connect.CallJobService(ctx, c, job, c.Jobs.Savepoints)
		if err != nil {
			return err
		}
		if a.json {
			return printJSONLines(a, all)
		}
		listSavepoints(a.textWriter(), job, all)
		return nil
	case control.VerbDeleteSavepoint:
		s, err := connect.CallWithRetry(ctx, c, func(ctx context.Context) (snapshot.Savepoint, error) { return c.Jobs.DeleteSavepoint(ctx, job, label) })
		if err != nil {
			return err
		}
		return a.printResult(s, func(w io.Writer) {
			if s.Problem != "" {
				fmt.Fprintf(w, "savepoint %s of job %s, which was damaged, is deleted; its snapshot may be garbage-collected\n", s.Name, s.Job)
				return
			}
			fmt.Fprintf(w, "savepoint %s of job %s is deleted; snapshot %d may be garbage-collected\n", s.Name, s.Job, s.Snapshot)
		})
	}
	st, err := connect.CallWithRetry(ctx, c, func(ctx context.Context) (control.SavepointStatus, error) {
		return c.Jobs.Savepoint(ctx, job, label, why)
	})
	if err != nil {
		return err
	}
	return a.printResult(st, func(w io.Writer) {
		s := st.Savepoint
		fmt.Fprintf(w, "savepoint %s keeps snapshot %d of job %s: %s examples, digest %s\n", s.Name, s.Snapshot, s.Job, display.Count(s.Examples), s.Digest)
		fmt.Fprintf(w, "start from it with: tidemill submit --from %s/%s JOB.yaml\n", s.Job, s.Name)
	})
}

func listSavepoints(w io.Writer, job string, all []snapshot.Savepoint) {
	if len(all) == 0 {
		fmt.Fprintf(w, "job %s has no savepoint\n", job)
		return
	}
	var rows [][]string
	for _, s := range all {
		if s.Problem != "" {
			rows = append(rows, []string{s.Name, "–", "–", "–", "–", "–", s.Problem})
			continue
		}
		rows = append(rows, []string{s.Name, fmt.Sprint(s.Snapshot), display.Count(s.Examples), display.Time(s.Created), s.By, s.Digest.String(), s.Why})
	}
	display.Table(w, "LABEL SNAPSHOT EXAMPLES CREATED BY DIGEST WHY", rows)
}
