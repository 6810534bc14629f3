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
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/topicctl"
	"github.com/tidemill/tidemill/trainer/control"
)

func newDeleteCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "delete",
		Short:   "Delete a topic, a job or a model",
		Example: "  tidemill delete topic clicks\n  tidemill delete job clicks\n  tidemill delete model clicks --yes",
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newDeleteTopicCommand(a), newDeleteJobOrModelCommand(a, control.DeletesJob, `Delete a job that has ended, with its snapshots, savepoints and dead letters. The command lists what
it will delete and asks for confirmation.

The model and its versions remain and keep serving, but they can no longer be rebuilt. No new job
can warm-start from the deleted job.`),
		newDeleteJobOrModelCommand(a, control.DeletesModel, `Delete all versions of a model and the gate's decisions on them. The model is no longer served. The
command lists what it will delete and asks for confirmation.

The job that trains the model must have ended, and the model must have no rival. Pipes that score with
the model wait until it serves again. Later versions continue the numbering of the deleted ones.`))
	return cmd
}

// newDeleteJobOrModelCommand returns the command "delete job" or "delete model", depending on kind.
func newDeleteJobOrModelCommand(a *app, kind, long string) *cobra.Command {
	var (
		p   connect.Target
		yes bool
	)
	cmd := &cobra.Command{
		Use:     kind + " NAME",
		Short:   "Delete a " + kind + " permanently",
		Long:    long,
		Example: fmt.Sprintf("  tidemill delete %s clicks\n  tidemill delete %s clicks --yes", kind, kind),
		Args:    argCountValidator(1, 1, "NAME"),
		RunE: func(cmd *cobra.Command, given []string) error {
			c, err := p.Connect()
			if err != nil {
				return err
			}
			defer c.Close()
			remove := func(dry bool) (control.Deletion, error) {
				return connect.CallWithRetry(cmd.Context(), c, func(ctx context.Context) (control.Deletion, error) { return c.Jobs.Delete(ctx, kind, given[0], dry) })
			}
			if !yes {
				d, err := remove(true)
				if err != nil {
					return err
				}
				if d.Kind == control.DeletesModel && d.Note != "" {
					a.notef("%s", d.Note)
				}
				if ok, err := a.confirm("Delete " + describeDeletion(d) + ", permanently?"); err != nil || !ok {
					return err
				}
			}
			d, err := remove(false)
			if err != nil {
				return err
			}
			return a.printResult(d, func(w io.Writer) {
				fmt.Fprintf(w, "deleted: %s\n", describeDeletion(d))
				if d.Note != "" {
					fmt.Fprintf(w, "note: %s\n", d.Note)
				}
			})
		},
	}
	addTargetNodeFlags(cmd, &p)
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	cmd.ValidArgsFunction = jobNameCompleter(&p)
	return cmd
}

// describeDeletion lists the contents of a deleted job or model in one phrase.
func describeDeletion(d control.Deletion) string {
	if d.Kind == "pipe" {
		return fmt.Sprintf("pipe %s (the topic that it has filled is kept)", d.Name)
	}
	s := fmt.Sprintf("%s %s with ", d.Kind, d.Name)
	if d.Kind == control.DeletesModel {
		s += display.Count(int64(d.Versions)) + " versions"
		if d.Serves > 0 {
			s += fmt.Sprintf(", of which v%d serves", d.Serves)
		}
	} else {
		s += display.Count(int64(d.Snapshots)) + " snapshots"
		if len(d.Savepoints) > 0 {
			s += ", savepoints " + strings.Join(d.Savepoints, ", ")
		}
		if len(d.Topics) > 0 {
			s += ", topics " + strings.Join(d.Topics, ", ")
		}
	}
	return fmt.Sprintf("%s (%.1f MiB)", s, float64(d.Bytes)/(1<<20))
}

func newDeleteTopicCommand(a *app) *cobra.Command {
	var (
		p   connect.Target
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
		Args: argCountValidator(1, 1, "NAME"),
		RunE: func(cmd *cobra.Command, given []string) error {
			name := given[0]
			confirm := func(rows int64, partitions int) (bool, error) {
				return a.confirm(fmt.Sprintf("Delete topic %s with its %s rows in %d partitions, permanently?", name, display.Count(rows), partitions))
			}
			if yes {
				confirm = nil
			}
			gone, err := topicctl.Delete(cmd.Context(), &p, url, name, confirm)
			if err != nil || !gone.Deleted {
				return err
			}
			if len(gone.Jobs) > 0 {
				a.notef("the versions, snapshots and dead letters of %s still hold some rows of the topic; `tidemill delete job` and `tidemill delete model` remove them", strings.Join(gone.Jobs, ", "))
			}
			return a.printResult(gone, func(w io.Writer) {
				fmt.Fprintf(w, "topic %s is deleted, with %s rows\n", name, display.Count(gone.Rows))
			})
		},
	}
	addTargetNodeFlags(cmd, &p)
	addStreamFlags(cmd, &p, &url)
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return cmd
}

// confirm asks the user a yes-or-no question. If standard input is not a terminal, it returns an error that suggests --yes.
func (a *app) confirm(question string) (bool, error) {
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
