package main

import (
	"context"
	"fmt"
	"io"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/jobctl"
	"github.com/tidemill/tidemill/internal/model/incident"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/control"
)

// printJobFile prints a job in YAML, or in SQL.
func (a *app) printJobFile(ctx context.Context, c *connect.Cluster, name string, inSQL bool) error {
	text, err := jobctl.Source(ctx, c, name, inSQL)
	if err != nil {
		return err
	}
	key := "yaml"
	if inSQL {
		key = "sql"
	}
	return a.printResult(map[string]string{key: text}, func(io.Writer) { fmt.Fprint(a.out, text) })
}

// controlJob shows, pauses, resumes, finishes or cancels a job, and prints its status.
func (a *app) controlJob(ctx context.Context, c *connect.Cluster, name, verb, budget string) error {
	st, err := jobctl.ChangeJobState(ctx, c, name, verb, budget)
	if err != nil {
		return err
	}
	out := struct {
		jobs.Status
		Incidents []incident.Incident `json:"incidents,omitempty"`
	}{Status: st}
	if out.Incidents, err = jobctl.NewestIncidents(ctx, c, &st); err != nil {
		a.notef("the incidents cannot be shown: %v", err)
	}
	return a.printResult(out, func(w io.Writer) {
		showJob(w, st)
		showNewestIncidents(w, out.Incidents)
		showInferredColumnUses(w, st.Choice)
	})
}

// watchJob follows a job until it ends. At a terminal it redraws one line; elsewhere it prints a line for each change.
func (a *app) watchJob(ctx context.Context, c *connect.Cluster, name string) error {
	var out display.Console
	if f, width := terminalFileAndWidth(a.out); f != nil {
		out.Terminal, out.Width = f, width
	}
	b, last := out.NewBar(), ""
	st, err := jobctl.Watch(ctx, c, name, func(st jobs.Status) (err error) {
		line := jobStatusLine(st)
		switch {
		case line == last:
		case a.json:
			err = a.printJSON(st)
		case out.Terminal != nil:
			b.Show(-1, line)
		default:
			fmt.Fprintln(a.textWriter(), line)
		}
		last = line
		return err
	}, func(st jobs.Status, reason string) {
		b.Done()
		a.notef("job %s is %s: %s", st.Job, st.State, reason)
	})
	b.Done()
	if tidemill.JobOver(st.State) && !a.json {
		showJob(a.textWriter(), st)
	}
	return err
}

// waitForJobCondition waits for a condition, and then prints the job's status.
func (a *app) waitForJobCondition(ctx context.Context, p *connect.Target, c *connect.Cluster, name string, until jobctl.WaitCondition) error {
	b := a.console().NewBar()
	st, err := jobctl.Wait(ctx, c, name, until, func(st jobs.Status) { b.Show(-1, jobStatusLine(st)) })
	b.Done()
	if err != nil {
		return err
	}
	jobctl.WaitForReplica(ctx, p, st)
	return a.printResult(st, func(w io.Writer) { showJob(w, st) })
}

// replayDeadFlags selects the dead letters that job NAME replay-dead trains on.
type replayDeadFlags struct {
	reason string
	limit  int
}

func (f *replayDeadFlags) validate(verb string) error {
	if verb != control.VerbReplayDead && (f.reason != "" || f.limit != 0) {
		return tidemill.Invalid("--reason and --limit cannot be used with %s", "they belong to replay-dead", verb)
	}
	if f.limit < 0 {
		return tidemill.Invalid("--limit %d is negative", "give a number of rows, or leave it out for all", f.limit)
	}
	return nil
}

// replayDeadLetters sends dead letters back to training, and prints the counts.
func (a *app) replayDeadLetters(ctx context.Context, c *connect.Cluster, name string, f replayDeadFlags) error {
	st, err := connect.CallWithRetry(ctx, c, func(ctx context.Context) (control.ReplayStatus, error) {
		return c.Jobs.Replay(ctx, name, f.reason, f.limit)
	})
	if err != nil {
		return err
	}
	return a.printResult(st, func(w io.Writer) {
		fmt.Fprintf(w, "%s rows are trained again", display.Count(int64(st.Replayed)))
		if st.Partition >= 0 {
			fmt.Fprintf(w, ", read from topic %s as partition %d of the job", st.Topic, st.Partition)
		}
		fmt.Fprintln(w)
		for _, x := range []struct {
			n    int
			what string
		}{{st.Before, "were replayed before"}, {st.Undecoded, "still cannot be decoded"}, {st.Left, "remain because of --limit"}} {
			if x.n > 0 {
				fmt.Fprintf(w, "%s %s\n", display.Count(int64(x.n)), x.what)
			}
		}
		if st.State == tidemill.JobPaused {
			fmt.Fprintf(w, "the job is paused; they wait until `tidemill job %s resume`\n", name)
		}
	})
}
