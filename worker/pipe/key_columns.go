package pipe

import (
	"bytes"
	"context"
	"errors"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// A tombstone has only a key. If that key has no fields, the copy of a table must know which columns repeat it, to name the deleted row.

// keySampleRows is the number of records in which the columns that repeat the record's key are found.
const keySampleRows = 1000

// findKeyColumns returns the columns that equal the key in all sampled records of a topic in Kafka, and the number of these records.
func findKeyColumns(ctx context.Context, stream source.Stream, spec *tidemill.StreamSpec) (names []string, compared int, err error) {
	topic, err := source.OpenSpecTopic(ctx, stream, spec)
	if err != nil {
		return nil, 0, err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil {
		return nil, 0, err
	}
	equal := map[string]int{}
	err = source.SampleRows(ctx, topic, info, keySampleRows, func(_ int, batch arrow.RecordBatch) { compared += countKeyCopies(batch, equal) })
	for _, c := range spec.Kafka.Schema {
		if !c.Metadata && compared > 0 && equal[c.Name] == compared {
			names = append(names, c.Name)
		}
	}
	return names, compared, err
}

// countKeyCopies counts, for each column, the rows in which it equals the record's key. It returns the number of rows with a key.
// Tombstones do not count.
func countKeyCopies(batch arrow.RecordBatch, equal map[string]int) (keyed int) {
	keys := columnByName(batch, tidemill.KeyColumn)
	tombstones, _ := columnByName(batch, tidemill.TombstoneColumn).(*array.Boolean)
	for i := 0; keys != nil && i < keys.Len(); i++ {
		key := lookup.AppendKeyText(nil, keys, i)
		if len(key) == 0 || (tombstones != nil && tombstones.Value(i)) {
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

// A keyColumnSearch looks for key columns while a pipe runs, because the topic may have had no records at submit. The pipe's lanes
// share it.
type keyColumnSearch struct {
	r *pipeRunner

	mu   sync.Mutex
	done bool // whether a sample has shown that there are no key columns
}

// newKeyColumnSearch returns nil unless the pipe copies a table and knows no key columns.
func (r *pipeRunner) newKeyColumnSearch() *keyColumnSearch {
	if k := r.rec.Reads.Stream.Kafka; k == nil || !k.Tombstones || len(k.KeyColumns) > 0 {
		return nil
	}
	return &keyColumnSearch{r: r}
}

// check must succeed before a batch of the source is transformed. If it finds key columns, it saves them in the pipe's record and
// returns errGone. The pipe then starts again from that record, and decodes the batch's tombstones with them.
func (s *keyColumnSearch) check(ctx context.Context, batch arrow.RecordBatch) error {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if keys := columnByName(batch, tidemill.KeyColumn); s.done || keys == nil || keys.NullN() == keys.Len() {
		return nil
	}
	r := s.r
	names, compared, err := findKeyColumns(ctx, r.t.cfg.Source, &r.rec.Reads.Stream)
	if err != nil || len(names) == 0 {
		s.done = err == nil && compared > 0
		return err
	}
	err = r.t.updateRecord(ctx, r.rec.Name, func(rec *Record) error {
		if rec.Lineage != r.rec.Lineage || len(rec.Reads.Stream.Kafka.KeyColumns) > 0 {
			return errGone
		}
		rec.Reads.Stream.Kafka.KeyColumns = names
		return nil
	})
	if err != nil {
		return err
	}
	return errors.Join(errGone, r.checkpoint(ctx, "", ""))
}
