package parquet

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet"
	pq "github.com/apache/arrow-go/v18/parquet/file"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

var errTooMuchText = errors.New("one batch of rows has more than 2 GiB of text")

// customColumnReader is a top-level column of numbers, times or texts, whose values this package writes straight into Arrow buffers.
// The library's Arrow reader takes a builder call per value, and for a column of categories it builds a dictionary again.
type customColumnReader struct {
	pages     pageDecoder
	at        int // index of the column in the Arrow schema
	field     arrow.Field
	buffers   rows.ArrayBuffers
	lastBytes int // size of the previous batch's texts
}

// customColumnReaders returns the columns that this package converts itself, and the leaf indexes of all other columns.
func customColumnReaders(f *pq.Reader, schema *arrow.Schema, mem memory.Allocator) (cols []*customColumnReader, others []int) {
	for leaf := range f.MetaData().Schema.NumColumns() {
		c := f.MetaData().Schema.Column(leaf)
		at := schema.FieldIndices(c.Name())
		if len(c.ColumnPath()) != 1 || c.MaxRepetitionLevel() != 0 || len(at) != 1 {
			others = append(others, leaf)
			continue
		}
		field := schema.Field(at[0])
		field.Type = customReadType(c.PhysicalType(), field.Type)
		if field.Type == nil {
			others = append(others, leaf)
			continue
		}
		cols = append(cols, &customColumnReader{pages: pageDecoder{f: f, column: c, leaf: leaf}, at: at[0], field: field, buffers: rows.ArrayBuffers{Mem: mem}})
	}
	return cols, others
}

// customReadType returns the type in which this package reads a top-level column, or nil if the library has to read it.
func customReadType(physical parquet.Type, t arrow.DataType) arrow.DataType {
	var fits bool
	switch id := t.ID(); physical {
	case parquet.Types.Int96:
		return int96Type
	case parquet.Types.ByteArray:
		if d, ok := t.(*arrow.DictionaryType); ok && customReadType(physical, d.ValueType) != nil {
			return arrow.BinaryTypes.String
		}
		fits = id == arrow.STRING || id == arrow.LARGE_STRING
	case parquet.Types.Int32:
		fits = (arrow.IsInteger(id) && id != arrow.INT64 && id != arrow.UINT64) || id == arrow.DATE32
	case parquet.Types.Int64:
		fits = id == arrow.INT64 || id == arrow.UINT64 || id == arrow.TIMESTAMP
	case parquet.Types.Float:
		fits = id == arrow.FLOAT32
	case parquet.Types.Double:
		fits = id == arrow.FLOAT64
	}
	if fits {
		return t
	}
	return nil
}

// read returns the next n values. scratch has n+1 words.
func (m *customColumnReader) read(n int, scratch []uint64) (arrow.Array, error) {
	defer m.buffers.Release()
	valid := arrow.GetData[uint64](m.buffers.Reserve(0, (n+63)/64*8))
	clear(valid)
	fixed, isFixed := m.field.Type.(arrow.FixedWidthDataType)
	width, count, nulls := 4, n+1, n // texts have an offset before their first value
	if isFixed {
		width, count = fixed.Bytes(), n
	} else if m.field.Type.ID() == arrow.LARGE_STRING {
		width = 8
	}
	values := m.buffers.Reserve(1, width*count)[:width*count]
	clear(values[:width*(count-n)])
	var text []byte
	for at := 0; at < n; {
		run, err := m.pages.next(scratch[1:1+n-at], valid, at)
		if err != nil {
			return nil, err
		}
		scratch[0] = uint64(len(text))
		if !isFixed {
			if text, err = m.appendTexts(text, run); err != nil {
				return nil, err
			}
		}
		spreaders[width](values[width*(count-n+at):][:width*run.rows], scratch[:1+len(run.words)], valid, at, !isFixed)
		at, nulls = at+run.rows, nulls-len(run.words)
	}
	if isFixed {
		return m.buffers.TakeArray(m.field.Type, n, nulls, (n+7)/8, len(values)), nil
	}
	m.lastBytes = len(text)
	return m.buffers.TakeArray(m.field.Type, n, nulls, (n+7)/8, len(values), len(text)), nil
}

// appendTexts appends the values of run to text, and replaces each word of run with the end of its value.
func (m *customColumnReader) appendTexts(text []byte, run valueRun) ([]byte, error) {
	at, size := len(text), len(text)
	for _, word := range run.words {
		size += int(uint32(word))
	}
	if size > math.MaxInt32 && m.field.Type.ID() == arrow.STRING {
		return nil, errTooMuchText
	}
	if size+pageSlack > cap(text) {
		text = m.buffers.Reserve(2, max(size+at, m.lastBytes+m.lastBytes/8)+pageSlack)
	}
	copyTexts(text[:size+pageSlack], at, run.words, run.text[:cap(run.text)])
	return text[:size], nil
}

// copyTexts implements appendTexts. A move of a fixed size costs less than a call, so it is made for each value.
func copyTexts(dst []byte, at int, words []uint64, src []byte) {
	for i, word := range words {
		from, size := int(word>>32), int(uint32(word))
		*(*[pageSlack]byte)(dst[at : at+pageSlack]) = *(*[pageSlack]byte)(src[from : from+pageSlack])
		if size > pageSlack {
			copy(dst[at:], src[from:from+size])
		}
		at += size
		words[i] = uint64(at)
	}
}

// spreaders holds spread by the width of a value in bytes.
var spreaders = [...]func([]byte, []uint64, []uint64, int, bool){1: spread[uint8], 2: spread[uint16], 4: spread[uint32], 8: spread[uint64]}

// spread writes words[1:] to those values of dst whose bits are set in valid, from position at on. The other values are 0, or with repeat
// the word before. No branch depends on a null.
func spread[T uint8 | uint16 | uint32 | uint64](dst []byte, words, valid []uint64, at int, repeat bool) {
	values, keep, k := arrow.GetData[T](dst), uint64(0), uint64(0)
	if repeat {
		keep = math.MaxUint64
	}
	for len(values) > 0 {
		bits, part := valid[at>>6]>>(at&63), values[:min(len(values), 64-at&63)]
		for i := range part {
			k += bits & 1
			part[i] = T(words[k] & (keep | -(bits & 1)))
			bits >>= 1
		}
		values, at = values[len(part):], at+len(part)
	}
}

// insertCustomReadColumns returns rec, which holds the other columns, with the next values of b.direct inserted at their positions.
func (b *batchReader) insertCustomReadColumns(rec arrow.RecordBatch) (arrow.RecordBatch, error) {
	all, n := slices.Clone(rec.Columns()), int(rec.NumRows())
	b.scratch = slices.Grow(b.scratch[:0], n+1)[:n+1]
	for _, m := range b.direct { // the columns are in schema order, so each insertion position is correct
		a, err := m.read(n, b.scratch)
		if err != nil {
			return nil, fmt.Errorf("column %q: %w", m.field.Name, err)
		}
		defer a.Release()
		all = slices.Insert(all, m.at, a)
	}
	return array.NewRecordBatch(b.schema, all, rec.NumRows()), nil
}
