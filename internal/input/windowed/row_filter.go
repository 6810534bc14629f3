package windowed

import (
	"slices"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
)

// rowFilter is a compiled condition on rows. A nil condition is true for all rows.
type rowFilter struct {
	reads  []string
	makers sync.Pool
}

func newRowFilter(s *tidemill.Spec, where string, schema *arrow.Schema) *rowFilter {
	compiled := expr.CompileSkippingInvalid(&tidemill.Spec{Stream: s.Stream, Time: s.Time, Where: where, Former: s.Former}, schema)
	if compiled == nil {
		return nil
	}
	return &rowFilter{compiled.Inputs(), sync.Pool{New: func() any { return compiled.NewMaker() }}}
}

// columns returns the topic's columns that the condition reads.
func (c *rowFilter) columns() []string {
	if c == nil {
		return nil
	}
	return c.reads
}

// excludedRows returns the rows for which the condition is not true, in ascending order. If rows lacks a column of the
// condition, none is excluded.
func (c *rowFilter) excludedRows(rows arrow.RecordBatch) (bad []feature.BadRow) {
	if c == nil {
		return nil
	}
	m := c.makers.Get().(*expr.Maker) //nolint:forcetypeassert // the pool holds nothing else
	defer c.makers.Put(m)
	return feature.AppendExcludedRows(m, nil, rows)
}

// InputRowCondition returns the condition that selects the rows which a job's windows read.
func InputRowCondition(s *tidemill.Spec) string {
	if CountsFirstRecordOnly(s) {
		return s.Updates.Where
	}
	return s.Where
}

// RowsFailingCondition returns the rows that windows do not read because of a condition, in ascending order. As in SQL, WHERE
// applies before window functions.
func (p *Plan) RowsFailingCondition(rows arrow.RecordBatch) []feature.BadRow {
	return p.counted.excludedRows(rows)
}

// RowsSkippedByWindows returns the rows that windows do not read, in ascending order: those that RowsFailingCondition or Check returns.
func (p *Plan) RowsSkippedByWindows(rows arrow.RecordBatch) []feature.BadRow {
	return sortAndDedupRows(append(p.RowsFailingCondition(rows), p.Check(rows)...))
}

// RowsSkippedByTraining returns the rows that windows have read and that the job skips all the same, in ascending order. These are
// repeats and, with updates.id, the records that fail the job's condition. rows must have its windowed aggregates.
func (p *Plan) RowsSkippedByTraining(rows arrow.RecordBatch) []feature.BadRow {
	bad := feature.DuplicateRows(rows)
	if p.counted != p.trained {
		bad = sortAndDedupRows(append(bad, p.trained.excludedRows(rows)...))
	}
	return bad
}

// sortAndDedupRows sorts rows by their index, and keeps the first entry for each.
func sortAndDedupRows(bad []feature.BadRow) []feature.BadRow {
	slices.SortStableFunc(bad, func(a, b feature.BadRow) int { return a.Row - b.Row })
	return slices.CompactFunc(bad, func(a, b feature.BadRow) bool { return a.Row == b.Row })
}

// Follow adds a batch from the log to m, and returns its rows with their windowed aggregates. Unlike Plan.Batch, it
// first drops the rows that RowsSkippedByWindows or RowsInHistory returns. Follow releases the rows of b, even if it fails.
func (p *Plan) Follow(m *Pages, b tidemill.Batch) (tidemill.Batch, error) {
	defer b.Rows.Release()
	good := DropFromBatch(b, p.rowsSkippedInLog(b.Rows))
	defer good.Rows.Release()
	with, err := p.Batch(m, good.Rows)
	good.Rows = with
	return good, err
}

// rowsSkippedInLog returns the rows of the job's topic that windows do not read, in ascending order.
func (p *Plan) rowsSkippedInLog(rows arrow.RecordBatch) []feature.BadRow {
	return sortAndDedupRows(append(p.RowsSkippedByWindows(rows), p.RowsInHistory(rows)...))
}

// DropFromBatch returns b without the rows in bad, which is in ascending order. The caller releases the rows of both batches.
func DropFromBatch(b tidemill.Batch, bad []feature.BadRow) tidemill.Batch {
	out := b
	out.Rows = feature.DropRows(b.Rows, bad)
	if len(bad) == 0 {
		return out
	}
	out.Offsets = make([]int64, 0, out.Rows.NumRows())
	for i := range int(b.Rows.NumRows()) {
		if len(bad) > 0 && bad[0].Row == i {
			bad = bad[1:]
		} else {
			out.Offsets = append(out.Offsets, b.Offset(i))
		}
	}
	return out
}

// Note adds rows from the log to m without returning their aggregates. It skips the rows that Ignored returns.
func (p *Plan) Note(m *Pages, rows arrow.RecordBatch) error {
	good := feature.DropRows(rows, p.RowsSkippedByWindows(rows))
	defer good.Release()
	m.skipsHistories = !p.hasFirstRecordGroup() // that group stores the aggregates of a row
	defer func() { m.skipsHistories = false }()
	return p.addRowsAndAggregate(m, good)
}
