package kafka

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// # Plain records
//
// Topics of JSON, CSV, Avro or Protobuf records are read-only. One record is one row, at Kafka's own offset. Append, Delete and Grow are
// refused, because the topic belongs to another application and has no index for keys.
//
// Rejected:
//   - Idempotent appends by a key header. The topic's other producers and consumers would not know the header, and retention would delete
//     it.

// plainRecordTopic implements source.Topic for plain records, whose offsets are Kafka's.
type plainRecordTopic struct {
	s       *Stream
	name    string
	cluster string
	id      topicID
}

// listPartitions returns the numbers of the topic's current partitions. It returns tidemill.ErrNotFound if the topic was deleted
// or recreated.
func (t *plainRecordTopic) listPartitions(ctx context.Context) ([]int, error) {
	if err := t.s.checkOpen(); err != nil {
		return nil, err
	}
	m, err := t.s.c.fetchTopicMetadata(ctx, t.name)
	if errors.Is(err, tidemill.ErrNotFound) || err == nil && m.id != t.id {
		return nil, topicDeletedError(t.name)
	}
	parts := make([]int, len(m.leaders))
	for p := range parts {
		parts[p] = p
	}
	return parts, err
}

// checkPartition returns an error unless the topic has partition p.
func (t *plainRecordTopic) checkPartition(ctx context.Context, p int) error {
	parts, err := t.listPartitions(ctx)
	if err != nil {
		return err
	}
	return source.CheckPartitionIndex(t.name, p, len(parts))
}

// Info implements source.Topic. Next is the end of the committed records. Rows of a transaction that has only just
// ended may appear slightly later. Info does not wait for them, because other programs' transactions can stay open for
// minutes.
func (t *plainRecordTopic) Info(ctx context.Context) (source.Info, error) {
	parts, err := t.listPartitions(ctx)
	if err != nil {
		return source.Info{}, err
	}
	in := source.Info{Name: t.name, Partitions: len(parts), Identity: formatTopicIdentity(t.cluster, t.id.String()), Schema: t.s.plain.schema}
	first, err := t.s.c.listOffsets(ctx, t.name, parts, earliest, true)
	if err != nil {
		return source.Info{}, err
	}
	next, err := t.s.c.listOffsets(ctx, t.name, parts, latest, true)
	if err != nil {
		return source.Info{}, err
	}
	in.First, in.Next = first, tidemill.Cut(first).Max(next)
	in.ReadFailure = t.s.readFailure(t.name)
	return in, nil
}

// WrittenEnd implements source.TransactionalTopic. It returns the high watermarks.
func (t *plainRecordTopic) WrittenEnd(ctx context.Context) (tidemill.Cut, error) {
	parts, err := t.listPartitions(ctx)
	if err != nil {
		return nil, err
	}
	return t.s.c.listOffsets(ctx, t.name, parts, latest, false)
}

// Evolve implements source.Topic. It refuses any change, because the spec defines the schema.
func (t *plainRecordTopic) Evolve(_ context.Context, schema *arrow.Schema) error {
	if rows.Same(t.s.plain.schema, schema) {
		return nil
	}
	return tidemill.Invalid("topic %q: its schema is set in the job's spec", "add the column under stream.kafka.schema", t.name)
}

// Grow implements source.Topic. It refuses to add partitions, because another program owns the topic. Info reports
// partitions that the owner adds.
func (t *plainRecordTopic) Grow(ctx context.Context, partitions int) error {
	parts, err := t.listPartitions(ctx)
	if err != nil {
		return err
	}
	if err := source.CheckPartitionGrowth(t.name, len(parts), partitions); err != nil || partitions == len(parts) {
		return err
	}
	return fmt.Errorf("topic %q: %w: its partitions are added with Kafka's own tools", t.name, tidemill.ErrDenied)
}

// Append implements source.Topic. It always fails, because plain topics are read-only.
func (t *plainRecordTopic) Append(context.Context, int, arrow.RecordBatch, string) (tidemill.Range, error) {
	return tidemill.Range{}, t.s.readOnlyError("append to topic " + t.name)
}

// LastKey implements source.Topic. It always fails, because plain topics are read-only.
func (t *plainRecordTopic) LastKey(context.Context, int, string) (string, error) {
	return "", t.s.readOnlyError("append to topic " + t.name)
}

// Reader implements source.Topic.
func (t *plainRecordTopic) Reader(ctx context.Context, p int, offset int64) (source.Reader, error) {
	if err := t.checkPartition(ctx, p); err != nil {
		return nil, err
	}
	start, end, err := t.s.c.committedOffsetRange(ctx, t.name, p)
	if err != nil {
		return nil, err
	}
	if offset >= 0 && offset < start {
		return nil, expiredOffsetError(t.name, p, offset, start)
	}
	if err := source.CheckOffset(t.name, p, offset, start, end); err != nil {
		return nil, err
	}
	return newPlainRecordReader(t, p, offset, end)
}

// OffsetAt implements source.Topic. It uses the records' own timestamps, which have millisecond precision.
func (t *plainRecordTopic) OffsetAt(ctx context.Context, p int, at time.Time) (int64, error) {
	if err := t.checkPartition(ctx, p); err != nil {
		return 0, err
	}
	got, err := t.s.c.listOffsets(ctx, t.name, []int{p}, ceilUnixMillis(at), true)
	if err != nil {
		return 0, err
	}
	_, end, err := t.s.c.committedOffsetRange(ctx, t.name, p)
	if got[0] < 0 || got[0] > end {
		return end, err
	}
	return got[0], err
}

// Retain implements source.Topic. The topic's owner controls retention, so Retain only checks that the rows from the
// offsets in cut on still exist, and commits these offsets to the spec's consumer group.
func (t *plainRecordTopic) Retain(ctx context.Context, holder string, cut tidemill.Cut) error {
	if err := source.CheckName("holder", holder); err != nil {
		return err
	}
	if cut == nil {
		return t.s.checkOpen()
	}
	parts, err := t.listPartitions(ctx)
	if err != nil {
		return err
	}
	if err := source.CheckCut(t.name, cut, len(parts)); err != nil {
		return err
	}
	first, err := t.s.c.listOffsets(ctx, t.name, parts, earliest, true)
	if err != nil {
		return err
	}
	for p := range cut {
		if cut[p] < first[p] {
			return source.DeletedByRetentionError(t.name, p, cut[p], first[p])
		}
	}
	t.s.commitConsumerOffsets(ctx, t.name, t.id, cut)
	return nil
}

// Close implements source.Topic. It does nothing, because the handle owns no resources.
func (t *plainRecordTopic) Close() error { return nil }
