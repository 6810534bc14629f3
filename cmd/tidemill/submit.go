package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/jobctl"
)

func newSubmitCommand(a *app) *cobra.Command {
	var (
		p     connect.Target
		o     jobctl.SubmitOptions
		watch bool
	)
	cmd := &cobra.Command{
		Use:   "submit {JOB.yaml | JOB.sql | --topic TOPIC --label COLUMN}",
		Short: "Validate a job's spec and start training",
		Long: `Validate a job's spec against its topic, then start the job. All errors are reported together, each
with line, column and the nearest valid name. If the job is refused, it leaves nothing running.

A job needs only a model name, a topic and a label column, given in a file or as flags. If the spec
lists no features, they are inferred from up to 1,000 rows of the topic. Each column's inferred type
is printed and stored with the job. tidemill job NAME --yaml prints the complete spec, ready for
editing.

A file JOB.sql describes a job as one SQL statement: CREATE MODEL fraud AS SELECT …, fraud AS label
FROM payments. The statement INSERT INTO large SELECT * FROM payments WHERE amount > 100 creates a
pipe: a job without a model that fills one topic from another. A pipe is named after the topic that
it fills. See docs/guide/sql.md.

A training job is named after its model. With --from it warm-starts from earlier training, even if
the spec has changed: added or removed features, another optimizer, another stream. FROM is a
savepoint of the job with the same name (LABEL) or of another job (JOB/LABEL), a snapshot
(JOB/NUMBER) or a version (MODEL@V). An incompatible change is refused with the reason. If the warm
start would drop anything, the command lists it and requires --yes.

On the same stream, training continues where the snapshot ends, or at later stream.offsets. Rows
that are skipped this way, or that the stream no longer holds, count as dropped. On another stream,
stream.from must say where to begin. If that stream continues the snapshot's, its windows are
carried over, and rows that both have are trained once. See docs/guide/history.md.`,
		Example: `  tidemill submit job.yaml --watch
  tidemill submit fraud.sql
  tidemill submit large-payments.sql
  tidemill submit --topic clicks --label clicked
  tidemill submit job.yaml --until-end && tidemill job clicks wait
  tidemill submit deeper.yaml --rival-of clicks
  tidemill submit wider.yaml --from clicks/before-holidays --yes`,
		Args: argCountValidator(0, 1, "JOB.yaml"),
		RunE: func(cmd *cobra.Command, given []string) error {
			o.Stdin = a.in
			if len(given) > 0 {
				o.File = given[0]
			}
			s, err := jobctl.PrepareSubmission(o)
			if err != nil {
				return err
			}
			return a.submit(cmd.Context(), &p, s, watch)
		},
	}
	addTargetNodeFlags(cmd, &p)
	cmd.Flags().StringVar(&o.Job.Topic, "topic", "", "topic to train on; use with --label instead of a file")
	addJobDefinitionFlags(cmd.Flags(), &o.Job)
	cmd.Flags().BoolVar(&watch, "watch", false, "follow the job until it ends")
	cmd.Flags().StringVar(&o.From.Name, "from", "", "start from a savepoint (LABEL, JOB/LABEL), a snapshot (JOB/NUMBER) or a version (MODEL@V)")
	cmd.Flags().StringVar(&o.RivalOf, "rival-of", "", "compete with this model: the job serves under its name while it is proven better (see tidemill rivals)")
	cmd.Flags().BoolVar(&o.From.Yes, "yes", false, "with --from: confirm dropping the listed state or rows")
	cmd.Flags().BoolVar(&o.UntilEnd, "until-end", false, "finish the job at the current end of the stream")
	cmd.ValidArgsFunction = cobra.FixedCompletions([]string{"yaml", "yml", "sql"}, cobra.ShellCompDirectiveFilterFileExt)
	return cmd
}

// submit starts a job or a pipe, and follows it if watch is set.
func (a *app) submit(ctx context.Context, p *connect.Target, s *jobctl.Submission, watch bool) error {
	c, err := p.Connect()
	if err != nil {
		return err
	}
	defer c.Close()
	st, err := s.Send(ctx, c)
	if err != nil {
		return err
	}
	if !a.json {
		for _, i := range st.Carried {
			a.notef("%s", i)
		}
		for _, n := range st.Notes {
			a.notef("%s", n)
		}
	}
	kind := "job"
	if s.Pipe {
		kind = "pipe"
	}
	if watch {
		if !a.json {
			showInferredColumnUses(a.err, st.Choice)
		}
		a.notef("%s %s is submitted", kind, st.Job)
		return a.watchJob(ctx, c, st.Job)
	}
	return a.printResult(st, func(w io.Writer) {
		if f := st.From; f != nil && !s.Pipe {
			fmt.Fprintf(w, "it starts from snapshot %d of job %s, with %s examples\n", f.Snapshot, f.Job, display.Count(f.Examples))
		}
		if st.Choice != nil {
			showInferredColumnUses(w, st.Choice)
			fmt.Fprintln(w)
		}
		fmt.Fprintf(w, "%s %s is submitted; follow it with: tidemill job %s watch\n", kind, st.Job, st.Job)
	})
}
