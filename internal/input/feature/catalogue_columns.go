package feature

import (
	"fmt"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// This file has the part of the plan for a job with task.Catalogue. Such a job has no features. Its engine needs the names
// of items, and reads the columns itself (engine.Inputs.Rows).

// itemColumn describes the column of the item.
type itemColumn struct {
	col      int // index in Plan.columns
	maxBytes int
}

// addCatalogueColumns adds the columns that the engine reads.
func (p *Plan) addCatalogueColumns(s *tidemill.Spec, schema *arrow.Schema) {
	p.item = &itemColumn{col: p.findOrAddColumn(schema, s.Recommend.Column), maxBytes: task.MaxItemBytes(s)}
	for _, name := range []string{task.HistoryColumn, task.HistoryTimesColumn, s.Time.Column} {
		if schema.HasField(name) {
			col := p.findOrAddColumn(schema, name)
			p.columns[col].feature = name != task.HistoryTimesColumn // a request may omit the times
		}
	}
}

// checkItemColumn checks the type of the column of the item.
func (c *specChecker) checkItemColumn() {
	const path = "recommend.column"
	r := c.s.Recommend
	if r.Column == "" {
		return
	}
	if _, computed := c.computed.Reads(r.Column); computed {
		c.addProblem(path, "compute it in a pipe, and train on the pipe's topic", "the item must be a column of the topic, and the job computes %q", r.Column)
		return
	}
	cl, ok := c.columnTypeClass(path, r.Column)
	switch {
	case !ok || cl == classUnknown || c.widened && cl == classFloat:
	case cl != classText && cl != classInt:
		c.addProblem(path, "store the items as text or as integers", "column %q is %s and cannot hold items", r.Column, cl)
	case !c.widened && r.Type != "" && r.Type != ItemsType(c.schema.Field(findColumn(c.schema, r.Column, 0)).Type):
		c.addProblem("recommend.type", "leave it out", "column %q is %s, and its items are not %s", r.Column, cl, r.Type)
	}
}

// ItemsType returns the value of recommend.type for a column.
func ItemsType(t arrow.DataType) string {
	switch {
	case t.ID() == arrow.UINT64:
		return tidemill.ItemsUint64
	case arrow.IsInteger(t.ID()):
		return tidemill.ItemsInt64
	}
	return tidemill.ItemsText
}

// appendBadItemRows appends the rows without a usable item.
func (p *Plan) appendBadItemRows(bad []BadRow, rows arrow.RecordBatch) []BadRow {
	if p.item == nil {
		return bad
	}
	arr, err := p.columnArray(rows, p.item.col)
	if err != nil {
		return bad
	}
	add := func(i int, cause, reason string) {
		bad = append(bad, BadRow{Row: i, Column: p.columns[p.item.col].Name, Reason: reason, Cause: cause})
	}
	for i := range arr.Len() {
		if arr.IsNull(i) {
			add(i, tidemill.BadValue, "it has no item")
		}
	}
	if !IsText(arr.DataType()) {
		return bad
	}
	eachText(arr, func(i int, text []byte) {
		switch {
		case len(text) == 0:
			add(i, tidemill.BadValue, "it has no item")
		case !utf8.Valid(text):
			add(i, tidemill.BadValue, "the text is not UTF-8")
		case len(text) > p.item.maxBytes:
			add(i, tidemill.BadValue, fmt.Sprintf("the item has %d bytes, and the job keeps up to %d; raise max_bytes of the column %s, and submit the job again with --from", len(text), p.item.maxBytes, task.HistoryColumn))
		}
	})
	return bad
}

// appendBadTopRows appends the rows that ask for too few or too many items.
func appendBadTopRows(bad []BadRow, rows arrow.RecordBatch) []BadRow {
	for _, at := range rows.Schema().FieldIndices(task.TopInput) {
		top, ok := rows.Column(at).(*array.Int64)
		for i := 0; ok && i < top.Len(); i++ {
			if n := top.Value(i); top.IsValid(i) && (n < 1 || n > task.MaxTop) {
				bad = append(bad, BadRow{Row: i, Column: task.TopInput, Reason: fmt.Sprintf("it is %d; ask for 1 to %d items", n, task.MaxTop), Cause: tidemill.BadValue})
			}
		}
	}
	return bad
}
