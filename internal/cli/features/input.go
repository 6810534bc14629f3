package features

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/cli/jobfile"
	"github.com/tidemill/tidemill/internal/cli/joinfiles"
	"github.com/tidemill/tidemill/internal/cli/tableload"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/updates"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/input/zerofill"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/node/backtest"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// jobInput is the file or the topic that "tidemill features" reads. Its rows can be scanned repeatedly, either all together or by
// partition. A file has exactly one partition. The caller must call close.
type jobInput struct {
	// The embedded Set scans all rows of the input, one partition after another.
	rowset.Set
	partitions []partition
	topic      source.Topic       // the topic that is read; nil if the input is a file
	topicInfo  source.Info        // the topic's schema and offsets when it was opened
	join       *joinfiles.Join    // adds the columns of joined tables; nil if the job joins no table
	labeller   *backtest.Labeller // adds the label of a label join; nil if the rows need none
	userNotes  []string           // notes for the user on how the file was read and sorted
	close      func()
}

// A partition is a sequence of rows over which windowed aggregates are computed, independently of other partitions.
type partition struct {
	rowset.Set
	oldestRowsDeleted bool // whether the topic no longer holds the partition's first rows
	// rowIndexesInFile[i] is the index in the input file of the i-th row of a scan. It is used to put the output back into file order,
	// and is nil if that is not needed.
	rowIndexesInFile rowset.Order
	// describeRowPosition returns the position of a row for use in messages. row is its index in the current batch of a scan, and
	// before is the number of rows in the earlier batches.
	describeRowPosition func(before, row int64) string
}

// openInput opens the file or topic in o.Input. statement is nil unless the job is a statement with a pipe. By default such a job reads
// the pipe's input. One with a label join reads the pipe's own topic instead, once the statement has been submitted.
func openInput(ctx context.Context, o *Options, statement *sql.Rows, doc *spec.Document) (*jobInput, error) {
	if _, err := file.FormatFromExtension(o.Input); err == nil || o.Read.Format != "" || strings.ContainsAny(o.Input, `/\*`) || file.IsLog(o.Input) {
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

// withJoins returns rows of the input with the columns of joined tables, and with the joined label.
func (l *jobInput) withJoins(rows rowset.Set) rowset.Set {
	rows = l.join.Rows(rows)
	if l.labeller == nil {
		return rows
	}
	return rows.Map(l.labeller.Schema, l.labeller.Apply)
}

// openFileRows reads o.Input as one partition, in the order in which a job reads it.
func openFileRows(ctx context.Context, o *Options, doc *spec.Document) (*jobInput, error) {
	if err := input.CheckNotInput(o.Output, o.Input); err != nil {
		return nil, err
	}
	s := doc.Spec
	orderMatters := doc.Open() || mayGetSeries(doc) || zerofill.Wanted(s) || (windowed.KeepsStatePerKey(s) && s.Time.Column != "")
	cfg := tableload.Config{Files: []string{o.Input}, Read: o.Read, Job: s, Joined: len(o.Join) > 0, KeepOrder: !orderMatters}
	cfg.Read.Names = jobfile.Columns(s)
	table, err := tableload.Read(ctx, cfg)
	if err != nil {
		return nil, err
	}
	if orderMatters {
		if err := table.SortByTime(ctx); err != nil {
			table.Close()
			return nil, err
		}
	}
	all := partition{Set: table.Set(), rowIndexesInFile: table.Places(), describeRowPosition: func(before, row int64) string {
		at := int(before + row)
		if places := table.Places(); places != nil {
			at = places[at]
		}
		return fmt.Sprintf("row %d", at+1)
	}}
	return &jobInput{Set: all.Set, partitions: []partition{all}, userNotes: table.Notes, close: table.Close}, nil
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
	if err != nil {
		t.Close()
		disconnect()
		return nil, err
	}
	// Warn if the topic's rows are out of time order. An error is ignored here, because reading the rows reports it again.
	if disorder, err := merged.TimeDisorderNote(ctx, doc.Spec, t, info); err == nil && disorder != "" {
		con.Notef("%s", disorder)
	}
	l := &jobInput{topic: t, topicInfo: info, close: func() { t.Close(); disconnect() }}
	l.Set = rowset.Set{Name: name, Schema: info.Schema, Scan: func(ctx context.Context, f rowset.Visitor) (err error) {
		for p := 0; p < info.Partitions && err == nil; p++ {
			err = l.topicPartition(p).Scan(ctx, f)
		}
		return err
	}}
	for p := range info.Partitions {
		l.partitions = append(l.partitions, l.topicPartition(p))
	}
	return l, nil
}

func describeOffset(p int, offset int64) string {
	return fmt.Sprintf("offset %d of partition %d", offset, p)
}

// topicPartition returns partition p of the topic.
func (l *jobInput) topicPartition(p int) partition {
	var current tidemill.Batch
	scan := func(ctx context.Context, f rowset.Visitor) error {
		for b, err := range source.Scan(ctx, l.topic, p, tidemill.Range{First: l.topicInfo.First[p], Next: l.topicInfo.Next[p]}, input.ChunkRows) {
			if err == nil && b.Rows.NumRows() > 0 {
				current = b
				err = f(b.Rows)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
	place := func(_, row int64) string { return describeOffset(p, current.Offset(int(row))) }
	return partition{Set: rowset.Set{Name: l.Name, Schema: l.topicInfo.Schema, Scan: scan}, oldestRowsDeleted: l.topicInfo.First[p] > 0, describeRowPosition: place}
}

// mergedPartitions returns all rows of the topic, in the order in which a job reads them.
func (l *jobInput) mergedPartitions(s tidemill.Spec) partition {
	var (
		current tidemill.Batch
		span    order.Span
	)
	scan := func(ctx context.Context, f rowset.Visitor) (err error) {
		if s.Train.OrderBy, err = merged.Column(ctx, &s, l.topic, l.topicInfo); err != nil {
			return err
		}
		return merged.Scan(ctx, l.topic, l.topicInfo, &s, l.topicInfo.First, l.topicInfo.Next, func(b tidemill.Batch, of order.Span) (bool, error) {
			defer b.Rows.Release()
			current, span = b, of
			return true, f(b.Rows)
		})
	}
	place := func(_, row int64) string {
		for p, offset := range span.Locate([]int64{current.Offset(int(row))}) {
			return describeOffset(p, offset)
		}
		return ""
	}
	return partition{Set: rowset.Set{Name: l.Name, Schema: l.topicInfo.Schema, Scan: scan}, oldestRowsDeleted: l.topicInfo.First.Rows() > 0, describeRowPosition: place}
}

// preparePartitions makes the input yield the same rows that the job would train on. It merges the partitions by time if the job does, and
// adds the columns of joined tables. If the job fills gaps in time series (the setting series.missing), it inserts a row with the label 0
// for each missing time step.
func (l *jobInput) preparePartitions(s *tidemill.Spec) error {
	if len(l.partitions) > 1 && windowed.KeepsStatePerKey(s) && merged.UsesTimeOrder(s) {
		l.partitions = []partition{l.mergedPartitions(*s)}
	}
	for p := range l.partitions {
		l.partitions[p].Set = l.withJoins(l.partitions[p].Set)
	}
	if !zerofill.Wanted(s) {
		return nil
	}
	if len(l.partitions) > 1 {
		return tidemill.Invalid("series.missing needs the partitions of topic %s in one order", "leave out train.order", l.Name)
	}
	all := &l.partitions[0]
	notef := func(format string, args ...any) { l.userNotes = append(l.userNotes, fmt.Sprintf(format, args...)) }
	all.Set, all.rowIndexesInFile = all.WithZeroRows(zerofill.DefinitionOf(s), l.join.ForZeroRows(), notef), nil
	l.Schema = all.Schema
	all.describeRowPosition = func(before, row int64) string { return fmt.Sprintf("row %d, counting the rows of 0", before+row+1) }
	return nil
}

// sampler returns a function that samples the joined rows. The sample of a file is its first rows. The sample of a topic
// comes from several positions if spread is true, and from its first rows otherwise.
func (l *jobInput) sampler(ctx context.Context, spread bool) updates.SampleFunc {
	return func(most int64, give func(arrow.RecordBatch)) error {
		if l.topic == nil {
			return l.Head(most).Scan(ctx, func(rows arrow.RecordBatch) error {
				give(rows)
				return nil
			})
		}
		var readErr, joinErr error
		join := func(rows arrow.RecordBatch) {
			err := l.withJoins(rowset.OfBatch(l.Name, rows)).Scan(ctx, func(joined arrow.RecordBatch) error {
				give(joined)
				return nil
			})
			joinErr = cmp.Or(joinErr, err)
		}
		if spread {
			readErr = source.SampleRows(ctx, l.topic, l.topicInfo, most, func(_ int, rows arrow.RecordBatch) { join(rows) })
		} else {
			readErr = updates.TopicSampler(ctx, l.topic, l.topicInfo)(most, join)
		}
		return cmp.Or(readErr, joinErr)
	}
}
