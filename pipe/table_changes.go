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

// This file serves pipes that copy a table from a Kafka topic of its changes. It decides which records are written as deletes, and
// fills in the columns that describe each change.

// changeTimeColumns lists the columns that may hold the time of a change in the database: the one in Debezium's envelope, and the
// one in a flattened record.
var changeTimeColumns = []string{"source.ts_ms", "__source_ts_ms"}

// isRowColumn reports whether a column of the source is part of the table's row or of its key, and does not describe the change.
func isRowColumn(name string) bool {
	head, _, _ := strings.Cut(strings.TrimPrefix(name, "payload."), ".")
	return !strings.HasPrefix(head, "__") && !strings.HasPrefix(name, "source.") && !slices.Contains([]string{"op", "ts_ms", "_timestamp", "_headers"}, head)
}

// tableCopy holds the settings of a pipe that copies a table from a topic of its inserts, updates and deletes. It is derived from the
// pipe's Record and the source's schema, and does not change afterwards.
type tableCopy struct {
	deletesHaveTimes   bool     // whether the time of each delete goes into a column of its own; false for older pipes
	hasTimeZone        bool     // whether the pipe has a time.zone
	selectedRowColumns []string // the columns of the table's row that the SELECT list reads
	// whereFiltersTableRows is true if WHERE is a condition on the table's rows, so that a row which stops matching is deleted from
	// the copy. A condition on the row before an update, or only on the operation, selects changes instead, and deletes nothing.
	whereFiltersTableRows bool
}

// newTableCopy returns the settings with which a pipe copies a table's changes, or nil if the pipe does not read Kafka's tombstones. input
// is the schema of its source.
func newTableCopy(rec *Record, input *arrow.Schema) *tableCopy {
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
	c := &tableCopy{deletesHaveTimes: rec.Reads.datesDeletes(), hasTimeZone: rec.Reads.Time.Zone != ""}
	for _, it := range rec.Select {
		if it.Column != "" && isRowColumn(it.Column) {
			c.selectedRowColumns = append(c.selectedRowColumns, it.Column)
		}
	}
	for _, m := range rec.Reads.Columns {
		c.selectedRowColumns = append(c.selectedRowColumns, rowColumns(m.Expr)...)
	}
	where := rowColumns(rec.Reads.Where)
	c.whereFiltersTableRows = len(where) > 0 && !slices.ContainsFunc(where, func(name string) bool { return strings.Contains(name, "before.") })
	return c
}

// A change describes one record of a topic that holds the inserts, updates and deletes of a table.
type change struct {
	operation             string // Debezium's operation, such as "c", "u" or "d"; see source.OperationColumn
	keyHash               int64  // hash of the record's key; 0 if it has none
	unixMillis            int64  // time of the change in the database if the record states it, and otherwise the record's timestamp
	isWrittenAsDelete     bool   // the record is written as a delete, even if WHERE excludes it
	isDeleteWithoutValues bool   // the record is a delete in which all selected columns are null, so it names no row
}

// readChanges describes the records of a batch. arrivals holds their timestamps, and excluded the rows that WHERE excludes. It adds the
// keys of the other rows to copied, which is nil for a statement without WHERE.
func (c *tableCopy) readChanges(batch arrow.RecordBatch, arrivals []int64, excluded []int, copied *copiedKeys) []change {
	changes := make([]change, batch.NumRows())
	tombstones, _ := columnByName(batch, tidemill.TombstoneColumn).(*array.Boolean)
	operations, _ := columnByName(batch, source.OperationColumn).(*array.String)
	keys := columnByName(batch, tidemill.KeyColumn)
	var text []byte
	for i, at := range changeTimes(batch, arrivals) {
		ch := &changes[i]
		ch.unixMillis, ch.isWrittenAsDelete = at, tombstones.Value(i)
		if !c.deletesHaveTimes {
			continue
		}
		if text = lookup.AppendKeyText(text[:0], keys, i); len(text) > 0 {
			ch.keyHash = int64(xxh3.Hash(text) | 1)
		}
		ch.operation = operations.Value(i)
		ch.isWrittenAsDelete = ch.operation == "d"
		if _, out := slices.BinarySearch(excluded, i); out {
			ch.isWrittenAsDelete = (ch.isWrittenAsDelete || c.whereFiltersTableRows) && copied.mayHold(ch)
		} else if !ch.isWrittenAsDelete {
			copied.add(ch.keyHash)
		}
		ch.isDeleteWithoutValues = ch.isWrittenAsDelete &&
			!slices.ContainsFunc(c.selectedRowColumns, func(name string) bool { return columnByName(batch, name).IsValid(i) })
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
		for i, at := range feature.NamedColumnToUnixMillis(batch, name, nil) {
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

// complete fills in the output columns that describe each change: the delete flag, the time of the delete and the key's hash. A delete also
// gets its time in timestamp columns that are null. kept holds the index in changes of each row of out. It releases out.
func (c *tableCopy) complete(out arrow.RecordBatch, changes []change, kept []int) (arrow.RecordBatch, error) {
	defer out.Release()
	columns := slices.Clone(out.Columns())
	for k, f := range out.Schema().Fields() {
		// If the time of a delete has a column of its own, only null timestamps that denote an instant are filled with it. A date or a
		// local time would disagree with that column.
		isTime := f.Type.ID() == arrow.TIMESTAMP || f.Type.ID() == arrow.DATE32
		isExact := f.Type.ID() == arrow.TIMESTAMP && !(c.hasTimeZone && zone.IsLocalTimeColumn(f))
		if fills := isExact || (isTime && !c.deletesHaveTimes); !fills && !lookup.IsChangeColumn(f.Name) {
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

// completeColumn returns a copy of an output column with the values that come from the change records: the key's hash, or for a delete its
// flag or its time. The caller releases the result.
func completeColumn(name string, column arrow.Array, changes []change, kept []int) (_ arrow.Array, err error) {
	b := array.NewBuilder(memory.DefaultAllocator, column.DataType())
	defer b.Release()
	order := make([]rows.RowRef, len(kept))
	for i, row := range kept {
		order[i] = rows.RowRef{Batch: 1, Row: int32(b.Len())}
		switch ch := &changes[row]; {
		case name == lookup.KeyHashColumn:
			err = b.AppendValueFromString(strconv.FormatInt(ch.keyHash, 10))
		case ch.isWrittenAsDelete && name == lookup.DeletedAtColumn:
			err = b.AppendValueFromString(strconv.FormatInt(ch.unixMillis, 10))
		case ch.isWrittenAsDelete && (name == lookup.DeletedColumn || column.IsNull(i)):
			err = appendTimeOrTrue(b, time.UnixMilli(ch.unixMillis))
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

// appendTimeOrTrue appends the given time to a column of times, and true to any other.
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
