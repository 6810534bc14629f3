package parquet

import (
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"math/bits"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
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

// readPages reads the next n rows of a column in runs, sets their validity bitmap, and returns the number of nulls.
//
// fetch reads at most n rows that begin at row at, fills in their levels, and returns the numbers of rows and of
// values. place then moves the values to their rows, given the level 1 for each row that has a value and 0 for the others.
func (m *customColumnReader) readPages(n int, fetch func(at, n int, levels []int16) (int64, int, error), place func(at int, levels []int16, values int)) (nulls int, err error) {
	m.scratch.levels = slices.Grow(m.scratch.levels[:0], n)[:n]
	valid := m.buffers.Reserve(0, (n+7)/8)
	clear(valid)
	for at := 0; at < n; {
		if err := m.nextChunk(); err != nil {
			return 0, err
		}
		rows, values, err := fetch(at, n-at, m.scratch.levels)
		if err != nil {
			return 0, err
		}
		levels := m.scratch.levels[:rows]
		if m.chunk.Descriptor().MaxDefinitionLevel() == 0 {
			for i := range levels {
				levels[i] = 1
			}
		}
		present := setValidity(valid, at, levels)
		if rows == 0 || present != values {
			return 0, fmt.Errorf("column %q has %d values for %d rows: %w", m.field.Name, values, rows, io.ErrUnexpectedEOF)
		}
		place(at, levels, values)
		nulls += len(levels) - values
		at += len(levels)
	}
	return nulls, nil
}

// setValidity sets a bit for each level of 1, from bit at on, and returns their number. It returns -1 for a level above 1.
func setValidity(valid []byte, at int, levels []int16) (present int) {
	var all uint64
	for len(levels) > 0 {
		if at&7 != 0 || len(levels) < 8 {
			valid[at>>3] |= byte(levels[0]) << (at & 7)
			all, present, at, levels = all|uint64(uint16(levels[0])), present+int(levels[0]), at+1, levels[1:]
			continue
		}
		eight := arrow.GetBytes(levels[:8])
		lo, hi := binary.LittleEndian.Uint64(eight), binary.LittleEndian.Uint64(eight[8:])
		packed := byte((lo | hi<<4) * 0x0001000200040008 >> 48)
		valid[at>>3] = packed
		all, present, at, levels = all|lo|hi, present+bits.OnesCount8(packed), at+8, levels[8:]
	}
	if all&^0x0001000100010001 != 0 {
		return -1
	}
	return present
}

// readNumbers returns the next n values of a column of 64-bit integers or floats.
func (m *customColumnReader) readNumbers(n int) (arrow.Array, error) {
	words := arrow.GetData[int64](m.buffers.Reserve(1, 8*n))
	fetch := func(at, n int, levels []int16) (int64, int, error) {
		if c, ok := m.chunk.(*pq.Int64ColumnChunkReader); ok {
			return c.ReadBatch(int64(n), words[at:], levels, nil)
		}
		return m.chunk.(*pq.Float64ColumnChunkReader).ReadBatch(int64(n), arrow.GetData[float64](arrow.GetBytes(words[at:])), levels, nil)
	}
	nulls, err := m.readPages(n, fetch, func(at int, levels []int16, values int) {
		own := words[at:]
		for i := len(levels) - 1; i >= values; i-- { // the last value moves first, so that none is overwritten
			values -= int(levels[i])
			own[i] = own[values] & -int64(levels[i])
		}
	})
	if err != nil {
		return nil, err
	}
	return m.buffers.TakeArray(m.field.Type, n, nulls, (n+7)/8, 8*n), nil
}

// readTexts returns the next n values of a column of texts or categories.
func (m *customColumnReader) readTexts(n int) (arrow.Array, error) {
	s := m.scratch
	s.texts, s.ends = slices.Grow(s.texts[:0], n)[:n], append(slices.Grow(s.ends[:0], n+1), 0)
	text := m.buffers.Reserve(2, m.lastBytes+m.lastBytes/8)[:0]
	fetch := func(_, n int, levels []int16) (int64, int, error) { // the values refer to their page, so a run must end with it
		return m.chunk.(*pq.ByteArrayColumnChunkReader).ReadBatchInPage(int64(n), s.texts, levels, nil)
	}
	nulls, err := m.readPages(n, fetch, func(_ int, levels []int16, values int) {
		text, s.ends = m.appendTexts(text, s.ends, s.texts[:values], levels)
	})
	if err != nil {
		return nil, err
	}
	m.lastBytes = len(text)
	if m.field.Type.ID() == arrow.LARGE_STRING {
		copy(m.buffers.Reserve(1, 8*(n+1)), arrow.GetBytes(s.ends))
		return m.buffers.TakeArray(m.field.Type, n, nulls, (n+7)/8, 8*(n+1), len(text)), nil
	}
	if len(text) > math.MaxInt32 {
		return nil, fmt.Errorf("column %q has more than 2 GiB of text in %d rows", m.field.Name, n)
	}
	ends := arrow.GetData[int32](m.buffers.Reserve(1, 4*(n+1)))
	for i, end := range s.ends {
		ends[i] = int32(end)
	}
	return m.buffers.TakeArray(m.field.Type, n, nulls, (n+7)/8, 4*(n+1), len(text)), nil
}

// appendTexts appends values to text, and the end of each row's value to ends, which must have the capacity.
func (m *customColumnReader) appendTexts(text []byte, ends []int64, values []parquet.ByteArray, levels []int16) ([]byte, []int64) {
	at, size := len(text), 0
	for _, v := range values {
		size += len(v)
	}
	if at+size > cap(text) {
		text = m.buffers.Reserve(2, 2*at+size)
	}
	text = text[:at+size]
	added := ends[len(ends)-1 : len(ends)+len(levels)]
	for i, v := range values {
		if n := len(v); n >= 8 && n <= 16 { // two words that may overlap cost less than a call
			binary.LittleEndian.PutUint64(text[at:], binary.LittleEndian.Uint64(v))
			binary.LittleEndian.PutUint64(text[at+n-8:], binary.LittleEndian.Uint64(v[n-8:]))
		} else {
			copy(text[at:], v)
		}
		at += len(v)
		added[i+1] = int64(at)
	}
	for i, k := len(levels), len(values); i > k; i-- { // spread the ends from the last on; a null repeats the one before it
		added[i] = added[k]
		k -= int(levels[i-1])
	}
	return text, ends[:len(ends)+len(levels)]
}
