package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/graphfile"
	"github.com/tidemill/tidemill/internal/patherr"
	"github.com/tidemill/tidemill/internal/rpc"
	"github.com/tidemill/tidemill/internal/spec"
	"github.com/tidemill/tidemill/internal/sql"
	"github.com/tidemill/tidemill/jobs"
)

func newSubmit(a *app) *cobra.Command {
	var (
		p               peer
		watch, untilEnd bool
		from, rivalOf   string
		yes             bool
		j               wanted
	)
	cmd := &cobra.Command{
		Use:   "submit {JOB.yaml | JOB.sql | --topic TOPIC --label COLUMN}",
		Short: "Validate a job's spec and start training",
		Long: `Validate a job's spec against its topic, then start the job. All errors are reported together, each
with line, column and the nearest valid name. If there is an error, nothing is started.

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
stream.from must say where to begin.`,
		Example: `  tidemill submit job.yaml --watch
  tidemill submit fraud.sql
  tidemill submit large-payments.sql
  tidemill submit --topic clicks --label clicked
  tidemill submit job.yaml --until-end && tidemill job clicks wait
  tidemill submit deeper.yaml --rival-of clicks
  tidemill submit wider.yaml --from clicks/before-holidays --yes`,
		Args: args(0, 1, "JOB.yaml"),
		RunE: func(cmd *cobra.Command, given []string) (err error) {
			data, file, err := a.jobFile(given, &j)
			if err != nil {
				return err
			}
			if sql.Is(file, data) && sql.Fills(data) {
				if rivalOf != "" {
					return tidemill.Invalid("--rival-of with a statement that fills a topic", "leave it out: a pipe has no model")
				}
				return a.submitPipe(cmd.Context(), &p, data, file, untilEnd, from, watch)
			}
			said := data
			data, located, err := asYAML(data, file)
			if err != nil {
				return err
			}
			defer func() { err = located(err) }()
			// What can be checked here is, with the file's name as it was typed.
			doc, err := spec.Parse(data, file)
			if err != nil {
				return err
			}
			graph, err := readGraph(doc, file)
			if err != nil {
				return err
			}
			models, err := modelFiles(doc, file)
			if err != nil {
				return err
			}
			c, err := p.connect()
			if err != nil {
				return err
			}
			defer c.close()
			job := &jobs.Submission{YAML: data, File: filepath.Base(file), UntilEnd: untilEnd, From: jobs.From{Name: from, Yes: yes}, RivalOf: rivalOf}
			if sql.Is(file, said) && sql.LabelsLater(said, file) { // the pipe that it needs is made of the statement
				job.YAML, located = said, func(err error) error { return err }
			}
			if graph != nil {
				job.Graph, err = asked(cmd.Context(), c, func(ctx context.Context) (string, error) {
					return c.jobs.Upload(ctx, graph, doc.Spec.Architecture.File)
				})
				if err != nil {
					return err
				}
			}
			if job.Files, err = sendModels(cmd.Context(), c, models); err != nil {
				return err
			}
			st, err := c.submit(cmd.Context(), job)
			if err != nil {
				return err
			}
			if !a.json {
				for _, i := range st.Carried {
					a.say("%s", i)
				}
				for _, n := range st.Notes {
					a.say("%s", n)
				}
			}
			if watch {
				if !a.json {
					showChoice(a.err, st.Choice)
				}
				a.say("job %s is submitted", st.Job)
				return a.watch(cmd.Context(), c, st.Job)
			}
			return a.result(st, func(w io.Writer) {
				if f := st.From; f != nil {
					fmt.Fprintf(w, "it starts from snapshot %d of job %s, with %s examples\n", f.Snapshot, f.Job, count(f.Examples))
				}
				if st.Choice != nil {
					showChoice(w, st.Choice)
					fmt.Fprintln(w)
				}
				fmt.Fprintf(w, "job %s is submitted; follow it with: tidemill job %s watch\n", st.Job, st.Job)
			})
		},
	}
	p.flags(cmd)
	j.flags(cmd.Flags())
	cmd.Flags().StringVar(&j.topic, "topic", "", "topic to train on; use with --label instead of a file")
	cmd.Flags().BoolVar(&watch, "watch", false, "follow the job until it ends")
	cmd.Flags().StringVar(&from, "from", "", "start from a savepoint (LABEL, JOB/LABEL), a snapshot (JOB/NUMBER) or a version (MODEL@V)")
	cmd.Flags().StringVar(&rivalOf, "rival-of", "", "compete with this model: the job serves under its name while it is proven better (see tidemill rivals)")
	cmd.Flags().BoolVar(&yes, "yes", false, "with --from: confirm dropping the listed state or rows")
	cmd.Flags().BoolVar(&untilEnd, "until-end", false, "finish the job at the current end of the stream")
	cmd.ValidArgsFunction = cobra.FixedCompletions([]string{"yaml", "yml", "sql"}, cobra.ShellCompDirectiveFilterFileExt)
	return cmd
}

// submitPipe starts a job that fills a topic.
func (a *app) submitPipe(ctx context.Context, p *peer, data []byte, file string, untilEnd bool, from string, watch bool) error {
	if from != "" {
		return tidemill.Invalid("--from with a statement that fills a topic", "leave it out: submitted again, the pipe goes on where it ended")
	}
	// What can be checked here is, with the file's name as it was typed.
	if _, err := sql.TranslatePipe(data, file); err != nil {
		return err
	}
	c, err := p.connect()
	if err != nil {
		return err
	}
	defer c.close()
	st, err := c.submit(ctx, &jobs.Submission{YAML: data, File: filepath.Base(file), UntilEnd: untilEnd})
	if err != nil {
		return err
	}
	if !a.json {
		for _, n := range st.Notes {
			a.say("%s", n)
		}
	}
	if watch {
		a.say("pipe %s is submitted", st.Job)
		return a.watch(ctx, c, st.Job)
	}
	return a.result(st, func(w io.Writer) {
		fmt.Fprintf(w, "pipe %s is submitted; follow it with: tidemill job %s watch\n", st.Job, st.Job)
	})
}

// submit starts a job.
func (c *cluster) submit(ctx context.Context, job *jobs.Submission) (jobs.SubmitStatus, error) {
	if sql.LabelsLater(job.YAML, job.File) { // no time limit: with an end, the job starts once its pipe has written all rows
		st, err := whileNotReady(ctx, readyTimeout, func() (jobs.SubmitStatus, error) { return c.jobs.Submit(ctx, job) })
		if err != nil {
			err = c.explain(ctx, err)
		}
		return st, err
	}
	return asked(ctx, c, func(ctx context.Context) (jobs.SubmitStatus, error) { return c.jobs.Submit(ctx, job) })
}

// jobFile returns the job that a command is about, from its file or from flags, and the file's name.
func (a *app) jobFile(given []string, j *wanted) ([]byte, string, error) {
	switch {
	case len(given) > 0 && j.given():
		return nil, "", tidemill.Invalid("a file and flags that describe a job at once", "write the flags' words into "+given[0]+", or leave the file out")
	case len(given) > 0:
		data, err := readInput(a.in, given[0])
		return spec.Plain(data), given[0], err
	case j.topic == "" && j.label == "":
		return nil, "", tidemill.Invalid("no job is named", "give a file JOB.yaml, or --topic TOPIC --label COLUMN")
	case j.topic == "" || j.label == "":
		return nil, "", tidemill.Invalid("a job needs a topic and a label", "give both --topic and --label")
	}
	if j.model == "" {
		j.model = nameOf(j.topic)
	}
	return j.yaml(), "the job", nil
}

// asYAML returns a job's file as YAML, whichever way it is written. Errors that name places of the YAML are to pass through located.
func asYAML(data []byte, file string) (yaml []byte, located func(error) error, err error) {
	if !sql.Is(file, data) {
		return data, func(err error) error { return err }, nil
	}
	t, err := sql.Translate(data, file)
	if err != nil {
		return nil, nil, err
	}
	return t.YAML, func(err error) error {
		if wire := (*rpc.Error)(nil); errors.As(err, &wire) {
			moved := *wire
			moved.Message = t.Text(wire.Message)
			return &moved
		}
		return t.Located(err)
	}, nil
}

// readGraph reads and checks the graph file that a spec names, relative to the spec's own folder;
// nil where it names none.
func readGraph(doc *spec.Document, specFile string) ([]byte, error) {
	name := doc.Spec.Architecture.File
	if doc.Spec.Architecture.Kind != tidemill.Graph {
		return nil, nil
	}
	if specFile != "-" && !filepath.IsAbs(name) {
		name = filepath.Join(filepath.Dir(specFile), name)
	}
	bad := func(what, remedy string) error {
		return &tidemill.InputError{Place: doc.Place("architecture.file"), What: what, Remedy: remedy}
	}
	info, err := os.Stat(name)
	switch {
	case err != nil:
		return nil, bad(fmt.Sprintf("graph file %s: %v", name, patherr.Cause(err)), "give its path relative to the spec, or make it with tidemill.keras.export")
	case info.IsDir():
		return nil, bad(fmt.Sprintf("%s is a folder, such as a SavedModel is", name), "make a graph file with tidemill.keras.export")
	case !info.Mode().IsRegular():
		return nil, bad(fmt.Sprintf("%s is not a regular file", name), "make a graph file with tidemill.keras.export")
	case info.Size() > graphfile.MaxBytes:
		return nil, bad(fmt.Sprintf("%s has %d bytes", name, info.Size()), fmt.Sprintf("a graph file has at most %d", graphfile.MaxBytes))
	}
	data, err := readWhole(name, "a graph file", graphfile.MaxBytes)
	if err != nil {
		return nil, err
	}
	_, err = graphfile.Decode(data, name)
	return data, err
}
