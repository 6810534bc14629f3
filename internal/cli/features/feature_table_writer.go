package features

import (
	"bufio"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/system/atomicfile"
)

// tableWriter writes prepared rows with the job's expressions.
type tableWriter struct {
	rows       *rowset.Prepared
	computed   *expr.Columns
	maker      *expr.Maker
	now        time.Time
	incomplete bool                   // whether the topic no longer holds its first rows
	omitted    []string               // see repeatedWindows
	renamed    []tidemill.FeatureSpec // see renamedColumns
	out        Result
	times      []int64
}

// writeTable writes rows to o.Output, and returns their number. An existing file is replaced only once the new table is complete.
func writeTable(ctx context.Context, o *Options, format file.Format, rows rowset.Set) (written int64, err error) {
	f, err := atomicfile.Create(o.Output, 0o644)
	if err != nil {
		return 0, input.WrapFileError(o.Output, err)
	}
	defer f.Discard()
	b := bufio.NewWriterSize(f, 1<<20)
	w, err := file.NewWriter(b, format, rows.Schema, o.NewParquet)
	if err != nil {
		return 0, err
	}
	bar := o.Console.NewBar()
	defer bar.Done()
	err = rows.Scan(ctx, func(batch arrow.RecordBatch) error {
		bar.Show(-1, display.Count(written)+" rows")
		written += batch.NumRows()
		return w.Write(batch)
	})
	if err != nil {
		return 0, err
	}
	if err := errors.Join(w.Close(), b.Flush()); err != nil {
		return 0, err
	}
	return written, f.Commit()
}

// write writes the table, and describes it.
func (t *tableWriter) write(ctx context.Context, o *Options, format file.Format) (_ *Result, err error) {
	fields := t.computed.Schema(feature.WithoutDuplicateCountColumn(t.rows.Schema)).Fields()
	fields = slices.DeleteFunc(fields, func(f arrow.Field) bool { return slices.Contains(t.omitted, f.Name) })
	rows := withNewNames(t.rows.Map(arrow.NewSchema(fields, nil), t.addExpressions), t.renamed)
	if t.out.Rows, err = writeTable(ctx, o, format, rows); err != nil {
		return nil, err
	}
	report := t.rows.Report
	if t.rows.Labels != nil && report.LeftOut != nil {
		report.AddNote("a row that the label join leaves out is in the table with a null label")
	}
	t.out.complete(report)
	return &t.out, nil
}

// addExpressions returns a batch with the job's expressions.
func (t *tableWriter) addExpressions(rows arrow.RecordBatch) (arrow.RecordBatch, error) {
	t.checkTimes(rows)
	columns, none, err := t.maker.Made(rows)
	if err != nil {
		return nil, err
	}
	for i, n := range none {
		if n > 0 {
			if t.out.NotNumbers == nil {
				t.out.NotNumbers = map[string]int64{}
			}
			t.out.NotNumbers[t.computed.Names()[i]] += int64(n)
		}
	}
	joined := t.computed.Join(rows, columns)
	defer joined.Release()
	selected := rowset.SelectColumns(joined, func(name string) bool { return !slices.Contains(t.omitted, name) })
	defer selected.Release()
	return feature.DropDuplicateRows(selected), nil
}

// repeatedWindows returns the windows whose values the table has under their alias. It leaves out those whose alias replaces an input of
// some window, because `predict` could not compute them from the table.
func repeatedWindows(s *tidemill.Spec) (names []string) {
	var inputs []string
	for i := range s.Columns {
		inputs = append(inputs, windowed.InputColumns(s, &s.Columns[i], nil)...)
	}
	for i := range s.Columns {
		alias := &s.Columns[i]
		if at := windowed.IndexOfAliased(s, alias); at >= 0 && !slices.Contains(inputs, alias.Name) {
			names = append(names, s.Columns[at].Name)
		}
	}
	return names
}

// checkTimes counts the rows whose time is in the future, and finds the time from which the windows are complete.
func (t *tableWriter) checkTimes(rows arrow.RecordBatch) {
	plan := t.rows.Plan
	if plan == nil {
		return
	}
	t.times = plan.Times(t.times, rows)
	soon := t.now.Add(time.Minute).UnixMilli()
	for _, ms := range t.times {
		if ms > soon {
			t.out.Future++
		}
	}
	if t.incomplete && t.out.WholeFrom == nil && len(t.times) > 0 {
		t.out.WholeFrom = new(time.UnixMilli(t.times[0]).Add(plan.Longest()).UTC())
	}
}

// complete sets the counts and the notes, after all rows have been written.
func (o *Result) complete(report *rowset.Report) {
	for _, name := range slices.Sorted(maps.Keys(o.NotNumbers)) {
		report.AddNote("%s: %s values are missing, as they are not numbers or cannot be parsed", name, display.Count(o.NotNumbers[name]))
	}
	if o.Future > 0 {
		report.AddNote("%s rows have times in the future. They count only in the windows of rows with such times", display.Count(o.Future))
	}
	if o.WholeFrom != nil {
		report.AddNote("the topic no longer holds its first rows: windowed aggregates are complete from %s on", display.Time(*o.WholeFrom))
	}
	o.Counts, o.Notes = report.Counts, report.Lines()
}
