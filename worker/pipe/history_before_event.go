package pipe

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/rules/task"
)

// withHistoriesBeforeOwnEvents shortens the histories that were read from a model's topic. If a row's item and time are in its history,
// the row is a copy of that event, and keeps only the events before it. item names the column of the item, and times holds the rows' times.
// The caller releases the result.
func withHistoriesBeforeOwnEvents(rows arrow.RecordBatch, item string, times []int64) (arrow.RecordBatch, error) {
	schema, columns := rows.Schema(), slices.Clone(rows.Columns())
	if !schema.HasField(item) || len(times) == 0 {
		rows.Retain()
		return rows, nil
	}
	at := func(name string) int { return schema.FieldIndices(name)[0] }
	history, historyTimes := columns[at(task.HistoryColumn)].(*array.List), columns[at(task.HistoryTimesColumn)].(*array.List)
	items, ms := columns[at(item)], historyTimes.ListValues().(*array.Int64)
	dropped := make([]int, len(times))
	for i := range dropped {
		first, _ := history.ValueOffsets(i)
		from, to := historyTimes.ValueOffsets(i)
		for k := 0; k < int(to-from) && items.IsValid(i) && ms.Value(int(from)+k) == times[i]; k++ {
			if history.ListValues().ValueStr(int(first)+k) == items.ValueStr(i) {
				dropped[i] = k + 1
			}
		}
	}

	for _, name := range []string{task.HistoryColumn, task.HistoryTimesColumn} {
		shorter, err := withoutFirstElements(columns[at(name)].(*array.List), dropped)
		if err != nil {
			return nil, err
		}
		defer shorter.Release()
		columns[at(name)] = shorter
	}
	return array.NewRecordBatch(schema, columns, rows.NumRows()), nil
}

// withoutFirstElements returns lists in which row i lacks its first dropped[i] elements. A null becomes an empty list. The caller releases
// the result.
func withoutFirstElements(lists *array.List, dropped []int) (arrow.Array, error) {
	parts, offsets := []arrow.Array{array.NewSlice(lists.ListValues(), 0, 0)}, []int32{0}
	for i, n := range dropped {
		from, to := lists.ValueOffsets(i)
		part := array.NewSlice(lists.ListValues(), from+int64(n), to)
		parts, offsets = append(parts, part), append(offsets, offsets[i]+int32(part.Len())) //nolint:gosec // the lists only get shorter
	}
	defer releaseArrays(parts)
	values, err := array.Concatenate(parts, memory.DefaultAllocator)
	if err != nil {
		return nil, err
	}
	defer values.Release()
	buffers := []*memory.Buffer{nil, memory.NewBufferBytes(arrow.Int32Traits.CastToBytes(offsets))}
	data := array.NewData(lists.DataType(), lists.Len(), buffers, []arrow.ArrayData{values.Data()}, 0, 0)
	defer data.Release()
	return array.MakeFromData(data), nil
}
