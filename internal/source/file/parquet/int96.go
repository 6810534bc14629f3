package parquet

import (
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet"
	pq "github.com/apache/arrow-go/v18/parquet/file"
)

// int96Column reads a column of INT96 times, as Spark and Impala write them, in microseconds. The Parquet library would
// convert them to nanoseconds, and refuse a file with a time after 2262.
type int96Column struct {
	f     *pq.Reader
	leaf  int // index of the leaf column in the Parquet file
	at    int // index of the column in the Arrow schema
	field arrow.Field
	group int // index of the next row group to read
	chunk *pq.Int96ColumnChunkReader
}

var int96Type = &arrow.TimestampType{Unit: arrow.Microsecond}

// int96Columns returns a file's top-level INT96 columns, and the leaf indexes of all other columns.
func int96Columns(f *pq.Reader, schema *arrow.Schema) (cols []*int96Column, others []int) {
	for leaf := range f.MetaData().Schema.NumColumns() {
		c := f.MetaData().Schema.Column(leaf)
		at := schema.FieldIndices(c.Name())
		if c.PhysicalType() == parquet.Types.Int96 && len(c.ColumnPath()) == 1 && c.MaxRepetitionLevel() == 0 && len(at) == 1 {
			field := schema.Field(at[0])
			field.Type = int96Type
			cols = append(cols, &int96Column{f: f, leaf: leaf, at: at[0], field: field})
			continue
		}
		others = append(others, leaf)
	}
	return cols, others
}

// read returns the next n values.
func (m *int96Column) read(n int, mem memory.Allocator) (arrow.Array, error) {
	b := array.NewTimestampBuilder(mem, int96Type)
	defer b.Release()
	b.Reserve(n)
	values, levels := make([]parquet.Int96, n), make([]int16, n)
	for b.Len() < n {
		if m.chunk == nil || !m.chunk.HasNext() {
			if m.chunk != nil && m.chunk.Err() != nil {
				return nil, m.chunk.Err()
			}
			if m.group == m.f.NumRowGroups() {
				return nil, fmt.Errorf("column %q ends early: %w", m.field.Name, io.ErrUnexpectedEOF)
			}
			c, err := m.f.RowGroup(m.group).Column(m.leaf)
			if err != nil {
				return nil, err
			}
			m.chunk, m.group = c.(*pq.Int96ColumnChunkReader), m.group+1
			continue
		}
		rows, _, err := m.chunk.ReadBatch(int64(n-b.Len()), values, levels, nil)
		if err != nil {
			return nil, err
		}
		next, full := 0, m.chunk.Descriptor().MaxDefinitionLevel()
		for i := range int(rows) {
			if full > 0 && levels[i] < full {
				b.AppendNull()
				continue
			}
			v := values[next]
			next++
			const epoch, day = 2_440_588, 86_400_000_000 // Julian day number of 1970-01-01, and microseconds per day
			b.Append(arrow.Timestamp((int64(binary.LittleEndian.Uint32(v[8:]))-epoch)*day + int64(binary.LittleEndian.Uint64(v[:8])/1000)))
		}
	}
	return b.NewArray(), nil
}

// insertTimes returns rec, which holds the other columns, with the INT96 columns inserted at their positions.
func insertTimes(rec arrow.RecordBatch, cols []*int96Column, schema *arrow.Schema, mem memory.Allocator) (arrow.RecordBatch, error) {
	all := slices.Clone(rec.Columns())
	for _, m := range cols { // the INT96 columns are in schema order, so each insertion position is correct
		a, err := m.read(int(rec.NumRows()), mem)
		if err != nil {
			return nil, err
		}
		defer a.Release()
		all = slices.Insert(all, m.at, a)
	}
	return array.NewRecordBatch(schema, all, rec.NumRows()), nil
}
