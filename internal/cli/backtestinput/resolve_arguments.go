package backtestinput

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/cli/joinfiles"
	"github.com/tidemill/tidemill/internal/cli/tableload"
	"github.com/tidemill/tidemill/internal/compute/foreign"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/model/exported"
	"github.com/tidemill/tidemill/internal/node/backtest"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/trainer/control"
)

// Options holds the arguments and flags of a backtest that name its jobs and rows.
type Options struct {
	// Args lists job files, names of jobs and model files. If Rows is empty, the last one may name the rows instead.
	Args   []string
	Rows   string   // file or topic with the rows
	Labels string   // file or topic with the labels of a label join
	Join   []string // values of --join
	Format string   // format of the rows file, if its name implies none or the wrong one
	Read   file.Options
	Import control.Import // settings for model files
	Stdin  io.Reader

	Target    connect.Target
	StreamURL string // if set, replaces the stream URL that Target finds
	Console   display.Console
}

// Resolve fills in cfg with the jobs and models to compare, and the sources of their rows. Unless it fails, the caller
// calls done after the backtest to close the connections.
func Resolve(ctx context.Context, o Options, cfg *backtest.Config) (done func(), err error) {
	in := &resolver{Options: o}
	if err := in.resolve(ctx, o.Args, cfg); err != nil {
		in.close()
		return nil, err
	}
	return in.close, nil
}

// resolver holds the connections of one call of Resolve. Each is opened when it is first needed.
type resolver struct {
	Options
	cluster      *connect.Cluster
	stream       source.Stream
	closers      []func()
	joinedExport *exported.File // a contender whose joins apply unless a statement has its own; may be nil
	exportedJob  *tidemill.Spec // the job of a contender that is an exported model; may be nil
}

func (in *resolver) close() {
	for _, f := range slices.Backward(in.closers) {
		f()
	}
}

// resolve fills in cfg with the jobs and models to compare, and the sources of their rows.
func (in *resolver) resolve(ctx context.Context, given []string, cfg *backtest.Config) error {
	rows := in.Rows
	if last := len(given) - 1; rows == "" && last > 0 {
		if isRows, err := in.lastArgIsRowSource(ctx, given[last]); err != nil {
			return err
		} else if isRows {
			given, rows = given[:last], given[last]
		}
	}
	var first, joined *backtest.Contender
	for i, name := range given {
		if slices.Contains(given[:i], name) {
			return tidemill.Invalid("%s is named twice", "name each job once; if it is the topic, name that in --rows", name)
		}
		c, err := in.contender(ctx, name)
		if err != nil {
			return err
		}
		if short := filepath.Base(name); !slices.ContainsFunc(given, func(other string) bool { return other != name && filepath.Base(other) == short }) {
			c.Name = short
		}
		cfg.Contenders = append(cfg.Contenders, c)
		if c.Stream == nil {
			continue
		}
		if first == nil {
			first = c
		} else if rows == "" && c.Stream.Topic != first.Stream.Topic {
			return tidemill.Invalid("%s reads topic %s, and %s reads topic %s", "name the file or topic to replay as the last argument", first.Name, first.Stream.Topic, c.Name, c.Stream.Topic)
		}
		if c.Join != nil && joined == nil {
			joined = c
		}
	}
	var err error
	switch label := in.Import.Label; {
	case first == nil && (rows == "" || label == "" && slices.ContainsFunc(cfg.Contenders, (*backtest.Contender).NeedsLabel)):
		return tidemill.Invalid("model files alone do not determine the rows and the label to replay", "add a file or topic as the last argument, and --label COLUMN")
	case first != nil && label != "":
		return tidemill.Invalid("--label applies only if every JOB is a model file; here they predict the label of %s", "leave it out", first.Name)
	case joined == nil && in.Labels != "":
		return tidemill.Invalid("--labels is for a statement with a label join, and no JOB is one", "leave it out")
	case first != nil && first.Stream.Kafka != nil && (rows == "" || rows == first.Stream.Topic && !input.IsFileArgument(rows)):
		cfg.Rows, cfg.Appended, err = in.kafkaTopicSource(ctx, first)
	case rows == "":
		cfg.Rows, cfg.Appended, err = in.streamTopicSource(ctx, first.Stream.Topic, first.MergeOrder())
	case in.namesFiles(ctx, rows):
		err = in.readEvents(ctx, rows, first, cfg)
	default:
		cfg.Rows, cfg.Appended, err = in.streamTopicSource(ctx, rows, first.MergeOrder())
	}
	if err == nil && joined != nil {
		cfg.Labels, err = in.labelsOf(ctx, joined.Name, joined.Join, cfg.Rows)
	}
	if err != nil {
		return err
	}
	return in.joinTables(ctx, cfg)
}

// joinTables reads the jobs' tables.
func (in *resolver) joinTables(ctx context.Context, cfg *backtest.Config) error {
	files, err := joinfiles.Parse(in.Join, &in.Read)
	if err != nil {
		return err
	}
	files.Stream, in.closers = in.openStream, append(in.closers, files.Close)
	var (
		statements []*sql.Rows
		specs      []*tidemill.Spec
		join       *joinfiles.Join
	)
	for _, c := range cfg.Contenders {
		if c.Pipe != nil {
			statements = append(statements, c.Pipe)
		}
		if s := c.SpecBeforeDefaults(); s != nil {
			specs = append(specs, s)
			files.EventTime = cmp.Or(cfg.Time, files.EventTime, s.Time.Column)
		}
	}
	if f := in.joinedExport; f != nil && len(statements) == 0 {
		join, err = files.ForModel(ctx, &f.Spec, lookup.ValueColumns(f.Spec.Stream.Lookups), cfg.Rows.Schema, joinfiles.TypesIn(f.Schema))
	} else {
		join, err = files.ForJobs(ctx, statements, specs, cfg.Rows)
	}
	if err == nil {
		err = files.Check(ctx, join, cfg.Rows)
	}
	if err != nil {
		return err
	}
	in.Console.NoteAll(files.Notes)
	cfg.Tables = join.Loaded()
	return nil
}

// isJobFile reports whether a file's name is that of a job file.
func isJobFile(name string) bool {
	return slices.Contains([]string{".yaml", ".yml", ".sql"}, strings.ToLower(filepath.Ext(name)))
}

// lastArgIsRowSource reports whether the last argument names the rows rather than another JOB. If a job and a topic have the same
// name, the name means the job.
func (in *resolver) lastArgIsRowSource(ctx context.Context, name string) (bool, error) {
	if !input.IsFileArgument(name) {
		text, err := in.fetchJobFile(ctx, name)
		if errors.Is(err, tidemill.ErrNotFound) || (err != nil && input.IsFolder(name)) {
			return true, nil
		}
		return sql.IsInsert(text), err // a pipe is named after the topic that it fills
	}
	if input.IsFolder(name) {
		return true, nil
	}
	if _, unknown := file.FormatFromExtension(name); isJobFile(name) || unknown != nil && in.Format == "" && !file.IsLog(name) {
		return false, nil
	}
	if ext := strings.ToLower(filepath.Ext(name)); ext != ".json" && ext != ".txt" && in.Format == "" {
		return true, nil
	}
	data, err := input.ReadForeignModel(name) // LightGBM and XGBoost files end in .txt and .json, as tables do
	if err == nil {
		_, err = foreign.Read(data)
	}
	return err != nil, nil
}

// namesFiles reports whether the argument for some rows names files, and not a topic.
func (in *resolver) namesFiles(ctx context.Context, name string) bool {
	return input.IsFileArgument(name) || in.Target.NamesFolder(ctx, in.StreamURL, name)
}

// readEvents sets the rows of cfg to those of a file. first is the first job, or nil if all contenders are model files.
func (in *resolver) readEvents(ctx context.Context, name string, first *backtest.Contender, cfg *backtest.Config) error {
	files := tableload.Config{Files: []string{name}, Read: in.Read, Label: in.Import.Label, Job: in.exportedJob, Joined: len(in.Join) > 0}
	files.Read.Format = file.Format(in.Format)
	if first != nil {
		files.Job = first.SpecBeforeDefaults()
	}
	table, err := in.readTable(ctx, files)
	if err != nil {
		return err
	}
	cfg.Rows = table.Set()
	if job := table.JobWithTime(); cfg.Rows.HasTimeOf(job) {
		cfg.InferredTime = job
	}
	return nil
}

// OpenLabels opens the labels that a join gives events, outside a backtest. Of the options it needs those that find the labels. The caller
// calls done after their last scan, also after an error.
func OpenLabels(ctx context.Context, o Options, j *backtest.Join, events rowset.Set) (_ *rowset.Labels, done func(), err error) {
	in := &resolver{Options: o}
	in.Read.Format = "" // --format describes the events
	labels, err := in.labelsOf(ctx, events.Name, j, events)
	if err != nil {
		return nil, in.close, err
	}
	return &rowset.Labels{Rows: labels, Join: j.LabelJoin}, in.close, nil
}

// labelsOf returns the rows from which a join takes the labels of events, and sets j.Topic. name is that of their owner in messages.
func (in *resolver) labelsOf(ctx context.Context, name string, j *backtest.Join, events rowset.Set) (rowset.Set, error) {
	switch {
	case in.Labels != "" && in.namesFiles(ctx, in.Labels):
		return in.readLabels(ctx)
	case in.Labels == "" && j.Labels == j.Rows:
		return events, nil
	}
	topic, err := in.openTopic(ctx, cmp.Or(in.Labels, j.Labels))
	if err != nil {
		return rowset.Set{}, fmt.Errorf("the labels of %s (--labels names a file with them): %w", name, err)
	}
	info, err := topic.Info(ctx)
	j.Topic = topic
	return rowset.OfTopic(topic, info, info.Next, tidemill.Spec{}), err
}

// readLabels returns the rows of the file in --labels.
func (in *resolver) readLabels(ctx context.Context) (rowset.Set, error) {
	files := tableload.Config{Files: []string{in.Labels}, Read: in.Read, KeepOrder: true}
	files.Read.Columns = nil // --schema describes the events
	table, err := in.readTable(ctx, files)
	if err != nil {
		return rowset.Set{}, err
	}
	return table.Set(), nil
}

// readTable reads files, and prints the notes on them.
func (in *resolver) readTable(ctx context.Context, files tableload.Config) (*tableload.Table, error) {
	table, err := tableload.Read(ctx, files)
	if err == nil {
		in.closers = append(in.closers, table.Close)
		in.Console.NoteAll(table.Notes)
	}
	return table, err
}

// kafkaTopicSource returns the rows of a job's topic in Kafka.
func (in *resolver) kafkaTopicSource(ctx context.Context, job *backtest.Contender) (rowset.Set, backtest.AppendCounter, error) {
	topic, disconnect, err := in.Target.OpenKafkaTopic(ctx, in.Console, job.SpecBeforeDefaults())
	if err != nil {
		return rowset.Set{}, nil, err
	}
	in.closers = append(in.closers, disconnect)
	return backtest.TopicSource(ctx, topic, job.MergeOrder())
}

// streamTopicSource returns the rows of a topic in the cluster's stream. order is as for backtest.TopicSource.
func (in *resolver) streamTopicSource(ctx context.Context, name string, order tidemill.Spec) (rowset.Set, backtest.AppendCounter, error) {
	topic, err := in.openTopic(ctx, name)
	if err != nil {
		return rowset.Set{}, nil, err
	}
	return backtest.TopicSource(ctx, topic, order)
}

// openTopic opens a topic in the cluster's stream.
func (in *resolver) openTopic(ctx context.Context, name string) (source.Topic, error) {
	stream, err := in.openStream(ctx)
	if err != nil {
		return nil, fmt.Errorf("read topic %s (to replay a file, name it as the last argument): %w", name, err)
	}
	topic, err := stream.Open(ctx, name)
	if errors.Is(err, tidemill.ErrNotFound) {
		return nil, &tidemill.InputError{What: err.Error(), Remedy: "name a file or a topic with labelled rows"}
	}
	if err != nil {
		return nil, err
	}
	in.closers = append(in.closers, func() { _ = topic.Close() })
	return topic, nil
}

// openStream returns the cluster's stream.
func (in *resolver) openStream(ctx context.Context) (source.Stream, error) {
	if in.stream == nil {
		stream, disconnect, err := in.Target.OpenStream(ctx, in.StreamURL)
		if err != nil {
			return nil, err
		}
		in.stream, in.closers = stream, append(in.closers, disconnect)
	}
	return in.stream, nil
}
