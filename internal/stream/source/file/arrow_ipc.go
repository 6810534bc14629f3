package file

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// BatchReader returns record batches one at a time, and io.EOF after the last. The caller releases them.
type BatchReader interface {
	Schema() *arrow.Schema
	Read() (arrow.RecordBatch, error)
	Close() error
}

// RowsFromBatches adapts a source of record batches to Rows. If opts.Schema is set, the batches are fitted to it. Types
// that topics do not support are converted: for example, dictionaries to their values and decimals to numbers. A column
// that cannot be converted is omitted, and DetectedLayoutOf reports that.
func RowsFromBatches(name string, batches BatchReader, opts Options) (_ Rows, err error) {
	src := &readAhead{BatchReader: batches}
	defer func() {
		if err != nil {
			src.release()
		}
	}()
	cols, warnings, err := chooseOutputColumns(name, src.Schema(), src.first, &opts)
	if err != nil {
		return nil, err
	}
	fields := make([]arrow.Field, len(cols))
	for i, c := range cols {
		fields[i] = c.field
	}
	schema, err := rows.Check(arrow.NewSchema(fields, nil))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	b := &typedFileRows{name: name, format: opts.Format, src: src, cols: cols, plain: schema, schema: schema, warnings: warnings, mem: opts.Mem}
	if opts.Schema != nil {
		if b.schema, err = rows.Check(opts.Schema); err != nil {
			return nil, err
		}
		if err := rows.CheckSchemaFitsTopic(b.schema, schema); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	b.fit = rows.NewSchemaConverter(b.schema, opts.Mem)
	return b, nil
}

type typedFileRows struct {
	name     string
	format   Format
	warnings []string // columns that were left out or changed, and why
	src      BatchReader
	cols     []typedFileColumn
	plain    *arrow.Schema // the file's schema after conversion to types that topics support
	schema   *arrow.Schema
	fit      *rows.SchemaConverter
	mem      memory.Allocator
	cur      arrow.RecordBatch
	at       int64 // index of the next row in the current batch
	index    int64 // index of the next row in the file
	spooling readerSpoolState
}

func (b *typedFileRows) Schema() *arrow.Schema { return b.schema }

func (b *typedFileRows) Next(limit int) (Chunk, error) {
	return b.spooling.next(limit, b.read, &b.index)
}

// read returns the next rows of the source.
func (b *typedFileRows) read(limit int) (c Chunk, err error) {
	for b.cur == nil || b.at >= b.cur.NumRows() {
		if b.cur != nil {
			b.cur.Release()
			b.cur = nil
		}
		rec, err := b.src.Read()
		if err == io.EOF {
			return Chunk{}, io.EOF
		}
		if err != nil {
			return Chunk{}, damagedFileError(b.name, b.index, err)
		}
		rec, err = recoverAsError(func() (arrow.RecordBatch, error) { return b.convertBatch(rec) })
		if bad, ok := errors.AsType[*valueError](err); ok {
			return Chunk{}, &tidemill.InputError{
				Place: tidemill.Place{File: b.name}, What: fmt.Sprintf("row %d: %v", b.index+int64(bad.row)+1, bad),
				Remedy: fmt.Sprintf("correct the value, or use a new topic and a schema that has the line %s: text or %[1]s: skip", bad.column),
			}
		}
		if err != nil {
			return Chunk{}, damagedFileError(b.name, b.index, err)
		}
		fit, err := b.fit.Fit(rec)
		rec.Release()
		if err != nil {
			return Chunk{}, fmt.Errorf("%s: %w", b.name, err)
		}
		b.cur, b.at = fit, 0
	}
	n := min(int64(limit), b.cur.NumRows()-b.at)
	c = Chunk{First: b.index, Rows: b.cur.NewSlice(b.at, b.at+n)}
	b.at += n
	b.index += n
	return c, nil
}

func (b *typedFileRows) Close() error {
	b.spooling.queue.close()
	if b.cur != nil {
		b.cur.Release()
		b.cur = nil
	}
	return b.src.Close()
}

// convertBatch converts rec to the selected columns and their target types. It releases rec.
func (b *typedFileRows) convertBatch(rec arrow.RecordBatch) (arrow.RecordBatch, error) {
	defer rec.Release()
	cols := make([]arrow.Array, len(b.cols))
	defer rows.ReleaseAll(cols)
	for k := range b.cols {
		c := &b.cols[k]
		var err error
		if cols[k], err = convertArray(rec.Column(c.at), c, b.mem); err != nil {
			return nil, err
		}
	}
	return array.NewRecordBatch(b.plain, cols, rec.NumRows()), nil
}

// recoverAsError calls f and converts a panic, which a reader may raise on damaged data, to an error.
func recoverAsError[T any](f func() (T, error)) (v T, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("malformed data: %v", p)
		}
	}()
	return f()
}

func damagedFileError(name string, row int64, err error) error {
	return &tidemill.InputError{Place: tidemill.Place{File: name, Offset: row}, What: fmt.Sprintf("the file is damaged or of another format: %v", err), Remedy: "write it again"}
}

func openArrow(name string, r io.Reader, opts Options) (Rows, error) {
	in, err := decompress(name, r, &opts)
	if err != nil {
		return nil, err
	}
	br := bufio.NewReader(in)
	magic, err := br.Peek(6)
	if len(magic) == 0 && err == io.EOF {
		return nil, emptyFileError(name)
	}
	isFile := string(magic) == "ARROW1"
	s, err := rows.NewFileReader(br, opts.MaxMemory, opts.Mem)
	if err == nil {
		return rowsFromArrow(name, r, s, opts)
	}
	// Some programs write the schema in the footer only.
	if at, size, serr := randomAccessReader(name, r, &opts); isFile && serr == nil {
		if f, ferr := openArrowFileReader(at, size, opts.MaxMemory, opts.Mem); ferr == nil {
			return rowsFromArrow(name, r, f, opts)
		}
	}
	return nil, damagedFileError(name, 0, err)
}

// rowsFromArrow returns the rows of src, which reads the Arrow data in r, with the index of a pandas frame.
func rowsFromArrow(name string, r io.Reader, src BatchReader, opts Options) (Rows, error) {
	metadata, isFrame := src.Schema().Metadata().GetValue(PandasKey)
	if !isFrame {
		return RowsFromBatches(name, src, opts)
	}
	ahead := &readAhead{BatchReader: src}
	count := func() int64 {
		if n, ok := countArrowRows(r, &opts); ok {
			return n
		}
		return ahead.count()
	}
	rs, err := RowsFromBatches(name, WithPandasIndex(ahead, metadata, count, opts.Mem), opts)
	if err != nil {
		ahead.release()
	}
	return rs, err
}

// countArrowRows reads r once more to count its rows. ok is false if r is a pipe, is compressed or is damaged.
func countArrowRows(r io.Reader, opts *Options) (n int64, ok bool) {
	at, ok := r.(io.ReaderAt)
	if !ok {
		return 0, false
	}
	src, err := rows.NewFileReader(bufio.NewReader(io.NewSectionReader(at, 0, math.MaxInt64)), opts.MaxMemory, opts.Mem)
	if err != nil {
		return 0, false
	}
	defer src.Close()
	for {
		rec, err := recoverAsError(src.Read)
		if err != nil {
			return n, errors.Is(err, io.EOF)
		}
		n += rec.NumRows()
		rec.Release()
	}
}

// arrowFileReader reads an Arrow file through its footer.
type arrowFileReader struct {
	r    *ipc.FileReader
	next int
}

func openArrowFileReader(r io.ReaderAt, size, maxExpanded int64, mem memory.Allocator) (*arrowFileReader, error) {
	if err := rows.VerifyArrowFooter(r, size, maxExpanded); err != nil {
		return nil, err
	}
	return recoverAsError(func() (*arrowFileReader, error) {
		f, err := ipc.NewFileReader(io.NewSectionReader(r, 0, size), ipc.WithAllocator(mem))
		if err != nil {
			return nil, err
		}
		return &arrowFileReader{r: f}, nil
	})
}

func (f *arrowFileReader) Schema() *arrow.Schema { return f.r.Schema() }

func (f *arrowFileReader) Read() (arrow.RecordBatch, error) {
	if f.next == f.r.NumRecords() {
		return nil, io.EOF
	}
	f.next++
	return f.r.RecordBatchAt(f.next - 1)
}

func (f *arrowFileReader) Close() error { return f.r.Close() }
