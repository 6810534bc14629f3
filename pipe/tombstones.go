package pipe

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/rules/edition"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// A pipe that reads Kafka and writes a column __deleted copies a table. It keeps updates and deletes, and writes a row for each tombstone.

// keySampleRows is the number of records in which the columns that repeat the record's key are found.
const keySampleRows = 1000

// copiesKafkaTable reports whether the pipe copies a table from Kafka.
func (s *submission) copiesKafkaTable() bool {
	k := s.spec.Stream.Kafka
	if k == nil || cmp.Or(k.Format, tidemill.KafkaArrow) == tidemill.KafkaArrow || k.Deletes == tidemill.ChangeSkip || !edition.TableJoins.In(s.spec.Rules) {
		return false
	}
	return slices.ContainsFunc(s.stmt.Items, func(it sql.PipeSelectItem) bool { return it.Name == lookup.DeletedColumn })
}

// readTombstones makes the source of a pipe that copies a table return tombstones as rows. k must have the column of the records' keys.
func (s *submission) readTombstones(ctx context.Context, k *tidemill.KafkaSpec) error {
	topic, err := source.OpenSpecTopic(ctx, s.pipes.cfg.Source, &s.spec.Stream)
	if err != nil {
		return err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil {
		return err
	}
	equal, compared := map[string]int{}, 0
	err = source.SampleRows(ctx, topic, info, keySampleRows, func(_ int, batch arrow.RecordBatch) { compared += countKeyCopies(batch, equal) })
	for _, c := range k.Schema {
		if !c.Metadata && compared > 0 && equal[c.Name] == compared {
			k.KeyColumns = append(k.KeyColumns, c.Name)
		}
	}
	k.Tombstones, k.Schema = true, append(k.Schema, tidemill.ColumnSpec{Name: tidemill.TombstoneColumn, Type: "bool", Metadata: true})
	s.hidden = append(s.hidden, tidemill.TombstoneColumn)
	return err
}

// countKeyCopies counts, for each column, the rows in which it equals the record's key. It returns the number of rows with a key.
func countKeyCopies(batch arrow.RecordBatch, equal map[string]int) (keyed int) {
	at := batch.Schema().FieldIndices(tidemill.KeyColumn)
	for i := 0; len(at) > 0 && i < int(batch.NumRows()); i++ {
		key := lookup.AppendKeyText(nil, batch.Column(at[0]), i)
		if len(key) == 0 {
			continue
		}
		keyed++
		for c, column := range batch.Columns() {
			if bytes.Equal(key, lookup.AppendKeyText(nil, column, i)) {
				equal[batch.ColumnName(c)]++
			}
		}
	}
	return keyed
}

// tombstonesOf returns the column that marks the tombstones of a batch, or nil if the pipe reads none.
func (q *compiledQuery) tombstonesOf(batch arrow.RecordBatch) *array.Boolean {
	if k := q.rec.Reads.Stream.Kafka; k == nil || !k.Tombstones {
		return nil
	}
	marks, _ := batch.Column(batch.Schema().FieldIndices(tidemill.TombstoneColumn)[0]).(*array.Boolean)
	return marks
}

// completeTombstones returns the output rows, in which those of tombstones are deleted, and have the record's timestamp for each missing
// time. kept holds the index of each output row in marks and arrivals. It releases out.
func completeTombstones(out arrow.RecordBatch, marks *array.Boolean, kept []int, arrivals []int64) (arrow.RecordBatch, error) {
	if marks == nil || !slices.ContainsFunc(kept, marks.Value) {
		return out, nil
	}
	defer out.Release()
	columns := slices.Clone(out.Columns())
	for c, column := range columns {
		isMark := out.ColumnName(c) == lookup.DeletedColumn
		if id := column.DataType().ID(); !isMark && id != arrow.TIMESTAMP && id != arrow.DATE32 {
			continue
		}
		b := array.NewBuilder(memory.DefaultAllocator, column.DataType())
		defer b.Release()
		order := make([]int, len(kept))
		for i, row := range kept {
			order[i] = i
			if !marks.Value(row) || !isMark && column.IsValid(i) {
				continue
			}
			order[i] = len(kept) + b.Len()
			if err := appendTombstoneValue(b, time.UnixMilli(arrivals[row])); err != nil {
				return nil, err
			}
		}
		added := b.NewArray()
		both, err := array.Concatenate([]arrow.Array{column, added}, memory.DefaultAllocator)
		if err == nil {
			columns[c], err = valuesAtIndices(both, order)
		}
		rows.ReleaseAll([]arrow.Array{added, both})
		if err != nil {
			return nil, err
		}
		defer columns[c].Release()
	}
	return array.NewRecordBatch(out.Schema(), columns, out.NumRows()), nil
}

// appendTombstoneValue appends the given time to a column of times, and true to any other.
func appendTombstoneValue(b array.Builder, at time.Time) error {
	switch b := b.(type) {
	case *array.TimestampBuilder:
		b.AppendTime(at)
	case *array.Date32Builder:
		b.Append(arrow.Date32FromTime(at))
	case *array.StringBuilder:
		b.Append("true")
	default:
		return b.AppendValueFromString("1")
	}
	return nil
}
