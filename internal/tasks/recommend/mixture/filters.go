package mixture

import (
	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// filters holds the options of one request row that restrict which items are recommended, and how many.
type filters struct {
	maxItems          int  // number of items to recommend
	excludesSeenItems bool // whether the items of the user's history are left out
	excludedIDs       idSet
	allowedIDs        idSet
	hasAllowList      bool  // whether only the items in allowedIDs may be recommended
	columnReader      Items // reads the columns that excludedIDs and allowedIDs come from
}

// read reads the filters of a row.
func (f *filters) read(rows arrow.RecordBatch, row int) (err error) {
	f.maxItems = task.DefaultTop
	if col := column(rows, task.TopInput); col != nil && col.IsValid(row) {
		top, ok := col.(*array.Int64)
		if !ok || top.Value(row) < 1 || top.Value(row) > task.MaxTop {
			return tidemill.Invalid("row %d has %s in %s", "ask for 1 to 1000 items", row, col.ValueStr(row), task.TopInput)
		}
		f.maxItems = int(top.Value(row))
	}
	f.excludesSeenItems = false
	if col := column(rows, task.RepeatsInput); col != nil && col.IsValid(row) {
		repeats, ok := col.(*array.Boolean)
		if !ok {
			return tidemill.Invalid("row %d has %s in %s", "write true or false", row, col.ValueStr(row), task.RepeatsInput)
		}
		f.excludesSeenItems = !repeats.Value(row)
	}
	if _, err = f.readList(&f.excludedIDs, rows, task.ExcludeInput, row); err != nil {
		return err
	}
	f.hasAllowList, err = f.readList(&f.allowedIDs, rows, task.AmongInput, row)
	return err
}

// readList fills a set with a row's list of items, and reports whether the row has a list.
func (f *filters) readList(set *idSet, rows arrow.RecordBatch, name string, row int) (bool, error) {
	col := column(rows, name)
	if err := f.columnReader.Read(col); err != nil {
		return false, err
	}
	from, to, ok := f.columnReader.Span(row)
	if !ok && col != nil && col.IsValid(row) {
		return false, tidemill.Invalid("row %d has no list in %s", "send a list of items", row, name)
	}
	set.reset(to - from)
	for k := from; k < to; k++ {
		if id := f.columnReader.ID(k); id != 0 {
			set.add(id)
		}
	}
	return ok, nil
}
