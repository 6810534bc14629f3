package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/produce"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/source/file"
	"github.com/tidemill/tidemill/internal/source/file/parquet"
	"github.com/tidemill/tidemill/internal/tableload"
	"github.com/tidemill/tidemill/internal/upload"
	"github.com/tidemill/tidemill/jobs"
)

func newLearn(a *app) *cobra.Command {
	var (
		l        learner
		format   string
		schema   string
		logLevel string
	)
	cmd := &cobra.Command{
		Use:   "learn FILE… --label COLUMN",
		Short: "Train and serve a model from a table, given only the label column",
		Long: `Load a table's rows into the stream, infer each column's type, train a model and serve it.

Each row is predicted before it is trained on (progressive validation). The resulting loss is shown
next to two baselines: a constant prediction, and repeating the last label. The newest version serves
once the job's versions have proven better than the constant.

The command uses the node that runs on this machine. If there is none, it starts its own, which
serves until Ctrl-C and keeps its data.

A table that is sorted by its label, or by a column that predicts the label, is first sorted by time
or shuffled. Running the command again on the same table trains nothing twice. If the table has
grown, only the new rows are trained. A table with different rows creates new versions of the model.
Another --label, --task, --ignore or --delay trains anew. Ctrl-C stops training; the same command
continues.

The model is trained to answer rows that come long after the table, without any further labels
(--delay forever). If it will keep learning from labels that arrive after a known time, give that time.

A job file is written next to the first input file. Edit it to change any inferred setting.

With --json the output is one object: model, rows, loss, constant_loss, accuracy, auc,
relative_error (for regression: the squared error divided by that of a constant), served_version,
decision, reason, columns, notes, rows_per_second, task and classes (the label's values in the order
of the predictions).`,
		Example: `  tidemill learn clicks.csv --label clicked
  tidemill learn monday.parquet tuesday.parquet --label price --exit --json`,
		Args: args(1, -1, "FILE"),
		RunE: func(cmd *cobra.Command, given []string) (err error) {
			if l.job.label == "" {
				return tidemill.Invalid("--label is missing", "name the column to predict: tidemill learn "+given[0]+" --label COLUMN")
			}
			if given, err = inputFiles(given); err != nil {
				return err
			}
			if err := checkInputs(given); err != nil {
				return err
			}
			l.a, l.cfg.Files, l.cfg.Label, l.cfg.Task = a, given, l.job.label, l.job.task
			l.cfg.Read.Format, l.cfg.Read.Parquet = file.Format(format), parquet.Open
			l.cfg.Read.Names = append([]string{l.job.label}, l.job.ignore...)
			if schema != "" {
				if l.cfg.Read.Columns, err = readSchema(schema); err != nil {
					return err
				}
			}
			l.log = logLevel
			return l.run(cmd.Context())
		},
	}
	fl := cmd.Flags()
	l.job.delay.Forever = true
	l.job.flags(fl)
	l.peer.flags(cmd)
	l.peer.streamFlags(cmd, &l.url)
	fl.BoolVar(&l.exit, "exit", false, "exit after training instead of continuing to serve")
	fl.BoolVar(&l.bare, "no-job-file", false, "do not write a job file")
	fl.Uint64Var(&l.cfg.Seed, "seed", 1, "seed for shuffling a sorted table")
	fl.StringVar(&format, "format", "", "csv, tsv, jsonl, libsvm, vw, arrow or parquet (default: by the file's name)")
	fl.StringVar(&schema, "schema", "", "file of column types, one NAME: TYPE per line")
	readFlags(cmd, &l.cfg.Read)
	fl.BoolVar(&l.cfg.Read.FillShort, "fill-short", false, "accept csv and tsv rows with too few fields; the missing last fields are empty")
	fl.StringVar(&logLevel, "log-level", "error", "log level of the node that this command starts: debug, info, warn or error")
	_ = cmd.RegisterFlagCompletionFunc("log-level", cobra.FixedCompletions(logLevels, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// learner is one run of learn.
type learner struct {
	a    *app
	peer peer
	url  string
	cfg  tableload.Config
	job  wanted
	exit bool
	bare bool // no job file is written
	own  bool // this command is the node
	// submitted: this command has started the job, and did not find it running.
	submitted bool
	// named: somebody has chosen the model's name, and asks for new versions of it.
	named bool
	task  string // what the label is: --task, or else inferred from the table
	known int64  // rows of other tables that the model had learned before
	log   string

	table *tableload.Table
	notes []string
}

// run reads the files, finds or starts a node, and has the model learned there.
func (l *learner) run(ctx context.Context) error {
	b := newBar(l.a.err)
	l.cfg.Progress = func(n int64) { b.show(-1, fmt.Sprintf("reading: %s rows", count(n))) }
	table, err := tableload.Open(ctx, l.cfg)
	b.done()
	if err != nil {
		return err
	}
	defer table.Close()
	l.table, l.notes = table, append(l.notes, table.Warnings...)
	if err := l.check(); err != nil {
		return err
	}
	if l.running(ctx) {
		return l.learn(ctx)
	}
	return l.embed(ctx)
}

// check finds what no model can learn, before anything is stored.
func (l *learner) check() error {
	t := l.table
	if err := l.checkFlags(); err != nil {
		return err
	}
	label := tidemill.LabelSpec{Column: l.job.label, Type: l.job.task}
	if err := t.Check(&label); err != nil {
		return err
	}
	l.task = cmp.Or(label.Type, tidemill.Binary)
	if t.Order.By == "" {
		return nil
	}
	stood := fmt.Sprintf("the table was sorted by %q, which new rows are not", t.Order.By)
	switch t.Order.By {
	case t.Order.Time:
		stood = fmt.Sprintf("the table had the newest row first, by %q", t.Order.By)
	case l.job.label:
		stood = fmt.Sprintf("the table stood in blocks of %q, or was sorted by it, which new rows are not", t.Order.By)
	}
	switch {
	case t.TooLarge:
		l.notes = append(l.notes, stood+": it is too large to be put into another order here: shuffle its lines for a better model, or sort them by time")
		return nil
	case t.Shuffled:
		l.notes = append(l.notes, fmt.Sprintf("%s: its rows were shuffled, by seed %d", stood, l.cfg.Seed))
	default:
		l.notes = append(l.notes, fmt.Sprintf("%s: its rows were put into the order of %q", stood, t.Order.Time))
	}
	for _, c := range t.Counting {
		if c != l.job.label && !slices.Contains(l.job.ignore, c) {
			l.job.ignore = append(l.job.ignore, c)
			l.notes = append(l.notes, fmt.Sprintf("column %q counts the rows as they stood in the table: it is left out", c))
		}
	}
	return nil
}

// checkFlags refuses the flags that the node would refuse only after the table is stored.
func (l *learner) checkFlags() error {
	if tasks := []string{tidemill.Binary, tidemill.Regression, tidemill.Multiclass}; l.job.task != "" && !slices.Contains(tasks, l.job.task) {
		return tidemill.Invalid("unknown task %q", "use binary, regression or multiclass", l.job.task)
	}
	for _, column := range l.job.ignore {
		if err := l.table.CheckColumn(column); err != nil {
			return err
		}
	}
	if l.job.model == "" {
		return nil
	}
	return snapshot.CheckName("model", l.job.model)
}

// running reports whether a node answers.
func (l *learner) running(ctx context.Context) bool {
	if l.peer.server != "" || l.url != "" {
		return true
	}
	if l.peer.dataDir != "" || os.Getenv("TIDEMILL_DATA_DIR") != "" {
		if info, err := node.ReadInfo(orDataDir(l.peer.dataDir)); err != nil || info.RPC == "" {
			return false // the default address would be somebody else's
		}
	}
	c, err := l.peer.connect()
	if err != nil {
		return false
	}
	defer c.close()
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	_, err = c.jobs.List(ctx)
	return err == nil || !errors.Is(err, tidemill.ErrUnavailable)
}

// embed runs a node in this process, learns there, and serves until ctx ends.
func (l *learner) embed(ctx context.Context) error {
	start := startFlags{cfg: node.Config{DataDir: l.peer.dataDir, Security: l.peer.security, DrainTimeout: 20 * time.Second}, logLevel: l.log, logFormat: "text"}
	cfg, err := start.config(l.a.err)
	if err != nil {
		return err
	}
	cfg.ServePoll = 200 * time.Millisecond
	n, err := node.New(cfg)
	if err != nil {
		return err
	}
	l.peer.dataDir, l.own = cfg.DataDir, true
	nctx, stop := context.WithCancel(ctx)
	defer stop()
	done := make(chan error, 1)
	go func() { done <- n.Run(nctx) }()
	select {
	case <-n.Ready():
	case err := <-done:
		if errors.Is(err, tidemill.ErrExists) || errors.Is(err, tidemill.ErrConflict) || errors.Is(err, tidemill.ErrDenied) {
			err = refused{err}
		}
		return err
	}
	err = l.learn(nctx)
	if err == nil && !l.exit {
		l.a.say("\nThe model is served until Ctrl-C; its data stay in %s.", cfg.DataDir)
		select {
		case <-ctx.Done():
		case err := <-done:
			return err
		}
	}
	stop()
	if nerr := <-done; nerr != nil && !errors.Is(nerr, context.Canceled) && err == nil {
		err = nerr
	}
	if errors.Is(err, context.Canceled) {
		l.a.say("stopped; what was learned is kept in %s, and the same command goes on", cfg.DataDir)
	}
	return err
}

// learn has a node learn the table, and tells how it went.
func (l *learner) learn(ctx context.Context) error {
	c, err := l.peer.connect()
	if err != nil {
		return err
	}
	defer c.close()
	if _, err := asked(ctx, c, c.jobs.List); err != nil { // waits for a trainer that leads
		return err
	}
	stream, closeStream, err := openProduce(ctx, &l.peer, l.url, &kafkaFlags{})
	if err != nil {
		return err
	}
	defer closeStream()
	have, err := l.place(ctx, stream)
	if err != nil {
		return err
	}
	topics, err := stream.Topics(ctx)
	if err != nil {
		return err
	}
	b := newBar(l.a.err)
	err = l.table.Put(ctx, stream, l.job.topic, have, func(p produce.Progress) { b.show(-1, fmt.Sprintf("storing: %s rows", count(have+p.Rows+p.Skipped))) })
	b.done()
	if err != nil {
		return err
	}
	began := time.Now()
	st, before, err := l.submit(ctx, c, stream, have)
	if errors.Is(err, tidemill.ErrInvalid) && !slices.Contains(topics, l.job.topic) { // the topic was created for this job
		if derr := stream.Delete(ctx, l.job.topic); derr != nil {
			l.a.say("topic %s could not be deleted again: %v", l.job.topic, derr)
		}
	}
	if err != nil {
		return err
	}
	if st, err = l.follow(ctx, c, st); err != nil {
		if ctx.Err() != nil && l.submitted && !l.own { // a node of this command ends with it
			l.stopJob(ctx, c, st.Job)
		}
		return err
	}
	return l.tell(ctx, c, st, float64(st.Examples-before)/time.Since(began).Seconds())
}

// stopJob ends the job of an interrupted command with a last snapshot, from which the same command continues.
func (l *learner) stopJob(ctx context.Context, c *cluster, job string) {
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), readyTimeout)
	defer stop()
	if _, err := c.jobs.Finish(ctx, job); err != nil && !errors.Is(err, tidemill.ErrInvalid) { // ErrInvalid: it has ended already
		l.a.say("job %s may still be training (%v); end it with: tidemill job %s cancel", job, err, job)
		return
	}
	l.a.say("job %s is stopped; what was learned is kept, and the same command continues", job)
}

// place finds the topic that holds the table, or the beginning of it, and returns how many of its rows are there. A topic of
// the table's name that holds anything else is left alone.
func (l *learner) place(ctx context.Context, stream source.Stream) (have int64, err error) {
	base := filepath.Base(l.cfg.Files[0])
	for _, ext := range []string{".gz", filepath.Ext(strings.TrimSuffix(base, ".gz"))} {
		base = strings.TrimSuffix(base, ext)
	}
	name := nameOf(base)
	if l.named = l.job.model != ""; !l.named {
		l.job.model = name
	} else {
		name = nameOf(l.job.model)
	}
	for i := 1; ; i++ {
		l.job.topic = name
		if i > 1 {
			l.job.topic = fmt.Sprintf("%s-%d", name, i)
		}
		have, same, err := l.table.Compare(ctx, stream, l.job.topic)
		if err != nil || same {
			if same && i > 1 {
				l.notes = append(l.notes, fmt.Sprintf("topic %s holds other rows: these are in %s", name, l.job.topic))
			}
			return have, err
		}
	}
}

// follow shows how the job goes, until it is over and its last version is decided on.
func (l *learner) follow(ctx context.Context, c *cluster, st jobs.Status) (jobs.Status, error) {
	b := newBar(l.a.err)
	defer b.done()
	next, job := int64(1000), st.Job
	err := c.follow(ctx, job, func(now jobs.Status) (bool, error) {
		st = now
		if st.State == tidemill.JobPaused || tidemill.JobOver(st.State) && st.State != tidemill.JobFinished {
			return false, fmt.Errorf("job %q is %s: %s", job, st.State, orElse(st.Reason, "nobody said why"))
		}
		if st.State == tidemill.JobFinished && !st.Judging {
			return true, nil
		}
		line := learnLine(st)
		if st.State == tidemill.JobFinished {
			line = "learned; the last version is being judged"
		}
		b.show(float64(st.Examples)/float64(max(1, l.table.Rows())), line)
		if b.w == nil && st.Examples >= next && st.State != tidemill.JobFinished {
			l.a.say("%s", line)
			for next <= st.Examples {
				next *= 4
			}
		}
		return false, nil
	})
	return st, err
}

// learnLine is how far a job is, beside what needs no model.
func learnLine(st jobs.Status) string {
	p := st.Progress
	s := fmt.Sprintf("%s rows: progressive loss %s, a constant's %s", count(st.Examples), number(p.Loss), number(p.PriorLoss))
	if p.Accuracy > 0 {
		s += fmt.Sprintf("; right %.1f %%, repeating the last label %.1f %%", 100*p.Accuracy, 100*p.NoChangeAccuracy)
	}
	return s
}

// jobFileName is where the job is written: beside the first file, under a name that is free or was ours.
func jobFileName(data, model string) string {
	dir := filepath.Dir(data)
	for i := 1; ; i++ {
		name := filepath.Join(dir, model+".job.yaml")
		if i > 1 {
			name = filepath.Join(dir, fmt.Sprintf("%s.job-%d.yaml", model, i))
		}
		was, err := readWhole(name, "a job file", upload.MaxJobBytes)
		if _, serr := os.Stat(name); serr != nil || err == nil && strings.HasPrefix(string(was), jobFileHead) {
			return name
		}
	}
}

const jobFileHead = "# Written by tidemill learn; it is written anew each time. To keep changes, save it under another name.\n"
