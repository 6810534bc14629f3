package parquet

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet"
	"github.com/apache/arrow-go/v18/parquet/compress"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"

	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// flatRows returns n rows with each type that page_decode.go reads, around a column that the library reads.
func flatRows(t *testing.T, rng *rand.Rand, n int) arrow.RecordBatch {
	var fields []arrow.Field
	for i, typ := range []arrow.DataType{
		arrow.PrimitiveTypes.Int64, arrow.BinaryTypes.String, arrow.PrimitiveTypes.Int32, arrow.PrimitiveTypes.Float64, arrow.BinaryTypes.LargeString,
		&arrow.DictionaryType{IndexType: arrow.PrimitiveTypes.Int32, ValueType: arrow.BinaryTypes.String},
	} {
		fields = append(fields, arrow.Field{Name: fmt.Sprint("c", i), Type: typ, Nullable: rng.IntN(4) > 0})
	}
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema(fields, nil))
	for i, f := range fields {
		missing := []float64{0, 0.3, 0.99, 1}[rng.IntN(4)]
		for range n {
			value := fmt.Sprint(rng.IntN(2000) - 1000)
			if !arrow.IsInteger(f.Type.ID()) && !arrow.IsFloating(f.Type.ID()) {
				value = strings.Repeat(value, rng.IntN(4))
			}
			if f.Nullable && rng.Float64() < missing {
				b.Field(i).AppendNull()
			} else if err := b.Field(i).AppendValueFromString(value); err != nil {
				t.Fatal(err)
			}
		}
	}
	return b.NewRecordBatch()
}

// The columns that this package converts itself have the written values, whatever the pages, encodings and row groups.
func TestFlatColumnsHaveTheWrittenValues(t *testing.T) {
	rng := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	for try := range 16 {
		want := flatRows(t, rng, 1+rng.IntN(2*batchRows+500))
		props := []parquet.WriterProperty{
			parquet.WithMaxRowGroupLength(1000 + rng.Int64N(12_000)), parquet.WithDataPageSize(1 << (8 + rng.IntN(10))), parquet.WithBatchSize(1 + rng.Int64N(700)),
			parquet.WithDictionaryDefault(try&1 == 0), parquet.WithDictionaryPageSizeLimit(1 << (9 + rng.IntN(10))),
			parquet.WithDataPageVersion([]parquet.DataPageVersion{parquet.DataPageV1, parquet.DataPageV2}[try>>1&1]),
			parquet.WithCompression([]compress.Compression{compress.Codecs.Uncompressed, compress.Codecs.Snappy}[try>>2&1]),
		}
		if try&9 == 9 {
			props = append(props, parquet.WithEncodingFor("c0", parquet.Encodings.DeltaBinaryPacked), parquet.WithEncodingFor("c1", parquet.Encodings.DeltaByteArray),
				parquet.WithEncodingFor("c3", parquet.Encodings.ByteStreamSplit), parquet.WithEncodingFor("c4", parquet.Encodings.DeltaLengthByteArray))
		}
		var data bytes.Buffer
		w, err := pqarrow.NewFileWriter(want.Schema(), &data, parquet.NewWriterProperties(props...), pqarrow.NewArrowWriterProperties(pqarrow.WithStoreSchema()))
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(w.Write(want), w.Close()); err != nil {
			t.Fatal(err)
		}
		rs, err := file.OpenRows("x.parquet", bytes.NewReader(data.Bytes()), file.Options{Parquet: Open})
		if err != nil {
			t.Fatal(err)
		}
		for row := 0; row < int(want.NumRows()); {
			c, err := rs.Next(3000)
			if err != nil {
				t.Fatalf("file %d, row %d: %v", try, row, err)
			}
			for i := range int(c.Rows.NumRows()) {
				for k, col := range c.Rows.Columns() {
					if got, want := col.ValueStr(i), want.Column(k).ValueStr(row); got != want {
						t.Fatalf("file %d, row %d, column %d: got %q, want %q", try, row, k, got, want)
					}
				}
				row++
			}
			c.Rows.Release()
		}
		if _, err := rs.Next(1); err != io.EOF {
			t.Fatalf("file %d after its last row: %v", try, err)
		}
		rs.Close()
	}
}

// counting is a file that counts the bytes read from it.
type counting struct {
	*os.File
	n atomic.Int64
}

func (c *counting) ReadAt(p []byte, at int64) (int, error) {
	c.n.Add(int64(len(p)))
	return c.File.ReadAt(p, at)
}

func TestSecondPassComesFromTheSpool(t *testing.T) {
	const n = 20_000
	name := filepath.Join(t.TempDir(), "x.parquet")
	if err := os.WriteFile(name, written(t, n), 0o644); err != nil {
		t.Fatal(err)
	}
	spool := new(file.ParsedRowSpool)
	defer spool.Close()
	pass := func(columns ...file.ColumnType) (rows string, bytesRead int64) {
		f, err := os.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		in := &counting{File: f}
		rs, err := file.OpenRows(name, in, file.Options{Parquet: Open, Spool: spool, Columns: columns})
		if err != nil {
			t.Fatal(err)
		}
		defer rs.Close()
		var all strings.Builder
		for {
			c, err := rs.Next(4096)
			if err != nil {
				return all.String() + err.Error(), in.n.Load()
			}
			fmt.Fprintln(&all, c.First, c.Sums == nil, c.Rows.Columns())
			c.Rows.Release()
		}
	}
	first, read := pass()
	if second, again := pass(); second != first || read == 0 || again != 0 {
		t.Errorf("the passes read %d and %d bytes; their rows are equal: %t", read, again, second == first)
	}
	if fewer, again := pass(file.ColumnType{Name: "name"}); strings.Contains(fewer, `"x"`) || again == 0 {
		t.Errorf("a pass without the column name read %d bytes, and has %d bytes of rows", again, len(fewer))
	}
}
