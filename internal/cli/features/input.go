package features

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/cli/jobfile"
	"github.com/tidemill/tidemill/internal/cli/tableload"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/updates"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/input/zerofill"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// jobInput is the file or the topic that "tidemill features" reads. The caller must call close.
type jobInput struct {
	// The embedded Set has the rows of a file in the job's order. It has those of a topic by partition, unless orderAs merges them.
	rowset.Set
	places    rowset.Order // the position in the file of each row; nil if the rows keep their order
	topic     source.Topic // the topic that is read; nil if the input is a file
	topicInfo source.Info  // the topic's schema and offsets when it was opened
	merged    *rowset.Set  // the topic's rows in the job's order; nil if they are read by partition
	notes     []string     // notes for the user on how the file was read and sorted
	closers   []func()
}

func (l *jobInput) close() {
	for _, f := range slices.Backward(l.closers) {
		f()
	}
}

// openInput opens the file or topic in o.Input. statement is nil unless the job is a statement with a pipe. By default such a job reads
// the pipe's input. One with a label join reads the pipe's own topic instead, once the statement has been submitted.
func openInput(ctx context.Context, o *Options, statement *sql.Rows, doc *spec.Document) (*jobInput, error) {
	if isFile(o.Input, o.Read.Format) || o.Target.NamesFolder(ctx, o.StreamURL, o.Input) {
		return openFileRows(ctx, o, doc)
	}
	name := o.Input
	if statement != nil && name == "" {
		if events, err := statement.EventInputSpec(); err == nil && events.Stream.Kafka == nil {
			name = statement.Topic
		}
		if statement.Label != "" && o.Labels == "" {
			if l, err := openTopicRows(ctx, o.Console, &o.Target, o.StreamURL, "", doc); !errors.Is(err, tidemill.ErrNotFound) {
				return l, err
			}
		}
	}
	return openTopicRows(ctx, o.Console, &o.Target, o.StreamURL, name, doc)
}

// isFile reports whether an argument names a file, and not a topic.
func isFile(name string, format file.Format) bool {
	_, err := file.FormatFromExtension(name)
	return err == nil || format != "" || strings.ContainsAny(name, `/\*`) || file.IsLog(name)
}

// readFile reads a table, and puts it in the order in which its job reads it unless cfg.KeepOrder is set.
func readFile(ctx context.Context, cfg tableload.Config) (*tableload.Table, error) {
	table, err := tableload.Read(ctx, cfg)
	if err != nil || cfg.KeepOrder {
		return table, err
	}
	(&spec.Document{Spec: cfg.Job}).SeparateWindowNames(table.Set().Schema) // this may change the time column
	if err := table.SortByTime(ctx); err != nil {
		table.Close()
		return nil, err
	}
	return table, nil
}

// openFileRows reads o.Input in the order in which a job reads it.
func openFileRows(ctx context.Context, o *Options, doc *spec.Document) (*jobInput, error) {
	if err := input.CheckNotInput(o.Output, o.Input); err != nil {
		return nil, err
	}
	s := doc.Spec
	orderMatters := doc.Open() || mayGetSeries(doc) || zerofill.Wanted(s) || (windowed.KeepsStatePerKey(s) && s.Time.Column != "")
	cfg := tableload.Config{Files: []string{o.Input}, Read: o.Read, Job: s, Joined: len(o.Join) > 0, KeepOrder: !orderMatters}
	cfg.Read.Names = jobfile.Columns(s)
	table, err := readFile(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return &jobInput{Set: table.Set(), places: table.Places(), notes: table.Notes, closers: []func(){table.Close}}, nil
}

// openTopicRows opens the rows that a topic holds now. An empty name means the job's own topic, which may be in Kafka.
func openTopicRows(ctx context.Context, con display.Console, p *connect.Target, url, name string, doc *spec.Document) (*jobInput, error) {
	var (
		t          source.Topic
		disconnect func()
		err        error
	)
	if name = cmp.Or(name, doc.Spec.Stream.Topic); doc.Spec.Stream.Kafka != nil && name == doc.Spec.Stream.Topic {
		t, disconnect, err = p.OpenKafkaTopic(ctx, con, doc.Spec)
	} else {
		var stream source.Stream
		if stream, disconnect, err = p.OpenStream(ctx, url); err == nil {
			if t, err = stream.Open(ctx, name); err != nil {
				disconnect()
			}
		}
	}
	if err != nil {
		return nil, err
	}
	info, err := t.Info(ctx)
	if err == nil {
		err = merged.CheckTimeOrder(ctx, doc.Spec, t, info, nil)
	}
	if err != nil {
		t.Close()
		disconnect()
		return nil, err
	}
	l := &jobInput{topic: t, topicInfo: info, closers: []func(){disconnect, func() { t.Close() }}}
	l.Set = rowset.Set{Name: name, Schema: info.Schema, Scan: l.scanTopic}
	return l, nil
}

// scanTopic calls f with all rows of the topic.
func (l *jobInput) scanTopic(ctx context.Context, f rowset.Visitor) error {
	if l.merged != nil {
		return l.merged.Scan(ctx, f)
	}
	for p := range l.topicInfo.Partitions {
		stored := tidemill.Range{First: l.topicInfo.First[p], Next: l.topicInfo.Next[p]}
		for b, err := range source.Scan(ctx, l.topic, p, stored, input.ChunkRows) {
			if err == nil && b.Rows.NumRows() > 0 {
				err = f(b.Rows)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// orderAs merges the partitions of the topic for later scans, if a job does so and its values depend on the order.
func (l *jobInput) orderAs(s *tidemill.Spec) error {
	switch {
	case l.topicInfo.Partitions <= 1:
	case windowed.KeepsStatePerKey(s), zerofill.Wanted(s) && merged.UsesTimeOrder(s):
		l.merged = new(rowset.OfTopic(l.topic, l.topicInfo, l.topicInfo.Next, *s))
	case zerofill.Wanted(s):
		return tidemill.Invalid("series.missing needs the partitions of topic %s in one order", "leave out train.order", l.Name)
	}
	return nil
}

// A sampleSource holds the rows from which a job is completed.
type sampleSource struct {
	rowset.Set
	topic     source.Topic // a topic with the same rows; nil if there is none
	topicInfo source.Info
}

// sample returns the sampleSource for the input's rows after their joins. isJoined is true if there are any joins.
func (l *jobInput) sample(rows rowset.Set, isJoined bool) *sampleSource {
	if isJoined {
		return &sampleSource{Set: rows}
	}
	return &sampleSource{rows, l.topic, l.topicInfo}
}

// sampler returns a function that samples the first rows. If spread is true, the sample of a topic comes from several positions.
func (s *sampleSource) sampler(ctx context.Context, spread bool) updates.SampleFunc {
	return func(most int64, give func(arrow.RecordBatch)) error {
		switch {
		case s.topic == nil:
			return s.Head(most).Scan(ctx, func(rows arrow.RecordBatch) error {
				give(rows)
				return nil
			})
		case spread:
			return source.SampleRows(ctx, s.topic, s.topicInfo, most, func(_ int, rows arrow.RecordBatch) { give(rows) })
		}
		return updates.TopicSampler(ctx, s.topic, s.topicInfo)(most, give)
	}
}
