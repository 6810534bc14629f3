package deadletter

import (
	"context"
	"errors"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// A Writer writes letters to a dead-letter topic or a replay topic. It is not safe for concurrent use.
type Writer struct {
	topic  source.Topic
	schema *arrow.Schema
}

// Open opens the named topic for dead letters, and creates it if it does not exist. The argument own is the schema of
// the rejected rows. The caller closes the Writer.
func Open(ctx context.Context, stream source.Stream, name string, own *arrow.Schema) (*Writer, error) {
	topic, err := stream.Create(ctx, name, 0, nil)
	if errors.Is(err, tidemill.ErrNotFound) {
		topic, err = stream.Create(ctx, name, 1, TopicSchema(nil, own))
	}
	if err != nil {
		return nil, err
	}
	info, err := topic.Info(ctx)
	if err == nil && !IsLetterSchema(info.Schema) {
		err = tidemill.Invalid("topic %q exists but is not a dead-letter topic", "rename the topic or the job", name)
	}
	if err != nil {
		topic.Close()
		return nil, err
	}
	return &Writer{topic, info.Schema}, nil
}

// Close closes the topic.
func (b *Writer) Close() error { return b.topic.Close() }

// Info returns the topic's current schema and offsets.
func (b *Writer) Info(ctx context.Context) (source.Info, error) { return b.topic.Info(ctx) }

// LastKey returns the last append key with the given prefix, or "" if there is none.
func (b *Writer) LastKey(ctx context.Context, prefix string) (string, error) {
	return b.topic.LastKey(ctx, 0, prefix)
}

// Put appends a letter with its row, which may be nil, and returns its offset. It first adds any columns of the row
// that the topic lacks.
func (b *Writer) Put(ctx context.Context, l Letter, row arrow.RecordBatch, key string) (int64, error) {
	if err := b.addMissingColumns(ctx, row); err != nil {
		return 0, err
	}
	rec := Row(b.schema, l, row, nil)
	defer rec.Release()
	rng, err := b.topic.Append(ctx, 0, rec, key)
	return rng.First, err
}

// addMissingColumns adds to the topic any columns of row that it lacks. row may be nil.
func (b *Writer) addMissingColumns(ctx context.Context, row arrow.RecordBatch) error {
	if row == nil {
		return nil
	}
	want := TopicSchema(b.schema, row.Schema())
	if want.NumFields() <= b.schema.NumFields() {
		return nil
	}
	if err := b.topic.Evolve(ctx, want); err != nil {
		return err
	}
	b.schema = want
	return nil
}

// Again adjusts l for a row that is rejected again after a replay: it restores the row's original position and
// increments Attempts. For any other row it returns l unchanged.
func (l Letter) Again(row arrow.RecordBatch) (Letter, error) {
	if row == nil {
		return l, nil
	}
	was, err := LettersFromRows(row)
	if err == nil && len(was) == 1 {
		l.Topic, l.Partition, l.Offset, l.Attempts = was[0].Topic, was[0].Partition, was[0].Offset, was[0].Attempts+1
	}
	return l, err
}
