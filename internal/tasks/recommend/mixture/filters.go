package mixture

import (
	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// filters holds the optional inputs of one row that restrict its answer.
type filters struct {
	top        int
	noRepeats  bool
	exclude    idSet
	among      idSet
	restricted bool // whether only the items in among are allowed
	column     Items
}

// read reads the filters of a row.
func (f *filters) read(rows arrow.RecordBatch, row int) (err error) {
	f.top = task.DefaultTop
	if col := column(rows, task.TopInput); col != nil && col.IsValid(row) {
		top, ok := col.(*array.Int64)
		if !ok || top.Value(row) < 1 || top.Value(row) > task.MaxTop {
			return tidemill.Invalid("row %d has %s in %s", "ask for 1 to 1000 items", row, col.ValueStr(row), task.TopInput)
		}
		f.top = int(top.Value(row))
	}
	f.noRepeats = false
	if col := column(rows, task.RepeatsInput); col != nil && col.IsValid(row) {
		repeats, ok := col.(*array.Boolean)
		if !ok {
			return tidemill.Invalid("row %d has %s in %s", "write true or false", row, col.ValueStr(row), task.RepeatsInput)
		}
		f.noRepeats = !repeats.Value(row)
	}
	if _, err = f.readList(&f.exclude, rows, task.ExcludeInput, row); err != nil {
		return err
	}
	f.restricted, err = f.readList(&f.among, rows, task.AmongInput, row)
	return err
}

// readList fills a set with a row's list of items, and reports whether the row has a list.
func (f *filters) readList(set *idSet, rows arrow.RecordBatch, name string, row int) (bool, error) {
	col := column(rows, name)
	if err := f.column.Read(col); err != nil {
		return false, err
	}
	from, to, ok := f.column.Span(row)
	if !ok && col != nil && col.IsValid(row) {
		return false, tidemill.Invalid("row %d has no list in %s", "send a list of items", row, name)
	}
	set.reset(to - from)
	for k := from; k < to; k++ {
		if id := f.column.ID(k); id != 0 {
			set.add(id)
		}
	}
	return ok, nil
}
