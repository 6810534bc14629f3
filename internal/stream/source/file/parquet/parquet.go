// Package parquet reads Parquet files for package file. It is a separate package because the Parquet library is larger
// than the rest of the program. To enable Parquet, set file.Options.Parquet to Open.
package parquet

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet"
	pq "github.com/apache/arrow-go/v18/parquet/file"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// Open is a file.Opener for Parquet. It reads row groups one batch at a time. Columns get the Arrow types stored in the
// file, or the types that correspond to their Parquet types. A damaged file is a *tidemill.InputError.
func Open(name string, r io.ReaderAt, size int64, opts file.Options) (rs file.Rows, err error) {
	bad := func(err any) error {
		return &tidemill.InputError{Place: tidemill.Place{File: name}, What: fmt.Sprintf("the Parquet file is damaged: %v", err), Remedy: "write it again"}
	}
	defer func() {
		if p := recover(); p != nil {
			rs, err = nil, bad(p)
		}
	}()
	registerCodecs()
	props := parquet.NewReaderProperties(memory.DefaultAllocator)
	props.BufferedStreamEnabled = true // stream the data, because a row group may be as large as the file
	if size <= smallFileBytes {        // one read replaces several for each column
		whole := make([]byte, size)
		if _, err := r.ReadAt(whole, 0); err != nil {
			return nil, bad(err)
		}
		r, props.BufferedStreamEnabled = bytes.NewReader(whole), false
	}
	f, err := pq.NewParquetReader(io.NewSectionReader(r, 0, size), pq.WithReadProps(props))
	if err != nil {
		return nil, bad(err)
	}
	reading := pqarrow.ArrowReadProperties{BatchSize: max(1, min(batchRows, f.NumRows()))}
	a, err := pqarrow.NewFileReader(f, reading, memory.DefaultAllocator)
	if err != nil {
		f.Close()
		return nil, bad(err)
	}
	schema, err := a.Schema()
	if err != nil {
		f.Close()
		return nil, bad(err)
	}
	written := schema
	if slices.ContainsFunc(schema.Fields(), func(c arrow.Field) bool { return c.Type.ID() == arrow.DURATION }) {
		// The library cannot read duration columns, although they are stored as integers. Only the embedded Arrow
		// schema marks them as durations, so hide that schema.
		for _, kv := range f.MetaData().KeyValueMetadata() {
			if kv.Key == "ARROW:schema" {
				kv.Key = "without"
			}
		}
		if a, err = pqarrow.NewFileReader(f, reading, memory.DefaultAllocator); err == nil {
			schema, err = a.Schema()
		}
		if err != nil {
			f.Close()
			return nil, bad(err)
		}
	}
	direct, others := customColumnReaders(f, schema, opts.Mem)
	b := &batchReader{f: f, schema: schema, direct: direct, left: f.NumRows()}
	if len(others) > 0 || len(direct) == 0 {
		if b.r, err = a.GetRecordReader(context.Background(), others, nil); err != nil {
			f.Close()
			return nil, bad(err)
		}
	}
	if len(direct) > 0 || written != schema {
		fields := schema.Fields()
		for _, m := range direct {
			fields[m.at] = m.field
			if m.field.Type == int96Type {
				fields[m.at] = withZoneOfInt96(m.field, f, opts)
			}
		}
		for i := range min(len(fields), written.NumFields()) {
			if t, ok := written.Field(i).Type.(*arrow.DurationType); ok {
				fields[i].Metadata = rows.UnitMetadata(strings.Replace(t.Unit.String(), "u", "µ", 1))
			}
		}
		b.schema = arrow.NewSchema(fields, nil)
	}
	var ahead file.BatchReader = b
	if f.NumRows() > batchRows {
		ahead = &batchPrefetcher{BatchReader: b}
	}
	if frame := f.MetaData().KeyValueMetadata().FindValue(file.PandasKey); frame != nil {
		ahead = file.WithPandasIndex(ahead, *frame, f.NumRows, opts.Mem)
	}
	rs, err = file.RowsFromBatches(name, ahead, opts)
	if err != nil {
		ahead.Close()
	}
	return rs, err
}

const (
	batchRows      = 4096 // the size of an append, so that no batch is cut or joined
	smallFileBytes = 256 << 10
)

type batchReader struct {
	f       *pq.Reader
	r       pqarrow.RecordReader // reader of the other columns; nil if there are none
	schema  *arrow.Schema
	direct  []*customColumnReader // columns that this package converts itself
	scratch []uint64              // the values of one such column, before its nulls are inserted
	left    int64                 // number of rows left to read; used only if r is nil
}

func (b *batchReader) Schema() *arrow.Schema { return b.schema }

func (b *batchReader) Read() (arrow.RecordBatch, error) {
	if b.r == nil {
		if b.left == 0 {
			return nil, io.EOF
		}
		n := min(batchRows, b.left)
		b.left -= n
		return b.insertCustomReadColumns(array.NewRecordBatch(arrow.NewSchema(nil, nil), nil, n))
	}
	rec, err := b.r.Read()
	if err != nil {
		return nil, err
	}
	if len(b.direct) > 0 {
		return b.insertCustomReadColumns(rec)
	}
	rec.Retain()
	return rec, nil
}

func (b *batchReader) Close() error {
	if b.r != nil {
		b.r.Release()
	}
	return b.f.Close()
}
