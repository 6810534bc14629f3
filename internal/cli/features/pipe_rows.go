package features

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/cli/jobfile"
	"github.com/tidemill/tidemill/internal/cli/joinfiles"
	"github.com/tidemill/tidemill/internal/cli/tableload"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/worker/pipe"
)

// writePipeRows writes the rows that a statement with INSERT INTO would append. It runs the pipe itself, so the two cannot differ.
func writePipeRows(ctx context.Context, o *Options, text []byte, format file.Format) (*Result, error) {
	statement, err := sql.TranslatePipe(text, o.Job)
	if err != nil {
		return nil, err
	}
	disconnect := func() {}
	defer func() { disconnect() }()
	stream := newScratchStream(sync.OnceValues(func() (source.Stream, error) {
		cluster, done, err := o.Target.OpenStream(ctx, o.StreamURL)
		if err == nil {
			disconnect = done
		}
		return cluster, err
	}))
	defer stream.Close()
	in := pipeInputs{Options: o, statement: statement, stream: stream}
	if err := in.open(ctx); err != nil {
		return nil, err
	}
	status, notes, err := pipe.Preview(ctx, stream, text, o.Job)
	if err != nil {
		return nil, err
	}
	target, err := stream.Open(ctx, statement.Into)
	if err != nil {
		return nil, err
	}
	info, err := target.Info(ctx)
	if err != nil {
		return nil, err
	}
	out := &Result{Output: o.Output, Made: []string{}, NotNumbers: status.NotNumbers}
	for _, item := range statement.Items {
		if item.Column == "" {
			out.Made = append(out.Made, item.Name)
		}
	}
	if out.Rows, err = writeTable(ctx, o, format, rowset.OfTopic(target, info, info.Next, tidemill.Spec{})); err != nil {
		return nil, err
	}
	maps.Copy(status.LeftOut, status.Skipped)
	out.complete(&rowset.Report{Counts: rowset.Counts{LeftOut: status.LeftOut, OddLabels: status.Odd}, Notes: slices.Concat(in.notes, notes)})
	return out, nil
}

// pipeInputs puts the files and topics of the command line in the place of those that a statement names.
type pipeInputs struct {
	*Options
	statement *sql.Pipe
	stream    *scratchStream
	notes     []string
}

func (in *pipeInputs) open(ctx context.Context) error {
	doc, err := in.statement.Parse()
	if err != nil {
		return err
	}
	job, items := *doc.Spec, in.statement.Items
	job.Label = tidemill.LabelSpec{}
	if at := slices.IndexFunc(items, func(it sql.PipeSelectItem) bool { return it.Model != "" }); at >= 0 {
		return in.statement.ErrorAtSelectItem(at, "features does not run PREDICT", "leave it out, or submit the statement")
	}
	if job.Stream.Kafka != nil {
		return tidemill.Invalid("features does not run a pipe that reads Kafka", "leave out stream.kafka and name a file, or submit the statement")
	}
	in.stream.local[in.statement.Into] = true
	events := tableload.Config{Read: in.Read, Job: &job, Joined: len(in.Join) > 0}
	events.Read.Names = jobfile.Columns(&job)
	if err := in.replace(ctx, job.Stream.Topic, in.Input, events); err != nil {
		return err
	}
	if err := in.openLabels(ctx, &job); err != nil {
		return err
	}
	return in.openTables(ctx)
}

// openLabels puts the value of --labels in the place of the label topic.
func (in *pipeInputs) openLabels(ctx context.Context, job *tidemill.Spec) error {
	at := slices.IndexFunc(in.statement.Items, func(it sql.PipeSelectItem) bool { return it.Later != nil })
	switch {
	case in.Labels == "":
		return nil
	case at < 0:
		return errNoLabelJoin(in.Job)
	}
	join := in.statement.Items[at].Later
	labels := tableload.Config{Read: in.Read, Job: &tidemill.Spec{Time: job.Time}}
	labels.Job.Time.Column, labels.Read.Format, labels.Read.Columns = join.Time, "", nil // --format and --schema describe the events
	return in.replace(ctx, join.Topic, in.Labels, labels)
}

// openTables puts the files of --join in the place of the joined topics.
func (in *pipeInputs) openTables(ctx context.Context) error {
	files, err := joinfiles.Parse(in.Join, &in.Read)
	if err != nil {
		return err
	}
	defer files.Close()
	tables, err := files.ByTopic(ctx, in.statement)
	for topic, table := range tables {
		if err := in.put(ctx, topic, table); err != nil {
			return err
		}
	}
	in.notes = append(in.notes, files.Notes...)
	return err
}

// replace makes the pipe read a given file or topic in the place of one of its topics. given may be "".
func (in *pipeInputs) replace(ctx context.Context, topic, given string, cfg tableload.Config) error {
	if !isFile(given, cfg.Read.Format) && !in.Target.NamesFolder(ctx, in.StreamURL, given) {
		in.stream.aliases[topic] = given
		return nil
	}
	if err := input.CheckNotInput(in.Output, given); err != nil {
		return err
	}
	cfg.Files, cfg.KeepOrder = []string{given}, cfg.Job.Time.Column == ""
	table, err := readFile(ctx, cfg)
	if err != nil {
		return err
	}
	defer table.Close()
	in.notes = append(in.notes, table.Notes...)
	return in.put(ctx, topic, table)
}

// put copies a table to a local topic.
func (in *pipeInputs) put(ctx context.Context, topic string, table *tableload.Table) error {
	if in.stream.local[topic] {
		return tidemill.Invalid("the statement reads or fills topic %s in two places, and one file must stand for both", "name its file only once", topic)
	}
	in.stream.local[topic] = true
	if _, err := in.stream.Create(ctx, topic, 1, table.Schema()); err != nil {
		return err
	}
	return table.Put(ctx, in.stream, topic, 0, nil)
}
