package windowed

import (
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
)

// This file moves the values of a history from Arrow to a page and back. A number takes three words, as writeStoredValue writes them. A text takes
// one word for its length, and one for every three bytes.

// nullText is the stored length that marks a null text.
const nullText = -1

// wordsNeededForText returns the number of words needed for a text of the given length in bytes.
func wordsNeededForText(bytes int) int { return 1 + (bytes+2)/3 }

// historyValueType returns the type that values of type t have in a history. t may be nil.
func historyValueType(t arrow.DataType) arrow.DataType {
	switch {
	case t == nil:
	case isText(t) && feature.UTF8(t):
		return arrow.BinaryTypes.String
	case isText(t):
		return arrow.BinaryTypes.Binary
	case t.ID() == arrow.UINT64:
		return t
	case feature.IsSummable(t) && !feature.IsIntegerOrBool(t):
		return arrow.PrimitiveTypes.Float64
	}
	return arrow.PrimitiveTypes.Int64
}

// historyValues are the values that the rows of a batch add to a history.
type historyValues struct {
	rawValues
	texts [][]byte // text of each row; nil for a numeric history
	long  int64    // number of texts that were too long and are treated as null
}

// setNull makes the values of n rows null.
func (v *historyValues) setNull(n int) {
	v.null, v.long = resize(v.null, n), 0
	for i := range v.null {
		v.null[i] = true
	}
}

// readHistoryValues reads the values of history h. labels is nil unless h is over the label; rows without a label then have no value.
func (r *groupInput) readHistoryValues(h *historyLayout, rows arrow.RecordBatch, times []int64, labels []float64) error {
	v := &r.history
	r.reader.computing = resize(r.reader.computing, 1)
	col, err := r.reader.inputColumn(0, &h.of, rows)
	if err != nil {
		return err
	}
	defer col.Release()
	v.long = 0
	if h.bytes > 0 {
		v.texts, v.null = resize(v.texts, len(times)), resize(v.null, len(times))
		err = feature.ReadTexts(v.texts, v.null, col)
	} else {
		err = v.read(&h.of, &r.reader.Reader, col, times)
		if col.DataType().ID() == arrow.UINT64 {
			copy(v.bits, col.(*array.Uint64).Uint64Values())
		}
	}
	if err != nil {
		return err
	}
	for i, y := range labels {
		v.null[i] = v.null[i] || y != y
	}
	// The texts are copied, because a worker may release the rows before their pages arrive.
	r.text = r.text[:0]
	for i, text := range v.texts {
		if !v.null[i] && len(text) > h.bytes {
			v.null[i] = true
			v.long++
		}
		v.texts[i] = nil
		if !v.null[i] {
			r.text = append(r.text, text...)
			v.texts[i] = r.text[len(r.text)-len(text):]
		}
	}
	return nil
}

// KeepsText reports whether a column of the plan keeps text, whose length is limited.
func (p *Plan) KeepsText() bool {
	return slices.ContainsFunc(p.groups, func(g aggregateGroup) bool { return g.history != nil && g.history.bytes > 0 })
}

// CheckTexts returns an error if one of the job's rows has a text that is too long for the column that keeps it.
func (p *Plan) CheckTexts(rows arrow.RecordBatch) error {
	excluded := p.RowsFailingCondition(rows)
	for k := range p.groups {
		h := p.groups[k].history
		if h == nil || h.bytes == 0 {
			continue
		}
		r := inputReader{computing: make([]*expr.Evaluator, 1)}
		col, err := r.inputColumn(0, &h.of, rows)
		if err != nil {
			return err
		}
		texts := make([][]byte, col.Len())
		err = feature.ReadTexts(texts, make([]bool, len(texts)), col)
		col.Release()
		if err != nil {
			return err
		}
		for _, bad := range excluded {
			texts[bad.Row] = nil
		}
		longest := 0
		for _, text := range texts {
			longest = max(longest, len(text))
		}
		if longest > h.bytes {
			return tidemill.Invalid("column %q keeps texts of up to %d bytes, and %s has one of %d",
				fmt.Sprintf("raise the column's max_bytes, to at most %d, or shorten the texts with SUBSTRING", MaxBytes),
				p.columns[p.groups[k].columns[0]].name, h.bytes, h.of.column, longest)
		}
	}
	return nil
}

// put writes the value of row i into the words of a slot.
func (v *historyValues) put(w []float32, i int) {
	if v.texts == nil {
		writeStoredValue(w, v.bits[i], false)
		return
	}
	if v.null[i] {
		clear(w)
		w[0] = nullText
		return
	}
	writeTextToSlot(w, v.texts[i])
}

// writeTextToSlot writes a text into the words of a slot.
func writeTextToSlot(w []float32, text []byte) {
	clear(w)
	w[0] = float32(len(text))
	for k, b := range text {
		w[1+k/3] += float32(uint32(b) << (8 * (k % 3)))
	}
}

// historyBuilder builds the output column of a history. Each row has a list of values; for the aggregates "lag", "first" and
// "last" the list has at most one.
type historyBuilder struct {
	rows []int32  // offset of each row's first value
	bits []uint64 // bits of the numeric values
	ends []int32  // offsets of the text values in text
	text []byte
}

// reset starts a column of n rows in new memory, because the previous column's memory now belongs to its array. It
// sizes the buffers from the previous column.
func (l *historyBuilder) reset(n int) {
	capacity := func(had int) int { return min(had+had/8, had/max(1, len(l.rows)-1)*n+n) }
	*l = historyBuilder{
		rows: make([]int32, 1, n+1), bits: make([]uint64, 0, capacity(len(l.bits))),
		ends: make([]int32, 1, 1+capacity(len(l.ends))), text: make([]byte, 0, capacity(len(l.text))),
	}
}

// add appends the value in the words of a slot to the current row.
func (l *historyBuilder) add(w []float32, text bool) {
	if !text {
		bits, _ := readStoredValue(w)
		l.bits = append(l.bits, bits)
		return
	}
	n := int(w[0])
	end := len(l.text) + n
	for _, word := range w[1:wordsNeededForText(n)] {
		x := int32(word)
		l.text = append(l.text, byte(x), byte(x>>8), byte(x>>16))
	}
	l.text = l.text[:end]
	l.ends = append(l.ends, int32(end))
}

// appendOwnRowText appends the text of row i unless it is null, and reports whether it did.
func (l *historyBuilder) appendOwnRowText(v *historyValues, i int) bool {
	if !v.null[i] {
		l.text = append(l.text, v.texts[i]...)
		l.ends = append(l.ends, int32(len(l.text)))
	}
	return !v.null[i]
}

func (l *historyBuilder) endRow() { l.rows = append(l.rows, int32(len(l.bits)+len(l.ends)-1)) }

// copyRow appends a copy of row i of another column, which may be l itself.
func (l *historyBuilder) copyRow(other *historyBuilder, i int, text bool) {
	from, to := other.rows[i], other.rows[i+1]
	if !text {
		l.bits = append(l.bits, other.bits[from:to]...)
	} else {
		shift := l.ends[len(l.ends)-1] - other.ends[from]
		l.text = append(l.text, other.text[other.ends[from]:other.ends[to]]...)
		for _, end := range other.ends[from+1 : to+1] {
			l.ends = append(l.ends, end+shift)
		}
	}
	l.endRow()
}

// buildArrayData returns the column as type t, given its validity bitmap and its number of nulls.
func (l *historyBuilder) buildArrayData(t arrow.DataType, valid *memory.Buffer, nulls int) *array.Data {
	offsets := func(all []int32) *memory.Buffer { return memory.NewBufferBytes(arrow.Int32Traits.CastToBytes(all)) }
	n := len(l.rows) - 1
	list, ok := t.(*arrow.ListType)
	if !ok {
		for i, k := range l.rows {
			l.rows[i] = l.ends[k]
		}
		return array.NewData(t, n, []*memory.Buffer{valid, offsets(l.rows), memory.NewBufferBytes(l.text)}, nil, nulls, 0)
	}
	buffers := []*memory.Buffer{nil, memory.NewBufferBytes(arrow.Uint64Traits.CastToBytes(l.bits))}
	if isText(list.Elem()) {
		buffers = []*memory.Buffer{nil, offsets(l.ends), memory.NewBufferBytes(l.text)}
	}
	elements := array.NewData(list.Elem(), int(l.rows[n]), buffers, nil, 0, 0)
	defer elements.Release()
	return array.NewData(t, n, []*memory.Buffer{valid, offsets(l.rows)}, []arrow.ArrayData{elements}, nulls, 0)
}
