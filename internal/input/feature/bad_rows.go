package feature

import (
	"fmt"
	"math"
	"slices"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"

	"github.com/tidemill/tidemill"
	arrowrows "github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// BadRow identifies a row that cannot be used, and gives the reason.
type BadRow struct {
	Row    int // index of the row in its batch
	Column string
	Reason string
	// tidemill.BadValue, BadLabel, BadWeight or BadTime, or the cause for skipping a valid row (see
	// tidemill.PassedOver)
	Cause string
}

// Check returns the rows that cannot be used, in increasing order, each with the first reason found. If all rows are
// usable, it returns nil without allocating.
//
// Numbers must be finite, and must fit a float32 unless clip or log1p bounds them. Text must be UTF-8. If training is
// set, the label must also be usable, the weight finite and ≥ 0, a time in text form parsable, and the job's condition
// true. A missing column or a column of the wrong type is not a problem of single rows; Sparse, Numeric and Labels
// report it.
func (p *Plan) Check(rows arrow.RecordBatch, training bool) []BadRow {
	return p.check(rows, training, false)
}

// CheckAnyLabel is like Check for training, but accepts a row without the job's label if it has one of Spec.MoreLabels. Such a
// row is trained on, and cannot be scored.
func (p *Plan) CheckAnyLabel(rows arrow.RecordBatch) []BadRow { return p.check(rows, true, true) }

func (p *Plan) check(rows arrow.RecordBatch, training, anyLabel bool) []BadRow {
	w := p.borrowWorkspace()
	defer p.pool.Put(w)
	var bad []BadRow
	if training { // Check first for rows that the job excludes or skips, because only a row's first reason is kept.
		bad = p.appendSkippedRows(w.appendExcludedRows(bad, rows), rows)
	}
	rows, err := w.computeAndLocateColumns(p, rows)
	if err != nil {
		return sortAndDedupBadRows(bad)
	}
	for i := range p.columns {
		c := &p.columns[i]
		if !c.feature && !(training && c.target) || p.blanks && c.class == classFloat {
			continue
		}
		if w.index[i] < 0 {
			continue
		}
		if c.length > 0 {
			bad = appendBadVectorRows(bad, c, rows.Column(w.index[i]))
			continue
		}
		switch arr := rows.Column(w.index[i]).(type) {
		case *array.Float64:
			bad = appendBadFloatRows(bad, c, arr, arr.Float64Values())
		case *array.Float32:
			bad = appendBadFloatRows(bad, c, arr, arr.Float32Values())
		case *array.Float16:
			x := grow(&w.x, arr.Len())
			for k, v := range arr.Values() {
				x[k] = float64(v.Float32())
			}
			bad = appendBadFloatRows(bad, c, arr, x)
		default:
			if c.text {
				bad = appendBadTextRows(bad, c, arr)
			}
		}
	}
	bad = p.appendInexactRows(bad, w, rows)
	if training {
		bad = p.appendRowsWithoutTargets(bad, w, rows)
		bad = p.checkLabels(bad, w, rows, anyLabel)
		bad = p.appendBadItemRows(bad, rows)
		bad = p.checkWeight(bad, w, rows)
		bad = p.appendBadTimeRows(bad, rows)
	} else if p.item != nil {
		bad = appendBadTopRows(bad, rows)
	}
	return sortAndDedupBadRows(bad)
}

// sortAndDedupBadRows sorts bad rows, and keeps the first reason for each.
func sortAndDedupBadRows(bad []BadRow) []BadRow {
	if len(bad) > 1 {
		slices.SortStableFunc(bad, func(a, b BadRow) int { return a.Row - b.Row })
		bad = slices.CompactFunc(bad, func(a, b BadRow) bool { return a.Row == b.Row })
	}
	return bad
}

// isNotNull reports whether row i is not null in bitmap.
func isNotNull(bitmap []byte, off, i int) bool {
	return bitmap == nil || bitutil.BitIsSet(bitmap, off+i)
}

func appendBadFloatRows[T float32 | float64](bad []BadRow, c *planColumn, arr arrow.Array, x []T) []BadRow {
	limit := math.MaxFloat64
	if c.bounded {
		limit = math.MaxFloat32
	}
	fine := true
	for _, v := range x {
		fine = fine && math.Abs(float64(v)) <= limit
	}
	if fine {
		return bad
	}
	bitmap, off := validityBitmap(arr)
	for i, v := range x {
		f := float64(v)
		switch {
		case math.Abs(f) <= limit || !isNotNull(bitmap, off, i) || f != f && c.takesNaN:
		case isFinite(f):
			bad = append(bad, BadRow{Row: i, Column: c.Name, Reason: fmt.Sprintf("%v is too large for a 32-bit number; clip it, or use log1p", f), Cause: tidemill.BadValue})
		default:
			bad = append(bad, BadRow{Row: i, Column: c.Name, Reason: fmt.Sprintf("%v is not a finite number", f), Cause: tidemill.BadValue})
		}
	}
	return bad
}

func appendBadTextRows(bad []BadRow, c *planColumn, arr arrow.Array) []BadRow {
	bitmap, off := validityBitmap(arr)
	add := func(i int) {
		bad = append(bad, BadRow{Row: i, Column: c.Name, Reason: "the text is not UTF-8", Cause: tidemill.BadValue})
	}
	if l, ok := newListReader(arr); ok {
		t, err := newTextReader(l.child)
		if err != nil {
			return bad // the text in a list of dictionaries was checked when it was created
		}
		inner, innerOff := validityBitmap(l.child)
		for i := range arr.Len() {
			if !isNotNull(bitmap, off, i) {
				continue
			}
			lo, hi := l.at(i)
			if t.knownASCII(lo, hi) {
				continue
			}
			for k := lo; k < hi; k++ {
				if isNotNull(inner, innerOff, k) && !utf8.Valid(t.at(k)) {
					add(i)
					break
				}
			}
		}
		return bad
	}
	if d, ok := arr.(*array.Dictionary); ok {
		t, err := textReaderForArrayData(d.Data().Dictionary())
		if err != nil {
			return bad
		}
		for i := range d.Len() {
			if !isNotNull(bitmap, off, i) {
				continue
			}
			if k := d.GetValueIndex(i); k < t.n && !utf8.Valid(t.at(k)) {
				add(i)
			}
		}
		return bad
	}
	t, err := newTextReader(arr)
	if err != nil {
		return bad
	}
	if t.knownASCII(0, t.n) {
		return bad
	}
	for i := range t.n {
		if isNotNull(bitmap, off, i) && !utf8.Valid(t.at(i)) {
			add(i)
		}
	}
	return bad
}

// checkLabels appends the rows with an unusable label to bad, and the rows without the job's label. If anyLabel is set, a
// further label can stand in for that one.
func (p *Plan) checkLabels(bad []BadRow, w *Workspace, rows arrow.RecordBatch, anyLabel bool) []BadRow {
	if p.label.col == noColumn {
		return bad
	}
	bad, hasOther := p.checkMoreLabels(bad, w, rows)
	arr, err := p.columnArray(rows, p.label.col)
	if err != nil {
		return bad
	}
	labels := grow(&w.labels, arr.Len())
	if err := p.label.read(labels, w, arr); err != nil {
		return bad
	}
	column := p.columns[p.label.col].Name
	for i, v := range labels {
		switch {
		case v == v:
		case !p.label.skip || !p.label.isMissing(arr, i):
			bad = append(bad, BadRow{Row: i, Column: column, Reason: p.label.whyUnusable(w, arr, i), Cause: tidemill.BadLabel})
		case !anyLabel || hasOther == nil || !hasOther[i]:
			bad = append(bad, BadRow{Row: i, Column: column, Reason: "it has no label", Cause: tidemill.Unlabelled})
		}
	}
	return bad
}

func (p *Plan) checkWeight(bad []BadRow, w *Workspace, rows arrow.RecordBatch) []BadRow {
	if p.weight < 0 {
		return bad
	}
	arr, err := p.columnArray(rows, p.weight)
	if err != nil {
		return bad
	}
	x := grow(&w.x, arr.Len())
	if err := loadNumbers(x, arr, &w.millis); err != nil {
		return bad
	}
	fillNulls(x, arr, 1)
	for i, v := range x {
		if !(v >= 0 && v <= math.MaxFloat32) {
			bad = append(bad, BadRow{Row: i, Column: p.columns[p.weight].Name, Reason: fmt.Sprintf("weight %v is not a finite number ≥ 0", v), Cause: tidemill.BadWeight})
		}
	}
	return bad
}

func (p *Plan) appendBadTimeRows(bad []BadRow, rows arrow.RecordBatch) []BadRow {
	if p.time < 0 || p.columns[p.time].class != classText {
		return bad
	}
	arr, err := p.columnArray(rows, p.time)
	if err != nil {
		return bad
	}
	eachText(arr, func(i int, text []byte) {
		if _, _, err := zone.ParseText(string(text), !p.timeRule.NoDigits); err != nil {
			bad = append(bad, BadRow{Row: i, Column: p.columns[p.time].Name, Reason: fmt.Sprintf("%s is not a valid time", formatValue(arr, i)), Cause: tidemill.BadTime})
		}
	})
	return bad
}

// eachText calls f for each row of a text column that is not null.
func eachText(arr arrow.Array, f func(i int, text []byte)) {
	bitmap, off := validityBitmap(arr)
	if d, ok := arr.(*array.Dictionary); ok {
		t, err := textReaderForArrayData(d.Data().Dictionary())
		for i := 0; err == nil && i < d.Len(); i++ {
			if k := d.GetValueIndex(i); isNotNull(bitmap, off, i) && k < t.n {
				f(i, t.at(k))
			}
		}
		return
	}
	t, err := newTextReader(arr)
	for i := 0; err == nil && i < t.n; i++ {
		if isNotNull(bitmap, off, i) {
			f(i, t.at(i))
		}
	}
}

// DropRows returns rows without the bad rows, which must be in increasing order, as Check returns them. The caller releases
// the result, and still owns rows.
func DropRows(rows arrow.RecordBatch, bad []BadRow) arrow.RecordBatch {
	if len(bad) == 0 {
		rows.Retain()
		return rows
	}
	kept := make([]int, 0, rows.NumRows())
	for i := range int(rows.NumRows()) {
		if len(bad) == 0 || bad[0].Row != i {
			kept = append(kept, i)
		}
		for len(bad) > 0 && bad[0].Row == i {
			bad = bad[1:]
		}
	}
	return Keep(rows, kept)
}

// Keep returns the rows with the given indexes. The caller releases the result, and still owns rows.
func Keep(rows arrow.RecordBatch, kept []int) arrow.RecordBatch {
	out, err := arrowrows.TakeByIndex(rows, kept, nil)
	if err != nil {
		panic("feature: " + err.Error()) // taking rows of one batch fails only for a type that Arrow cannot copy
	}
	return out
}
