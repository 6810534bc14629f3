package lookup

import (
	"encoding/binary"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
)

// A pipe adds these columns to its output when it copies a table from a Kafka topic of change records (change data capture). The time of a
// delete needs its own column, because the time column of a delete record is either empty or holds the time of the row that was deleted.
const (
	DeletedAtColumn = "__deleted_at" // time of a delete, in Unix milliseconds; null in other rows
	KeyHashColumn   = "__key_hash"   // hash of the record's key
)

// IsChangeColumn reports whether a column holds metadata of a change record, such as the mark of a delete, and not a value of the table.
func IsChangeColumn(name string) bool {
	return name == DeletedColumn || name == DeletedAtColumn || name == KeyHashColumn
}

// deleteTimes returns the [DeletedAtColumn] of a batch. It returns nil if the batch has no such column, if the table serves a windowed
// aggregate, or if the table has no time column.
func (t *Table) deleteTimes(batch arrow.RecordBatch) *array.Int64 {
	if t.def.Time == "" || t.def.Query != nil {
		return nil
	}
	times, _ := column(batch, DeletedAtColumn).(*array.Int64)
	return times
}

// orderAroundDeletes returns r with its time adjusted so that deletes take effect in the order in which they were written to the topic. The
// times of deletes and of other rows come from different clocks, so they can contradict that order.
//
// For example, a key gets a row with the time 10, then a delete with the time 8, then a row with the time 9. The delete's time is raised to
// 10, so that it removes the first row. The last row's time is also raised to 10, so that it brings the key back. A copy of the last row
// with its original time is inserted into the table, for the events that happened before the delete.
//
// r is compared with the key's newest row only if both come from the same partition. Element i of deleteTimes belongs to r, and is null
// unless r is a delete. The caller holds mu.
func (t *Table) orderAroundDeletes(key uint64, r row, deleteTimes *array.Int64, i int) row {
	newest := t.newestRow(key)
	follows := newest != "" && r.samePartition(newest)
	switch {
	case deleteTimes.IsValid(i):
		t.hasBarriers = true
		switch {
		case !follows:
			return r.asBarrier(max(deleteTimes.Value(i), r.time()))
		case r.time() <= newest.time():
			return r.asBarrier(max(deleteTimes.Value(i), newest.time()))
		}
		return r.asBarrier(r.time()) // this delete is already later than all rows of its key, so its time needs no adjustment
	case follows && newest.has(flagBarrier) && r.time() <= newest.time():
		t.insert(key, r)
		return r.asBarrier(newest.time())
	}
	return r
}

// newestRow returns the row of a key that has the latest time, or the empty row "" if the key is unknown. The caller holds mu.
func (t *Table) newestRow(key uint64) row {
	newest, known := t.single.get(key)
	if !known || newest != "" {
		return newest
	}
	h := t.several[key]
	newest = h.rows[max(0, h.ordered-1)]
	for _, r := range h.rows[h.ordered:] {
		if compareRows(r, newest) >= 0 {
			newest = r
		}
	}
	return newest
}

func (r row) samePartition(o row) bool {
	return !r.has(flagPlace) || !o.has(flagPlace) || r[r.placeAt():][:2] == o[o.placeAt():][:2]
}

// asBarrier returns a copy of the row with the given time and with flagBarrier set. The flag marks a delete, or a row whose time was moved
// forward to that of a delete. The next row that is written for the key replaces the flagged row, even if that next row has an earlier
// time.
func (r row) asBarrier(time int64) row {
	header := binary.LittleEndian.AppendUint64(nil, uint64(time))
	return row(append(header, r[flagsAt]|flagBarrier)) + r[headerSize:]
}
