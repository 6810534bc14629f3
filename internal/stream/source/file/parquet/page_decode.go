package parquet

import (
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet"
	pq "github.com/apache/arrow-go/v18/parquet/file"
)

// The library turns pages into Arrow arrays with a builder call per value, and for a column of categories it builds a
// dictionary again. This file writes the commonest columns straight into Arrow buffers instead.

// customReadType returns the type in which this file reads a top-level column, or nil if the library has to read it.
func customReadType(physical parquet.Type, t arrow.DataType) arrow.DataType {
	isText := func(t arrow.DataType) bool {
		return physical == parquet.Types.ByteArray && (t.ID() == arrow.STRING || t.ID() == arrow.LARGE_STRING)
	}
	if d, ok := t.(*arrow.DictionaryType); ok && isText(d.ValueType) {
		return arrow.BinaryTypes.String
	}
	if isText(t) || physical == parquet.Types.Int64 && t.ID() == arrow.INT64 || physical == parquet.Types.Double && t.ID() == arrow.FLOAT64 {
		return t
	}
	return nil
}

// customReaderScratch is the scratch memory that the columns of one file share.
type customReaderScratch struct {
	levels []int16
	texts  []parquet.ByteArray
	ends   []int64
}

// readPages reads the next n rows of a column in runs, and returns their validity bitmap and number of nulls.
//
// fetch reads at most n rows that begin at row at, fills in their levels, and returns the numbers of rows and of
// values. place then moves the values to their rows, given the level 1 for each row that has a value and 0 for the others.
func (m *customColumnReader) readPages(n int, fetch func(at, n int, levels []int16) (int64, int, error), place func(at int, levels []int16, values int)) (valid []byte, nulls int, err error) {
	m.scratch.levels = slices.Grow(m.scratch.levels[:0], n)[:n]
	valid = make([]byte, (n+7)/8)
	for at := 0; at < n; {
		if err := m.nextChunk(); err != nil {
			return nil, 0, err
		}
		rows, values, err := fetch(at, n-at, m.scratch.levels)
		if err != nil {
			return nil, 0, err
		}
		levels, required, present := m.scratch.levels[:rows], m.chunk.Descriptor().MaxDefinitionLevel() == 0, 0
		for i, level := range levels {
			if required {
				level, levels[i] = 1, 1
			}
			if level>>1 != 0 {
				return nil, 0, fmt.Errorf("column %q has the definition level %d", m.field.Name, level)
			}
			valid[(at+i)>>3] |= byte(level) << ((at + i) & 7)
			present += int(level)
		}
		if rows == 0 || present != values {
			return nil, 0, fmt.Errorf("column %q has %d values for %d rows: %w", m.field.Name, values, rows, io.ErrUnexpectedEOF)
		}
		place(at, levels, values)
		nulls += len(levels) - values
		at += len(levels)
	}
	return valid, nulls, nil
}

// readNumbers returns the next n values of a column of 64-bit integers or floats.
func (m *customColumnReader) readNumbers(n int) (arrow.Array, error) {
	words := make([]int64, n)
	fetch := func(at, n int, levels []int16) (int64, int, error) {
		if c, ok := m.chunk.(*pq.Int64ColumnChunkReader); ok {
			return c.ReadBatch(int64(n), words[at:], levels, nil)
		}
		return m.chunk.(*pq.Float64ColumnChunkReader).ReadBatch(int64(n), arrow.GetData[float64](arrow.GetBytes(words[at:])), levels, nil)
	}
	valid, nulls, err := m.readPages(n, fetch, func(at int, levels []int16, values int) {
		own := words[at:]
		for i := len(levels) - 1; i >= values; i-- { // the last value moves first, so that none is overwritten
			if levels[i] == 0 {
				own[i] = 0
				continue
			}
			values--
			own[i] = own[values]
		}
	})
	if err != nil {
		return nil, err
	}
	return m.newArray(n, nulls, valid, arrow.GetBytes(words)), nil
}

// readTexts returns the next n values of a column of texts or categories.
func (m *customColumnReader) readTexts(n int) (arrow.Array, error) {
	s := m.scratch
	s.texts, s.ends = slices.Grow(s.texts[:0], n)[:n], append(s.ends[:0], 0)
	text := make([]byte, 0, m.lastBytes+m.lastBytes/8)
	fetch := func(_, n int, levels []int16) (int64, int, error) { // the values refer to their page, so a run must end with it
		return m.chunk.(*pq.ByteArrayColumnChunkReader).ReadBatchInPage(int64(n), s.texts, levels, nil)
	}
	valid, nulls, err := m.readPages(n, fetch, func(_ int, levels []int16, _ int) {
		all, ends, next := text, s.ends, s.texts
		for _, level := range levels {
			if level != 0 {
				all, next = append(all, next[0]...), next[1:]
			}
			ends = append(ends, int64(len(all)))
		}
		text, s.ends = all, ends
	})
	if err != nil {
		return nil, err
	}
	m.lastBytes = len(text)
	if m.field.Type.ID() == arrow.LARGE_STRING {
		return m.newArray(n, nulls, valid, arrow.GetBytes(slices.Clone(s.ends)), text), nil
	}
	if len(text) > math.MaxInt32 {
		return nil, fmt.Errorf("column %q has more than 2 GiB of text in %d rows", m.field.Name, n)
	}
	ends := make([]int32, n+1)
	for i, end := range s.ends {
		ends[i] = int32(end)
	}
	return m.newArray(n, nulls, valid, arrow.GetBytes(ends), text), nil
}

// newArray returns an array of the column's type with the given buffers.
func (m *customColumnReader) newArray(n, nulls int, buffers ...[]byte) arrow.Array {
	wrapped := make([]*memory.Buffer, len(buffers))
	for i, b := range buffers {
		wrapped[i] = memory.NewBufferBytes(b)
	}
	data := array.NewData(m.field.Type, n, wrapped, nil, nulls, 0)
	defer data.Release()
	return array.MakeFromData(data)
}
