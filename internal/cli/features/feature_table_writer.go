package features

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// tableWriter writes rows with their computed columns, and counts the rows and values that were left out.
type tableWriter struct {
	plan     *windowed.Plan
	computed *expr.Columns
	maker    *expr.Maker
	table    file.Writer
	// held collects the rows of a sorted file, to restore the file's order. It is nil for other inputs.
	held     *rowset.Sorter
	maxPages int
	now      time.Time
	out      Result
	times    []int64
	untimed  string // position of the first row without a time
	future   string
}

// add writes a batch of partition p that follows the given number of rows.
func (t *tableWriter) add(p *partition, before int64, pages *windowed.Pages, rows arrow.RecordBatch) error {
	given := rows.NumRows()
	excluded := t.plan.RowsFailingCondition(rows)
	t.out.Excluded += int64(len(excluded))
	rows = feature.DropRows(rows, excluded)
	defer rows.Release()
	t.times = t.plan.Times(t.times, rows)
	soon, earliest := t.now.Add(time.Minute).UnixMilli(), int64(feature.NoTime)
	for i, ms := range t.times {
		if earliest == feature.NoTime {
			earliest = ms
		}
		if ms > soon {
			t.out.Future++
			if t.future == "" {
				t.future = p.describeRowPosition(before, rowIndexBeforeRemoval(excluded, i))
			}
		}
	}
	if p.oldestRowsDeleted && earliest != feature.NoTime {
		p.oldestRowsDeleted = false
		whole := time.UnixMilli(earliest).Add(t.plan.Longest()).UTC()
		if t.out.WholeFrom == nil || whole.After(*t.out.WholeFrom) {
			t.out.WholeFrom = &whole
		}
	}
	bad := t.plan.Check(rows)
	if len(bad) > 0 && t.untimed == "" {
		t.untimed = p.describeRowPosition(before, rowIndexBeforeRemoval(excluded, bad[0].Row))
	}
	t.out.Untimed += int64(len(bad))
	timed := feature.DropRows(rows, bad)
	defer timed.Release()
	if timed.NumRows() == 0 {
		return nil
	}
	aggregated, err := t.plan.Batch(pages, timed)
	if err != nil {
		return err
	}
	defer aggregated.Release()
	skipped := t.plan.RowsSkippedByTraining(aggregated)
	for _, row := range skipped {
		if row.Cause == tidemill.Repeated {
			t.out.Repeated++
		} else {
			t.out.Excluded++
		}
	}
	trained := feature.DropRows(aggregated, skipped)
	defer trained.Release()
	columns, none, err := t.maker.Made(trained)
	if err != nil {
		return err
	}
	for i, n := range none {
		if n > 0 {
			if t.out.NotNumbers == nil {
				t.out.NotNumbers = map[string]int64{}
			}
			t.out.NotNumbers[t.computed.Names()[i]] += int64(n)
		}
	}
	joined := t.computed.Join(trained, columns)
	defer joined.Release()
	out := feature.DropDuplicateRows(joined)
	defer out.Release()
	t.out.Rows += out.NumRows()
	if t.held == nil || out.NumRows() == 0 {
		return t.table.Write(out)
	}
	return t.held.Add(out, remainingRows(p.rowIndexesInFile[before:before+given], excluded, bad, skipped))
}

// remainingRows returns the elements of order that remain after each of the removals in turn.
func remainingRows(order rowset.Order, removals ...[]feature.BadRow) (kept []int64) {
	for _, row := range order {
		kept = append(kept, int64(row))
	}
	for _, removed := range removals {
		for _, r := range removed {
			kept[r.Row] = -1
		}
		kept = slices.DeleteFunc(kept, func(row int64) bool { return row < 0 })
	}
	return kept
}

// flush writes the rows that are held.
func (t *tableWriter) flush(ctx context.Context) error {
	if t.held == nil || t.held.Rows() == 0 {
		return nil
	}
	if err := t.held.Flush(); err != nil {
		return err
	}
	return t.held.Set(t.out.Output).Scan(ctx, t.table.Write)
}

// rowIndexBeforeRemoval converts an index among the remaining rows to an index in the original batch. without lists the removed
// rows in ascending order.
func rowIndexBeforeRemoval(without []feature.BadRow, i int) int64 {
	for _, row := range without {
		if row.Row > i {
			break
		}
		i++
	}
	return int64(i)
}

// noteOmittedRowsAndValues adds a note to the result for each kind of row or value that was left out.
func (t *tableWriter) noteOmittedRowsAndValues(strays int64) {
	o := &t.out
	add := func(some bool, text string, args ...any) {
		if some {
			o.Notes = append(o.Notes, fmt.Sprintf(text, args...))
		}
	}
	add(o.Excluded > 0, "%s rows are left out, as the job's condition is not true for them", display.Count(o.Excluded))
	add(o.Repeated > 0, "%s rows are left out, as they repeat the id of an earlier row", display.Count(o.Repeated))
	for _, name := range slices.Sorted(maps.Keys(o.NotNumbers)) {
		add(true, "%s: %s values are missing, as they are not numbers or cannot be parsed", name, display.Count(o.NotNumbers[name]))
	}
	add(o.Untimed > 0, "%s rows without a time are left out; the first is %s", display.Count(o.Untimed), t.untimed)
	add(o.Future > 0, "%s rows have times in the future; the first is %s. They count only in the windows of rows with such times", display.Count(o.Future), t.future)
	add(o.WholeFrom != nil, "the topic no longer holds its first rows: windowed aggregates are complete from %s on", formatOptionalTime(o.WholeFrom))
	add(o.Forgotten > 0, "%s values are missing, as the limit on keys was reached: raise train.max_rows above %s", display.Count(o.Forgotten), display.Count(int64(t.maxPages)))
	add(o.Late > 0, "%s rows arrived so late that part of their window had been discarded: raise time.max_out_of_order", display.Count(o.Late))
	add(o.Beyond > 0, "%s numbers are not finite or too large for a sum, and left out of it", display.Count(o.Beyond))
	add(o.Long > 0, "%s texts are too long for the column that keeps them, and count as null: raise its max_bytes, which is %d by default", display.Count(o.Long), windowed.DefaultBytes)
	add(strays > 0, "about %d rows in a thousand are in a different partition from other rows of their key, which their windows therefore miss", strays)
}

func formatOptionalTime(t *time.Time) string {
	if t == nil {
		return ""
	}
	return display.Time(*t)
}
