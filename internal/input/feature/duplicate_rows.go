package feature

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
)

// CopiesColumn names the windowed column that a job with dedup adds to its rows. It counts the rows with the same id, including the row itself.
const CopiesColumn = "(rows of this id)"

// DuplicateRows returns the rows whose CopiesColumn is greater than 1, in ascending order. Rows without that column have no repeats.
func DuplicateRows(rows arrow.RecordBatch) (bad []BadRow) {
	for _, at := range rows.Schema().FieldIndices(CopiesColumn) {
		copies, ok := rows.Column(at).(*array.Int64)
		for i := 0; ok && i < copies.Len(); i++ {
			if copies.IsValid(i) && copies.Value(i) > 1 {
				bad = append(bad, BadRow{Row: i, Column: "dedup", Reason: "an earlier row has the same id", Cause: tidemill.Repeated})
			}
		}
	}
	return bad
}

// WithoutDuplicateCountColumn returns a schema without CopiesColumn.
func WithoutDuplicateCountColumn(schema *arrow.Schema) *arrow.Schema {
	if !schema.HasField(CopiesColumn) {
		return schema
	}
	return arrow.NewSchema(slices.DeleteFunc(schema.Fields(), func(f arrow.Field) bool { return f.Name == CopiesColumn }), nil)
}

// DropDuplicateRows returns rows without their repeats and without CopiesColumn. The caller releases the result, and still owns rows.
func DropDuplicateRows(rows arrow.RecordBatch) arrow.RecordBatch {
	kept, at := DropRows(rows, DuplicateRows(rows)), rows.Schema().FieldIndices(CopiesColumn)
	if len(at) == 0 {
		return kept
	}
	defer kept.Release()
	return array.NewRecordBatch(WithoutDuplicateCountColumn(kept.Schema()), slices.Delete(slices.Clone(kept.Columns()), at[0], at[0]+1), kept.NumRows())
}

// RowsWithTime returns the rows that have an event time for which is returns true, in ascending order.
func RowsWithTime(c *Clock, rows arrow.RecordBatch, is func(ms int64) bool) (found []BadRow) {
	for i, ms := range c.Times(nil, rows) {
		if ms != NoTime && is(ms) {
			found = append(found, BadRow{Row: i})
		}
	}
	return found
}

// appendSkippedRows appends to bad the duplicate rows and the rows before stream.from_event_time.
func (p *Plan) appendSkippedRows(bad []BadRow, rows arrow.RecordBatch) []BadRow {
	if p.dedup {
		bad = append(bad, DuplicateRows(rows)...)
	}
	if p.from.IsZero() {
		return bad
	}
	for i, ms := range p.Times(nil, rows) {
		if ms != NoTime && ms < p.from.UnixMilli() {
			bad = append(bad, BadRow{Row: i, Column: p.columns[p.time].Name, Reason: "it is before stream.from_event_time", Cause: tidemill.Earlier})
		}
	}
	return bad
}
