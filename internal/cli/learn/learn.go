package learn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/cli/jobfile"
	"github.com/tidemill/tidemill/internal/cli/joinfiles"
	"github.com/tidemill/tidemill/internal/cli/start"
	"github.com/tidemill/tidemill/internal/cli/tableload"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/jobs"
)

// Options describes a table to learn from, and the node to learn on.
type Options struct {
	// Table holds the files and the settings for reading them. Run sets its job from Job.
	Table tableload.Config
	// Job holds the label and the optional settings. Run chooses its topic, and its model name if that is empty.
	Job jobfile.JobFromFlags
	// Join holds the values of --join.
	Join []string
	// NoJobFile suppresses the job file that is otherwise written next to the first input file.
	NoJobFile bool
	// Output names the table to which a job without a label writes the rows with their scores; "" for none.
	Output     string
	NewParquet input.NewParquetWriterFunc
	// Examples makes Run wait until the champion answers, and fill in Result.Example.
	Examples bool

	Target    connect.Target
	StreamURL string // if set, replaces the stream URL that Target finds
	// Node configures the node that Run starts if none is running. Run sets its data directory and TLS files from Target.
	Node start.Options
	// Exit stops that node after training. Otherwise it serves until the context ends.
	Exit bool

	Console display.Console
}

// learnRun is the state of one call of Run.
type learnRun struct {
	Options
	report func(*Result) error
	table  *tableload.Table
	files  *joinfiles.Files
	join   *joinfiles.Join // nil without --join
	stored []string        // the topics that hold the rows of this run
	task   string          // Job.Task, or else the task inferred from the label's values
	notes  []string
	watch  *stopwatch
	output *input.OutputTable // nil without Options.Output, and once the table is closed

	embedded       bool  // whether the node runs in this process
	submitted      bool  // whether this call started the job, rather than finding it running
	ignoresDetails bool  // whether --ignore names a column of a table that is aggregated
	named          bool  // whether the user chose the model's name
	earlierRows    int64 // number of rows from other tables that the model was trained on in earlier runs
	// earlierCounts is the version that a job without a label continues from, with other rows; nil for other jobs.
	earlierCounts *predict.Model

	observers sync.Map    // the *scan.Observer of each job without a label on the embedded node
	hasResult atomic.Bool // whether the observers are no longer needed
}

// Run trains a model on a table, and calls report once the gate has decided on the last version. If Run had to start a node, it then
// keeps serving until ctx ends, unless o.Exit is set.
func Run(ctx context.Context, o Options, report func(*Result) error) error {
	if o.Job.FillsZeros() {
		o.Job.Task = cmp.Or(o.Job.Task, tidemill.Regression)
	}
	o.Table.Read.Names = slices.Concat([]string{o.Job.Label}, o.Job.Ignore, o.Job.By)
	if !o.Job.NeedsLabel() {
		o.Table.Read.Names, o.Job.Delay = o.Table.Read.Names[1:], jobfile.LabelDelayFlag{}
	}
	if o.Job.Time != "" {
		o.Table.Read.Names = append(o.Table.Read.Names, o.Job.Time)
	}
	o.Table.Job, o.Table.Joined = o.Job.Spec(), len(o.Join) > 0
	l := &learnRun{Options: o, report: report, watch: newStopwatch()}
	if err := l.createScoreTable(); err != nil {
		return err
	}
	return l.closeScoreTable(l.run(ctx))
}

// run reads and checks the table, finds or starts a node, and trains on it.
func (l *learnRun) run(ctx context.Context) error {
	files, err := joinfiles.Parse(l.Join, &l.Table.Read)
	if err != nil {
		return err
	}
	defer files.Close()
	files.EventTime = l.Job.Time
	b := l.Console.NewBar()
	l.Table.Progress = func(n int64) { b.Show(-1, fmt.Sprintf("reading: %s rows", display.Count(n))) }
	l.Table.DataDir = connect.DataDir(l.Target.DataDir)
	table, err := tableload.Open(ctx, l.Table)
	b.Done()
	if err != nil {
		return err
	}
	defer table.Close()
	l.Job.Zone = cmp.Or(l.Job.Zone, table.Zone)
	l.table, l.files, l.notes = table, files, append(l.notes, table.Notes...)
	if err := l.readJoins(ctx); err != nil {
		return err
	}
	if err := l.checkInputs(); err != nil {
		return err
	}
	l.watch.end(stageRead)
	if l.isNodeRunning(ctx) {
		return l.loadAndTrain(ctx)
	}
	return l.trainOnEmbeddedNode(ctx)
}

// loadAndTrain stores the table on the running node, trains the model and reports the result.
func (l *learnRun) loadAndTrain(ctx context.Context) error {
	c, err := l.Target.Connect()
	if err != nil {
		return err
	}
	defer c.Close()
	c.WaitsOutStalls = true
	if _, err := connect.CallWithRetry(ctx, c, c.Jobs.List); err != nil { // wait until the cluster has elected a leading trainer
		return err
	}
	stream, closeStream, err := l.Target.OpenStreamForWriting(ctx, l.StreamURL)
	if err != nil {
		return err
	}
	defer closeStream()
	l.watch.end(stageStart)
	have, err := l.chooseTopic(ctx, stream)
	if err != nil {
		return err
	}
	topics, err := stream.Topics(ctx)
	if err != nil {
		return err
	}
	if err := l.storeJoinedTables(ctx, stream); err != nil {
		return err
	}
	if err := l.settleJoins(ctx, c, have); err != nil {
		return err
	}
	b := l.Console.NewBar()
	l.stored = append(l.stored, l.Job.Topic)
	err = l.table.Put(ctx, stream, l.Job.Topic, have, func(p produce.Progress) {
		b.Show(-1, fmt.Sprintf("storing: %s rows", display.Count(have+p.Rows+p.Skipped)))
	})
	b.Done()
	if err == nil && l.join != nil {
		err = l.runJoinPipe(ctx, c, have, topics)
	}
	if err != nil {
		return err
	}
	l.watch.end(stageStore)
	began := time.Now()
	st, before, err := l.submitOrReuse(ctx, c, stream, have)
	if errors.Is(err, tidemill.ErrInvalid) {
		l.deleteNewTopics(ctx, c, stream, topics)
	}
	if err != nil {
		return err
	}
	l.watch.end(stageChoose)
	if st, err = l.followJobProgress(ctx, c, st); err != nil {
		if ctx.Err() != nil && l.submitted && !l.embedded { // the job on an embedded node stops with the node
			l.stopJob(ctx, c, st.Job)
		}
		return err
	}
	l.watch.end(stageGate)
	r, err := l.result(ctx, c, st, float64(st.Examples-before)/time.Since(began).Seconds())
	if err != nil {
		return err
	}
	return l.report(r)
}

// stopJob ends the job of an interrupted command with a last snapshot, from which the same command continues.
func (l *learnRun) stopJob(ctx context.Context, c *connect.Cluster, job string) {
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), connect.ReadyTimeout)
	defer stop()
	if _, err := c.Jobs.Finish(ctx, job); err != nil && !errors.Is(err, tidemill.ErrInvalid) { // ErrInvalid means that the job has already ended
		l.Console.Notef("job %s may still be training (%v); end it with: tidemill job %s cancel", job, err, job)
		return
	}
	l.Console.Notef("job %s is stopped; its progress is saved, and the same command continues it", job)
}

// chooseTopic selects a topic that is new or holds a prefix of the table, and returns the number of rows that it already
// holds. If the topic named after the table holds other rows, it appends a number to the name.
func (l *learnRun) chooseTopic(ctx context.Context, stream source.Stream) (have int64, err error) {
	name := joinfiles.TopicName(l.table.Origin())
	if l.named = l.Job.Model != ""; !l.named {
		l.Job.Model = name
	} else {
		name = jobfile.Name(l.Job.Model)
	}
	changed, err := l.table.KeepTypesOfTopic(ctx, stream, name)
	if changed && err == nil {
		l.notes = append(l.notes, fmt.Sprintf("the log's columns keep the types that they have in topic %s; to infer them again, give a new name with --model", name))
		l.files.Notes = nil
		l.join, err = l.files.Infer(ctx, l.table.Set(), l.Job.Spec())
	}
	if err != nil {
		return 0, err
	}
	for i := 1; ; i++ {
		l.Job.Topic = numbered(name, i)
		have, same, err := l.table.Compare(ctx, stream, l.Job.Topic)
		if err != nil || same {
			if same && i > 1 {
				l.notes = append(l.notes, fmt.Sprintf("topic %s holds other rows, so this table is stored in %s", name, l.Job.Topic))
			}
			return have, err
		}
	}
}

// followJobProgress shows a job's progress until it has finished and the gate has decided on its last version.
func (l *learnRun) followJobProgress(ctx context.Context, c *connect.Cluster, st jobs.Status) (jobs.Status, error) {
	b := l.Console.NewBar()
	defer b.Done()
	next, job := int64(1000), st.Job
	err := c.Follow(ctx, job, func(now jobs.Status) (bool, error) {
		st = now
		if st.State == tidemill.JobPaused || tidemill.JobOver(st.State) && st.State != tidemill.JobFinished {
			return false, fmt.Errorf("job %q is %s: %s", job, st.State, cmp.Or(st.Reason, "no reason was recorded"))
		}
		if st.State == tidemill.JobFinished {
			l.watch.end(stageTrain)
		}
		if st.State == tidemill.JobFinished && !st.Judging {
			return true, nil
		}
		line := progressLine(st)
		if st.State == tidemill.JobFinished {
			line = "training has finished; the gate is evaluating the last version"
		}
		b.Show(float64(st.Examples)/float64(max(1, l.table.Rows())), line)
		if l.Console.Terminal == nil && st.Examples >= next && st.State != tidemill.JobFinished {
			l.Console.Notef("%s", line)
			for next <= st.Examples {
				next *= 4
			}
		}
		return false, nil
	})
	return st, err
}

// progressLine formats a job's progressive loss and accuracy next to their baselines.
func progressLine(st jobs.Status) string {
	if st.Alerts != nil {
		return fmt.Sprintf("%s rows: alerts %s", display.Count(st.Examples), st.Alerts)
	}
	p, u := st.Progress, numtext.LossUnit{Regression: st.Regression}
	s := fmt.Sprintf("%s rows: progressive %s %s, baseline %s", display.Count(st.Examples), u.Name(), display.Number(u.LossForDisplay(p.Loss)), display.Number(u.LossForDisplay(p.BaselineLoss)))
	if p.Accuracy > 0 {
		s += fmt.Sprintf("; accuracy %.1f %%, repeating the last label %.1f %%", 100*p.Accuracy, 100*p.NoChangeAccuracy)
	}
	return s
}
