package parquet

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet"
	"github.com/apache/arrow-go/v18/parquet/compress"
	pq "github.com/apache/arrow-go/v18/parquet/file"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"

	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// flatRows returns n rows with each type that page_decode.go reads, around a column that the library reads.
func flatRows(t *testing.T, rng *rand.Rand, n int) arrow.RecordBatch {
	var fields []arrow.Field
	for i, typ := range []arrow.DataType{
		arrow.PrimitiveTypes.Int64, arrow.BinaryTypes.String, arrow.PrimitiveTypes.Int32, arrow.PrimitiveTypes.Float64, arrow.BinaryTypes.LargeString,
		&arrow.DictionaryType{IndexType: arrow.PrimitiveTypes.Int32, ValueType: arrow.BinaryTypes.String}, arrow.BinaryTypes.Binary, arrow.PrimitiveTypes.Int8,
		arrow.PrimitiveTypes.Uint16, arrow.PrimitiveTypes.Float32, arrow.FixedWidthTypes.Timestamp_ms, arrow.FixedWidthTypes.Date32,
	} {
		fields = append(fields, arrow.Field{Name: fmt.Sprint("c", i), Type: typ, Nullable: rng.IntN(4) > 0})
	}
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema(fields, nil))
	for i, f := range fields {
		missing, distinct := []float64{0, 0.05, 0.3, 0.99, 1}[rng.IntN(5)], []int{1, 2, 2000}[rng.IntN(3)]
		for range n {
			k := rng.IntN(distinct) - 1000
			value := fmt.Sprint(k)
			switch f.Type.ID() {
			case arrow.STRING, arrow.LARGE_STRING, arrow.DICTIONARY:
				value = strings.Repeat(value, rng.IntN(7))
			case arrow.INT8:
				value = fmt.Sprint(int8(k))
			case arrow.UINT16:
				value = fmt.Sprint(uint16(k))
			case arrow.BINARY:
				value = "AAEC"
			case arrow.TIMESTAMP:
				value = time.Unix(int64(k), 0).UTC().Format(time.RFC3339)
			case arrow.DATE32:
				value = time.Unix(86_400*int64(k), 0).UTC().Format(time.DateOnly)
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
				parquet.WithEncodingFor("c2", parquet.Encodings.DeltaBinaryPacked), parquet.WithEncodingFor("c9", parquet.Encodings.ByteStreamSplit),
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
		rs, err := file.OpenRows("x.parquet", bytes.NewReader(data.Bytes()), file.Options{Parquet: Open, Mem: rows.Reused})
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

// Some writers change to another encoding when a dictionary is full. The library then continues at the right row.
func TestLibraryContinuesARowGroup(t *testing.T) {
	const n, before = 300, 140
	f, err := pq.NewParquetReader(bytes.NewReader(written(t, n)))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	schema, err := pqarrow.FromParquet(f.MetaData().Schema, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	whole, _ := customColumnReaders(f, schema, memory.DefaultAllocator)
	switched, _ := customColumnReaders(f, schema, memory.DefaultAllocator)
	scratch := make([]uint64, n+1)
	for i, m := range switched {
		all, allErr := whole[i].read(n, scratch)
		_, firstErr := m.read(before, scratch)
		m.pages.left = 0
		switchErr := m.pages.switchToLibrary()
		rest, restErr := m.read(n-before, scratch)
		if err := errors.Join(allErr, firstErr, switchErr, restErr); err != nil || !array.SliceEqual(all, before, n, rest, 0, n-before) {
			t.Errorf("column %d: %v, %v", i, rest, err)
		}
	}
}

// Damaged runs end with an error, whatever their bytes. Read as bits or as indexes, runs of one bit have the same values.
func FuzzRuns(f *testing.F) {
	f.Add([]byte{3, 0xa5, 20, 1, 5, 0xff}, uint8(1), uint8(26))
	f.Add([]byte{3, 1, 2, 3, 4, 0xff, 0xff, 0xff, 0xff, 0x0f}, uint8(32), uint8(2))
	f.Fuzz(func(t *testing.T, runs []byte, width, n uint8) {
		runs = slices.Grow(slices.Clone(runs), pageSlack)
		indexes, levels := runDecoder{rest: runs, width: uint(width % 33)}, runDecoder{rest: runs, width: 1}
		values, bitmap := make([]uint64, n), make([]uint64, 5)
		err, bitsErr := indexes.lookUp(values, []uint64{0, 1}), levels.readBits(bitmap, 3, int(n))
		if indexes.width != 1 {
			return
		}
		if !errors.Is(err, bitsErr) {
			t.Fatalf("as indexes: %v; as bits: %v", err, bitsErr)
		}
		for i, v := range values {
			if bit := bitmap[(3+i)/64] >> ((3 + i) % 64) & 1; err == nil && bit != v {
				t.Fatalf("value %d is %d as an index, and %d as a bit", i, v, bit)
			}
		}
	})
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
