package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/jobs"
)

func newDelete(a *app) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "delete",
		Short:   "Delete a topic, a job or a model",
		Example: "  tidemill delete topic clicks\n  tidemill delete job clicks\n  tidemill delete model clicks --yes",
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newDeleteTopic(a), newDeleteKept(a, jobs.DeletesJob, `Delete a job that has ended, with its snapshots, savepoints and dead letters. The command lists what
it will delete and asks for confirmation.

The model and its versions remain and keep serving, but they can no longer be rebuilt. No new job
can warm-start from the deleted job.`),
		newDeleteKept(a, jobs.DeletesModel, `Delete all versions of a model and the gate's decisions on them. The model is no longer served. The
command lists what it will delete and asks for confirmation.

The job that trains the model must have ended. Later versions continue the numbering of the deleted
ones.`))
	return cmd
}

// newDeleteKept deletes what the leading trainer keeps: jobs and models.
func newDeleteKept(a *app, kind, long string) *cobra.Command {
	var (
		p   peer
		yes bool
	)
	cmd := &cobra.Command{
		Use:     kind + " NAME",
		Short:   "Delete a " + kind + " permanently",
		Long:    long,
		Example: fmt.Sprintf("  tidemill delete %s clicks\n  tidemill delete %s clicks --yes", kind, kind),
		Args:    args(1, 1, "NAME"),
		RunE: func(cmd *cobra.Command, given []string) error {
			c, err := p.connect()
			if err != nil {
				return err
			}
			defer c.close()
			remove := func(dry bool) (jobs.Deletion, error) {
				return asked(cmd.Context(), c, func(ctx context.Context) (jobs.Deletion, error) { return c.jobs.Delete(ctx, kind, given[0], dry) })
			}
			if !yes {
				d, err := remove(true)
				if err != nil {
					return err
				}
				if ok, err := a.agreed("Delete " + going(d) + ", for good?"); err != nil || !ok {
					return err
				}
			}
			d, err := remove(false)
			if err != nil {
				return err
			}
			return a.result(d, func(w io.Writer) { fmt.Fprintf(w, "deleted: %s\n", going(d)) })
		},
	}
	p.flags(cmd)
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	cmd.ValidArgsFunction = p.completeModel
	return cmd
}

// going says what is deleted.
func going(d jobs.Deletion) string {
	if d.Kind == "pipe" {
		return fmt.Sprintf("pipe %s (the topic that it has filled stays)", d.Name)
	}
	s := fmt.Sprintf("%s %s with ", d.Kind, d.Name)
	if d.Kind == jobs.DeletesModel {
		s += count(int64(d.Versions)) + " versions"
		if d.Serves > 0 {
			s += fmt.Sprintf(", of which v%d serves", d.Serves)
		}
	} else {
		s += count(int64(d.Snapshots)) + " snapshots"
		if len(d.Savepoints) > 0 {
			s += ", savepoints " + strings.Join(d.Savepoints, ", ")
		}
		if len(d.Topics) > 0 {
			s += ", topics " + strings.Join(d.Topics, ", ")
		}
	}
	return fmt.Sprintf("%s (%.1f MiB)", s, float64(d.Bytes)/(1<<20))
}

// deletedTopic is what delete topic prints.
type deletedTopic struct {
	Topic   string `json:"topic"`
	Rows    int64  `json:"rows"`
	Deleted bool   `json:"deleted"`
	// Jobs were trained on the topic. Their versions, snapshots and dead letters still hold some of its rows.
	Jobs []string `json:"jobs,omitempty"`
}

func newDeleteTopic(a *app) *cobra.Command {
	var (
		p   peer
		url string
		yes bool
	)
	cmd := &cobra.Command{
		Use:   "topic NAME",
		Short: "Delete a topic and its rows permanently",
		Long: `Delete a topic and its rows, which frees space in the stream immediately. The command lists what it
will delete and asks for confirmation.

A topic cannot be deleted while a job reads it or may resume reading it: cancel the job first.
Models that were trained on the topic keep serving, but they can no longer be rebuilt. Their versions
and snapshots still hold some of its rows, until you delete the models and jobs too.`,
		Example: `  tidemill delete topic clicks
  tidemill delete topic clicks --yes`,
		Args: args(1, 1, "NAME"),
		RunE: func(cmd *cobra.Command, given []string) error {
			return a.deleteTopic(cmd.Context(), &p, url, given[0], yes)
		},
	}
	p.flags(cmd)
	p.streamFlags(cmd, &url)
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return cmd
}

func (a *app) deleteTopic(ctx context.Context, p *peer, url, name string, yes bool) error {
	stream, hangUp, err := p.openTopics(ctx, url)
	if err != nil {
		return err
	}
	defer hangUp()
	t, err := stream.Open(ctx, name)
	if err != nil {
		return err
	}
	info, err := t.Info(ctx)
	t.Close()
	if err != nil {
		return err
	}
	gone := deletedTopic{Topic: name, Rows: info.Next.Rows() - info.First.Rows()}
	if gone.Jobs, err = p.formerReaders(ctx, name); err != nil {
		return err
	}
	if !yes {
		ok, err := a.agreed(fmt.Sprintf("Delete topic %s with its %s rows in %d partitions, for good?", name, count(gone.Rows), info.Partitions))
		if err != nil || !ok {
			return err
		}
	}
	if err := p.deleteTopic(ctx, stream, info); err != nil {
		return err
	}
	gone.Deleted = true
	if len(gone.Jobs) > 0 {
		a.say("the versions, snapshots and dead letters of %s still hold some rows of the topic; `tidemill delete job` and `tidemill delete model` remove them", strings.Join(gone.Jobs, ", "))
	}
	return a.result(gone, func(w io.Writer) { fmt.Fprintf(w, "topic %s is deleted, with %s rows\n", name, count(gone.Rows)) })
}

// formerReaders returns the jobs that were trained on a topic. It returns an error if a job still reads the topic, or its last rows are
// still being judged.
func (p *peer) formerReaders(ctx context.Context, topic string) (names []string, err error) {
	c, err := p.connect()
	if err != nil {
		return nil, err
	}
	defer c.close()
	list, err := asked(ctx, c, c.jobs.List)
	if err != nil {
		return nil, err
	}
	for _, j := range list {
		over := tidemill.JobOver(j.State)
		reads := j.Topic == topic
		reads = reads || j.Pipe != nil && j.Pipe.Labels == topic
		if p := j.Pipe; p != nil && p.Into == topic && !over {
			return nil, fmt.Errorf("pipe %s is %s and fills topic %s; cancel it first (tidemill job %s cancel): %w", j.Job, j.State, topic, j.Job, tidemill.ErrConflict)
		}
		for _, o := range j.Origins {
			reads = reads || o.Topic == topic
		}
		switch {
		case !reads:
		case !over:
			return nil, fmt.Errorf("job %s is %s and reads topic %s; cancel it first (tidemill job %s cancel): %w", j.Job, j.State, topic, j.Job, tidemill.ErrConflict)
		case j.Judging:
			return nil, fmt.Errorf("the last version of job %s is still judged on rows of topic %s; try again in a moment: %w", j.Job, topic, tidemill.ErrConflict)
		case j.Pipe == nil:
			names = append(names, j.Job)
		}
	}
	return names, nil
}

// agreed puts a question to a person. Where nobody can answer it says how to do without.
func (a *app) agreed(question string) (bool, error) {
	f, ok := a.in.(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return false, tidemill.Invalid("%s", "repeat the command with --yes", question)
	}
	fmt.Fprintf(a.err, "%s [y/N] ", question)
	answer, err := bufio.NewReader(a.in).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	answer = strings.ToLower(strings.TrimSpace(answer))
	return answer == "y" || answer == "yes", nil
}
