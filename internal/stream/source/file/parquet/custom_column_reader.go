package parquet

import (
	"fmt"
	"io"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet"
	pq "github.com/apache/arrow-go/v18/parquet/file"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// customColumnReader is a top-level column that this package converts from the pages' values itself, instead of leaving that
// to the library's Arrow reader. int96.go and page_decode.go give the reasons.
type customColumnReader struct {
	f       *pq.Reader
	leaf    int // index of the leaf column in the Parquet file
	at      int // index of the column in the Arrow schema
	field   arrow.Field
	group   int // index of the next row group to read
	chunk   pq.ColumnChunkReader
	buffers rows.ArrayBuffers

	scratch   *customReaderScratch // nil for an INT96 column
	lastBytes int                  // size of the previous batch's texts
}

// customColumnReaders returns the columns that this package converts itself, and the leaf indexes of all other columns.
func customColumnReaders(f *pq.Reader, schema *arrow.Schema, mem memory.Allocator) (cols []*customColumnReader, others []int) {
	scratch := new(customReaderScratch)
	for leaf := range f.MetaData().Schema.NumColumns() {
		c := f.MetaData().Schema.Column(leaf)
		at := schema.FieldIndices(c.Name())
		if len(c.ColumnPath()) != 1 || c.MaxRepetitionLevel() != 0 || len(at) != 1 {
			others = append(others, leaf)
			continue
		}
		col := &customColumnReader{f: f, leaf: leaf, at: at[0], field: schema.Field(at[0]), buffers: rows.ArrayBuffers{Mem: mem}}
		if c.PhysicalType() == parquet.Types.Int96 {
			col.field.Type = int96Type
		} else {
			col.field.Type, col.scratch = customReadType(c.PhysicalType(), col.field.Type), scratch
		}
		if col.field.Type == nil {
			others = append(others, leaf)
		} else {
			cols = append(cols, col)
		}
	}
	return cols, others
}

// nextChunk moves on to the next row group that has values, unless the current one has more.
func (m *customColumnReader) nextChunk() (err error) {
	for m.chunk == nil || !m.chunk.HasNext() {
		if m.chunk != nil && m.chunk.Err() != nil {
			return m.chunk.Err()
		}
		if m.group == m.f.NumRowGroups() {
			return fmt.Errorf("column %q ends early: %w", m.field.Name, io.ErrUnexpectedEOF)
		}
		if m.chunk, err = m.f.RowGroup(m.group).Column(m.leaf); err != nil {
			return err
		}
		m.group++
	}
	return nil
}

// read returns the next n values.
func (m *customColumnReader) read(n int) (arrow.Array, error) {
	defer m.buffers.Release()
	switch {
	case m.scratch == nil:
		return m.readInt96(n, m.buffers.Mem)
	case arrow.IsBaseBinary(m.field.Type.ID()):
		return m.readTexts(n)
	}
	return m.readNumbers(n)
}

// insertCustomReadColumns returns rec, which holds the other columns, with the next values of cols inserted at their positions.
func insertCustomReadColumns(rec arrow.RecordBatch, cols []*customColumnReader, schema *arrow.Schema) (arrow.RecordBatch, error) {
	all := slices.Clone(rec.Columns())
	for _, m := range cols { // the columns are in schema order, so each insertion position is correct
		a, err := m.read(int(rec.NumRows()))
		if err != nil {
			return nil, err
		}
		defer a.Release()
		all = slices.Insert(all, m.at, a)
	}
	return array.NewRecordBatch(schema, all, rec.NumRows()), nil
}
