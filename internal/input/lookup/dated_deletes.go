package lookup

import (
	"encoding/binary"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
)

// These columns are added to a pipe's output when it copies a table from a Kafka topic of changes. The time of a delete needs its own
// column, because a delete record only repeats the time of the deleted row, or has no time.
const (
	DeletedAtColumn = "__deleted_at" // time of a delete, in Unix milliseconds; null in other rows
	KeyHashColumn   = "__key_hash"   // hash of the record's key
)

// IsChangeColumn reports whether a column holds metadata of a change record, such as the mark of a delete, and not a value of the table.
func IsChangeColumn(name string) bool {
	return name == DeletedColumn || name == DeletedAtColumn || name == KeyHashColumn
}

// deleteTimes returns the column of a batch that holds the time of each delete. It returns nil if there is none, or if the table is an
// aggregate or has no time column.
func (t *Table) deleteTimes(batch arrow.RecordBatch) *array.Int64 {
	if t.def.Time == "" || t.def.Query != nil {
		return nil
	}
	times, _ := column(batch, DeletedAtColumn).(*array.Int64)
	return times
}

// orderAroundDeletes returns r with its time adjusted so that deletes take effect in the order of the log. The times of deletes and of rows
// come from different clocks, and can contradict that order. A delete is moved after the earlier rows of its key. A row that follows a
// delete is moved after it, and is also inserted with its original time. r is row i of the batch that deleteTimes belongs to. The caller
// holds mu.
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

// newestRow returns the row of a key with the latest time, or "". The caller holds mu.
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

// asBarrier returns a copy of the row with the given time and with flagBarrier set. The flag marks a delete, or a row that followed one.
// The key's next row in the log replaces a flagged row even if it has an earlier time.
func (r row) asBarrier(time int64) row {
	header := binary.LittleEndian.AppendUint64(nil, uint64(time))
	return row(append(header, r[flagsAt]|flagBarrier)) + r[headerSize:]
}
