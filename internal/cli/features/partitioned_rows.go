package features

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/cli/jobfile"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/input/updates"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// partitionedRows is a fixed set of rows from a topic or a file, in ordered partitions.
type partitionedRows struct {
	name       string
	topic      source.Topic // nil for a file
	schema     *arrow.Schema
	partitions int
	grown      bool   // whether the topic once had fewer partitions
	truncated  []bool // whether the oldest rows were deleted, indexed by partition
	// read calls f with batches from the start of partition p, up to the given total number of rows. With each batch, f
	// receives the offset of its first row.
	read func(ctx context.Context, p int, most int64, f func(first int64, rows arrow.RecordBatch) error) error
	// sample passes rows from several places to f, and first passes the first rows. most limits their number.
	sample, first updates.SampleFunc
	place         func(p int, offset int64) string // describes a row's position for messages
	close         func()
	// orderFor puts the rows into the order in which a job reads them. It is called once, before read.
	orderFor func(*tidemill.Spec)
}

// openFileRows opens a file as a log with one partition. It fails if output names the same file.
func openFileRows(ctx context.Context, name, output string, s *tidemill.Spec, opts file.Options) (*partitionedRows, error) {
	if err := input.Check([]string{name}); err != nil {
		return nil, err
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, input.WrapFileError(name, err)
	}
	in, err := f.Stat()
	if out, oerr := os.Stat(output); err == nil && oerr == nil && os.SameFile(in, out) {
		err = tidemill.Invalid("--output is the file that is read", "give the table another name")
	}
	var rs file.Rows
	if err == nil {
		opts.Names = jobfile.Columns(s)
		rs, err = file.OpenRows(name, f, opts)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	head := func(most int64, give func(arrow.RecordBatch)) error {
		if !in.Mode().IsRegular() {
			return nil // a pipe can be read only once
		}
		again, err := os.Open(name)
		if err != nil {
			return input.WrapFileError(name, err)
		}
		defer again.Close()
		rs, err := file.OpenRows(name, again, opts)
		if err != nil {
			return err
		}
		defer rs.Close()
		return readRows(ctx, rs, most, func(_ int64, rows arrow.RecordBatch) error {
			give(rows)
			return nil
		})
	}
	return &partitionedRows{
		name: name, schema: rs.Schema(), partitions: 1, truncated: make([]bool, 1), sample: head, first: head,
		read: func(ctx context.Context, _ int, most int64, give func(int64, arrow.RecordBatch) error) error {
			return readRows(ctx, rs, most, give)
		},
		place:    func(_ int, offset int64) string { return fmt.Sprintf("row %d", offset+1) },
		close:    func() { rs.Close(); f.Close() },
		orderFor: func(*tidemill.Spec) {},
	}, nil
}

// readRows calls f with the next rows of a file, and the number of the first row in each batch. most limits their
// number.
func readRows(ctx context.Context, rs file.Rows, most int64, f func(int64, arrow.RecordBatch) error) error {
	for most > 0 && ctx.Err() == nil {
		c, err := rs.Next(int(min(most, input.ChunkRows)))
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		most -= c.Rows.NumRows()
		err = f(c.First, c.Rows)
		c.Rows.Release()
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// openTopicRows opens the rows that a topic holds now. An empty name means the job's own topic, which may be in Kafka.
func openTopicRows(ctx context.Context, con display.Console, p *connect.Target, url, name string, doc *spec.Document) (*partitionedRows, error) {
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
	l := &partitionedRows{
		name: name, topic: t, schema: info.Schema, partitions: info.Partitions, grown: len(info.Former) > 0, first: updates.TopicSampler(ctx, t, info),
		sample: func(most int64, f func(arrow.RecordBatch)) error {
			return source.SampleRows(ctx, t, info, most, func(_ int, rows arrow.RecordBatch) { f(rows) })
		},
		read: func(ctx context.Context, p int, most int64, f func(int64, arrow.RecordBatch) error) error {
			return readPartition(ctx, t, p, tidemill.Range{First: info.First[p], Next: info.Next[p]}, most, f)
		},
		place: func(p int, offset int64) string { return fmt.Sprintf("offset %d of partition %d", offset, p) },
		close: func() { t.Close(); disconnect() },
	}
	for _, first := range info.First {
		l.truncated = append(l.truncated, first > 0)
	}
	if disorder, err := merged.TimeDisorderNote(ctx, doc.Spec, t, info); err == nil && disorder != "" { // reading the rows reports an error
		con.Notef("%s", disorder)
	}
	l.orderFor = func(s *tidemill.Spec) {
		if info.Partitions > 1 && windowed.KeepsStatePerKey(s) && merged.UsesTimeOrder(s) {
			l.mergePartitions(t, info, *s)
		}
	}
	return l, nil
}

// mergePartitions makes l a log of one partition, with the rows of a topic in the order in which a job reads them.
func (l *partitionedRows) mergePartitions(t source.Topic, info source.Info, s tidemill.Spec) {
	var (
		batch tidemill.Batch // the batch that is being passed to the callback
		span  order.Span
	)
	place := l.place
	l.partitions, l.truncated = 1, []bool{slices.Contains(l.truncated, true)}
	l.read = func(ctx context.Context, _ int, _ int64, f func(int64, arrow.RecordBatch) error) (err error) {
		if s.Train.OrderBy, err = merged.Column(ctx, &s, t, info); err != nil {
			return err
		}
		return merged.Scan(ctx, t, info, &s, info.First, info.Next, func(b tidemill.Batch, of order.Span) (bool, error) {
			defer b.Rows.Release()
			batch, span = b, of
			return true, f(0, b.Rows)
		})
	}
	l.place = func(_ int, row int64) string {
		for p, offset := range span.Locate([]int64{batch.Offset(int(row))}) {
			return place(p, offset)
		}
		return ""
	}
}

// readPartition calls f with the rows of partition p in a range of offsets. The argument most limits the number of
// rows.
func readPartition(ctx context.Context, t source.Topic, p int, held tidemill.Range, most int64, f func(int64, arrow.RecordBatch) error) error {
	for b, err := range source.Scan(ctx, t, p, held, input.ChunkRows) {
		if err != nil {
			return err
		}
		n := min(most, b.Rows.NumRows())
		if n == 0 {
			continue
		}
		rows := b.Rows.NewSlice(0, n)
		err = f(b.Offset(0), rows)
		rows.Release()
		if err != nil || n == most {
			return err
		}
		most -= n
	}
	return nil
}
