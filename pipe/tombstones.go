package pipe

import (
	"cmp"
	"context"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/rules/edition"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// A pipe that reads Kafka and writes a column __deleted copies a table. This file prepares its source at submit.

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
	var err error
	k.KeyColumns, _, err = findKeyColumns(ctx, s.pipes.cfg.Source, &s.spec.Stream)
	addHidden := func(c tidemill.ColumnSpec) {
		if !slices.ContainsFunc(k.Schema, func(o tidemill.ColumnSpec) bool { return o.Name == c.Name }) {
			k.Schema, s.hidden = append(k.Schema, c), append(s.hidden, c.Name)
		}
	}
	k.Tombstones, s.rec.ReadThrough = true, s.rec.Submitted
	addHidden(tidemill.ColumnSpec{Name: tidemill.TombstoneColumn, Type: "bool", Metadata: true})
	if !edition.DatedDeletes.In(s.rec.Reads.Rules) {
		return err
	}
	addHidden(tidemill.ColumnSpec{Name: source.OperationColumn, Type: "text", Metadata: true})
	if k.Format != tidemill.KafkaCSV {
		for _, name := range changeTimeColumns {
			addHidden(tidemill.ColumnSpec{Name: name, Type: "int64", Unused: true})
		}
	}
	return err
}

// datesDeletes reports whether the pipe copies a table with edition.DatedDeletes. A pipe that continues an older one does, although it
// keeps that pipe's edition.
func (r *Reads) datesDeletes() bool {
	k := r.Stream.Kafka
	return k != nil && slices.ContainsFunc(k.Schema, func(c tidemill.ColumnSpec) bool { return c.Metadata && c.Name == source.OperationColumn })
}
