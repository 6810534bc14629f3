package pipe

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/colname"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// changeTimeColumns lists the columns that may hold the time of a change in the database: the one in Debezium's envelope, and the
// one in a flattened record.
var changeTimeColumns = []string{"source.ts_ms", "__source_ts_ms"}

// isRowColumn reports whether a column of the source is part of the table's row or of its key, and does not describe the change.
func isRowColumn(name string) bool {
	head, _, _ := strings.Cut(strings.TrimPrefix(name, "payload."), ".")
	return !strings.HasPrefix(head, "__") && !strings.HasPrefix(name, "source.") && !slices.Contains([]string{"op", "ts_ms", "_timestamp", "_headers"}, head)
}

// tableCopySettings holds the settings of a pipe that copies a table from a topic of its inserts, updates and deletes. It is derived from the
// pipe's Record and the source's schema, and does not change afterwards.
type tableCopySettings struct {
	writesDeleteTimeColumn bool     // whether the output has a column for the time of each delete; see Reads.datesDeletes
	hasTimeZone            bool     // whether a time zone is configured for the pipe's local times (time.zone)
	selectedTableColumns   []string // the columns of the table's row that the SELECT list reads
	// deletesRowsFailingWhere is true if a row that stops matching WHERE is deleted from the copy. It is false if WHERE tests none of the
	// row's columns, for example only the kind of operation. It is also false if WHERE tests a value from before an update. Such conditions
	// filter the change records, and do not say which rows belong in the copy.
	deletesRowsFailingWhere bool
}

// newTableCopy returns the settings with which a pipe copies a table's changes. input is the schema of the pipe's source. Only a pipe that
// reads Kafka's tombstones (delete markers) as rows copies a table. For any other pipe, newTableCopy returns nil.
func newTableCopy(rec *Record, input *arrow.Schema) *tableCopySettings {
	if k := rec.Reads.Stream.Kafka; k == nil || !k.Tombstones {
		return nil
	}
	rowColumns := func(text string) (names []string) {
		if n, err := expr.Parse(text, rec.Reads.Stream.Topic); err == nil {
			for _, name := range n.Columns() {
				if f, ok := colname.Field(input, name); ok && isRowColumn(f.Name) {
					names = append(names, f.Name)
				}
			}
		}
		return names
	}
	c := &tableCopySettings{writesDeleteTimeColumn: rec.Reads.datesDeletes(), hasTimeZone: rec.Reads.Time.Zone != ""}
	for _, it := range rec.Select {
		if it.Column != "" && isRowColumn(it.Column) {
			c.selectedTableColumns = append(c.selectedTableColumns, it.Column)
		}
	}
	for _, m := range rec.Reads.Columns {
		c.selectedTableColumns = append(c.selectedTableColumns, rowColumns(m.Expr)...)
	}
	where := rowColumns(rec.Reads.Where)
	c.deletesRowsFailingWhere = len(where) > 0 && !slices.ContainsFunc(where, func(name string) bool { return strings.Contains(name, "before.") })
	return c
}

// A rowChange describes one record of a topic that holds the inserts, updates and deletes of a table.
type rowChange struct {
	operation                  string // Debezium's operation, such as "c", "u" or "d"; see source.OperationColumn
	keyHash                    int64  // hash of the record's key; 0 if it has none
	changeTimeMillis           int64  // Unix time of the change in the database if stated, and otherwise the record's timestamp
	isWrittenAsDelete          bool   // the record is written as a delete, even if WHERE excludes it
	isDeleteWithAllColumnsNull bool   // the record is a delete in which all selected columns are null, so it cannot identify the row to delete
}

// readChanges returns the operation, key and time of each change record in a batch, and decides which records to write as deletes. arrivals
// holds the records' timestamps. excluded holds the indexes of the records that fail WHERE, in ascending order. The keys of the copied rows
// are added to the set copied, which is nil if there is no WHERE.
func (c *tableCopySettings) readChanges(batch arrow.RecordBatch, arrivals []int64, excluded []int, copied *copiedKeys) []rowChange {
	changes := make([]rowChange, batch.NumRows())
	tombstones, _ := columnByName(batch, tidemill.TombstoneColumn).(*array.Boolean)
	operations, _ := columnByName(batch, source.OperationColumn).(*array.String)
	keys := columnByName(batch, tidemill.KeyColumn)
	var text []byte
	for i, at := range changeTimes(batch, arrivals) {
		ch := &changes[i]
		ch.changeTimeMillis, ch.isWrittenAsDelete = at, tombstones.Value(i)
		if !c.writesDeleteTimeColumn {
			continue
		}
		if text = lookup.AppendKeyText(text[:0], keys, i); len(text) > 0 {
			ch.keyHash = int64(xxh3.Hash(text) | 1)
		}
		ch.operation = operations.Value(i)
		ch.isWrittenAsDelete = ch.operation == "d"
		if _, out := slices.BinarySearch(excluded, i); out {
			ch.isWrittenAsDelete = (ch.isWrittenAsDelete || c.deletesRowsFailingWhere) && copied.mayHold(ch)
		} else if !ch.isWrittenAsDelete {
			copied.add(ch.keyHash)
		}
		ch.isDeleteWithAllColumnsNull = ch.isWrittenAsDelete &&
			!slices.ContainsFunc(c.selectedTableColumns, func(name string) bool { return columnByName(batch, name).IsValid(i) })
	}
	return changes
}

// changeTimes returns the time of each change in a batch, in Unix milliseconds: the database's time if the record states it, and otherwise
// the record's timestamp from arrivals.
func changeTimes(batch arrow.RecordBatch, arrivals []int64) []int64 {
	times := slices.Clone(arrivals[:batch.NumRows()])
	for _, name := range changeTimeColumns {
		if !batch.Schema().HasField(name) {
			continue
		}
		for i, at := range feature.ColumnToUnixMillis(nil, columnByName(batch, name)) {
			if at > 0 {
				times[i] = at
			}
		}
	}
	return times
}

// columnByName returns a column of a batch, or nil.
func columnByName(batch arrow.RecordBatch, name string) arrow.Array {
	if at := batch.Schema().FieldIndices(name); len(at) > 0 {
		return batch.Column(at[0])
	}
	return nil
}

// complete returns the output rows with their change metadata filled in: the delete flag, the time of the delete and the key's hash. In a
// delete, null timestamps are also set to the time of the delete. Row i of out came from changes[kept[i]]. complete releases out.
func (c *tableCopySettings) complete(out arrow.RecordBatch, changes []rowChange, kept []int) (arrow.RecordBatch, error) {
	defer out.Release()
	columns := slices.Clone(out.Columns())
	for k, f := range out.Schema().Fields() {
		// In a delete row, a null in a time column is replaced by the time of the delete. Decide whether that applies to this column. If
		// the output has a separate column for the time of the delete, dates and local times stay null, because they would disagree with
		// that column.
		isTime := f.Type.ID() == arrow.TIMESTAMP || f.Type.ID() == arrow.DATE32
		isExact := f.Type.ID() == arrow.TIMESTAMP && !(c.hasTimeZone && zone.IsLocalTimeColumn(f))
		if fills := isExact || (isTime && !c.writesDeleteTimeColumn); !fills && !lookup.IsChangeColumn(f.Name) {
			continue
		}
		var err error
		if columns[k], err = completeColumn(f.Name, columns[k], changes, kept); err != nil {
			return nil, err
		}
		defer columns[k].Release()
	}
	return array.NewRecordBatch(out.Schema(), columns, out.NumRows()), nil
}

// completeColumn returns a copy of an output column, with values filled in from the change records. The column of key hashes is filled in
// every row. Any other column is filled only in delete rows, with the delete flag or the time of the delete. The caller releases the
// result.
func completeColumn(name string, column arrow.Array, changes []rowChange, kept []int) (_ arrow.Array, err error) {
	b := array.NewBuilder(memory.DefaultAllocator, column.DataType())
	defer b.Release()
	order := make([]rows.RowRef, len(kept))
	for i, row := range kept {
		order[i] = rows.RowRef{Batch: 1, Row: int32(b.Len())}
		switch ch := &changes[row]; {
		case name == lookup.KeyHashColumn:
			err = b.AppendValueFromString(strconv.FormatInt(ch.keyHash, 10))
		case ch.isWrittenAsDelete && name == lookup.DeletedAtColumn:
			err = b.AppendValueFromString(strconv.FormatInt(ch.changeTimeMillis, 10))
		case ch.isWrittenAsDelete && (name == lookup.DeletedColumn || column.IsNull(i)):
			err = appendTimeOrTrue(b, time.UnixMilli(ch.changeTimeMillis))
		default:
			order[i] = rows.RowRef{Row: int32(i)}
		}
		if err != nil {
			return nil, err
		}
	}
	added := b.NewArray()
	defer added.Release()
	return rows.GatherFromArrays([]arrow.Array{column, added}, order)
}

// appendTimeOrTrue appends the value that marks a delete to b. A timestamp or date column gets the given time. Any other column gets true,
// or 1 if it is numeric.
func appendTimeOrTrue(b array.Builder, at time.Time) error {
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
