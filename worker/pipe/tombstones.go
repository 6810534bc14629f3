package pipe

import (
	"cmp"
	"context"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// A pipe that reads Kafka and writes a column __deleted copies a table. This file prepares its source at submit.

// copiesKafkaTable reports whether the pipe copies a table from Kafka.
func (s *submission) copiesKafkaTable() bool {
	k := s.spec.Stream.Kafka
	if k == nil || cmp.Or(k.Format, tidemill.KafkaArrow) == tidemill.KafkaArrow || k.Deletes == tidemill.ChangeSkip {
		return false
	}
	if k.PlainRecords || s.earlier != nil && s.earlier.writesDeletedAsData() {
		return false
	}
	return slices.ContainsFunc(s.stmt.Items, func(it sql.PipeSelectItem) bool { return it.Name == lookup.DeletedColumn })
}

// writesDeletedAsData reports whether the pipe writes a column __deleted without copying a table, as those of early releases do.
func (r *Record) writesDeletedAsData() bool {
	k := r.Reads.Stream.Kafka
	return k != nil && !k.Tombstones && k.Deletes != tidemill.ChangeSkip && slices.ContainsFunc(r.Select, func(it Item) bool { return it.Name == lookup.DeletedColumn })
}

// readTombstones makes the source of a pipe that copies a table return tombstones as rows. k must have the column of the records' keys.
func (s *submission) readTombstones(ctx context.Context, k *tidemill.KafkaSpec) error {
	var err error
	k.KeyColumns, _, err = findKeyColumns(ctx, s.pipes.cfg.Source, &s.spec.Stream)
	addHidden := func(c tidemill.ColumnSpec) {
		if !slices.ContainsFunc(k.Schema, func(o tidemill.ColumnSpec) bool { return o.Name == c.Name }) {
			k.Schema, s.hidden = append(k.Schema, c), append(s.hidden, c.Name)
		}
	}
	k.Tombstones, s.rec.ReadThrough = true, s.rec.Submitted
	addHidden(tidemill.ColumnSpec{Name: tidemill.TombstoneColumn, Type: "bool", Metadata: true})
	addHidden(tidemill.ColumnSpec{Name: source.OperationColumn, Type: "text", Metadata: true})
	if k.Format != tidemill.KafkaCSV {
		for _, name := range changeTimeColumns {
			addHidden(tidemill.ColumnSpec{Name: name, Type: "int64", Unused: true})
		}
	}
	return err
}

// datesDeletes reports whether the pipe copies a table, and gives each delete its key and its own time. The copy of an early release does
// so only once it is submitted again.
func (r *Reads) datesDeletes() bool {
	k := r.Stream.Kafka
	return k != nil && slices.ContainsFunc(k.Schema, func(c tidemill.ColumnSpec) bool { return c.Metadata && c.Name == source.OperationColumn })
}
